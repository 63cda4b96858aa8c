// The page that lists TalosConfigPatches, and the clusters in which a change waits for acceptance.

import { Card } from "@mantine/core";
import type { JSX } from "react";
import { useLocation } from "wouter";
import { useLive } from "../api/live";
import { Action, GuardedButton } from "../components/Action";
import { List } from "../components/Details";
import { Empty, Page, Row, Section, Status, TextLink } from "../components/Page";
import { acceptAction } from "../dialogs/machines";
import { nameOf, targetOf } from "../text";

/** The maximum number of machines that a waiting change names. */
const NAMED_MACHINES_MAX = 20;

export function Patches(): JSX.Element {
  const { patches, machines, clusters } = useLive();
  const [, navigate] = useLocation();
  const awaitingReview = machines.filter((machine) => machine.awaitsReview);
  const waitingByCluster = [...Map.groupBy(awaitingReview, (machine) => machine.cluster)];
  const sortedPatches = patches.toSorted((left, right) => left.cluster.localeCompare(right.cluster) || left.priority - right.priority);
  return (
    <Page
      title="Patches"
      kind="TalosConfigPatch"
      about="Changes of the machine configuration, applied from the lowest priority to the highest."
      actions={
        <GuardedButton
          label="New patch"
          needs={["update talosconfigpatches"]}
          unless={clusters.length === 0 && "There is no cluster yet."}
          look="primary"
          onClick={() => navigate("/patches/_new")}
        />
      }
    >
      {waitingByCluster.length > 0 && (
        <Section title="Waiting for acceptance">
          <div className="rows">
            {waitingByCluster.map(([cluster, waitingMachines]) => (
              <Row
                key={cluster}
                tone="waiting"
                title={`A change could cut off machines of ${cluster}`}
                about={waitingMachines.slice(0, NAMED_MACHINES_MAX).map(nameOf).join(", ")}
              >
                <Action {...acceptAction(cluster)} look="primary" />
              </Row>
            ))}
          </div>
        </Section>
      )}
      {patches.length === 0 ? (
        <Empty title="No patches yet">A patch changes the configuration of all machines of a cluster, or of some.</Empty>
      ) : (
        <Card p="xs">
          <List
            rows={sortedPatches}
            columns={[
              ["Name", (patch) => <TextLink href={`/patches/${patch.name}`}>{patch.name}</TextLink>],
              ["State", (patch) => <Status state={patch.state} />],
              ["Cluster", (patch) => patch.cluster],
              ["Target", (patch) => targetOf(patch, machines), "wide"],
              ["Priority", (patch) => patch.priority, "wide"],
              ["Applied", (patch) => `${patch.configuredMachines} of ${patch.machines}`, "wide"],
            ]}
          />
        </Card>
      )}
    </Page>
  );
}
