import { Checkbox, NativeSelect, TextInput } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { useLocation } from "wouter";
import { api, Health, type Cluster, type Machine } from "../api/client";
import { useLive } from "../api/live";
import { Action } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { ROLES, useForm, type Form } from "../components/form";
import { nameOf } from "../text";
import { OfferedVersions, SaveVersions } from "./versions";

const CREATE = "create talosoperations";
const DRAIN = "Do not evict Pods first, for example while the Kubernetes API is down";
const POWER_CYCLE = "Reboot through the firmware instead of with kexec";
type Request = Omit<Parameters<typeof api.operations.createOperation>[0], "$typeName">;

export function Start({ request, verb, children }: { request: Request; verb: string; children?: ReactNode }): JSX.Element {
  const [, navigate] = useLocation();
  return (
    <Confirm
      verb={verb}
      danger
      call={(confirmation) => api.operations.createOperation({ ...request, confirmation })}
      done={({ name }) => navigate(`/operations/${name}`)}
    >
      {children}
    </Confirm>
  );
}

export function ClusterActions({ cluster }: { cluster: Cluster }): JSX.Element {
  const { name } = cluster;
  return (
    <>
      <Action label="Upgrade" title={`Upgrade ${name}`} needs={[CREATE]}>
        <Upgrade cluster={cluster} />
      </Action>
      <SaveVersions cluster={cluster} />
      <Action label="Reboot" title={`Reboot ${name}`} needs={[CREATE]}>
        <Reboot cluster={name} />
      </Action>
      <Action label="Defragment etcd" title={`Defragment etcd of ${name}`} needs={[CREATE]}>
        <Start verb="Defragment" request={{ kind: "etcdDefragment", cluster: name }} />
      </Action>
      <Action label="Shut down" title={`Shut down ${name}`} needs={[CREATE]} look="danger">
        <Start verb="Shut down" request={{ kind: "shutdown", cluster: name }} />
      </Action>
    </>
  );
}

const ROLLOUT = {
  kind: "talosUpgrade",
  version: "",
  image: "",
  role: "",
  batch: "1",
  noDrain: false,
  powerCycle: false,
  onlyRequired: false,
  prune: false,
};

function Rollout({ form, batchOnly }: { form: Form<typeof ROLLOUT>; batchOnly?: boolean }): JSX.Element {
  return (
    <>
      {!batchOnly && <NativeSelect label="Machines" data={[{ value: "", label: "All" }, ...ROLES]} {...form.text("role")} />}
      <TextInput label="Workers at the same time" type="number" min={1} max={100} {...form.text("batch")} />
      {!batchOnly && <Checkbox label={DRAIN} {...form.flag("noDrain")} />}
      {!batchOnly && <Checkbox label={POWER_CYCLE} {...form.flag("powerCycle")} />}
    </>
  );
}

const UPGRADES = [
  { value: "talosUpgrade", label: "Talos" },
  { value: "kubernetesUpgrade", label: "Kubernetes" },
  { value: "ciliumUpgrade", label: "Cilium" },
  { value: "applyManifests", label: "Bootstrap manifests" },
];

function Upgrade({ cluster }: { cluster: Cluster }): JSX.Element {
  const form = useForm(ROLLOUT);
  const { batch, ...values } = form.values;
  const [isTalos, isCilium] = [values.kind === "talosUpgrade", values.kind === "ciliumUpgrade"];
  const inSpec = `The spec has ${isTalos ? cluster.talosVersion : cluster.kubernetesVersion}.`;
  return (
    <Start verb="Upgrade" request={{ ...values, cluster: cluster.name, maxUnavailable: Number(batch) }}>
      <NativeSelect
        label="What to upgrade"
        data={UPGRADES.filter((it) => it.value !== "ciliumUpgrade" || cluster.hasCilium)}
        value={values.kind}
        onChange={(event) => form.reset({ ...ROLLOUT, kind: event.target.value })}
      />
      {values.kind === "applyManifests" ? (
        <Checkbox label="Prune: also delete obsolete objects" {...form.flag("prune")} />
      ) : (
        <>
          <TextInput
            label="Version"
            required
            data-autofocus
            description={isCilium ? "The running version applies changed values." : inSpec}
            {...form.text("version")}
          />
          {isTalos && <OfferedVersions cluster={cluster.name} choose={(version) => form.set("version", version)} />}
          {isTalos && (
            <TextInput
              label="Installer image"
              description="By default that of the specs, or the schematic that each machine runs."
              {...form.text("image")}
            />
          )}
          {!isCilium && <Rollout form={form} batchOnly={!isTalos} />}
        </>
      )}
    </Start>
  );
}

function Reboot({ cluster }: { cluster: string }): JSX.Element {
  const form = useForm({ ...ROLLOUT, kind: "reboot" });
  const { batch, ...values } = form.values;
  return (
    <Start verb="Reboot" request={{ ...values, cluster, maxUnavailable: Number(batch) }}>
      <Rollout form={form} />
      <Checkbox label="Only the machines whose new configuration requires a reboot" {...form.flag("onlyRequired")} />
    </Start>
  );
}

const POWER_ACTIONS = [
  ["reboot", "Reboot"],
  ["powerOff", "Power off"],
] as const;
const WIPES = [
  ["reset", "Reset"],
  ["replaceControlPlane", "Replace"],
  ["remove", "Remove"],
] as const;

/** The buttons that keep the data of a machine, or those that wipe it. */
export function NodeActions({ machine, wipes }: { machine: Machine; wipes?: boolean }): ReactNode {
  const all = wipes ? WIPES.filter(([kind]) => kind !== "replaceControlPlane" || machine.role === "controlplane") : POWER_ACTIONS;
  return all.map(([kind, verb]) => (
    <Action
      key={kind}
      label={verb}
      title={`${verb} ${nameOf(machine)}`}
      needs={wipes ? ["wipe talosmachines", CREATE] : [CREATE]}
      look={wipes ? "danger" : undefined}
      unless={!wipes && machine.state?.health === Health.POWERED_OFF && "The machine is powered off."}
    >
      <NodeAction machine={machine} kind={kind} verb={verb} />
    </Action>
  ));
}

function NodeAction({ machine, kind, verb }: { machine: Machine; kind: string; verb: string }): JSX.Element {
  const form = useForm({ replacement: "", noDrain: false, powerCycle: false, force: false, unreachable: false });
  const all = useLive().machines.filter((it) => it.cluster === machine.cluster);
  const others = all.filter((it) => it !== machine && it.role === "controlplane" && it.approval === "Approved");
  // The name that is sent is the one to type.
  const name = all.filter((it) => it.hostname === machine.hostname).length === 1 && machine.hostname ? machine.hostname : machine.name;
  return (
    <Start verb={verb} request={{ ...form.values, kind, cluster: machine.cluster, machine: name }}>
      {kind === "reboot" && <Checkbox label={POWER_CYCLE} {...form.flag("powerCycle")} />}
      {kind === "replaceControlPlane" && (
        <NativeSelect
          label="New control plane"
          description="The list has the other approved control planes. Approve the new machine as one first, under Add node."
          required
          data={["", ...others.map((it) => ({ value: it.name, label: nameOf(it) }))]}
          {...form.text("replacement")}
        />
      )}
      {["reboot", "powerOff"].includes(kind) && <Checkbox label={DRAIN} {...form.flag("noDrain")} />}
      {["remove", "replaceControlPlane"].includes(kind) && (
        <Checkbox label="The machine is gone: do not wipe it" {...form.flag("unreachable")} />
      )}
      {["reset", "remove"].includes(kind) && (
        <Checkbox label="Force: continue even if etcd loses its quorum or its last control plane" {...form.flag("force")} />
      )}
    </Start>
  );
}
