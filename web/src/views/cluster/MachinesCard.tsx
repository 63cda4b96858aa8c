// The card that shows a cluster's versions, its running operation and its machines.

import { Stack, Text } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { Situation, type Cluster, type Operation } from "../../api/client";
import { useMembers } from "../../api/hooks";
import { useLive } from "../../api/live";
import { MachineMap, summarizeVersions } from "../../components/MachineMap";
import { Dimmed, Row, Section, TextLink } from "../../components/Page";
import { hasBegun, isOpen, isRunning, OperationProgress } from "../../components/progress";
import { asSentence, humanize, kubernetesVersionOf, requesterOf, titleOf } from "../../text";

/** The maximum number of notes about changes that wait for a maintenance window. */
const SCHEDULED_NOTES_MAX = 3;

interface Props {
  cluster: Cluster;
  title: ReactNode;
  side?: ReactNode;
  children?: ReactNode;
}

export function MachinesCard({ cluster, title, side, children }: Props): JSX.Element {
  const operations = useLive().operations.filter((operation) => operation.cluster === cluster.name);
  const machines = useMembers(cluster.name);
  const running = operations.find(isRunning);
  // The tiles also show the steps of an operation that has paused or failed midway.
  const begun = running ?? operations.find((operation) => isOpen(operation) && hasBegun(operation));
  const scheduledMachines = machines.filter((machine) => machine.state?.situation === Situation.SCHEDULED);
  const scheduledCauses = new Set(scheduledMachines.map((machine) => machine.state?.cause ?? ""));
  const talosVersions = summarizeVersions(machines.map((machine) => machine.talosVersion)) || cluster.talosVersion;
  const kubernetesVersions = summarizeVersions(machines.map(kubernetesVersionOf)) || cluster.kubernetesVersion;
  return (
    <Section title={title} side={side}>
      <Stack gap="sm" mt={-8}>
        <Text size="sm" c="dimmed">
          Talos {talosVersions} · Kubernetes {kubernetesVersions}
          {!cluster.managed && " · not configured by Ichor"}
        </Text>
        {running && (
          <Row
            tone="working"
            title={<TextLink href={`/operations/${running.name}`}>{titleOf(running, machines)}</TextLink>}
            about={describeRunning(running)}
          >
            <OperationProgress operation={running} />
          </Row>
        )}
        <MachineMap cluster={cluster.name} machines={machines} operation={begun} />
        {[...scheduledCauses].slice(0, SCHEDULED_NOTES_MAX).map((cause) => (
          <Dimmed key={cause}>{asSentence(cause)}</Dimmed>
        ))}
        {children}
      </Stack>
    </Section>
  );
}

/** Returns the requester, the current stage and the message of a running operation in one line. */
function describeRunning(operation: Operation): string {
  const stage = operation.stages.find(({ phase }) => phase === "InProgress");
  const parts = [`By ${requesterOf(operation)}`, humanize(stage?.title ?? ""), asSentence(operation.state?.message ?? "")];
  return parts.filter(Boolean).join(" · ");
}
