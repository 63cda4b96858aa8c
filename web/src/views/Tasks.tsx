import { Button } from "@mantine/core";
import { Fragment, type JSX, type ReactNode } from "react";
import { Link } from "wouter";
import { Health, type Cluster, type Item, type Step } from "../api/client";
import { useLive, type Live } from "../api/live";
import { Action } from "../components/Action";
import { Note, Row, Section, toneOf } from "../components/Page";
import { isDelayed } from "../components/progress";
import { backupOf } from "../dialogs/backup";
import { acceptanceOf, tryAgainOf } from "../dialogs/machines";
import { defragmentOf, rebootOf, upgradeOf } from "../dialogs/operations";
import { saveVersionsOf } from "../dialogs/versions";
import { count, listed, requesterOf, sentence, titleOf, words } from "../text";

/** Items that one button serves. There is at least one. */
type Task = [Item, ...Item[]];

/** Faults come first, then what is not known, and then what waits. */
const URGENT = [Health.FAILED, Health.NOT_KNOWN, Health.WAITING];
/** Among those that wait, these do harm if nobody acts. The worst is first. */
const HARMFUL = [
  "CertificateAuthorityExpires",
  "VolumeFailed",
  "DiskPressure",
  "ControllerWarning",
  "OutsideSubnets",
  "EtcdNearlyFull",
  "NoBackup",
  "SnapshotMissing",
  "RotationUnfinished",
  "Unconfirmed",
  "Orphans",
];
/** Items with these reasons share a row, whatever their cluster. */
const SHARED = ["NoBackup", "Orphans", "AwaitsApproval"];

/** The cause of these states of a cluster is in its machines. */
const OF_MACHINES = ["QuorumLost", "MachinesPaused", "NoPodNetwork", "BootstrapLost", "ControllerWarning", "DiskPressure", "VolumeFailed"];

/** Titles that say more than their reasons. */
const TITLES: Record<string, string> = {
  AwaitingAcceptance: "A change needs your acceptance",
  ControllerWarning: "Talos may be unable to use a setting",
  DiskPressure: "A Node is short of disk space",
  EtcdFull: "etcd is full",
  EtcdNearlyFull: "etcd is nearly full",
  ManifestsDiffer: "Bootstrap manifests differ",
  OutsideSubnets: "Subnets select no address",
  RebootRequired: "A change waits for a reboot",
  VolumeFailed: "A volume does not work",
};

/** The labels of the buttons for upgrades, by their kinds. */
const UPGRADES: Record<string, string> = {
  applyManifests: "Update manifests",
  ciliumUpgrade: "Upgrade Cilium",
  kubernetesUpgrade: "Upgrade Kubernetes",
  talosUpgrade: "Upgrade Talos",
};

function reasonOf(item: Item): string {
  return item.state?.reason ?? "";
}

function rank(item: Item): number {
  const harm = HARMFUL.indexOf(reasonOf(item));
  return URGENT.indexOf(item.state?.health ?? Health.UNSPECIFIED) * 100 + (harm < 0 ? HARMFUL.length : harm);
}

/** Returns what needs a person, the most harmful first. The controller and a failed change have their own notes on every page. */
function tasks({ overview, clusters }: Live, cluster?: string): Task[] {
  const isUrgent = (it: Item): boolean =>
    it.kind !== "Controller" && !it.ofFailedChange && URGENT.some((health) => health === it.state?.health);
  const isHere = (it: Item): boolean => !cluster || it.cluster === cluster || clusters.every(({ name }) => name !== it.cluster);
  const items = (overview?.items ?? []).filter((it) => isUrgent(it) && isHere(it)).toSorted((a, b) => rank(a) - rank(b));
  const groups = Map.groupBy(items, (it) => (SHARED.includes(reasonOf(it)) ? reasonOf(it) : it));
  return [...groups.values()].flatMap(([first, ...others]): Task[] => (first ? [[first, ...others]] : []));
}

export function countTasks(live: Live): number {
  return tasks(live).length + (live.overview?.failedChanges.length ?? 0);
}

/** The words for a task, and its button. */
interface Advice {
  title: string;
  about: string;
  /** Absent if only a command or an edit helps. */
  button?: JSX.Element;
}

/** Says so if it is known that nothing needs a person. */
export function Calm(): ReactNode {
  const live = useLive();
  return countTasks(live) === 0 && live.overview?.controller?.health === Health.GOOD && <Note tone="good">Nothing waits for you.</Note>;
}

export function Tasks({ cluster }: { cluster?: string }): ReactNode {
  const live = useLive();
  const all = tasks(live, cluster);
  return (
    all.length > 0 && (
      <Section title="Waiting for you">
        <div className="rows">
          {all.map((task) => {
            const [first] = task;
            const { title, about, button } = advise(task, live);
            const clusters = cluster ? [] : task.map((it) => it.cluster).filter(Boolean);
            return (
              <Row
                key={
                  SHARED.includes(reasonOf(first))
                    ? reasonOf(first)
                    : [
                        first.kind,
                        first.name,
                        first.cluster,
                        reasonOf(first),
                        first.kind === "TalosCluster" && first.steps.every((step) => !step.dialog) && about,
                      ].join()
                }
                tone={toneOf(first.state)}
                title={clusters.length > 0 ? `${listed(clusters, 5)} · ${title}` : title}
                about={about}
              >
                {button}
              </Row>
            );
          })}
        </div>
      </Section>
    )
  );
}

function open(href: string, label: string, title: string): JSX.Element {
  return (
    <Button component={Link} href={href} variant="default" aria-label={`${label}: ${title}`}>
      {label}
    </Button>
  );
}

function advise(task: Task, live: Live): Advice {
  const [item] = task;
  const { kind, name, subject } = item;
  const state = words(reasonOf(item)).replace(/^.(?![A-Z])/, (it) => it.toLowerCase());
  const linked = (href: string, title: string, about = explain(item), label = "Open"): Advice => ({
    title,
    about,
    button: open(href, label, title),
  });
  if (kind === "Webhook") return { title: `${subject} is unreachable`, about: explain(item) };
  const operation = live.operations.find((it) => kind === "TalosOperation" && it.name === name);
  if (operation) {
    const about = isDelayed(operation)
      ? [sentence(item.state?.cause ?? ""), ...item.steps.map(wordsOf)].join(" ")
      : sentence(operation.state?.cause || `Requested by ${requesterOf(operation)}`);
    return linked(`/operations/${name}`, `${titleOf(operation, live.machines)}: ${state}`, about);
  }
  const reclaim = live.reclaims.find((it) => kind === "MachineReclaim" && it.name === name);
  if (reclaim)
    return linked(
      `/add/${name}`,
      `Reclaim of ${reclaim.address}`,
      sentence(item.state?.message || "It waits for your consent to the wipe"),
    );
  if (reasonOf(item) === "AwaitsApproval") {
    const title = `${count(
      task.reduce((sum, it) => sum + it.count, 0),
      "machine",
    )} to approve`;
    return linked("/add", title, "Compare the fingerprint on the console, and choose a role.", "Approve");
  }
  if (reasonOf(item) === "Orphans") {
    const addresses = live.clusters.filter((own) => task.some((one) => one.cluster === own.name)).flatMap((own) => own.orphanAddresses);
    return linked("/add", "Orphans", `Nodes run without a TalosMachine: ${listed(addresses, 5)}.`);
  }
  const isOfCluster = kind === "TalosCluster" && Boolean(name);
  const what = TITLES[reasonOf(item)] ?? words(state);
  const need = kind === "TalosMachine" ? item.state?.progressText : state;
  const title = isOfCluster ? what : `${subject}: ${TITLES[reasonOf(item)]?.toLowerCase() ?? need}`;
  const cluster = live.clusters.find((own) => own.name === item.cluster);
  const dialogs = item.steps.filter((step) => step.dialog);
  if (cluster && dialogs.length > 0) {
    const buttons = dialogs.map((step) => <Fragment key={step.text}>{buttonOf(step, task, cluster)}</Fragment>);
    return { title, about: explain(item), button: <>{buttons}</> };
  }
  const pages: Record<string, string> = {
    TalosCluster: `/machines?cluster=${encodeURIComponent(item.cluster)}`,
    TalosMachine: name ? `/machines/${name}` : `/machines?state=problem&cluster=${encodeURIComponent(item.cluster)}`,
    TalosOperation: "/operations",
    TalosConfigPatch: `/patches/${name}`,
    TalosEtcdBackup: "/backups",
    TalosAccessRequest: "/access",
  };
  if (isOfCluster && !OF_MACHINES.includes(reasonOf(item))) return { title, about: explain(item) };
  return linked(pages[kind] ?? "/", title, undefined, isOfCluster ? "Show machines" : "Open");
}

/** The cause, and the steps that have no button. The page of an object has what its commands show. */
function explain({ kind, state, steps }: Item): string {
  const said = steps.filter(({ dialog, command }) => !dialog && (!command || kind === "TalosCluster"));
  return [sentence(state?.cause ?? ""), ...said.map(wordsOf)].join(" ");
}

function wordsOf({ text, command }: Step): string {
  return command ? `${text}: ${command}` : sentence(text);
}

function buttonOf({ text, dialog, subject }: Step, task: Task, cluster: Cluster): JSX.Element {
  switch (dialog) {
    case "accept":
      return <Action {...(subject === "tryAgain" ? tryAgainOf(cluster.name) : acceptanceOf(cluster.name))} />;
    case "addMachine":
      return open("/add", "Add machine", cluster.name);
    case "backup":
      return <Action {...backupOf(task.map((item) => item.cluster))} />;
    case "defragment":
      return <Action {...defragmentOf(cluster.name)} />;
    case "patch":
      return open(`/patches/${subject}`, text, cluster.name);
    case "reboot":
      return <Action {...rebootOf(cluster.name, true)} />;
    case "saveVersions":
      return <Action {...saveVersionsOf(cluster.name)} />;
    default:
      return (
        <Action {...upgradeOf(cluster, { kind: dialog, ...(subject && { version: subject }) })} label={UPGRADES[dialog] ?? "Upgrade"} />
      );
  }
}
