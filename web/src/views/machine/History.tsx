import { Text } from "@mantine/core";
import type { JSX } from "react";
import type { GetObjectResponse } from "../../api/client";
import { useLive } from "../../api/live";
import { Ago, Events } from "../../components/Details";
import { Row, Section, Status, To, toneOf } from "../../components/Page";
import { newestFirst } from "../../components/progress";
import { requesterOf, titleOf } from "../../text";

export function History({ details, bootTime }: { details: GetObjectResponse; bootTime?: string }): JSX.Element {
  const { operations, machines } = useLive();
  const own = newestFirst(
    operations.filter((it) => it.subject === details.name || it.machines.some((one) => one.name === details.name && one.phase !== "Held")),
  );
  return (
    <div className="columns">
      <Section
        title="Operations"
        side={
          bootTime && (
            <Text size="sm" c="dimmed">
              Booted <Ago time={bootTime} />
            </Text>
          )
        }
      >
        <div className="rows">
          {own.map((it) => (
            <Row
              key={it.name}
              tone={toneOf(it.state)}
              title={<To href={`/operations/${it.name}`}>{titleOf(it, machines)}</To>}
              about={
                <>
                  By {requesterOf(it)}, <Ago time={it.createTime} />
                </>
              }
            >
              <Status state={it.state} />
            </Row>
          ))}
          {own.length === 0 && (
            <Text size="sm" c="dimmed">
              No stored operation names this machine.
            </Text>
          )}
        </div>
      </Section>
      <Events details={details} />
    </div>
  );
}
