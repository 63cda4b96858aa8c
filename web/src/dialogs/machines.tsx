// The dialogs that discover, approve, reject and reclaim machines, and that accept changes to their
// configuration.

import { Checkbox, Group, NativeSelect, Stack, Text, TextInput, Textarea } from "@mantine/core";
import type { JSX } from "react";
import { useLocation } from "wouter";
import { api, type GetObjectResponse, type Machine } from "../api/client";
import { useCall, useDetails, useRefusal } from "../api/hooks";
import { useLive } from "../api/live";
import { Action, DialogButtons, type ActionProps } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { ROLES, useForm } from "../components/form";
import { Failure, LoadingOrFailure } from "../components/Page";
import { nameOf, splitList } from "../text";

/** The "Approve" button of a machine, and a "Reject" button while its approval is pending. */
export function ApprovalButtons({ machine }: { machine: Machine }): JSX.Element {
  const needs = ["approve talosmachines"];
  return (
    <>
      {machine.approval === "Pending" && (
        <Action label="Reject" title={`Reject ${nameOf(machine)}`} needs={needs}>
          <Confirm verb="Reject" call={(confirmation) => api.machines.rejectMachine({ machine: machine.name, confirmation })} />
        </Action>
      )}
      <Action label="Approve" title={`Approve ${nameOf(machine)}`} needs={needs} look="primary">
        <Approve machine={machine} />
      </Action>
    </>
  );
}

function Approve({ machine }: { machine: Machine }): JSX.Element {
  const { details, error } = useDetails("TalosMachine", machine.name);
  if (!details) return <LoadingOrFailure error={error} />;
  return <ApprovalForm machine={machine} details={details} />;
}

function ApprovalForm({ machine, details }: { machine: Machine; details: GetObjectResponse }): JSX.Element {
  const { clusters } = useLive();
  const [, navigate] = useLocation();
  const form = useForm({
    cluster: machine.cluster,
    role: machine.role || details.suggestedRole || "worker",
    hostname: "",
    disk: "",
    link: "",
    addresses: "",
    gateways: "",
    nameservers: "",
  });
  const request = {
    ...form.values,
    machine: machine.name,
    addresses: splitList(form.values.addresses),
    gateways: splitList(form.values.gateways),
    nameservers: splitList(form.values.nameservers),
  };
  const needsDisk = details.disks.length > 1 && machine.approval !== "Approved";
  return (
    <Confirm
      verb="Approve"
      danger
      call={(confirmation) => api.machines.approveMachine({ ...request, confirmation })}
      done={() => navigate(`/machines/${machine.name}`)}
    >
      <Group grow>
        <NativeSelect label="Cluster" required data={["", ...clusters.map((cluster) => cluster.name)]} {...form.text("cluster")} />
        <NativeSelect label="Role" data={ROLES} {...form.text("role")} />
      </Group>
      {details.suggestedRole === "controlplane" && (
        <Text size="sm">The cluster lacks a control plane. Choose worker if this machine should not become one.</Text>
      )}
      <TextInput label="Host name" placeholder={machine.hostname || "Chosen by Talos"} {...form.text("hostname")} />
      <NativeSelect
        label="Disk for Talos"
        data={[{ value: "", label: needsDisk ? "Choose one" : "As in its spec, or the only one" }, ...details.disks]}
        {...form.text("disk")}
      />
      <details>
        <summary>Static addresses</summary>
        <Stack mt="xs">
          <NativeSelect label="Link" data={["", ...details.links]} {...form.text("link")} />
          <TextInput label="Addresses" placeholder="10.5.0.17/24" {...form.text("addresses")} />
          <TextInput label="Gateways" placeholder="10.5.0.1" {...form.text("gateways")} />
          <TextInput label="Name servers" placeholder="10.5.0.1" {...form.text("nameservers")} />
        </Stack>
      </details>
    </Confirm>
  );
}

/** What discovery knows about the machine to reclaim. The reclaim form starts with these values. */
interface ReclaimTarget {
  address?: string;
  cluster?: string;
  /** Whether the machine is a Node of the cluster that has no TalosMachine. */
  isOrphan?: boolean;
}

/**
 * Returns the action that reclaims a machine. The label has two names: "reclaim" as in the CLI, and
 * "reset and add" as in record 0136 and in a message of `ichor adopt`.
 */
export function reclaimAction(target: ReclaimTarget): ActionProps {
  const needs = ["reclaim machinereclaims", "create machinereclaims"];
  return { label: "Reclaim (reset and add)", title: "Reclaim a machine", needs, children: <ReclaimForm {...target} /> };
}

/** The words for the two acceptances that must be named. They may break further machines, so never show them as a primary button. */
const NAMED_ACCEPTANCES: Record<string, { label: string; verb: string } | undefined> = {
  tryAgain: { label: "Send the failed change again", verb: "Send it again" },
  stage: { label: "Stage the pending change", verb: "Stage it" },
};

/** Returns the action that reviews and accepts the configuration changes that wait in a cluster, or `only` those with one setting. */
export function acceptAction(cluster: string, only = ""): ActionProps {
  const named = NAMED_ACCEPTANCES[only];
  const request = named ? { cluster, only } : { cluster };
  const children = (
    <Confirm verb={named?.verb ?? "Accept"} danger call={(confirmation) => api.patches.acceptChanges({ ...request, confirmation })} />
  );
  return {
    label: named?.label ?? "Review",
    title: named?.label ?? `Accept the changes of ${cluster}`,
    needs: ["approve talosclusters"],
    children,
  };
}

function ReclaimForm({ address = "", cluster: foundBy, isOrphan = false }: ReclaimTarget): JSX.Element {
  const { clusters } = useLive();
  const [, navigate] = useLocation();
  const { busy, error, run } = useCall();
  // Only a user who may update the cluster is offered the cluster's own credentials (record 0136).
  const mayUpdate = !useRefusal("patch talosclusters");
  const onlyCluster = clusters.length === 1 ? clusters[0]?.name : "";
  const form = useForm({
    address,
    cluster: foundBy ?? onlyCluster ?? "",
    useClusterCredentials: isOrphan && mayUpdate,
    talosconfig: "",
    context: "",
    credentialSecret: "",
    force: false,
    forceUngraceful: false,
  });
  const { useClusterCredentials } = form.values;
  const create = async (): Promise<void> => {
    const request = useClusterCredentials ? { ...form.values, talosconfig: "", context: "", credentialSecret: "" } : form.values;
    const { name } = await api.reclaims.createReclaim(request);
    navigate(`/add/${name}`);
  };
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        run(create);
      }}
    >
      <Stack>
        <Text size="sm">
          Ichor inspects the machine first. Nothing is wiped until you have seen the result and typed the machine's UUID.
        </Text>
        <Group grow>
          <TextInput label="Address" required {...form.text("address")} />
          <NativeSelect label="Cluster" required data={["", ...clusters.map((cluster) => cluster.name)]} {...form.text("cluster")} />
        </Group>
        {mayUpdate && (
          <Checkbox
            label="It was removed from this cluster"
            description="Use this cluster's own credentials."
            {...form.flag("useClusterCredentials")}
          />
        )}
        {!useClusterCredentials && (
          <>
            <Textarea
              label="Talosconfig"
              className="editor"
              rows={6}
              spellCheck={false}
              autoComplete="off"
              description="Of the cluster that the machine belongs to now. One context is stored in a Secret, which needs the role ichor-admin. The Secret is deleted when the page of the request shows its end, or with the request."
              {...form.text("talosconfig")}
            />
            <TextInput label="Context" placeholder="Its current context" {...form.text("context")} />
            <TextInput
              label="Or a credential Secret"
              description="The name of a Secret in which an administrator has stored it."
              {...form.text("credentialSecret")}
            />
          </>
        )}
        <details>
          <summary>For a control plane</summary>
          <Stack mt="xs" gap="xs">
            <Checkbox label="Force: wipe it even if etcd loses its quorum or its last control plane" {...form.flag("force")} />
            <Checkbox label="Ungraceful: do not leave etcd first" {...form.flag("forceUngraceful")} />
          </Stack>
        </details>
        <Failure error={error} />
        <DialogButtons label="Inspect" busy={busy} />
      </Stack>
    </form>
  );
}

/** Starts a cluster's discovery at once, optionally after adding an address to it. */
export function DiscoveryForm(): JSX.Element {
  const { clusters } = useLive();
  const form = useForm({ cluster: clusters[0]?.name ?? "", address: "" });
  return (
    <Confirm
      verb="Add address"
      call={(confirmation) => api.machines.discoverMachines({ ...form.values, confirmation })}
      reviewLabel={form.values.address ? "Review" : "Look now"}
    >
      <NativeSelect label="Cluster" required data={clusters.map((cluster) => cluster.name)} {...form.text("cluster")} />
      <TextInput
        label="Address"
        description="Of a machine that the cluster's discovery does not cover yet. Leave it empty to look at the known addresses."
        {...form.text("address")}
      />
    </Confirm>
  );
}
