// The "History" tab of a machine: the operations that involved it, and its Kubernetes Events.

import type { JSX } from "react";
import type { GetObjectResponse, Operation } from "../../api/client";
import { useLive } from "../../api/live";
import { Ago, Events } from "../../components/Details";
import { Dimmed, Row, Section, Status, TextLink, toneOf } from "../../components/Page";
import { newestFirst } from "../../components/progress";
import { requesterOf, titleOf } from "../../text";

/** Whether an operation targets a machine, or includes it in a rollout without skipping it. */
function involves(operation: Operation, machineName: string): boolean {
  return operation.subject === machineName || operation.machines.some(({ name, phase }) => name === machineName && phase !== "Held");
}

export function History({ details, bootTime }: { details: GetObjectResponse; bootTime?: string }): JSX.Element {
  const { operations, machines } = useLive();
  const machineOperations = newestFirst(operations.filter((operation) => involves(operation, details.name)));
  return (
    <div className="columns">
      <Section
        title="Operations"
        side={
          bootTime && (
            <Dimmed>
              Booted <Ago time={bootTime} />
            </Dimmed>
          )
        }
      >
        <div className="rows">
          {machineOperations.map((operation) => (
            <Row
              key={operation.name}
              tone={toneOf(operation.state)}
              title={<TextLink href={`/operations/${operation.name}`}>{titleOf(operation, machines)}</TextLink>}
              about={
                <>
                  By {requesterOf(operation)}, <Ago time={operation.createTime} />
                </>
              }
            >
              <Status state={operation.state} />
            </Row>
          ))}
          {machineOperations.length === 0 && <Dimmed>No stored operation names this machine.</Dimmed>}
        </div>
      </Section>
      <Events details={details} />
    </div>
  );
}
