// The home page, and the overview that shows the tasks and machines of all clusters.

import { Code } from "@mantine/core";
import type { JSX } from "react";
import { useLive } from "../api/live";
import { Empty, Page, Status, TextLink } from "../components/Page";
import { formatCount } from "../text";
import { ClusterPage } from "./Cluster";
import { MachinesCard } from "./cluster/MachinesCard";
import { NoTasksNote, Tasks } from "./Tasks";

/** Shows the cluster's page if there is exactly one cluster, and otherwise the overview. */
export function Home(): JSX.Element {
  const { clusters } = useLive();
  const onlyCluster = clusters.length === 1 ? clusters[0] : undefined;
  return onlyCluster ? <ClusterPage key={onlyCluster.name} name={onlyCluster.name} /> : <Overview />;
}

export function Overview(): JSX.Element {
  const { clusters, machines, synced, session } = useLive();
  const members = machines.filter((machine) => machine.approval === "Approved");
  return (
    <Page
      title="Overview"
      kind="TalosCluster"
      about={`${formatCount(clusters.length, "cluster")}, ${formatCount(members.length, "approved machine")}`}
    >
      <Tasks />
      <div className="cards">
        {clusters.map((cluster) => (
          <MachinesCard
            key={cluster.name}
            cluster={cluster}
            title={<TextLink href={`/clusters/${cluster.name}`}>{cluster.name}</TextLink>}
            side={<Status state={cluster.state} />}
          />
        ))}
      </div>
      {synced && clusters.length === 0 && (
        <Empty title={`No cluster in namespace ${session?.namespace}`}>
          Bring one with <Code>ichor adopt</Code>, or make one with <Code>ichor cluster create</Code>.
        </Empty>
      )}
      {clusters.length > 0 && <NoTasksNote />}
    </Page>
  );
}
