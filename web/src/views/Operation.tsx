import { Group, Stack, Text } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { api, Health, type Operation, type OperationMachine } from "../api/client";
import { useCall, useDetails, useNow } from "../api/hooks";
import { useLive } from "../api/live";
import { Action, Buttons, Guarded, useClose } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { Ago, Events, List } from "../components/Details";
import { Badge, Failure, Loading, Page, Section, To, toneOf, type Tone } from "../components/Page";
import { Done, isDelayed, isOpen, stepOf } from "../components/progress";
import { Delete } from "../dialogs/Delete";
import { duration, listed, requesterOf, titleOf, words } from "../text";

const SHOWN_MAX = 200;
const PATCH = ["patch talosoperations"];

export function OperationPage({ name }: { name: string }): JSX.Element {
  const { operations, machines } = useLive();
  const operation = operations.find((it) => it.name === name);
  const { details, error } = useDetails("TalosOperation", name, operation?.state?.word);
  const pausing = useCall();
  if (!operation)
    return (
      <Page title={name} kind="TalosOperation">
        {error ? <Failure error={error} /> : <Loading />}
      </Page>
    );
  const { cluster, createTime, state, paused } = operation;
  const stage = operation.stages.find((it) => it.phase === "InProgress");
  const planned = details?.plannedMachines ?? [];
  // A wait that needs a person also ends by itself once its cause is gone.
  const mayContinue = state?.health === Health.WORKING || isDelayed(operation);
  const pause = (): void => pausing.run(() => api.operations.setOperationPaused({ name, paused: true }));
  return (
    <Page
      title={titleOf(operation, machines)}
      state={state}
      about={
        <>
          {name} · <To href={`/clusters/${cluster}`}>{cluster}</To> · created <Ago time={createTime} /> by {requesterOf(operation)}
        </>
      }
      actions={
        <>
          <Continue operation={operation} planned={planned} />
          {mayContinue && !paused && (
            <Guarded
              label="Pause"
              needs={PATCH}
              unless={operation.kind === "etcdRestore" && "A restore cannot be paused."}
              busy={pausing.busy}
              onClick={pause}
            />
          )}
          <Delete kind="TalosOperation" name={name} verb={isOpen(operation) ? "Cancel" : "Delete"} />
        </>
      }
    >
      <Failure error={pausing.error} />
      {operation.stages.length > 0 && <Stages operation={operation} />}
      {(operation.stages.length === 0 || stage) && (
        <Section title={stage ? words(stage.title) : "Timeline"} side={!stage && <Done operation={operation} />}>
          {operation.machines.length > 0 ? (
            <Timeline operation={operation} />
          ) : (
            <Text size="sm" c="dimmed">
              It has not begun with any machine.{planned.length > 0 && ` Planned: ${listed(planned)}.`}
            </Text>
          )}
        </Section>
      )}
      <Events details={details} said={state?.message} />
    </Page>
  );
}

function Stages({ operation }: { operation: Operation }): JSX.Element {
  const { stages, startTime, endTime, state } = operation;
  const tones: Record<string, Tone> = { Completed: "good", InProgress: toneOf(state) };
  const took = startTime && endTime ? `, in ${duration(Date.parse(endTime) - Date.parse(startTime))}` : "";
  return (
    <Section title={`Stages${took}`} side={<Done operation={operation} />}>
      <Group gap="xs">
        {stages.map((it) => (
          <Badge key={it.title} tone={tones[it.phase] ?? "inactive"}>
            {words(it.title)}
          </Badge>
        ))}
      </Group>
    </Section>
  );
}

function Timeline({ operation }: { operation: Operation }): JSX.Element {
  const now = useNow();
  const times = (it: OperationMachine): [number, number] => [Date.parse(it.startTime), it.endTime ? Date.parse(it.endTime) : now];
  const all = operation.machines.filter((it) => it.startTime).flatMap(times);
  const first = Math.min(...all);
  const share = (milliseconds: number): string => `${(95 * milliseconds) / Math.max(1000, Math.max(...all) - first)}%`;
  // A long rollout shows the part around the machines in progress.
  const from = Math.max(
    0,
    Math.min(operation.machines.findIndex((it) => it.phase === "InProgress") - 20, operation.machines.length - SHOWN_MAX),
  );
  const bar = (it: OperationMachine): JSX.Element => {
    const [start, end] = times(it);
    return (
      <div className={`track ${stepOf(it, operation)[0]}`}>
        {it.startTime && <div style={{ left: share(start - first), width: share(end - start) }} />}
      </div>
    );
  };
  return (
    <List
      rows={operation.machines.slice(from, from + SHOWN_MAX)}
      columns={[
        ["Machine", (it) => <To href={`/machines/${it.name}`}>{it.hostname || it.name}</To>],
        [
          "Step",
          (it) => (
            <>
              <Badge tone={stepOf(it, operation)[0]}>{stepOf(it, operation)[1]}</Badge>
              <Text size="xs" c="dimmed" maw="28rem">
                {!(it.failed && operation.failureReason.includes(it.message)) && it.message}
              </Text>
            </>
          ),
        ],
        ["Time", (it) => it.startTime && <span style={{ whiteSpace: "nowrap" }}>{duration(times(it)[1] - times(it)[0])}</span>],
        ["When", bar, "wide"],
      ]}
    />
  );
}

/** The one button that lets an operation go on. */
export function Continue({ operation, planned = [] }: { operation: Operation; planned?: string[] }): ReactNode {
  const { name, state, paused, failureReason, resumeWarning } = operation;
  // The main button never starts a wipe that has failed or expired.
  const look = failureReason && resumeWarning ? "danger" : "primary";
  const ask = (label: string, title: string, verb: string, request: { now?: boolean; confirmFindings?: boolean }): JSX.Element => (
    <Action label={label} title={title} needs={PATCH} look={look}>
      <Confirm verb={verb} danger call={(confirmation) => api.operations.setOperationPaused({ name, ...request, confirmation })} />
    </Action>
  );
  const resume = ask("Resume", "Resume the operation", "Run the step again", {});
  if (state?.word === "Unconfirmed")
    return (
      <>
        {failureReason && resume}
        {ask("Confirm", "Confirm the failed preflight checks", "Go on anyway", { confirmFindings: true })}
      </>
    );
  if (!isOpen(operation)) return null;
  if (failureReason) return resume;
  if (paused)
    return (
      <Action label="Resume" title="Resume the operation" needs={PATCH} look="primary">
        <Resume operation={operation} planned={planned} />
      </Action>
    );
  return state?.word === "Scheduled" && ask("Start now", `Start now: ${titleOf(operation, [])}`, "Start now", { now: true });
}

function Resume({ operation, planned }: { operation: Operation; planned: string[] }): JSX.Element {
  const [{ busy, error, run }, close, { machines }] = [useCall(), useClose(), useLive()];
  const left = operation.machines.filter((it) => ["Pending", "InProgress"].includes(it.phase)).map((it) => it.hostname || it.name);
  const what = left.length > 0 ? `continues with ${listed(left)}` : planned.length > 0 ? `starts with ${listed(planned)}` : "continues";
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        run(() => api.operations.setOperationPaused({ name: operation.name, paused: false }).then(close));
      }}
    >
      <Stack>
        <Text size="sm">
          {titleOf(operation, machines)} in cluster {operation.cluster} {what}. {operation.resumeWarning}
        </Text>
        <Failure error={error} />
        <Buttons label="Resume" busy={busy} danger />
      </Stack>
    </form>
  );
}
