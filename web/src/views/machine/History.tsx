// The "History" tab of a machine: what has happened to it, and its Kubernetes Events.

import type { JSX } from "react";
import type { GetObjectResponse } from "../../api/client";
import { Ago, Events } from "../../components/Details";
import { Dimmed, Section } from "../../components/Page";
import { Entries } from "../History";

export function History({ details, bootTime }: { details: GetObjectResponse; bootTime?: string }): JSX.Element {
  return (
    <>
      <Section
        title="History"
        side={
          bootTime && (
            <Dimmed>
              Booted <Ago time={bootTime} />
            </Dimmed>
          )
        }
      >
        <Entries machine={details.name} />
      </Section>
      <Events details={details} />
    </>
  );
}
