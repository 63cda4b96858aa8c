// The dialogs that create, edit and suspend a TalosEtcdBackup, which takes etcd snapshots on a
// schedule.

import { Checkbox, Group, NativeSelect, TextInput } from "@mantine/core";
import { useState, type JSX } from "react";
import { useLocation } from "wouter";
import { api, type Backup, type CreateBackupRequest, type Review } from "../api/client";
import { useDetails } from "../api/hooks";
import { useLive } from "../api/live";
import type { ActionProps } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { useForm } from "../components/form";
import { LoadingOrFailure } from "../components/Page";
import { formatSchedule, splitList } from "../text";

const STORES = [
  { value: "bucket", label: "An S3 bucket" },
  { value: "claim", label: "A PersistentVolumeClaim" },
];

/** Returns the action that creates a backup. The user picks one of `clusters` in the dialog. */
export function backupAction(clusters: string[]): ActionProps {
  const unless = clusters.length === 0 && "There is no cluster yet.";
  return {
    label: "Create backup",
    title: "Create a backup",
    needs: ["create talosetcdbackups"],
    unless,
    children: <BackupForm clusters={clusters} />,
  };
}

/** Returns the action that edits the destination, the encryption and the schedule of a backup. */
export function editBackupAction(name: string): ActionProps {
  return { label: "Edit backup", title: `Edit ${name}`, needs: ["update talosetcdbackups"], children: <EditBackup name={name} /> };
}

/** Returns the action that suspends a backup, or resumes a suspended one. */
export function suspendBackupAction({ name, suspended }: Backup): ActionProps {
  const verb = suspended ? "Resume" : "Suspend";
  const children = <Confirm verb={verb} call={(confirmation) => api.backups.updateBackup({ name, suspended: !suspended, confirmation })} />;
  return { label: `${verb} backup`, title: `${verb} ${name}`, needs: ["update talosetcdbackups"], children };
}

function EditBackup({ name }: { name: string }): JSX.Element {
  const { details, error } = useDetails("TalosEtcdBackup", name);
  if (!details?.backup) return <LoadingOrFailure error={error} />;
  return <BackupForm clusters={[details.backup.cluster]} stored={details.backup} digest={details.digest} />;
}

interface FormProps {
  clusters: string[];
  /** The settings of the backup to edit, and the digest of its spec. Absent for a new backup. */
  stored?: CreateBackupRequest;
  digest?: string;
}

function BackupForm({ clusters, stored, digest }: FormProps): JSX.Element {
  const [, navigate] = useLocation();
  const { backups } = useLive();
  // Keep the digest from when the form opened, so that the server detects an edit by someone else.
  const [base] = useState(digest);
  const form = useForm({
    name: stored?.name ?? (backups.some((backup) => backup.name === "nightly") ? "" : "nightly"),
    cluster: clusters[0] ?? "",
    store: stored?.claim ? "claim" : "bucket",
    to: stored?.to ?? "",
    credentialsSecret: stored?.credentialsSecret ?? "",
    region: stored?.region ?? "",
    claim: stored?.claim ?? "",
    recipients: stored?.recipients.join(", ") ?? "",
    noEncryption: stored?.noEncryption ?? false,
    schedule: stored?.schedule ?? "0 3 * * *",
    timeZone: stored?.timeZone ?? Intl.DateTimeFormat().resolvedOptions().timeZone,
    keep: stored ? String(stored.keep || "") : "30",
  });
  const { store, ...values } = form.values;
  const isBucket = store === "bucket";
  // The form remembers both destinations, but only the selected one may be sent.
  const clearedDestination = isBucket ? { claim: "" } : { to: "" };
  const request = {
    ...values,
    ...clearedDestination,
    recipients: values.noEncryption ? [] : splitList(values.recipients),
    keep: Number(values.keep),
  };
  return (
    <Confirm<{ review?: Review }>
      verb={stored ? "Save" : "Create"}
      showsYaml={!stored}
      call={(confirmation) =>
        stored
          ? api.backups.updateBackup({ name: stored.name, settings: request, base, confirmation })
          : api.backups.createBackup({ ...request, confirmation })
      }
      done={() => navigate("/backups")}
    >
      {!stored && (
        <Group grow>
          <TextInput label="Name" required {...form.text("name")} />
          <NativeSelect label="Cluster" data={clusters} {...form.text("cluster")} />
        </Group>
      )}
      <NativeSelect label="Store the snapshots in" data={STORES} {...form.text("store")} />
      {isBucket ? (
        <>
          <TextInput label="Bucket" required placeholder="https://HOST/BUCKET/PREFIX" {...form.text("to")} />
          <TextInput
            label="Secret"
            required
            description="The name of a Secret with the keys accessKeyID and secretAccessKey."
            {...form.text("credentialsSecret")}
          />
          <TextInput label="Region" placeholder="us-east-1" {...form.text("region")} />
        </>
      ) : (
        <TextInput label="PVC" required description="The chart value backups.claims must list it." {...form.text("claim")} />
      )}
      {!values.noEncryption && (
        <TextInput
          label="Recipient (public key)"
          required
          placeholder="age1…"
          autoComplete="off"
          description="age-keygen makes one. Keep its private key outside the cluster: a restore needs it."
          {...form.text("recipients")}
        />
      )}
      <Checkbox label="Store the snapshots unencrypted, and without the secrets bundle" {...form.flag("noEncryption")} />
      <TextInput
        label="Schedule (cron)"
        required
        description={formatSchedule(values.schedule, values.timeZone)}
        {...form.text("schedule")}
      />
      <Group grow>
        <TextInput label="Time zone" placeholder="UTC" {...form.text("timeZone")} />
        <TextInput
          label="Snapshots to keep"
          type="number"
          required={!stored}
          placeholder="No limit"
          min={1}
          max={500}
          {...form.text("keep")}
        />
      </Group>
    </Confirm>
  );
}
