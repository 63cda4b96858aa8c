import { Text } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { useLive } from "../api/live";
import { Action, More } from "../components/Action";
import { Page, Row, Section, Status, To, toneOf } from "../components/Page";
import { Decide, Look, reclaimOf } from "../dialogs/machines";
import { nameOf } from "../text";

function Rows({ none, children }: { none: string; children: ReactNode[] }): JSX.Element {
  return (
    <div className="rows">
      {children.length > 0 ? (
        children
      ) : (
        <Text size="sm" c="dimmed">
          {none}
        </Text>
      )}
    </div>
  );
}

export function AddMachine(): JSX.Element {
  const { machines, clusters, reclaims } = useLive();
  const rejected = machines.filter((it) => it.approval === "Rejected");
  const configured = clusters.flatMap(({ name: cluster, orphanAddresses, alreadyConfiguredAddresses }) => [
    ...orphanAddresses.map((address) => ({ cluster, address, isOrphan: true })),
    ...alreadyConfiguredAddresses.map((address) => ({ cluster, address, isOrphan: false })),
  ]);
  return (
    <Page
      title="Add machine"
      kind="TalosMachine"
      about="Boot a machine with Talos and without a configuration. It appears here when discovery finds it."
      actions={
        <>
          <Action
            label="Look for machines"
            title="Look for machines"
            needs={["patch talosclusters"]}
            unless={clusters.length === 0 && "There is no cluster yet."}
          >
            <Look />
          </Action>
          <More choices={[reclaimOf({})]} />
        </>
      }
    >
      <Section title="Waiting for approval">
        <Rows none="No machine waits in maintenance mode.">
          {machines
            .filter((it) => it.awaitsApproval)
            .map((it) => (
              <Row
                key={it.name}
                tone="waiting"
                title={<To href={`/machines/${it.name}`}>{nameOf(it)}</To>}
                about={[it.hardware, it.name, it.cluster && `found by ${it.cluster}`].filter(Boolean).join(" · ")}
              >
                <Decide machine={it} />
              </Row>
            ))}
        </Rows>
      </Section>
      <Section title="Already configured">
        <Rows none="Discovery has found no machine that has a configuration but no TalosMachine.">
          {configured.map((it) => (
            <Row
              key={it.cluster + it.address}
              tone={it.isOrphan ? "waiting" : "inactive"}
              title={it.address}
              about={
                it.isOrphan
                  ? `An orphan: a Node of ${it.cluster} without a TalosMachine. To keep its data, use ichor adopt instead.`
                  : `Found by ${it.cluster}, but none of its Nodes. A reclaim needs its talosconfig.`
              }
            >
              <Action {...reclaimOf(it)} />
            </Row>
          ))}
        </Rows>
      </Section>
      {rejected.length > 0 && (
        <Section title="Rejected">
          <div className="rows">
            {rejected.map((it) => (
              <Row key={it.name} tone="inactive" title={<To href={`/machines/${it.name}`}>{nameOf(it)}</To>} about={it.name}>
                <Decide machine={it} />
              </Row>
            ))}
          </div>
        </Section>
      )}
      {reclaims.length > 0 && (
        <Section title="Reclaims">
          <div className="rows">
            {reclaims.map((it) => (
              <Row
                key={it.name}
                tone={toneOf(it.state)}
                title={<To href={`/add/${it.name}`}>Reclaim of {it.address}</To>}
                about={it.state?.message}
              >
                <Status state={it.state} />
              </Row>
            ))}
          </div>
        </Section>
      )}
    </Page>
  );
}
