import { Code, Group, Stack, Text, TextInput } from "@mantine/core";
import cronstrue from "cronstrue";
import type { JSX, ReactNode } from "react";
import { api, type Backup, type Snapshot } from "../api/client";
import { useCall } from "../api/hooks";
import { useLive } from "../api/live";
import { Action, Guarded } from "../components/Action";
import { Ago, Command, Preformatted } from "../components/Details";
import { useForm } from "../components/form";
import { Empty, Failure, Note, Page, Row, Section, Status } from "../components/Page";
import { Start } from "../dialogs/operations";

export function Backups(): JSX.Element {
  const { backups } = useLive();
  return (
    <Page title="Backups" kind="TalosEtcdBackup" about="Snapshots of etcd.">
      {backups.length === 0 && (
        <Empty title="No backups">
          Schedule one with <Code>ichor backup create</Code>.
        </Empty>
      )}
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
  return (
    <Section
      title={name}
      side={
        <Group gap="xs">
          <Status state={state} />
          <Guarded label="Back up now" needs={["patch talosetcdbackups"]} busy={busy || backup.busy} onClick={request} />
        </Group>
      }
    >
      <Stack gap="sm">
        <Text size="sm" c="dimmed">
          Cluster {cluster} · <span title={backup.schedule}>{scheduleOf(backup)}</span>
          {backup.nextTime &&
            `, next at ${new Date(backup.nextTime).toLocaleString([], { dateStyle: "medium", timeStyle: "short" })}`} · {destination}
        </Text>
        <Failure error={error} />
        {warnings.map((it) => (
          <Note key={it} tone="waiting">
            {it}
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
            >
              <Action label="Restore" title={`Restore ${cluster}`} needs={["create talosoperations", "wipe talosmachines"]} look="danger">
                <Restore backup={backup} snapshot={it} />
              </Action>
            </Row>
          ))}
        </div>
        <Verify backup={backup} />
      </Stack>
    </Section>
  );
}

/** `At 03:00 (UTC)`, or the expression itself if the library cannot read it. */
function scheduleOf({ cron, timeZone, schedule }: Backup): string {
  try {
    return `${cronstrue.toString(cron, { use24HourTimeFormat: true })} (${timeZone})`;
  } catch {
    return schedule;
  }
}

/** The command that checks the newest snapshot. */
export function Verify({ backup: { name, destination, inClaim, snapshots } }: { backup: Backup }): ReactNode {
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

function Restore({ backup, snapshot }: { backup: Backup; snapshot: Snapshot }): JSX.Element {
  const form = useForm({ identitySecret: "" });
  const { clusters } = useLive();
  if (clusters.some((it) => it.name === backup.cluster && it.runsIchor)) return <RestoreCommand backup={backup} snapshot={snapshot} />;
  const request = { ...form.values, kind: "etcdRestore", cluster: backup.cluster, backup: backup.name, snapshot: snapshot.name };
  return (
    <Start verb="Restore" request={request}>
      {snapshot.encrypted ? (
        <TextInput
          label="Secret with the identity"
          description="The name of a Secret whose key identity holds your age key. The key itself never passes through this page."
          required
          data-autofocus
          {...form.text("identitySecret")}
        />
      ) : undefined}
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
