import { Stack } from "@mantine/core";
import { useReducer, type JSX } from "react";
import { useDetails, useMembers } from "../api/hooks";
import { useLive } from "../api/live";
import { Action, More } from "../components/Action";
import { Events } from "../components/Details";
import { Failure, Loading, Note, Page, Status } from "../components/Page";
import { isOpen } from "../components/progress";
import { backupOf } from "../dialogs/backup";
import { defragmentOf, rebootOf, shutdownOf, upgradeOf } from "../dialogs/operations";
import { saveVersionsOf } from "../dialogs/versions";
import { isNewer, kubernetesOf, sentence } from "../text";
import { Access, Backups, Etcd, Extensions, extensionsOf, Schedule, Ups } from "./cluster/cards";
import { MachinesCard } from "./cluster/MachinesCard";
import { History, Newer, Next } from "./cluster/work";
import { Calm, Tasks } from "./Tasks";

/** Any other condition that is true is a warning. */
const SHOWN_ELSEWHERE = [
  "Ready",
  "Healthy",
  "Reconciling",
  "Stalled",
  "Cilium",
  "DiskPressure",
  "MainsPower",
  "Waiting",
  "RolloutBlocked",
  "VersionsDiffer",
  "ManifestsDiffer",
  "UnmanagedNodes",
];

export function ClusterPage({ name }: { name: string }): JSX.Element {
  const { clusters, operations, backups, overview, outage } = useLive();
  const cluster = clusters.find((it) => it.name === name);
  const members = useMembers(name);
  const [saves, done] = useReducer((number: number) => number + 1, 0);
  // Each reading lists all machines, so a step of a rollout causes none.
  const work = operations.filter((it) => it.cluster === name && isOpen(it)).map((it) => it.name + it.state?.word);
  const version = [cluster?.talosVersion, cluster?.kubernetesVersion, saves, work, backups.map((it) => it.nextTime)].join();
  const { details, error } = useDetails("TalosCluster", name, version);
  if (!cluster)
    return (
      <Page title={name} kind="TalosCluster">
        {error ? <Failure error={error} /> : <Loading />}
      </Page>
    );
  const own = details?.cluster;
  const isTask = (reason: string): boolean => overview?.items.some((it) => it.cluster === name && it.state?.reason === reason) ?? false;
  const warnings =
    details?.conditions.filter((it) => it.status === "True" && !SHOWN_ELSEWHERE.includes(it.type) && !isTask(it.reason)) ?? [];
  const cilium = details?.conditions.find((it) => it.type === "Cilium" && it.status !== "True" && !isTask(it.reason));
  const about = [cluster.endpoint, own && `contract ${own.versionContract}`, details?.owner && `managed by ${details.owner}`];
  const isBehind = members.some(
    (it) => isNewer(it.talosVersion, cluster.talosVersion) || isNewer(kubernetesOf(it), cluster.kubernetesVersion),
  );
  const saveVersions = { ...saveVersionsOf(name), unless: !isBehind && "No machine runs a newer version than the spec has." };
  const edited = own && { cluster: name, details: own, digest: details.digest, done };
  const rare = [
    rebootOf(name),
    ...(edited ? [extensionsOf(edited)] : []),
    backupOf([name]),
    saveVersions,
    defragmentOf(name),
    shutdownOf(name),
  ];
  return (
    <Page
      title={name}
      about={about.filter(Boolean).join(" · ")}
      badge={<Status state={cluster.state} />}
      actions={
        <>
          <Action {...upgradeOf(cluster)} look="primary" />
          <More choices={rare} />
        </>
      }
    >
      <Tasks cluster={name} />
      <MachinesCard cluster={cluster} title="Machines">
        <Newer cluster={cluster} kubernetes={own?.nextKubernetes} />
      </MachinesCard>
      {clusters.length === 1 && <Calm />}
      {!outage && <Failure error={error} />}
      {warnings.map((it) => (
        <Note key={it.type} tone="waiting">
          {sentence(it.message)}
        </Note>
      ))}
      {cilium && <Note tone="inactive">Cilium: {sentence(cilium.message)}</Note>}
      <div className="columns">
        {own && <Next agenda={own.agenda} />}
        <History cluster={name} />
      </div>
      <div className="columns">
        <Stack>
          <Etcd cluster={cluster} />
          <Backups cluster={name} />
          <Ups power={details?.conditions.find((it) => it.type === "MainsPower")} />
          {own && <Access cluster={name} details={own} />}
        </Stack>
        <Stack>
          {edited && <Extensions {...edited} />}
          {edited && <Schedule {...edited} />}
        </Stack>
      </div>
      <Events details={details} shown={5} />
    </Page>
  );
}
