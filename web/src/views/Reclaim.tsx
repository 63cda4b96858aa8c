import { Stack } from "@mantine/core";
import { useEffect, useEffectEvent, useRef, useState, type JSX } from "react";
import { api, Health } from "../api/client";
import { useCall, useDetails, useRefusal } from "../api/hooks";
import { useLive } from "../api/live";
import { Action, Guarded } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { Events, Facts } from "../components/Details";
import { Failure, Loading, Note, Page, Section, To } from "../components/Page";
import { Delete } from "../dialogs/Delete";
import { Decide } from "../dialogs/machines";

export function ReclaimPage({ name }: { name: string }): JSX.Element {
  const { reclaims, machines } = useLive();
  const reclaim = reclaims.find((it) => it.name === name);
  const { details, error } = useDetails("MachineReclaim", name, reclaim);
  const [finishing, [finished, setFinished]] = [useCall(), useState("")];
  const finish = (discover: boolean): void =>
    finishing.run(async () => setFinished((await api.reclaims.finishReclaim({ name, discover })).message));
  const { inspection, state } = reclaim ?? {};
  const isDone = state?.health === Health.GOOD;
  // Only a person who sees the wipe end adds the address unasked. The Secret is deleted in any case.
  const wasRunning = useRef(false);
  const mayDiscover = !useRefusal("patch talosclusters");
  const onChange = useEffectEvent(() => {
    if (state?.health === Health.FAILED || isDone) finish(wasRunning.current && mayDiscover);
    wasRunning.current = state !== undefined && !isDone;
  });
  useEffect(() => onChange(), [state?.health]);
  if (!reclaim)
    return (
      <Page title={name} kind="MachineReclaim">
        {error ? <Failure error={error} /> : <Loading />}
      </Page>
    );
  const machine = machines.find((it) => it.name === inspection?.uuid);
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
            <Guarded label="Look for the machine" needs={["patch talosclusters"]} busy={finishing.busy} onClick={() => finish(true)} />
          )}
          {isDone && machine?.awaitsApproval && <Decide machine={machine} />}
          <Delete kind="MachineReclaim" name={name} />
        </>
      }
    >
      <Failure error={finishing.error} />
      {isDone && machine ? (
        <Note tone="good">
          The machine is back: <To href={`/machines/${machine.name}`}>{machine.name}</To>
        </Note>
      ) : (
        finished && <Note tone="working">{finished}. Ichor is looking for the machine.</Note>
      )}
      <div className="columns">
        <Section title="Inspection">
          {inspection ? (
            <Stack>
              <Facts facts={inspection.facts} />
              {inspection.refusals.map((text) => (
                <Note key={text} tone="failed">
                  {text}
                </Note>
              ))}
              {!isDone &&
                inspection.warnings.map((text) => (
                  <Note key={text} tone="waiting">
                    {text}
                  </Note>
                ))}
            </Stack>
          ) : state?.health === Health.WORKING ? (
            <Loading />
          ) : (
            "The machine has not been inspected."
          )}
        </Section>
        <Events details={details} />
      </div>
    </Page>
  );
}
