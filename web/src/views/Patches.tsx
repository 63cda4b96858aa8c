import { Card } from "@mantine/core";
import type { JSX } from "react";
import { useLocation } from "wouter";
import { useLive } from "../api/live";
import { Action, Guarded } from "../components/Action";
import { List } from "../components/Details";
import { Empty, Page, Row, Section, Status, To } from "../components/Page";
import { acceptanceOf } from "../dialogs/machines";
import { nameOf, targetOf } from "../text";

export function Patches(): JSX.Element {
  const [{ patches, machines, clusters }, [, navigate]] = [useLive(), useLocation()];
  const waiting = [
    ...Map.groupBy(
      machines.filter((it) => it.awaitsReview),
      (it) => it.cluster,
    ),
  ];
  return (
    <Page
      title="Patches"
      kind="TalosConfigPatch"
      about="Changes of the machine configuration, applied from the lowest priority to the highest."
      actions={
        <Guarded
          label="New patch"
          needs={["update talosconfigpatches"]}
          unless={clusters.length === 0 && "There is no cluster yet."}
          look="primary"
          onClick={() => navigate("/patches/_new")}
        />
      }
    >
      {waiting.length > 0 && (
        <Section title="Waiting for acceptance">
          <div className="rows">
            {waiting.map(([cluster, all]) => (
              <Row
                key={cluster}
                tone="waiting"
                title={`A change could cut off machines of ${cluster}`}
                about={all.slice(0, 20).map(nameOf).join(", ")}
              >
                <Action {...acceptanceOf(cluster)} look="primary" />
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
            rows={patches.toSorted((a, b) => a.cluster.localeCompare(b.cluster) || a.priority - b.priority)}
            columns={[
              ["Name", (it) => <To href={`/patches/${it.name}`}>{it.name}</To>],
              ["State", (it) => <Status state={it.state} />],
              ["Cluster", (it) => it.cluster],
              ["Target", (it) => targetOf(it, machines), "wide"],
              ["Priority", (it) => it.priority, "wide"],
              ["Applied", (it) => `${it.configuredMachines} of ${it.machines}`, "wide"],
            ]}
          />
        </Card>
      )}
    </Page>
  );
}
