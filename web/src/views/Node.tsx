import { Stack } from "@mantine/core";
import type { JSX } from "react";
import { Redirect } from "wouter";
import { Health } from "../api/client";
import { useDetails } from "../api/hooks";
import { useLive } from "../api/live";
import { Conditions, Events, Facts } from "../components/Details";
import { Failure, Loading, Note, Page, Section, To } from "../components/Page";
import { Decide } from "../dialogs/machines";
import { NodeActions } from "../dialogs/operations";
import { nameOf, roleOf } from "../text";

export function NodePage({ name }: { name: string }): JSX.Element {
  const machine = useLive().machines.find((it) => it.name === name);
  const { details, error } = useDetails("TalosMachine", name, machine);
  // The address may have another name of the machine.
  if (details && details.name !== name) return <Redirect to={`/nodes/${details.name}`} replace />;
  const isMember = machine?.approval === "Approved";
  return (
    <Page
      title={machine ? nameOf(machine) : name}
      state={machine?.state}
      about={
        machine?.cluster && (
          <>
            {roleOf(machine.role) || "Machine"} of <To href={`/clusters/${machine.cluster}`}>{machine.cluster}</To>
          </>
        )
      }
      actions={
        machine && (
          <>
            {(!isMember || machine.awaitsApproval) && <Decide machine={machine} />}
            {isMember && <NodeActions machine={machine} />}
          </>
        )
      }
    >
      {error && !(machine && details) ? (
        <Failure error={error} />
      ) : details ? (
        <>
          {isMember && machine.state?.health !== Health.GOOD && <Note tone="inactive">{details.next}</Note>}
          <div className="columns">
            <Section title="Details">
              <Facts facts={details.facts} />
            </Section>
            <Stack>
              <Conditions details={details} />
              <Events details={details} />
            </Stack>
          </div>
        </>
      ) : (
        <Loading />
      )}
    </Page>
  );
}
