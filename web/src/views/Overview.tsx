import { Code } from "@mantine/core";
import type { JSX } from "react";
import { useLive } from "../api/live";
import { Empty, Page, Status, To } from "../components/Page";
import { count } from "../text";
import { ClusterPage } from "./Cluster";
import { MachinesCard } from "./cluster/MachinesCard";
import { Calm, Tasks } from "./Tasks";

/** The first page: the only cluster, or else the overview. */
export function Home(): JSX.Element {
  const [only, other] = useLive().clusters;
  return only && !other ? <ClusterPage key={only.name} name={only.name} /> : <Overview />;
}

export function Overview(): JSX.Element {
  const { clusters, machines, synced, session } = useLive();
  const members = machines.filter((it) => it.approval === "Approved");
  return (
    <Page title="Overview" kind="TalosCluster" about={`${count(clusters.length, "cluster")}, ${count(members.length, "approved machine")}`}>
      <Tasks />
      <div className="cards">
        {clusters.map((it) => (
          <MachinesCard
            key={it.name}
            cluster={it}
            title={<To href={`/clusters/${it.name}`}>{it.name}</To>}
            side={<Status state={it.state} />}
          />
        ))}
      </div>
      {synced && clusters.length === 0 && (
        <Empty title={`No cluster in namespace ${session?.namespace}`}>
          Bring one with <Code>ichor adopt</Code>, or make one with <Code>ichor cluster create</Code>.
        </Empty>
      )}
      {clusters.length > 0 && <Calm />}
    </Page>
  );
}
