import { Button } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { Link } from "wouter";
import { Health, type Cluster, type Item, type Machine } from "../api/client";
import { useLive, type Live } from "../api/live";
import { Action } from "../components/Action";
import { Note, Row, Section, toneOf } from "../components/Page";
import { isRunning } from "../components/progress";
import { backupOf } from "../dialogs/backup";
import { acceptanceOf } from "../dialogs/machines";
import { defragmentOf, rebootOf, upgradeOf } from "../dialogs/operations";
import { saveVersionsOf } from "../dialogs/versions";
import { count, isNewer, kubernetesOf, listed, nameOf, requesterOf, sentence, titleOf, words } from "../text";

/** Items that one button serves. There is at least one. */
type Task = [Item, ...Item[]];

/** Faults come first, then what is not known, and then what waits. */
const URGENT = [Health.FAILED, Health.NOT_KNOWN, Health.WAITING];
/** Among those that wait, these do harm if nobody acts. The worst is first. */
const HARMFUL = [
  "CertificateAuthorityExpires",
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
const OF_MACHINES = ["QuorumLost", "MachinesPaused", "NoPodNetwork", "BootstrapLost"];

function reasonOf(item: Item): string {
  return item.state?.reason ?? "";
}

function rank(item: Item): number {
  const harm = HARMFUL.indexOf(reasonOf(item));
  return URGENT.indexOf(item.state?.health ?? Health.UNSPECIFIED) * 100 + (harm < 0 ? HARMFUL.length : harm);
}

/** Returns what needs a person, the most harmful first. The controller has its own note on every page. */
export function tasks({ overview, clusters }: Live, cluster?: string): Task[] {
  const isUrgent = (it: Item): boolean => it.kind !== "Controller" && URGENT.some((health) => health === it.state?.health);
  const isHere = (it: Item): boolean => !cluster || it.cluster === cluster || clusters.every(({ name }) => name !== it.cluster);
  const items = (overview?.items ?? []).filter((it) => isUrgent(it) && isHere(it)).toSorted((a, b) => rank(a) - rank(b));
  const groups = Map.groupBy(items, (it) => (SHARED.includes(reasonOf(it)) ? reasonOf(it) : it));
  return [...groups.values()].flatMap(([first, ...others]): Task[] => (first ? [[first, ...others]] : []));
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
  return tasks(live).length === 0 && live.overview?.controller?.health === Health.GOOD && <Note tone="good">Nothing waits for you.</Note>;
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
                key={SHARED.includes(reasonOf(first)) ? reasonOf(first) : [first.kind, first.name, first.cluster, reasonOf(first)].join()}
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
  const linked = (href: string, title: string, about = sentence(item.state?.message ?? ""), label = "Open"): Advice => ({
    title,
    about,
    button: open(href, label, title),
  });
  const operation = live.operations.find((it) => kind === "TalosOperation" && it.name === name);
  if (operation) {
    const about = sentence(operation.state?.cause || `Requested by ${requesterOf(operation)}`);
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
  const cluster = live.clusters.find((it) => it.name === item.cluster);
  const known = cluster && adviseOnCluster(task, cluster, live);
  if (known) return known;
  const pages: Record<string, string> = {
    TalosCluster: `/machines?cluster=${encodeURIComponent(item.cluster)}`,
    TalosMachine: name ? `/machines/${name}` : `/machines?state=problem&cluster=${encodeURIComponent(item.cluster)}`,
    TalosOperation: "/operations",
    TalosConfigPatch: `/patches/${name}`,
    TalosEtcdBackup: "/backups",
    TalosAccessRequest: "/access",
  };
  if (kind === "TalosCluster" && name && !OF_MACHINES.includes(reasonOf(item)))
    return { title: words(state), about: sentence(item.state?.message ?? "") };
  if (kind === "TalosCluster" && name) return linked(pages[kind] ?? "/", words(state), undefined, "Show machines");
  return linked(pages[kind] ?? "/", `${subject}: ${state}`);
}

/** The server's messages for these reasons name a command. The page has a button instead. */
function adviseOnCluster(task: Task, cluster: Cluster, live: Live): Advice | undefined {
  const [item] = task;
  const { name } = cluster;
  const members = live.machines.filter((it) => it.cluster === name && it.approval === "Approved");
  const waiting = members.filter((it) => it.state?.reason === reasonOf(item)).map(nameOf);
  const affected = listed(waiting, 5) || item.subject;
  // The button replaces a command in brackets.
  const message = sentence((item.state?.message ?? "").replace(/ \(ichor [^)]*\)/g, ""));
  const unless = live.operations.some((it) => it.cluster === name && isRunning(it)) && "Another operation is running.";
  switch (reasonOf(item)) {
    case "NoBackup":
      return {
        title: "No backup",
        about: "A lost etcd could not be restored.",
        button: <Action {...backupOf(task.map((it) => it.cluster))} />,
      };
    case "NoMachines":
    case "NoControlPlane":
      return {
        title: words(reasonOf(item)),
        about: "Boot a machine with Talos, and approve it.",
        button: open("/add", "Add machine", name),
      };
    case "Orphans": {
      const own = live.clusters.filter((it) => task.some((one) => one.cluster === it.name));
      const about = `Nodes run without a TalosMachine: ${listed(
        own.flatMap((it) => it.orphanAddresses),
        5,
      )}.`;
      return { title: "Orphans", about, button: open("/add", "Open", "Orphans") };
    }
    case "EtcdFull":
      return { title: "etcd is full", about: "Kubernetes stores no changes.", button: <Action {...defragmentOf(name)} unless={unless} /> };
    case "EtcdNearlyFull":
      return {
        title: "etcd is nearly full",
        about: "At its quota, it refuses writes.",
        button: <Action {...defragmentOf(name)} unless={unless} />,
      };
    case "AwaitingAcceptance":
      return {
        title: "A change needs your acceptance",
        about: `It could cut off ${affected}.`,
        button: <Action {...acceptanceOf(name)} />,
      };
    case "ChangeUndone":
    case "ClusterTransitioning":
      if (!members.some((machine) => machine.awaitsAcceptance && machine.state?.reason === reasonOf(item))) return undefined;
      return {
        title: "A failed change is held",
        about: message.replace(/: ichor cluster accept .*$/, ": review it."),
        button: <Action {...acceptanceOf(name)} />,
      };
    case "RebootRequired":
      return {
        title: "A change waits for a reboot",
        about: `${sentence(item.state?.cause ?? "")} On ${affected}.`,
        button: <Action {...rebootOf(name, true)} unless={unless} />,
      };
    case "ManifestsDiffer": {
      const button = <Action {...upgradeOf(cluster, { kind: "applyManifests" })} label="Update manifests" />;
      return { title: "Bootstrap manifests differ", about: message, button };
    }
    case "CiliumDiffers": {
      const button = <Action {...upgradeOf(cluster, { kind: "ciliumUpgrade" })} label="Upgrade Cilium" />;
      return { title: "Cilium differs from the spec", about: message, button };
    }
    case "VersionsDiffer":
    case "ImagesDiffer":
      return adviseOnVersions(
        cluster,
        members.filter((it) => it.followsUpgrades),
        reasonOf(item) === "VersionsDiffer" ? message : "The machines run another image than the spec has.",
      );
    default:
      return undefined;
  }
}

/** Offers the upgrade that the spec asks for, or else the edit of the spec that follows one. */
function adviseOnVersions(cluster: Cluster, members: Machine[], about: string): Advice {
  const products = [
    { product: "Talos", kind: "talosUpgrade", version: cluster.talosVersion, runs: (it: Machine): string => it.talosVersion },
    { product: "Kubernetes", kind: "kubernetesUpgrade", version: cluster.kubernetesVersion, runs: kubernetesOf },
  ];
  for (const { product, kind, version, runs } of products) {
    const running = [...new Set(members.map(runs))].filter(Boolean);
    const newest = running.reduce((one, other) => (isNewer(other, one) ? other : one), version);
    if (running.some((it) => it !== newest)) {
      const button = <Action {...upgradeOf(cluster, { kind, version: newest })} label={`Upgrade ${product}`} />;
      return { title: `Machines lack ${product} ${newest}`, about, button };
    }
    if (newest !== version) return { title: "The spec is behind", about, button: <Action {...saveVersionsOf(cluster.name)} /> };
  }
  const button = <Action {...upgradeOf(cluster, { version: cluster.talosVersion })} label="Install" />;
  return { title: "The spec and the machines differ", about, button };
}
