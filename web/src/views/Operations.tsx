import { Card, Group, Progress, Text } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import type { Operation } from "../api/client";
import { useLive } from "../api/live";
import { Ago, List } from "../components/Details";
import { Empty, Page, Row, Section, Status, To, toneOf } from "../components/Page";
import { ClusterActions } from "../dialogs/operations";
import { titleOf } from "../text";

export function Done({ operation }: { operation: Operation }): ReactNode {
  const all = operation.machines.length;
  const done = operation.machines.filter(
    (it) => it.phase === "Completed" || (it.phase === "Stopped" && operation.phase !== "ShutDown"),
  ).length;
  const { stages } = operation;
  const stagesDone = stages.filter((it) => it.phase === "Completed").length;
  const isInStage = stages.some((it) => it.phase === "InProgress");
  // The machines are only those of the current stage.
  const share = stages.length > 0 ? (stagesDone + (isInStage ? done / all : 0)) / stages.length : done / all;
  return (
    all > 0 && (
      <Group gap="xs" wrap="nowrap">
        <Progress value={100 * share} w={90} color={`var(--${toneOf(operation.state)})`} aria-label="Progress" />
        <Text size="xs" c="dimmed" style={{ whiteSpace: "nowrap" }}>
          {stages.length > 0 ? `${stagesDone} of ${stages.length} stages` : `${done} of ${all}`}
        </Text>
      </Group>
    )
  );
}

export function Operations(): JSX.Element {
  const { operations, clusters, machines } = useLive();
  const isOver = (it: Operation): number => Number(it.phase === "Completed");
  const sorted = operations.toSorted((a, b) => isOver(a) - isOver(b) || b.createTime.localeCompare(a.createTime));
  return (
    <Page title="Operations" kind="TalosOperation" about="Upgrades, reboots, removals and shutdowns. A cluster runs one at a time.">
      {sorted.length === 0 ? (
        <Empty title="No operations yet">Start one below, or on the page of a node.</Empty>
      ) : (
        <Card p="xs">
          <List
            rows={sorted}
            columns={[
              ["Operation", (it) => <To href={`/operations/${it.name}`}>{titleOf(it, machines)}</To>],
              ["State", (it) => <Status state={it.state} />],
              ["Cluster", (it) => it.cluster],
              ["Progress", (it) => <Done operation={it} />, "wide"],
              ["By", (it) => it.requester, "wide"],
              ["Created", (it) => <Ago time={it.createTime} />, "wide"],
            ]}
          />
        </Card>
      )}
      {clusters.length > 0 && (
        <Section title="Start an operation">
          <div className="rows">
            {clusters.map((it) => (
              <Row key={it.name} tone={toneOf(it.state)} title={<To href={`/clusters/${it.name}`}>{it.name}</To>} about={it.endpoint}>
                <ClusterActions cluster={it} />
              </Row>
            ))}
          </div>
        </Section>
      )}
    </Page>
  );
}
