// The page that lists etcd backups with their snapshots, and lets the user manage a backup, and
// take or restore a snapshot.

import { Group, NativeSelect, Stack, Text, TextInput } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { api, type Backup, type Snapshot } from "../api/client";
import { useCall } from "../api/hooks";
import { useLive } from "../api/live";
import { Action, GuardedButton, MoreMenu, type ActionProps } from "../components/Action";
import { Ago, Command, Preformatted } from "../components/Details";
import { useForm } from "../components/form";
import { Empty, Failure, Note, Page, Row, Section, Status } from "../components/Page";
import { backupAction, editBackupAction, suspendBackupAction } from "../dialogs/backup";
import { deleteAction } from "../dialogs/Delete";
import { StartOperation } from "../dialogs/operations";
import { asSentence, formatSchedule, formatTime } from "../text";

export function Backups(): JSX.Element {
  const { backups, clusters } = useLive();
  return (
    <Page
      title="Backups"
      kind="TalosEtcdBackup"
      about="Snapshots of etcd."
      actions={<Action {...backupAction(clusters.map((cluster) => cluster.name))} look="primary" />}
    >
      {backups.length === 0 && <Empty title="No backups">Without one, a lost etcd cannot be restored.</Empty>}
      {backups.map((backup) => (
        <BackupSection key={backup.name} backup={backup} />
      ))}
    </Page>
  );
}

function BackupSection({ backup }: { backup: Backup }): JSX.Element {
  const { name, cluster, state, destination, warnings, snapshots } = backup;
  const { busy, error, run } = useCall();
  const requestSnapshot = (): void => run(() => api.backups.requestSnapshot({ name }));
  const restore: ActionProps = {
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
          <GuardedButton label="Back up now" needs={["patch talosetcdbackups"]} busy={busy || backup.busy} onClick={requestSnapshot} />
          <MoreMenu
            name={`More for ${name}`}
            choices={[editBackupAction(name), suspendBackupAction(backup), restore, deleteAction({ kind: "TalosEtcdBackup", name })]}
          />
        </Group>
      }
    >
      <Stack gap="sm">
        <Text size="sm" c="dimmed">
          Cluster {cluster} · <span title={backup.schedule}>{formatSchedule(backup.cron, backup.timeZone)}</span>
          {backup.suspended && ", suspended"}
          {backup.nextTime && `, next on ${formatTime(backup.nextTime)}`} · {destination}
        </Text>
        <Failure error={error} />
        {warnings.map((warning) => (
          <Note key={warning} tone="waiting">
            {asSentence(warning)}
          </Note>
        ))}
        {snapshots.length === 0 && <Text size="sm">No snapshot yet.</Text>}
        <div className="rows">
          {snapshots.map((snapshot) => (
            <Row
              key={snapshot.name}
              tone="good"
              title={snapshot.name}
              about={
                <>
                  <Ago time={snapshot.time} /> · {snapshot.size} · {snapshot.encrypted ? "encrypted" : "not encrypted"}
                </>
              }
            />
          ))}
        </div>
        <VerifyCommand backup={backup} />
      </Stack>
    </Section>
  );
}

/** Shows the command that checks whether the newest snapshot can be restored. */
function VerifyCommand({ backup }: { backup: Backup }): ReactNode {
  const { name, destination, inClaim, snapshots } = backup;
  const [newest] = snapshots;
  if (!newest) return null;
  // Only Pods can read a PVC, so the CLI needs a local copy of the snapshots in it.
  const copyHint = inClaim ? `. First copy its snapshots (${destination}) to FOLDER` : "";
  const source = inClaim ? "--from FOLDER" : name;
  const identityFlag = newest.encrypted ? " --identity key.txt" : "";
  return <Command label={`Check that ${name} can be restored${copyHint}`} args={`backup verify ${source}${identityFlag}`} />;
}

/**
 * The restore dialog. It creates an operation, unless Ichor runs in the cluster to be restored. In
 * that case it shows the CLI command.
 */
function Restore({ backup }: { backup: Backup }): JSX.Element {
  const form = useForm({ snapshot: backup.snapshots[0]?.name ?? "", identitySecret: "" });
  const { clusters } = useLive();
  const snapshot = backup.snapshots.find(({ name }) => name === form.values.snapshot);
  const options = backup.snapshots.map(({ name, time }) => ({ value: name, label: formatTime(time) }));
  const snapshotSelect = <NativeSelect label="Snapshot" data={options} {...form.text("snapshot")} />;
  const runsIchor = clusters.some((cluster) => cluster.name === backup.cluster && cluster.runsIchor);
  if (runsIchor)
    return (
      <Stack>
        {snapshotSelect}
        {snapshot && <RestoreCommand backup={backup} snapshot={snapshot} />}
      </Stack>
    );
  return (
    <StartOperation verb="Restore" request={{ ...form.values, kind: "etcdRestore", cluster: backup.cluster, backup: backup.name }}>
      {snapshotSelect}
      {snapshot?.encrypted && (
        <TextInput
          label="Secret with the identity"
          description="The name of a Secret whose key identity holds your age key. The key itself never passes through the web UI."
          required
          {...form.text("identitySecret")}
        />
      )}
    </StartOperation>
  );
}

function RestoreCommand({ backup, snapshot }: { backup: Backup; snapshot: Snapshot }): JSX.Element {
  const secretFlags = snapshot.encrypted ? "--identity key.txt" : "--bundle secrets.yaml --control-planes ADDRESS,...";
  return (
    <Stack>
      <Text size="sm">Ichor runs in this cluster, so an operation would be lost with etcd. Restore it from your computer:</Text>
      <Preformatted label="Command" text={`${backup.restoreCommand} --snapshot ${snapshot.name} ${secretFlags}`} />
    </Stack>
  );
}
