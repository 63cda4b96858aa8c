// The "Waiting for you" section. It turns the urgent items of the server's overview into tasks,
// each with a title, an explanation and, where possible, a button.

import { Button } from "@mantine/core";
import { Fragment, type JSX, type ReactNode } from "react";
import { Link } from "wouter";
import { Health, type Cluster, type Item, type Operation, type Step } from "../api/client";
import { useLive, type Live } from "../api/live";
import { Action } from "../components/Action";
import { Note, Row, Section, toneOf } from "../components/Page";
import { isDelayed } from "../components/progress";
import { backupAction } from "../dialogs/backup";
import { acceptAction } from "../dialogs/machines";
import { defragmentAction, rebootAction, upgradeAction } from "../dialogs/operations";
import { saveVersionsAction } from "../dialogs/versions";
import { asSentence, formatCount, formatList, humanize, requesterOf, titleOf } from "../text";

/** One row of the section: one or more items of the overview that a single button resolves. */
type Task = [Item, ...Item[]];

/** The health values that make an item a task, in the order in which tasks are listed. */
const URGENT_HEALTH = [Health.FAILED, Health.NOT_KNOWN, Health.WAITING];
/** Reasons that lead to harm if nobody acts, worst first. They sort tasks of equal health. */
const HARMFUL_REASONS = [
  "CertificateAuthorityExpires",
  "DeadEtcdMembers",
  "KeepsRestarting",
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
/** All items with one of these reasons are merged into one task, even across clusters. */
const MERGED_REASONS = ["NoBackup", "Orphans", "AwaitsApproval"];

/** Problems of a cluster whose cause lies in its machines. Their tasks link to the machine list. */
const MACHINE_REASONS = [
  "QuorumLost",
  "MachinesPaused",
  "NoPodNetwork",
  "BootstrapLost",
  "ControllerWarning",
  "DiskPressure",
  "KeepsRestarting",
  "VolumeFailed",
];

/** Task titles by reason. For any other reason, the title is the reason itself in words. */
const TITLES: Record<string, string> = {
  AwaitingAcceptance: "A change needs your acceptance",
  ControllerWarning: "Talos may be unable to use a setting",
  DiskPressure: "A Node is short of disk space",
  EtcdFull: "etcd is full",
  EtcdNearlyFull: "etcd is nearly full",
  KeepsRestarting: "A machine keeps rebooting",
  ManifestsDiffer: "Bootstrap manifests differ",
  OutsideSubnets: "Subnets select no address",
  RebootRequired: "A change waits for a reboot",
  VolumeFailed: "A volume does not work",
};

/** The button label for each kind of upgrade. */
const UPGRADE_LABELS: Record<string, string> = {
  applyManifests: "Update manifests",
  ciliumUpgrade: "Upgrade Cilium",
  kubernetesUpgrade: "Upgrade Kubernetes",
  talosUpgrade: "Upgrade Talos",
};

/** What the row of a task shows. */
interface Advice {
  title: string;
  about: string;
  /** Absent if the task can only be resolved with a CLI command or by editing an object. */
  button?: JSX.Element;
}

/** Lists the tasks of one cluster, or of all clusters if `cluster` is not set. */
export function Tasks({ cluster }: { cluster?: string }): ReactNode {
  const live = useLive();
  const tasks = tasksOf(live, cluster);
  if (tasks.length === 0) return null;
  return (
    <Section title="Waiting for you">
      <div className="rows">
        {tasks.map((task) => {
          const [firstItem] = task;
          const { title, about, button } = adviceFor(task, live);
          const clusterNames = cluster ? [] : task.map((item) => item.cluster).filter(Boolean);
          return (
            <Row
              key={rowKeyOf(firstItem, about)}
              tone={toneOf(firstItem.state)}
              title={clusterNames.length > 0 ? `${formatList(clusterNames, 5)} · ${title}` : title}
              about={about}
            >
              {button}
            </Row>
          );
        })}
      </div>
    </Section>
  );
}

/**
 * Says that there are no tasks. The note appears only while the controller is running, because
 * otherwise the state of the objects may be stale.
 */
export function NoTasksNote(): ReactNode {
  const live = useLive();
  const isControllerRunning = live.overview?.controller?.health === Health.GOOD;
  return countTasks(live) === 0 && isControllerRunning && <Note tone="good">Nothing waits for you.</Note>;
}

/** Counts the tasks and the failed changes of all clusters. */
export function countTasks(live: Live): number {
  return tasksOf(live).length + (live.overview?.failedChanges.length ?? 0);
}

/**
 * Returns the tasks, most urgent first. With `cluster`, omits the tasks of other known clusters.
 */
function tasksOf({ overview, clusters }: Live, cluster?: string): Task[] {
  const hasKnownCluster = (item: Item): boolean => clusters.some(({ name }) => name === item.cluster);
  const isInScope = (item: Item): boolean => !cluster || item.cluster === cluster || !hasKnownCluster(item);
  const sortedItems = (overview?.items ?? [])
    .filter((item) => isTask(item) && isInScope(item))
    .toSorted((left, right) => rankOf(left) - rankOf(right));
  // An item that is not merged is its own key, so it forms a group of one.
  const groups = Map.groupBy(sortedItems, (item) => (isMerged(item) ? reasonOf(item) : item));
  return [...groups.values()].filter((group): group is Task => group.length > 0);
}

function isTask(item: Item): boolean {
  // The controller's state and failed changes have their own notes at the top of every page.
  const hasOwnNote = item.kind === "Controller" || item.ofFailedChange;
  return !hasOwnNote && URGENT_HEALTH.some((health) => health === item.state?.health);
}

function isMerged(item: Item): boolean {
  return MERGED_REASONS.includes(reasonOf(item));
}

function reasonOf(item: Item): string {
  return item.state?.reason ?? "";
}

/** Returns the sort key of an item: first by health, then by harm. Lower is more urgent. */
function rankOf(item: Item): number {
  const healthRank = URGENT_HEALTH.indexOf(item.state?.health ?? Health.UNSPECIFIED);
  const harmIndex = HARMFUL_REASONS.indexOf(reasonOf(item));
  const harmRank = harmIndex < 0 ? HARMFUL_REASONS.length : harmIndex;
  return healthRank * 100 + harmRank;
}

/**
 * Returns the React key of a task's row. A new key would close the row's open dialog, so the
 * changing text `about` is part of the key only for a cluster's tasks that have no dialog.
 */
function rowKeyOf(item: Item, about: string): string {
  if (isMerged(item)) return reasonOf(item);
  const isKeyedByText = item.kind === "TalosCluster" && item.steps.every((step) => !step.dialog);
  return [item.kind, item.name, item.cluster, reasonOf(item), isKeyedByText && about].join();
}

function adviceFor(task: Task, live: Live): Advice {
  const [item] = task;
  const { kind, name, subject } = item;
  if (kind === "Webhook") return { title: `${subject} is unreachable`, about: explanationOf(item) };

  const operation = kind === "TalosOperation" && live.operations.find((candidate) => candidate.name === name);
  if (operation) {
    const title = `${titleOf(operation, live.machines)}: ${reasonInWords(item)}`;
    return withLink(`/operations/${name}`, { title, about: explainOperation(item, operation) });
  }

  const reclaim = kind === "MachineReclaim" && live.reclaims.find((candidate) => candidate.name === name);
  if (reclaim) {
    const about = asSentence(item.state?.message || "It waits for your consent to the wipe");
    return withLink(`/add/${name}`, { title: `Reclaim of ${reclaim.address}`, about });
  }

  if (reasonOf(item) === "AwaitsApproval") {
    const machineCount = task.reduce((sum, merged) => sum + merged.count, 0);
    const title = `${formatCount(machineCount, "machine")} to approve`;
    return withLink("/add", { title, about: "Compare the fingerprint on the console, and choose a role." }, "Approve");
  }

  if (reasonOf(item) === "Orphans") {
    const clusterNames = task.map(({ cluster }) => cluster);
    const addresses = live.clusters.filter((cluster) => clusterNames.includes(cluster.name)).flatMap((cluster) => cluster.orphanAddresses);
    return withLink("/add", { title: "Orphans", about: `Nodes run without a TalosMachine: ${formatList(addresses, 5)}.` });
  }

  return defaultAdviceFor(task, live);
}

/**
 * Returns the advice for a task without special wording. The task gets a button for each step that
 * has a dialog, or else a link to the page with the details.
 */
function defaultAdviceFor(task: Task, live: Live): Advice {
  const [item] = task;
  const advice = { title: defaultTitleOf(item), about: explanationOf(item) };
  const cluster = live.clusters.find(({ name }) => name === item.cluster);
  const dialogSteps = item.steps.filter((step) => step.dialog);
  if (cluster && dialogSteps.length > 0) {
    const buttons = dialogSteps.map((step) => <Fragment key={step.text}>{buttonOf(step, task, cluster)}</Fragment>);
    return { ...advice, button: <>{buttons}</> };
  }
  if (!isAboutOneCluster(item)) return withLink(pageOf(item), advice);
  if (MACHINE_REASONS.includes(reasonOf(item))) return withLink(pageOf(item), advice, "Show machines");
  return advice;
}

function isAboutOneCluster(item: Item): boolean {
  return item.kind === "TalosCluster" && Boolean(item.name);
}

function defaultTitleOf(item: Item): string {
  const customTitle = TITLES[reasonOf(item)];
  if (isAboutOneCluster(item)) return customTitle ?? humanize(reasonInWords(item));
  const problem = item.kind === "TalosMachine" ? item.state?.progressText : reasonInWords(item);
  return `${item.subject}: ${customTitle?.toLowerCase() ?? problem}`;
}

/**
 * Returns an item's reason as words that begin in lower case, unless they begin with an acronym.
 */
function reasonInWords(item: Item): string {
  return humanize(reasonOf(item)).replace(/^.(?![A-Z])/, (initial) => initial.toLowerCase());
}

/** Returns the path of the page that has the details of an item. */
function pageOf({ kind, name, cluster }: Item): string {
  const pages: Record<string, string> = {
    TalosCluster: `/machines?cluster=${encodeURIComponent(cluster)}`,
    TalosMachine: name ? `/machines/${name}` : `/machines?state=problem&cluster=${encodeURIComponent(cluster)}`,
    TalosOperation: "/operations",
    TalosConfigPatch: `/patches/${name}`,
    TalosEtcdBackup: "/backups",
    TalosAccessRequest: "/access",
  };
  return pages[kind] ?? "/";
}

/**
 * Returns the cause of an item, followed by the steps that have no button. CLI commands are
 * included only for a cluster. For other objects, the linked page shows what the commands would
 * print.
 */
function explanationOf({ kind, state, steps }: Item): string {
  const textSteps = steps.filter(({ dialog, command }) => !dialog && (!command || kind === "TalosCluster"));
  return [asSentence(state?.cause ?? ""), ...textSteps.map(describeStep)].join("\n");
}

function explainOperation(item: Item, operation: Operation): string {
  if (isDelayed(operation)) return [asSentence(item.state?.cause ?? ""), ...item.steps.map(describeStep)].join("\n");
  return asSentence(operation.state?.cause || `Requested by ${requesterOf(operation)}`);
}

function describeStep({ text, command }: Step): string {
  return command ? `${text}: ${command}` : asSentence(text);
}

function withLink(href: string, advice: Advice, label = "Open"): Advice {
  return { ...advice, button: linkButton(href, label, advice.title) };
}

/** Returns a button that opens a page. Screen readers announce `subject` after the label. */
function linkButton(href: string, label: string, subject: string): JSX.Element {
  return (
    <Button component={Link} href={href} variant="default" aria-label={`${label}: ${subject}`}>
      {label}
    </Button>
  );
}

/** Returns the button that opens the dialog or the page that a step names. */
function buttonOf({ text, dialog, subject }: Step, task: Task, cluster: Cluster): JSX.Element {
  switch (dialog) {
    case "accept":
      return <Action {...acceptAction(cluster.name, subject)} />;
    case "addMachine":
      return linkButton("/add", "Add machine", cluster.name);
    case "backup":
      return <Action {...backupAction(task.map((item) => item.cluster))} />;
    case "defragment":
      return <Action {...defragmentAction(cluster.name)} />;
    case "patch":
      return linkButton(`/patches/${subject}`, text, cluster.name);
    case "reboot":
      return <Action {...rebootAction(cluster.name, true)} />;
    case "saveVersions":
      return <Action {...saveVersionsAction(cluster.name)} />;
    default: {
      // Every other dialog name is a kind of upgrade, and the subject is its target version.
      const preset = subject ? { kind: dialog, version: subject } : { kind: dialog };
      return <Action {...upgradeAction(cluster, preset)} label={UPGRADE_LABELS[dialog] ?? "Upgrade"} />;
    }
  }
}
