// The page of one cluster: its tasks, machines, upcoming and past operations, and settings.

import { Stack } from "@mantine/core";
import { useReducer, type JSX } from "react";
import type { Cluster, Machine } from "../api/client";
import { useDetails, useMembers } from "../api/hooks";
import { useLive } from "../api/live";
import { Action, MoreMenu } from "../components/Action";
import { Events } from "../components/Details";
import { Failure, LoadingOrFailure, Note, Page, Status } from "../components/Page";
import { isOpen, stateKeyOf } from "../components/progress";
import { backupAction } from "../dialogs/backup";
import { defragmentAction, rebootAction, shutdownAction, upgradeAction } from "../dialogs/operations";
import { saveVersionsAction } from "../dialogs/versions";
import { asSentence, isNewer, kubernetesVersionOf } from "../text";
import { Access, Backups, Etcd, Extensions, extensionsAction, Schedule, Ups } from "./cluster/cards";
import { MachinesCard } from "./cluster/MachinesCard";
import { Agenda, UpgradeOffers } from "./cluster/work";
import { RecentHistory } from "./History";
import { NoTasksNote, Tasks } from "./Tasks";

/**
 * Condition types that the page never shows as a warning, because other parts of the page cover
 * them. Every other condition becomes a warning while it is true.
 */
const SHOWN_ELSEWHERE = [
  "Ready",
  "Healthy",
  "Reconciling",
  "Stalled",
  "Cilium",
  "DeadEtcdMembers",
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
  const cluster = clusters.find((candidate) => candidate.name === name);
  const members = useMembers(name);
  const [saveCount, countSave] = useReducer((previous: number) => previous + 1, 0);

  // To return a cluster's details, the server lists all machines. That is too costly for each step
  // of a rollout, so the key follows only the overall state of each open operation.
  const openOperations = operations.filter((operation) => operation.cluster === name && isOpen(operation));
  const refreshKey = [
    cluster?.talosVersion,
    cluster?.kubernetesVersion,
    saveCount,
    openOperations.map((operation) => operation.name + stateKeyOf(operation)),
    backups.map((backup) => backup.nextTime),
  ].join();
  const { details, error } = useDetails("TalosCluster", name, refreshKey);
  if (!cluster)
    return (
      <Page title={name} kind="TalosCluster">
        <LoadingOrFailure error={error} />
      </Page>
    );

  const conditions = details?.conditions ?? [];
  const isTask = (reason: string): boolean =>
    overview?.items.some((item) => item.cluster === name && item.state?.reason === reason) ?? false;
  const conditionsWithoutTask = conditions.filter(({ reason }) => !isTask(reason));
  const warnings = conditionsWithoutTask.filter(({ type, status }) => status === "True" && !SHOWN_ELSEWHERE.includes(type));
  const cilium = conditionsWithoutTask.find(({ type, status }) => type === "Cilium" && status !== "True");
  const mainsPower = conditions.find(({ type }) => type === "MainsPower");

  const clusterDetails = details?.cluster;
  const about = [
    cluster.endpoint,
    clusterDetails && `contract ${clusterDetails.versionContract}`,
    details?.owner && `managed by ${details.owner}`,
  ];
  const settings = clusterDetails && { cluster: name, details: clusterDetails, digest: details.digest, done: countSave };
  const isSpecBehind = members.some((machine) => runsNewerVersion(machine, cluster));
  const menuActions = [
    rebootAction(name),
    ...(settings ? [extensionsAction(settings)] : []),
    backupAction([name]),
    { ...saveVersionsAction(name), unless: !isSpecBehind && "No machine runs a newer version than the spec has." },
    defragmentAction(name),
    shutdownAction(name),
  ];
  return (
    <Page
      title={name}
      about={about.filter(Boolean).join(" · ")}
      badge={<Status state={cluster.state} />}
      actions={
        <>
          <Action {...upgradeAction(cluster)} look="primary" />
          <MoreMenu choices={menuActions} />
        </>
      }
    >
      <Tasks cluster={name} />
      <MachinesCard cluster={cluster} title="Machines">
        <UpgradeOffers cluster={cluster} kubernetes={clusterDetails?.nextKubernetes} />
      </MachinesCard>
      {clusters.length === 1 && <NoTasksNote />}
      {!outage && <Failure error={error} />}
      {warnings.map((warning) => (
        <Note key={warning.type} tone="waiting">
          {asSentence(warning.message)}
        </Note>
      ))}
      {cilium && <Note tone="inactive">Cilium: {asSentence(cilium.message)}</Note>}
      <div className="columns">
        {clusterDetails && <Agenda agenda={clusterDetails.agenda} />}
        <RecentHistory cluster={name} />
      </div>
      <div className="columns">
        <Stack>
          <Etcd cluster={cluster} />
          <Backups cluster={name} />
          <Ups power={mainsPower} />
          {clusterDetails && <Access cluster={name} details={clusterDetails} />}
        </Stack>
        <Stack>
          {settings && <Extensions {...settings} />}
          {settings && <Schedule {...settings} />}
        </Stack>
      </div>
      <Events details={details} limit={5} />
    </Page>
  );
}

/** Whether a machine runs a newer Talos or Kubernetes version than its cluster's spec has. */
function runsNewerVersion(machine: Machine, cluster: Cluster): boolean {
  return isNewer(machine.talosVersion, cluster.talosVersion) || isNewer(kubernetesVersionOf(machine), cluster.kubernetesVersion);
}
