// The page of one MachineReclaim. It shows the inspection, asks for consent to the wipe, and then
// offers the wiped machine for approval.

import { Stack } from "@mantine/core";
import { useEffect, useEffectEvent, useRef, useState, type JSX, type ReactNode } from "react";
import { api, Health, type Reclaim } from "../api/client";
import { useCall, useDetails, useRefusal } from "../api/hooks";
import { useLive } from "../api/live";
import { Action, GuardedButton } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { Events, Facts } from "../components/Details";
import { Failure, Loading, LoadingOrFailure, Note, Page, Section, TextLink } from "../components/Page";
import { DeleteMenu } from "../dialogs/Delete";
import { ApprovalButtons } from "../dialogs/machines";

export function ReclaimPage({ name }: { name: string }): JSX.Element {
  const { reclaims, machines } = useLive();
  const reclaim = reclaims.find((candidate) => candidate.name === name);
  const { details, error } = useDetails("MachineReclaim", name, reclaim);
  const finishing = useCall();
  const [finishMessage, setFinishMessage] = useState("");
  const finish = ({ discover }: { discover: boolean }): void =>
    finishing.run(async () => {
      const { message } = await api.reclaims.finishReclaim({ name, discover });
      setFinishMessage(message);
    });
  const { inspection, state } = reclaim ?? {};
  const isDone = state?.health === Health.GOOD;

  // When the reclaim has ended, `finish` deletes the Secret with its talosconfig. It also adds the
  // address to the cluster's discovery, but only if the user watched the wipe end. Merely opening
  // the page of an old reclaim must not change the cluster.
  const wasRunning = useRef(false);
  const mayDiscover = !useRefusal("patch talosclusters");
  const onHealthChange = useEffectEvent(() => {
    if (state?.health === Health.FAILED || isDone) finish({ discover: wasRunning.current && mayDiscover });
    wasRunning.current = state !== undefined && !isDone;
  });
  useEffect(() => onHealthChange(), [state?.health]);

  if (!reclaim)
    return (
      <Page title={name} kind="MachineReclaim">
        <LoadingOrFailure error={error} />
      </Page>
    );
  const machine = machines.find((candidate) => candidate.name === inspection?.uuid);
  return (
    <Page
      title={`Reclaim of ${reclaim.address}`}
      about={name}
      state={state}
      actions={
        <>
          {state?.health === Health.WAITING && reclaim.phase === "AwaitingConfirmation" && (
            <Action
              label="Wipe"
              title={`Wipe ${inspection?.hostname || reclaim.address}`}
              needs={["reclaim machinereclaims"]}
              look="primary"
            >
              <Confirm verb="Wipe" danger call={(confirmation) => api.reclaims.confirmReclaim({ name, confirmation })} />
            </Action>
          )}
          {isDone && reclaim.cluster && !machine && (
            <GuardedButton
              label="Look for the machine"
              needs={["patch talosclusters"]}
              busy={finishing.busy}
              onClick={() => finish({ discover: true })}
            />
          )}
          {isDone && machine?.awaitsApproval && <ApprovalButtons machine={machine} />}
          <DeleteMenu kind="MachineReclaim" name={name} />
        </>
      }
    >
      <Failure error={finishing.error} />
      {isDone && machine ? (
        <Note tone="good">
          The machine is back: <TextLink href={`/machines/${machine.name}`}>{machine.name}</TextLink>
        </Note>
      ) : (
        finishMessage && <Note tone="working">{finishMessage}. Ichor is looking for the machine.</Note>
      )}
      <div className="columns">
        <Section title="Inspection">
          <Inspection reclaim={reclaim} showsWarnings={!isDone} />
        </Section>
        <Events details={details} />
      </div>
    </Page>
  );
}

/** Shows what the controller found on the machine, and why it refuses or warns against the wipe. */
function Inspection({ reclaim, showsWarnings }: { reclaim: Reclaim; showsWarnings: boolean }): ReactNode {
  const { inspection, state } = reclaim;
  if (!inspection) return state?.health === Health.WORKING ? <Loading /> : "The machine has not been inspected.";
  return (
    <Stack>
      <Facts facts={inspection.facts} />
      {inspection.refusals.map((refusal) => (
        <Note key={refusal} tone="failed">
          {refusal}
        </Note>
      ))}
      {showsWarnings &&
        inspection.warnings.map((warning) => (
          <Note key={warning} tone="waiting">
            {warning}
          </Note>
        ))}
    </Stack>
  );
}
