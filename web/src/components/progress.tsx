// Interprets the progress of a TalosOperation, and shows it as a progress bar.

import { Group, Progress, Text } from "@mantine/core";
import type { ReactNode } from "react";
import { Health, Situation, type Operation, type OperationMachine } from "../api/client";
import { humanize } from "../text";
import { toneOf, type BadgeContent } from "./Page";

/** Whether an operation has begun with at least one machine. */
export function hasBegun(operation: Operation): boolean {
  return operation.machines.some((machine) => machine.phase !== "Pending");
}

/** Whether an operation is waiting, and will continue without a resume once the cause is gone. */
export function isDelayed(operation: Operation): boolean {
  return operation.state?.situation === Situation.DELAYED;
}

/**
 * Whether Ichor is carrying out an operation, which includes waiting for a drain or a health check.
 */
export function isRunning(operation: Operation): boolean {
  const waitsMidway = isDelayed(operation) && hasBegun(operation);
  return operation.state?.health === Health.WORKING && (operation.phase === "InProgress" || waitsMidway);
}

/**
 * Whether an operation is unfinished. A copy from a backup or an export is not open, because Ichor
 * does not carry it out.
 */
export function isOpen(operation: Operation): boolean {
  return operation.state?.health !== Health.GOOD && operation.state?.health !== Health.INACTIVE;
}

/**
 * Returns a key that changes when an operation enters another state, but not with each step. Pages
 * use the key to decide when to read details again.
 */
export function stateKeyOf({ phase, state }: Operation): string {
  return [phase, state?.health, state?.reason, state?.situation].join();
}

export function newestFirst(operations: Operation[]): Operation[] {
  return operations.toSorted((left, right) => right.createTime.localeCompare(left.createTime));
}

/** Returns the badge for the step that a machine has reached in an operation. */
export function stepOf(machine: OperationMachine, operation: Operation): BadgeContent {
  if (machine.failed && operation.failureReason) return { tone: "failed", label: "Failed" };
  if (machine.paused) return { tone: "waiting", label: machine.cordoned ? "Paused, cordoned" : "Paused" };
  if (machine.phase === "InProgress") {
    return { tone: operation.failureReason ? "waiting" : "working", label: humanize(machine.stepTitle || "Started") };
  }
  const awaitsPowerOn = machine.phase === "Stopped" && operation.kind === "shutdown";
  if (machine.notAsked || awaitsPowerOn) return { tone: "waiting", label: humanize(machine.stepTitle) };
  if (machine.phase === "Held") return { tone: "inactive", label: "Held" };
  if (machine.phase === "Pending") return { tone: "inactive", label: "Queued" };
  return { tone: "good", label: "Done" };
}

/**
 * A progress bar with the number of finished stages, or of finished machines if there are no
 * stages.
 */
export function OperationProgress({ operation }: { operation: Operation }): ReactNode {
  // A shutdown skips machines that do not respond. They are counted separately, as "not asked".
  const asked = operation.machines.filter((machine) => !machine.notAsked);
  if (asked.length === 0) return null;
  const notAskedCount = operation.machines.length - asked.length;

  // While a cluster shuts down, a stopped machine is done. Once the whole cluster is down, the bar
  // counts the machines that have been powered on again.
  const isShutDown = operation.phase === "ShutDown";
  const isDone = ({ phase }: OperationMachine): boolean => phase === "Completed" || (phase === "Stopped" && !isShutDown);
  const machinesDone = asked.filter(isDone).length;
  const machineFraction = machinesDone / asked.length;

  // With stages, `operation.machines` describes only the current stage.
  const { stages } = operation;
  const hasStages = stages.length > 0;
  const stagesDone = stages.filter((stage) => stage.phase === "Completed").length;
  const currentStageFraction = stages.some((stage) => stage.phase === "InProgress") ? machineFraction : 0;
  const fraction = hasStages ? (stagesDone + currentStageFraction) / stages.length : machineFraction;
  return (
    <Group gap="xs" wrap="nowrap">
      <Progress value={100 * fraction} w={90} color={`var(--${toneOf(operation.state)})`} aria-label="Progress" />
      <Text size="xs" c="dimmed" style={{ whiteSpace: "nowrap" }}>
        {hasStages ? `${stagesDone} of ${stages.length} stages` : `${machinesDone} of ${asked.length}`}
        {isShutDown && " powered on again"}
        {notAskedCount > 0 && `, ${notAskedCount} not asked`}
      </Text>
    </Group>
  );
}
