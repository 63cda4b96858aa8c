import { Stack, Text } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import type { Cluster } from "../../api/client";
import { useMembers } from "../../api/hooks";
import { useLive } from "../../api/live";
import { MachineMap, spread } from "../../components/MachineMap";
import { Dimmed, Row, Section, To } from "../../components/Page";
import { Done, hasBegun, isOpen, isRunning } from "../../components/progress";
import { kubernetesOf, requesterOf, sentence, titleOf, words } from "../../text";

interface Props {
  cluster: Cluster;
  title: ReactNode;
  side?: ReactNode;
  children?: ReactNode;
}

/** The versions of a cluster, its running operation, and its machines with their steps. */
export function MachinesCard({ cluster, title, side, children }: Props): JSX.Element {
  const operations = useLive().operations.filter((it) => it.cluster === cluster.name);
  const machines = useMembers(cluster.name);
  const running = operations.find(isRunning);
  const begun = running ?? operations.find((it) => isOpen(it) && hasBegun(it));
  const reboots = new Set(machines.filter((it) => it.state?.word === "Scheduled").map((it) => it.state?.cause ?? ""));
  const stage = running?.stages.find((it) => it.phase === "InProgress");
  return (
    <Section title={title} side={side}>
      <Stack gap="sm" mt={-8}>
        <Text size="sm" c="dimmed">
          Talos {spread(machines.map((it) => it.talosVersion)) || cluster.talosVersion} · Kubernetes{" "}
          {spread(machines.map(kubernetesOf)) || cluster.kubernetesVersion}
          {!cluster.managed && " · not configured by Ichor"}
        </Text>
        {running && (
          <Row
            tone="working"
            title={<To href={`/operations/${running.name}`}>{titleOf(running, machines)}</To>}
            about={[`By ${requesterOf(running)}`, words(stage?.title ?? ""), sentence(running.state?.message ?? "")]
              .filter(Boolean)
              .join(" · ")}
          >
            <Done operation={running} />
          </Row>
        )}
        <MachineMap cluster={cluster.name} machines={machines} operation={begun} />
        {[...reboots].slice(0, 3).map((cause) => (
          <Dimmed key={cause}>{sentence(cause)}</Dimmed>
        ))}
        {children}
      </Stack>
    </Section>
  );
}
