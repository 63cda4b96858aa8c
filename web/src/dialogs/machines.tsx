import { Checkbox, Group, NativeSelect, Stack, Text, TextInput, Textarea } from "@mantine/core";
import type { JSX } from "react";
import { useLocation } from "wouter";
import { api, type GetObjectResponse, type Machine } from "../api/client";
import { useCall, useDetails, useRefusal } from "../api/hooks";
import { useLive } from "../api/live";
import { Action, Buttons, type Choice } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { ROLES, useForm } from "../components/form";
import { Failure, Loading } from "../components/Page";
import { items, nameOf } from "../text";

export function Decide({ machine }: { machine: Machine }): JSX.Element {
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
  return details ? <Settings machine={machine} details={details} /> : error ? <Failure error={error} /> : <Loading />;
}

function Settings({ machine, details }: { machine: Machine; details: GetObjectResponse }): JSX.Element {
  const [{ clusters }, [, navigate]] = [useLive(), useLocation()];
  const form = useForm({
    cluster: machine.cluster,
    role: machine.role || "worker",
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
    addresses: items(form.values.addresses),
    gateways: items(form.values.gateways),
    nameservers: items(form.values.nameservers),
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
        <NativeSelect label="Cluster" required data={["", ...clusters.map((it) => it.name)]} {...form.text("cluster")} />
        <NativeSelect label="Role" data={ROLES} {...form.text("role")} />
      </Group>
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

interface Found {
  address?: string;
  cluster?: string;
  isOrphan?: boolean;
}

/** Its label has the name of its command, and the name by which record 0136 and a message of ichor adopt refer to it. */
export function reclaimOf(found: Found): Choice {
  const needs = ["reclaim machinereclaims", "create machinereclaims"];
  return { label: "Reclaim (reset and add)", title: "Reclaim a machine", needs, children: <Reclaim {...found} /> };
}

/** The changes of a cluster that wait for an acceptance. */
export function acceptanceOf(cluster: string): Choice {
  const children = (
    <Confirm verb="Accept" danger call={(confirmation) => api.patches.acceptChanges({ cluster, tryAgain: false, confirmation })} />
  );
  return { label: "Review", title: `Accept the changes of ${cluster}`, needs: ["approve talosclusters"], children };
}

/** The acceptance tryAgain. It may break the next machine, so it is never the main button. */
export function tryAgainOf(cluster: string): Choice {
  const label = "Send the failed change again";
  const children = (
    <Confirm verb="Send it again" danger call={(confirmation) => api.patches.acceptChanges({ cluster, tryAgain: true, confirmation })} />
  );
  return { label, title: label, needs: ["approve talosclusters"], children };
}

function Reclaim({ address = "", cluster, isOrphan = false }: Found): JSX.Element {
  const [{ clusters }, [, navigate], { busy, error, run }] = [useLive(), useLocation(), useCall()];
  // The checkbox is for a person who may update the cluster (record 0136).
  const mayUpdate = !useRefusal("patch talosclusters");
  const only = clusters.length === 1 ? clusters[0]?.name : "";
  const form = useForm({
    address,
    cluster: cluster ?? only ?? "",
    useClusterCredentials: isOrphan && mayUpdate,
    talosconfig: "",
    context: "",
    credentialSecret: "",
    force: false,
    forceUngraceful: false,
  });
  const isOwn = form.values.useClusterCredentials;
  const create = async (): Promise<void> => {
    const { name } = await api.reclaims.createReclaim(
      isOwn ? { ...form.values, talosconfig: "", context: "", credentialSecret: "" } : form.values,
    );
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
          <NativeSelect label="Cluster" required data={["", ...clusters.map((it) => it.name)]} {...form.text("cluster")} />
        </Group>
        {mayUpdate && (
          <Checkbox
            label="It was removed from this cluster"
            description="Use this cluster's own credentials."
            {...form.flag("useClusterCredentials")}
          />
        )}
        {!isOwn && (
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
        <Buttons label="Inspect" busy={busy} />
      </Stack>
    </form>
  );
}

export function Look(): JSX.Element {
  const { clusters } = useLive();
  const form = useForm({ cluster: clusters[0]?.name ?? "", address: "" });
  return (
    <Confirm
      verb="Add address"
      call={(confirmation) => api.machines.discoverMachines({ ...form.values, confirmation })}
      first={form.values.address ? "Review" : "Look now"}
    >
      <NativeSelect label="Cluster" required data={clusters.map((it) => it.name)} {...form.text("cluster")} />
      <TextInput
        label="Address"
        description="Of a machine that the cluster's discovery does not cover yet. Leave it empty to look at the known addresses."
        {...form.text("address")}
      />
    </Confirm>
  );
}
