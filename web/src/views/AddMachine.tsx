// The "Add machine" page. It lists the machines that discovery has found, so that the user can
// approve or reclaim them.

import type { JSX, ReactNode } from "react";
import { useLive } from "../api/live";
import { Action, MoreMenu } from "../components/Action";
import { Dimmed, Page, Row, Section, Status, TextLink, toneOf } from "../components/Page";
import { ApprovalButtons, DiscoveryForm, reclaimAction } from "../dialogs/machines";
import { nameOf } from "../text";

function Rows({ emptyText, children }: { emptyText: string; children: ReactNode[] }): JSX.Element {
  return <div className="rows">{children.length > 0 ? children : <Dimmed>{emptyText}</Dimmed>}</div>;
}

export function AddMachine(): JSX.Element {
  const { machines, clusters, reclaims } = useLive();
  const awaitingApproval = machines.filter((machine) => machine.awaitsApproval);
  const rejected = machines.filter((machine) => machine.approval === "Rejected");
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
            <DiscoveryForm />
          </Action>
          <MoreMenu choices={[reclaimAction({})]} />
        </>
      }
    >
      <Section title="Waiting for approval">
        <Rows emptyText="No machine waits in maintenance mode.">
          {awaitingApproval.map((machine) => (
            <Row
              key={machine.name}
              tone="waiting"
              title={<TextLink href={`/machines/${machine.name}`}>{nameOf(machine)}</TextLink>}
              about={[machine.hardware, machine.name, machine.cluster && `found by ${machine.cluster}`].filter(Boolean).join(" · ")}
            >
              <ApprovalButtons machine={machine} />
            </Row>
          ))}
        </Rows>
      </Section>
      <Section title="Already configured">
        <Rows emptyText="Discovery has found no machine that has a configuration but no TalosMachine.">
          {configured.map((found) => (
            <Row
              key={found.cluster + found.address}
              tone={found.isOrphan ? "waiting" : "inactive"}
              title={found.address}
              about={
                found.isOrphan
                  ? `An orphan: a Node of ${found.cluster} without a TalosMachine. To keep its data, use ichor adopt instead.`
                  : `Found by ${found.cluster}, but none of its Nodes. A reclaim needs its talosconfig.`
              }
            >
              <Action {...reclaimAction(found)} />
            </Row>
          ))}
        </Rows>
      </Section>
      {rejected.length > 0 && (
        <Section title="Rejected">
          <div className="rows">
            {rejected.map((machine) => (
              <Row
                key={machine.name}
                tone="inactive"
                title={<TextLink href={`/machines/${machine.name}`}>{nameOf(machine)}</TextLink>}
                about={machine.name}
              >
                <ApprovalButtons machine={machine} />
              </Row>
            ))}
          </div>
        </Section>
      )}
      {reclaims.length > 0 && (
        <Section title="Reclaims">
          <div className="rows">
            {reclaims.map((reclaim) => (
              <Row
                key={reclaim.name}
                tone={toneOf(reclaim.state)}
                title={<TextLink href={`/add/${reclaim.name}`}>Reclaim of {reclaim.address}</TextLink>}
                about={reclaim.state?.message}
              >
                <Status state={reclaim.state} />
              </Row>
            ))}
          </div>
        </Section>
      )}
    </Page>
  );
}
