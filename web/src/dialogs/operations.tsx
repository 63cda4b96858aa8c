// The dialogs that create a TalosOperation, such as an upgrade, a reboot or the removal of a
// machine.

import { Checkbox, NativeSelect, Stack, TextInput } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { useLocation } from "wouter";
import { api, Health, type Cluster, type Machine } from "../api/client";
import { useLive } from "../api/live";
import { Action, MoreMenu, type ActionProps } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { ROLES, useForm, type Form } from "../components/form";
import { nameOf } from "../text";
import { TalosVersion } from "./versions";

const CREATE_OPERATIONS = "create talosoperations";
const NO_DRAIN_LABEL = "Do not evict Pods first, for example while the Kubernetes API is down";
const POWER_CYCLE_LABEL = "Reboot through the firmware instead of with kexec";

/** The initial values of the upgrade form and the reboot form. */
const ROLLOUT_DEFAULTS = {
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
type RolloutValues = typeof ROLLOUT_DEFAULTS;

type Request = Omit<Parameters<typeof api.operations.createOperation>[0], "$typeName">;

interface StartProps {
  request: Request;
  verb: string;
  /** A text to show instead of the server's description of the operation. */
  intro?: string;
  children?: ReactNode;
}

/** Lets the user review an operation, then creates the operation and opens its page. */
export function StartOperation({ request, verb, intro, children }: StartProps): JSX.Element {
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

/** Returns the action that upgrades a cluster. `preset` overrides the form's initial values. */
export function upgradeAction(cluster: Cluster, preset?: Partial<RolloutValues>): ActionProps {
  return {
    label: "Upgrade",
    title: `Upgrade ${cluster.name}`,
    needs: [CREATE_OPERATIONS],
    children: <Upgrade cluster={cluster} preset={preset} />,
  };
}

export function rebootAction(cluster: string, onlyRequired = false): ActionProps {
  return {
    label: "Reboot",
    title: `Reboot ${cluster}`,
    needs: [CREATE_OPERATIONS],
    children: <Reboot cluster={cluster} onlyRequired={onlyRequired} />,
  };
}

export function defragmentAction(cluster: string): ActionProps {
  const children = <StartOperation verb="Defragment" request={{ kind: "etcdDefragment", cluster }} />;
  return { label: "Defragment etcd", title: `Defragment etcd of ${cluster}`, needs: [CREATE_OPERATIONS], children };
}

export function shutdownAction(cluster: string): ActionProps {
  const children = <StartOperation verb="Shut down" request={{ kind: "shutdown", cluster }} />;
  return { label: "Shut down", title: `Shut down ${cluster}`, needs: [CREATE_OPERATIONS], look: "danger", children };
}

/** The fields that select the machines of a rollout and control how they are taken down. */
function RolloutFields({ form, batchOnly }: { form: Form<RolloutValues>; batchOnly?: boolean }): JSX.Element {
  return (
    <>
      {!batchOnly && <NativeSelect label="Machines" data={[{ value: "", label: "All" }, ...ROLES]} {...form.text("role")} />}
      <TextInput label="Workers at the same time" type="number" min={1} max={100} {...form.text("batch")} />
      {!batchOnly && <Checkbox label={NO_DRAIN_LABEL} {...form.flag("noDrain")} />}
      {!batchOnly && <Checkbox label={POWER_CYCLE_LABEL} {...form.flag("powerCycle")} />}
    </>
  );
}

const UPGRADES = [
  { value: "talosUpgrade", label: "Talos" },
  { value: "kubernetesUpgrade", label: "Kubernetes" },
  { value: "ciliumUpgrade", label: "Cilium" },
  { value: "applyManifests", label: "Bootstrap manifests" },
];

const BATCH_NOTE = "A batch starts when the one before it is back. Maintenance windows and health checks apply.";

/** Returns a short description of an upgrade, or `undefined` to show the server's description. */
function introOf({ kind, image }: RolloutValues): string | undefined {
  if (kind === "kubernetesUpgrade")
    return `The parts of Kubernetes are upgraded one after the other. No machine is drained or rebooted. ${BATCH_NOTE}`;
  // With a custom image, the server's description is needed: it says what to change in the specs.
  return kind === "talosUpgrade" && !image ? `Each machine reboots. ${BATCH_NOTE}` : undefined;
}

function Upgrade({ cluster, preset }: { cluster: Cluster; preset?: Partial<RolloutValues> }): JSX.Element {
  const form = useForm({ ...ROLLOUT_DEFAULTS, ...preset });
  const { batch, ...values } = form.values;
  const isTalos = values.kind === "talosUpgrade";
  const isKubernetes = values.kind === "kubernetesUpgrade";
  return (
    <StartOperation
      verb="Upgrade"
      intro={introOf(form.values)}
      request={{ ...values, cluster: cluster.name, maxUnavailable: Number(batch) }}
    >
      <NativeSelect
        label="What to upgrade"
        data={UPGRADES.filter((upgrade) => upgrade.value !== "ciliumUpgrade" || cluster.hasCilium)}
        value={values.kind}
        onChange={(event) => form.reset({ ...ROLLOUT_DEFAULTS, kind: event.target.value })}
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
            <RolloutFields form={form} batchOnly={isKubernetes} />
          </Stack>
        </details>
      )}
    </StartOperation>
  );
}

function Reboot({ cluster, onlyRequired }: { cluster: string; onlyRequired: boolean }): JSX.Element {
  const form = useForm({ ...ROLLOUT_DEFAULTS, kind: "reboot", onlyRequired });
  const { batch, ...values } = form.values;
  return (
    <StartOperation verb="Reboot" request={{ ...values, cluster, maxUnavailable: Number(batch) }}>
      <RolloutFields form={form} />
      <Checkbox label="Only the machines whose new configuration requires a reboot" {...form.flag("onlyRequired")} />
    </StartOperation>
  );
}

/** The "Reboot" button of a machine, and the menu with the machine's other operations. */
export function MachineActions({ machine }: { machine: Machine }): JSX.Element {
  const action = (kind: string, verb: string): ActionProps => ({
    label: verb,
    title: `${verb} ${nameOf(machine)}`,
    needs: [CREATE_OPERATIONS],
    children: <MachineOperationForm machine={machine} kind={kind} verb={verb} />,
  });
  const wipingAction = (kind: string, verb: string): ActionProps => ({
    ...action(kind, verb),
    needs: ["wipe talosmachines", CREATE_OPERATIONS],
    look: "danger",
  });
  const unless = machine.state?.health === Health.POWERED_OFF && "The machine is powered off.";
  const menuActions = [
    { ...action("powerOff", "Power off"), unless },
    wipingAction("reset", "Reset"),
    ...(machine.role === "controlplane" ? [wipingAction("replaceControlPlane", "Replace")] : []),
    wipingAction("remove", "Remove"),
  ];
  return (
    <>
      <Action {...action("reboot", "Reboot")} unless={unless} />
      <MoreMenu choices={menuActions} />
    </>
  );
}

function MachineOperationForm({ machine, kind, verb }: { machine: Machine; kind: string; verb: string }): JSX.Element {
  const form = useForm({ replacement: "", noDrain: false, powerCycle: false, force: false, unreachable: false });
  const clusterMachines = useLive().machines.filter(({ cluster }) => cluster === machine.cluster);
  const replacements = clusterMachines.filter(
    (other) => other !== machine && other.role === "controlplane" && other.approval === "Approved",
  );
  // To confirm, the user has to type the name that the request contains. So send the host name
  // instead of the UUID, unless the host name is missing or ambiguous.
  const isHostnameUnique = clusterMachines.filter(({ hostname }) => hostname === machine.hostname).length === 1;
  const name = isHostnameUnique && machine.hostname ? machine.hostname : machine.name;
  return (
    <StartOperation verb={verb} request={{ ...form.values, kind, cluster: machine.cluster, machine: name }}>
      {kind === "reboot" && <Checkbox label={POWER_CYCLE_LABEL} {...form.flag("powerCycle")} />}
      {kind === "replaceControlPlane" && (
        <NativeSelect
          label="New control plane"
          description="The list has the other approved control planes. Approve the new machine as one first, under Add machine."
          required
          data={["", ...replacements.map((replacement) => ({ value: replacement.name, label: nameOf(replacement) }))]}
          {...form.text("replacement")}
        />
      )}
      {["reboot", "powerOff"].includes(kind) && <Checkbox label={NO_DRAIN_LABEL} {...form.flag("noDrain")} />}
      {["remove", "replaceControlPlane"].includes(kind) && (
        <Checkbox label="The machine is gone: do not wipe it (--unreachable)" {...form.flag("unreachable")} />
      )}
      {["reset", "remove"].includes(kind) && (
        <Checkbox label="Force: continue even if etcd loses its quorum or its last control plane" {...form.flag("force")} />
      )}
    </StartOperation>
  );
}
