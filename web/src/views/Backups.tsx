import { Group, NativeSelect, Stack, Text, TextInput } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { api, type Backup, type Snapshot } from "../api/client";
import { useCall } from "../api/hooks";
import { useLive } from "../api/live";
import { Action, Guarded, More, type Choice } from "../components/Action";
import { Ago, Command, Preformatted } from "../components/Details";
import { useForm } from "../components/form";
import { Empty, Failure, Note, Page, Row, Section, Status } from "../components/Page";
import { backupOf } from "../dialogs/backup";
import { Start } from "../dialogs/operations";
import { moment, scheduleOf, sentence } from "../text";

export function Backups(): JSX.Element {
  const { backups, clusters } = useLive();
  return (
    <Page
      title="Backups"
      kind="TalosEtcdBackup"
      about="Snapshots of etcd."
      actions={<Action {...backupOf(clusters.map((it) => it.name))} look="primary" />}
    >
      {backups.length === 0 && <Empty title="No backups">Without one, a lost etcd cannot be restored.</Empty>}
      {backups.map((it) => (
        <One key={it.name} backup={it} />
      ))}
    </Page>
  );
}

function One({ backup }: { backup: Backup }): JSX.Element {
  const { name, cluster, state, destination, warnings, snapshots } = backup;
  const { busy, error, run } = useCall();
  const request = (): void => run(async () => void (await api.backups.requestSnapshot({ name })));
  const restore: Choice = {
    label: "Restore",
    title: `Restore ${cluster}`,
    needs: ["create talosoperations", "wipe talosmachines"],
    unless: snapshots.length === 0 && "There is no snapshot yet.",
    look: "danger",
    children: <Restore backup={backup} />,
  };
  return (
    <Section
      title={name}
      side={
        <Group gap="xs">
          <Status state={state} />
          <Guarded label="Back up now" needs={["patch talosetcdbackups"]} busy={busy || backup.busy} onClick={request} />
          <More name={`More for ${name}`} choices={[restore]} />
        </Group>
      }
    >
      <Stack gap="sm">
        <Text size="sm" c="dimmed">
          Cluster {cluster} · <span title={backup.schedule}>{scheduleOf(backup.cron, backup.timeZone)}</span>
          {backup.nextTime && `, next on ${moment(backup.nextTime)}`} · {destination}
        </Text>
        <Failure error={error} />
        {warnings.map((it) => (
          <Note key={it} tone="waiting">
            {sentence(it)}
          </Note>
        ))}
        {snapshots.length === 0 && <Text size="sm">No snapshot yet.</Text>}
        <div className="rows">
          {snapshots.map((it) => (
            <Row
              key={it.name}
              tone="good"
              title={it.name}
              about={
                <>
                  <Ago time={it.time} /> · {it.size} · {it.encrypted ? "encrypted" : "not encrypted"}
                </>
              }
            />
          ))}
        </div>
        <Verify backup={backup} />
      </Stack>
    </Section>
  );
}

/** The command that checks the newest snapshot. */
function Verify({ backup: { name, destination, inClaim, snapshots } }: { backup: Backup }): ReactNode {
  const [newest] = snapshots;
  return (
    newest && (
      <Command
        label={`Check that ${name} can be restored${inClaim ? `. First copy its snapshots (${destination}) to FOLDER` : ""}`}
        args={`backup verify ${inClaim ? "--from FOLDER" : name}${newest.encrypted ? " --identity key.txt" : ""}`}
      />
    )
  );
}

function Restore({ backup }: { backup: Backup }): JSX.Element {
  const form = useForm({ snapshot: backup.snapshots[0]?.name ?? "", identitySecret: "" });
  const { clusters } = useLive();
  const snapshot = backup.snapshots.find((it) => it.name === form.values.snapshot);
  const all = backup.snapshots.map((it) => ({ value: it.name, label: moment(it.time) }));
  const choice = <NativeSelect label="Snapshot" data={all} {...form.text("snapshot")} />;
  if (clusters.some((it) => it.name === backup.cluster && it.runsIchor))
    return (
      <Stack>
        {choice}
        {snapshot && <RestoreCommand backup={backup} snapshot={snapshot} />}
      </Stack>
    );
  return (
    <Start verb="Restore" request={{ ...form.values, kind: "etcdRestore", cluster: backup.cluster, backup: backup.name }}>
      {choice}
      {snapshot?.encrypted && (
        <TextInput
          label="Secret with the identity"
          description="The name of a Secret whose key identity holds your age key. The key itself never passes through the web UI."
          required
          {...form.text("identitySecret")}
        />
      )}
    </Start>
  );
}

function RestoreCommand({ backup, snapshot }: { backup: Backup; snapshot: Snapshot }): JSX.Element {
  const secrets = snapshot.encrypted ? "--identity key.txt" : "--bundle secrets.yaml --control-planes ADDRESS,...";
  return (
    <Stack>
      <Text size="sm">Ichor runs in this cluster, so an operation would be lost with etcd. Restore it from your computer:</Text>
      <Preformatted label="Command" text={`${backup.restoreCommand} --snapshot ${snapshot.name} ${secrets}`} />
    </Stack>
  );
}
