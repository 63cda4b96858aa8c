import { Checkbox, NativeSelect, Stack, TextInput } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { useLocation } from "wouter";
import { api, Health, type Cluster, type Machine } from "../api/client";
import { useLive } from "../api/live";
import { Action, More, type Choice } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { ROLES, useForm, type Form } from "../components/form";
import { nameOf } from "../text";
import { TalosVersion } from "./versions";

const CREATE = "create talosoperations";
const DRAIN = "Do not evict Pods first, for example while the Kubernetes API is down";
const POWER_CYCLE = "Reboot through the firmware instead of with kexec";
type Request = Omit<Parameters<typeof api.operations.createOperation>[0], "$typeName">;

interface StartProps {
  request: Request;
  verb: string;
  /** Replaces the server's description. */
  intro?: string;
  children?: ReactNode;
}

export function Start({ request, verb, intro, children }: StartProps): JSX.Element {
  const [, navigate] = useLocation();
  return (
    <Confirm
      verb={verb}
      danger
      intro={intro}
      call={(confirmation) => api.operations.createOperation({ ...request, confirmation })}
      done={({ name }) => navigate(`/operations/${name}`)}
    >
      {children}
    </Confirm>
  );
}

/** `preset` fills in the form. */
export function upgradeOf(cluster: Cluster, preset?: Partial<typeof ROLLOUT>): Choice {
  return { label: "Upgrade", title: `Upgrade ${cluster.name}`, needs: [CREATE], children: <Upgrade cluster={cluster} preset={preset} /> };
}

export function rebootOf(cluster: string, onlyRequired = false): Choice {
  return {
    label: "Reboot",
    title: `Reboot ${cluster}`,
    needs: [CREATE],
    children: <Reboot cluster={cluster} onlyRequired={onlyRequired} />,
  };
}

export function defragmentOf(cluster: string): Choice {
  const children = <Start verb="Defragment" request={{ kind: "etcdDefragment", cluster }} />;
  return { label: "Defragment etcd", title: `Defragment etcd of ${cluster}`, needs: [CREATE], children };
}

export function shutdownOf(cluster: string): Choice {
  const children = <Start verb="Shut down" request={{ kind: "shutdown", cluster }} />;
  return { label: "Shut down", title: `Shut down ${cluster}`, needs: [CREATE], look: "danger", children };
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

const ORDER = "A batch starts when the one before it is back. Maintenance windows and health checks apply.";

function introOf({ kind, image }: typeof ROLLOUT): string | undefined {
  if (kind === "kubernetesUpgrade")
    return `The parts of Kubernetes are upgraded one after the other. No machine is drained or rebooted. ${ORDER}`;
  // With an image, the server says what to change in the specs.
  return kind === "talosUpgrade" && !image ? `Each machine reboots. ${ORDER}` : undefined;
}

function Upgrade({ cluster, preset }: { cluster: Cluster; preset?: Partial<typeof ROLLOUT> }): JSX.Element {
  const form = useForm({ ...ROLLOUT, ...preset });
  const { batch, ...values } = form.values;
  const isTalos = values.kind === "talosUpgrade";
  const isKubernetes = values.kind === "kubernetesUpgrade";
  return (
    <Start verb="Upgrade" intro={introOf(form.values)} request={{ ...values, cluster: cluster.name, maxUnavailable: Number(batch) }}>
      <NativeSelect
        label="What to upgrade"
        data={UPGRADES.filter((it) => it.value !== "ciliumUpgrade" || cluster.hasCilium)}
        value={values.kind}
        onChange={(event) => form.reset({ ...ROLLOUT, kind: event.target.value })}
      />
      {values.kind === "applyManifests" && <Checkbox label="Prune: also delete obsolete objects" {...form.flag("prune")} />}
      {values.kind === "ciliumUpgrade" && (
        <TextInput label="Version" required description="The running version applies changed values." {...form.text("version")} />
      )}
      {isKubernetes && (
        <TextInput
          label="Version"
          required
          description={`With three numbers. The spec has ${cluster.kubernetesVersion}.`}
          {...form.text("version")}
        />
      )}
      {isTalos && <TalosVersion cluster={cluster} value={values.version} choose={(version) => form.set("version", version)} />}
      {(isTalos || isKubernetes) && (
        <details>
          <summary>More options</summary>
          <Stack mt="xs">
            {isTalos && (
              <TextInput
                label="Installer image"
                description="By default that of the specs, or the schematic that each machine runs."
                {...form.text("image")}
              />
            )}
            <Rollout form={form} batchOnly={isKubernetes} />
          </Stack>
        </details>
      )}
    </Start>
  );
}

function Reboot({ cluster, onlyRequired }: { cluster: string; onlyRequired: boolean }): JSX.Element {
  const form = useForm({ ...ROLLOUT, kind: "reboot", onlyRequired });
  const { batch, ...values } = form.values;
  return (
    <Start verb="Reboot" request={{ ...values, cluster, maxUnavailable: Number(batch) }}>
      <Rollout form={form} />
      <Checkbox label="Only the machines whose new configuration requires a reboot" {...form.flag("onlyRequired")} />
    </Start>
  );
}

/** The button that reboots a machine, and the menu with the other actions. */
export function MachineActions({ machine }: { machine: Machine }): JSX.Element {
  const choice = (kind: string, verb: string): Choice => ({
    label: verb,
    title: `${verb} ${nameOf(machine)}`,
    needs: [CREATE],
    children: <NodeAction machine={machine} kind={kind} verb={verb} />,
  });
  const unless = machine.state?.health === Health.POWERED_OFF && "The machine is powered off.";
  const wipe = (kind: string, verb: string): Choice => ({ ...choice(kind, verb), needs: ["wipe talosmachines", CREATE], look: "danger" });
  const replace = machine.role === "controlplane" ? [wipe("replaceControlPlane", "Replace")] : [];
  return (
    <>
      <Action {...choice("reboot", "Reboot")} unless={unless} />
      <More choices={[{ ...choice("powerOff", "Power off"), unless }, wipe("reset", "Reset"), ...replace, wipe("remove", "Remove")]} />
    </>
  );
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
          description="The list has the other approved control planes. Approve the new machine as one first, under Add machine."
          required
          data={["", ...others.map((it) => ({ value: it.name, label: nameOf(it) }))]}
          {...form.text("replacement")}
        />
      )}
      {["reboot", "powerOff"].includes(kind) && <Checkbox label={DRAIN} {...form.flag("noDrain")} />}
      {["remove", "replaceControlPlane"].includes(kind) && (
        <Checkbox label="The machine is gone: do not wipe it (--unreachable)" {...form.flag("unreachable")} />
      )}
      {["reset", "remove"].includes(kind) && (
        <Checkbox label="Force: continue even if etcd loses its quorum or its last control plane" {...form.flag("force")} />
      )}
    </Start>
  );
}
