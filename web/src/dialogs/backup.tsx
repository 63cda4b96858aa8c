// The dialog that creates a TalosEtcdBackup, which takes etcd snapshots on a schedule.

import { Checkbox, Group, NativeSelect, TextInput } from "@mantine/core";
import type { JSX } from "react";
import { useLocation } from "wouter";
import { api } from "../api/client";
import { useLive } from "../api/live";
import type { ActionProps } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { useForm } from "../components/form";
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
    children: <NewBackup clusters={clusters} />,
  };
}

function NewBackup({ clusters }: { clusters: string[] }): JSX.Element {
  const [, navigate] = useLocation();
  const { backups } = useLive();
  const form = useForm({
    name: backups.some((backup) => backup.name === "nightly") ? "" : "nightly",
    cluster: clusters[0] ?? "",
    store: "bucket",
    to: "",
    credentialsSecret: "",
    region: "",
    claim: "",
    recipients: "",
    noEncryption: false,
    schedule: "0 3 * * *",
    timeZone: Intl.DateTimeFormat().resolvedOptions().timeZone,
    keep: "30",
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
    <Confirm
      verb="Create"
      showsYaml
      call={(confirmation) => api.backups.createBackup({ ...request, confirmation })}
      done={() => navigate("/backups")}
    >
      <Group grow>
        <TextInput label="Name" required {...form.text("name")} />
        <NativeSelect label="Cluster" data={clusters} {...form.text("cluster")} />
      </Group>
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
        <TextInput label="Snapshots to keep" type="number" required min={1} max={500} {...form.text("keep")} />
      </Group>
    </Confirm>
  );
}
