// The page of one TalosOperation: its stages, its timeline, and the buttons that pause, resume or
// cancel it.

import { Group, Stack, Text } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { api, Health, Situation, type Operation, type OperationMachine } from "../api/client";
import { useCall, useDetails, useNow } from "../api/hooks";
import { useLive } from "../api/live";
import { Action, DialogButtons, GuardedButton, useCloseDialog } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { Ago, Events, List } from "../components/Details";
import { Badge, Dimmed, Failure, LoadingOrFailure, Page, Section, TextLink, toneOf, type Tone } from "../components/Page";
import { isDelayed, isOpen, OperationProgress, stateKeyOf, stepOf } from "../components/progress";
import { DeleteMenu } from "../dialogs/Delete";
import { formatDuration, formatList, humanize, requesterOf, titleOf } from "../text";

const TIMELINE_ROWS_MAX = 200;
/** How many rows a shortened timeline keeps above the first machine in progress. */
const TIMELINE_CONTEXT_ROWS = 20;
const PATCH_OPERATIONS = ["patch talosoperations"];

export function OperationPage({ name }: { name: string }): JSX.Element {
  const { operations, machines } = useLive();
  const operation = operations.find((candidate) => candidate.name === name);
  const { details, error } = useDetails("TalosOperation", name, operation && stateKeyOf(operation));
  const pausing = useCall();
  if (!operation)
    return (
      <Page title={name} kind="TalosOperation">
        <LoadingOrFailure error={error} />
      </Page>
    );
  const { cluster, createTime, state, paused } = operation;
  const stage = operation.stages.find(({ phase }) => phase === "InProgress");
  const planned = details?.plannedMachines ?? [];
  // A delayed operation can be paused even if it waits for manual action, because it would continue
  // by itself as soon as the cause is gone.
  const mayContinue = state?.health === Health.WORKING || isDelayed(operation);
  const pause = (): void => pausing.run(() => api.operations.setOperationPaused({ name, paused: true }));
  return (
    <Page
      title={titleOf(operation, machines)}
      state={state}
      about={
        <>
          {name} · <TextLink href={`/clusters/${cluster}`}>{cluster}</TextLink> · created <Ago time={createTime} /> by{" "}
          {requesterOf(operation)}
        </>
      }
      actions={
        <>
          <ContinueButton operation={operation} planned={planned} />
          {mayContinue && !paused && (
            <GuardedButton
              label="Pause"
              needs={PATCH_OPERATIONS}
              unless={operation.kind === "etcdRestore" && "A restore cannot be paused."}
              busy={pausing.busy}
              onClick={pause}
            />
          )}
          <DeleteMenu kind="TalosOperation" name={name} verb={isOpen(operation) ? "Cancel" : "Delete"} />
        </>
      }
    >
      <Failure error={pausing.error} />
      {operation.stages.length > 0 && <Stages operation={operation} />}
      {(operation.stages.length === 0 || stage) && (
        <Section title={stage ? humanize(stage.title) : "Timeline"} side={!stage && <OperationProgress operation={operation} />}>
          {operation.machines.length > 0 ? (
            <Timeline operation={operation} />
          ) : (
            <Dimmed>It has not begun with any machine.{planned.length > 0 && ` Planned: ${formatList(planned)}.`}</Dimmed>
          )}
        </Section>
      )}
      <Events details={details} alreadyShown={state?.message} />
    </Page>
  );
}

function Stages({ operation }: { operation: Operation }): JSX.Element {
  const { stages, startTime, endTime, state } = operation;
  const tones: Record<string, Tone> = { Completed: "good", InProgress: toneOf(state) };
  const took = startTime && endTime ? `, in ${formatDuration(Date.parse(endTime) - Date.parse(startTime))}` : "";
  return (
    <Section title={`Stages${took}`} side={<OperationProgress operation={operation} />}>
      <Group gap="xs">
        {stages.map((stage) => (
          <Badge key={stage.title} tone={tones[stage.phase] ?? "inactive"}>
            {humanize(stage.title)}
          </Badge>
        ))}
      </Group>
    </Section>
  );
}

/** A table with each machine's step, and a bar that shows when Ichor worked on the machine. */
function Timeline({ operation }: { operation: Operation }): JSX.Element {
  const { machines } = operation;
  const now = useNow();
  const startOf = (machine: OperationMachine): number => Date.parse(machine.startTime);
  const endOf = (machine: OperationMachine): number => (machine.endTime ? Date.parse(machine.endTime) : now);
  const elapsedOf = (machine: OperationMachine): number => endOf(machine) - startOf(machine);

  const times = machines.filter((machine) => machine.startTime).flatMap((machine) => [startOf(machine), endOf(machine)]);
  const axisStart = Math.min(...times);
  const axisLength = Math.max(1000, Math.max(...times) - axisStart);
  const toTrackWidth = (milliseconds: number): string => `${(95 * milliseconds) / axisLength}%`;
  const renderBar = (machine: OperationMachine): JSX.Element => (
    <div className={`track ${stepOf(machine, operation).tone}`}>
      {machine.startTime && <div style={{ left: toTrackWidth(startOf(machine) - axisStart), width: toTrackWidth(elapsedOf(machine)) }} />}
    </div>
  );

  // If there are too many machines for the table, show the rows around the first machine in
  // progress.
  const firstInProgress = machines.findIndex((machine) => machine.phase === "InProgress");
  const firstRow = Math.max(0, Math.min(firstInProgress - TIMELINE_CONTEXT_ROWS, machines.length - TIMELINE_ROWS_MAX));
  return (
    <List
      rows={machines.slice(firstRow, firstRow + TIMELINE_ROWS_MAX)}
      columns={[
        ["Machine", (machine) => <TextLink href={`/machines/${machine.name}`}>{machine.hostname || machine.name}</TextLink>],
        ["Step", (machine) => <StepCell machine={machine} operation={operation} />],
        ["Time", (machine) => machine.startTime && <span style={{ whiteSpace: "nowrap" }}>{formatDuration(elapsedOf(machine))}</span>],
        ["When", renderBar, "wide"],
      ]}
    />
  );
}

function StepCell({ machine, operation }: { machine: OperationMachine; operation: Operation }): JSX.Element {
  const { tone, label } = stepOf(machine, operation);
  // The top of the page already shows the operation's failure reason.
  const repeatsFailure = machine.failed && operation.failureReason.includes(machine.message);
  return (
    <>
      <Badge tone={tone}>{label}</Badge>
      <Text size="xs" c="dimmed" maw="28rem">
        {machine.paused ? describePause(machine) : !repeatsFailure && machine.message}
      </Text>
    </>
  );
}

/** Says in which state a pause leaves a machine. Its message is from before the pause. */
function describePause({ cordoned, stepTitle }: OperationMachine): string {
  const node = cordoned ? "Its Node stays cordoned, and gets no new Pods." : "The operation has not cordoned its Node.";
  return stepTitle ? `${node} Next step: ${stepTitle}.` : node;
}

/**
 * The button that lets a waiting operation continue: "Confirm", "Resume" or "Start now". Renders
 * nothing if none of them applies. `planned` names the machines of an operation that has not begun.
 */
export function ContinueButton({ operation, planned = [] }: { operation: Operation; planned?: string[] }): ReactNode {
  const { name, state, paused, failureReason, resumeWarning } = operation;
  // Resuming a wipe that has failed or expired destroys data, so that must not be the primary
  // button.
  const look = failureReason && resumeWarning ? "danger" : "primary";
  const reviewedAction = (
    label: string,
    title: string,
    verb: string,
    request: { now?: boolean; confirmFindings?: boolean },
  ): JSX.Element => (
    <Action label={label} title={title} needs={PATCH_OPERATIONS} look={look}>
      <Confirm verb={verb} danger call={(confirmation) => api.operations.setOperationPaused({ name, ...request, confirmation })} />
    </Action>
  );
  const retryStep = reviewedAction("Resume", "Resume the operation", "Run the step again", {});
  if (state?.situation === Situation.UNCONFIRMED)
    return (
      <>
        {failureReason && retryStep}
        {reviewedAction("Confirm", "Confirm the failed preflight checks", "Go on anyway", { confirmFindings: true })}
      </>
    );
  if (!isOpen(operation)) return null;
  if (failureReason) return retryStep;
  if (paused)
    return (
      <Action label="Resume" title="Resume the operation" needs={PATCH_OPERATIONS} look="primary">
        <ResumeForm operation={operation} planned={planned} />
      </Action>
    );
  if (state?.situation === Situation.SCHEDULED)
    return reviewedAction("Start now", `Start now: ${titleOf(operation, [])}`, "Start now", { now: true });
  return null;
}

/** Says with which machines a paused operation goes on, such as `continues with worker-2`. */
function describeResume(operation: Operation, planned: string[]): string {
  const remaining = operation.machines
    .filter((machine) => ["Pending", "InProgress"].includes(machine.phase))
    .map((machine) => machine.hostname || machine.name);
  if (remaining.length > 0) return `continues with ${formatList(remaining)}`;
  if (planned.length > 0) return `starts with ${formatList(planned)}`;
  return "continues";
}

function ResumeForm({ operation, planned }: { operation: Operation; planned: string[] }): JSX.Element {
  const { busy, error, run } = useCall();
  const close = useCloseDialog();
  const { machines } = useLive();
  const outlook = describeResume(operation, planned);
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        run(() => api.operations.setOperationPaused({ name: operation.name, paused: false }).then(close));
      }}
    >
      <Stack>
        <Text size="sm">
          {titleOf(operation, machines)} in cluster {operation.cluster} {outlook}. {operation.resumeWarning}
        </Text>
        <Failure error={error} />
        <DialogButtons label="Resume" busy={busy} danger />
      </Stack>
    </form>
  );
}
