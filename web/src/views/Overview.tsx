import { Code, Text } from "@mantine/core";
import type { JSX } from "react";
import { Health, type Cluster } from "../api/client";
import { useLive } from "../api/live";
import { MachineMap, spread } from "../components/MachineMap";
import { Badge, Empty, Note, Page, Row, Section, To } from "../components/Page";
import { count, titleOf } from "../text";
import { Done } from "./Operations";
import { tasks } from "./tasks";

const TASKS_SHOWN = 12;

export function Overview(): JSX.Element {
  const live = useLive();
  const all = tasks(live);
  const running = live.operations.filter((it) => it.state?.health === Health.WORKING);
  const members = live.machines.filter((it) => it.approval === "Approved");
  return (
    <Page
      title="Overview"
      kind="TalosCluster"
      about={`${count(live.clusters.length, "cluster")}, ${count(members.length, "approved machine")}`}
    >
      {all.length > 0 ? (
        <Section title="Waiting for you">
          <div className="rows">
            {all.slice(0, TASKS_SHOWN).map((it, at) => (
              <Row key={at} tone={it.tone} title={<To href={it.href}>{it.title}</To>} about={it.about} />
            ))}
            {all.length > TASKS_SHOWN && (
              <Text size="sm">
                <To href="/nodes?state=problem">And {all.length - TASKS_SHOWN} more</To>
              </Text>
            )}
          </div>
        </Section>
      ) : (
        live.synced && live.clusters.length > 0 && <Note tone="good">Nothing waits for you.</Note>
      )}
      {running.length > 0 && (
        <Section title="In progress">
          <div className="rows">
            {running.map((it) => (
              <Row
                key={it.name}
                tone="working"
                title={
                  <To href={`/operations/${it.name}`}>
                    {titleOf(it, live.machines)} of {it.cluster}
                  </To>
                }
                about={it.state?.message || it.stage}
              >
                <Done operation={it} />
              </Row>
            ))}
          </div>
        </Section>
      )}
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
    </Page>
  );
}

export function ClusterCard({ cluster, title }: { cluster: Cluster; title: JSX.Element | string }): JSX.Element {
  const machines = useLive().machines.filter((it) => it.cluster === cluster.name && it.approval === "Approved");
  const ready = machines.filter((it) => it.state?.health === Health.GOOD).length;
  const tone = machines.length === 0 ? "inactive" : ready === machines.length ? "good" : "waiting";
  return (
    <Section
      title={title}
      side={
        <Badge tone={tone}>
          {ready} of {machines.length} ready
        </Badge>
      }
    >
      <Text size="sm" c="dimmed" mt={-8} mb="sm">
        Talos {spread(machines.map((it) => it.talosVersion)) || cluster.talosVersion} · Kubernetes{" "}
        {spread(machines.map((it) => it.kubernetesVersion)) || cluster.kubernetesVersion}
        {!cluster.managed && " · only watched"}
      </Text>
      <MachineMap cluster={cluster.name} machines={machines} />
    </Section>
  );
}
