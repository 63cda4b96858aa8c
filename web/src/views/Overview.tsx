import { Code, Text } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { Health, type Cluster, type Item } from "../api/client";
import { useLive } from "../api/live";
import { MachineMap, spread } from "../components/MachineMap";
import { Badge, Empty, Note, Page, Row, Section, To, toneOf } from "../components/Page";
import { count } from "../text";
import { Done } from "./Operations";
import { headline, pageOf, tasks } from "./tasks";

export function Overview(): JSX.Element {
  const live = useLive();
  const urgent = tasks(live);
  const withHealth = (health: Health): Item[] => live.overview?.items.filter((it) => it.state?.health === health) ?? [];
  const isCalm = urgent.length === 0 && live.overview?.controller?.health === Health.GOOD;
  const members = live.machines.filter((it) => it.approval === "Approved");
  return (
    <Page
      title="Overview"
      kind="TalosCluster"
      about={`${count(live.clusters.length, "cluster")}, ${count(members.length, "approved machine")}`}
    >
      {isCalm && live.clusters.length > 0 && <Note tone="good">Nothing waits for you.</Note>}
      <Items title="Waiting for you" items={urgent} />
      <Items title="In progress" items={withHealth(Health.WORKING)} />
      <Items title="Powered off" items={withHealth(Health.POWERED_OFF)} />
      <ClusterCards />
    </Page>
  );
}

export function Clusters(): JSX.Element {
  return (
    <Page title="Clusters" kind="TalosCluster">
      <ClusterCards />
    </Page>
  );
}

function ClusterCards(): JSX.Element {
  const live = useLive();
  return (
    <>
      <div className="columns">
        {live.clusters.map((it) => (
          <ClusterCard key={it.name} cluster={it} title={<To href={`/clusters/${it.name}`}>{it.name}</To>} />
        ))}
      </div>
      {live.synced && live.clusters.length === 0 && (
        <Empty title={`No cluster in namespace ${live.session?.namespace}`}>
          Bring one with <Code>ichor adopt</Code>, or make one with <Code>ichor cluster create</Code>.
        </Empty>
      )}
    </>
  );
}

function Items({ title, items }: { title: string; items: Item[] }): ReactNode {
  const { operations } = useLive();
  const progress = (item: Item): ReactNode => {
    const operation = operations.find((it) => item.kind === "TalosOperation" && it.name === item.name);
    return operation && <Done operation={operation} />;
  };
  return (
    items.length > 0 && (
      <Section title={title}>
        <div className="rows">
          {items.map((it, at) => (
            <Row key={at} tone={toneOf(it.state)} title={<To href={pageOf(it)}>{headline(it)}</To>} about={it.state?.message}>
              {progress(it)}
            </Row>
          ))}
        </div>
      </Section>
    )
  );
}

export function ClusterCard({ cluster, title }: { cluster: Cluster; title: JSX.Element | string }): JSX.Element {
  const machines = useLive().machines.filter((it) => it.cluster === cluster.name && it.approval === "Approved");
  const ready = machines.filter((it) => it.state?.health === Health.GOOD).length;
  const isKnown = cluster.state?.health !== Health.NOT_KNOWN;
  const versions = (running: string[], wanted: string): string => {
    const text = spread(running);
    return text === wanted ? text : text ? `${text} (spec: ${wanted})` : `${wanted} (spec)`;
  };
  const talos = versions(
    machines.map((it) => it.talosVersion),
    cluster.talosVersion,
  );
  const kubernetes = versions(
    machines.map((it) => it.kubernetesVersion.replace(/-(slim|fat)$/, "")),
    cluster.kubernetesVersion,
  );
  return (
    <Section
      title={title}
      side={<Badge tone={toneOf(cluster.state)}>{isKnown ? `${ready} of ${machines.length} ready` : "Not known"}</Badge>}
    >
      <Text size="sm" c="dimmed" mt={-8} mb="sm">
        Talos {talos} · Kubernetes {kubernetes}
        {!cluster.managed && " · only watched"}
      </Text>
      <MachineMap cluster={cluster.name} machines={machines} />
    </Section>
  );
}
