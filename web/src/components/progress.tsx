import { Group, Progress, Text } from "@mantine/core";
import type { ReactNode } from "react";
import { Health, type Operation, type OperationMachine } from "../api/client";
import { words } from "../text";
import { toneOf, type Tone } from "./Page";

export function hasBegun(operation: Operation): boolean {
  return operation.machines.some((it) => it.phase !== "Pending");
}

/** Whether an operation waits, and needs no resume when the cause is gone. */
export function isDelayed(operation: Operation): boolean {
  return operation.state?.word === "Delayed";
}

/** Whether Ichor works on it now. That includes a wait for a drain or a health check. */
export function isRunning(operation: Operation): boolean {
  const waitsMidway = isDelayed(operation) && hasBegun(operation);
  return operation.state?.health === Health.WORKING && (operation.phase === "InProgress" || waitsMidway);
}

/** Whether it has neither ended nor come from an export. */
export function isOpen(operation: Operation): boolean {
  return operation.state?.health !== Health.GOOD && operation.state?.health !== Health.INACTIVE;
}

export function newestFirst(operations: Operation[]): Operation[] {
  return operations.toSorted((a, b) => b.createTime.localeCompare(a.createTime));
}

export function stepOf(machine: OperationMachine, operation: Operation): [Tone, string] {
  if (machine.failed && operation.failureReason) return ["failed", "Failed"];
  if (machine.phase === "InProgress") return [operation.failureReason ? "waiting" : "working", words(machine.stepTitle || "Started")];
  if (machine.notAsked || (machine.phase === "Stopped" && operation.kind === "shutdown")) return ["waiting", words(machine.stepTitle)];
  if (machine.phase === "Held") return ["inactive", "Held"];
  return machine.phase === "Pending" ? ["inactive", "Queued"] : ["good", "Done"];
}

export function Done({ operation }: { operation: Operation }): ReactNode {
  const asked = operation.machines.filter((machine) => !machine.notAsked);
  const all = asked.length;
  const notAsked = operation.machines.length - all;
  const done = asked.filter((it) => it.phase === "Completed" || (it.phase === "Stopped" && operation.phase !== "ShutDown")).length;
  const { stages } = operation;
  const stagesDone = stages.filter((it) => it.phase === "Completed").length;
  const isInStage = stages.some((it) => it.phase === "InProgress");
  // The machines are only those of the current stage.
  const share = stages.length > 0 ? (stagesDone + (isInStage ? done / all : 0)) / stages.length : done / all;
  return (
    all > 0 && (
      <Group gap="xs" wrap="nowrap">
        <Progress value={100 * share} w={90} color={`var(--${toneOf(operation.state)})`} aria-label="Progress" />
        <Text size="xs" c="dimmed" style={{ whiteSpace: "nowrap" }}>
          {stages.length > 0 ? `${stagesDone} of ${stages.length} stages` : `${done} of ${all}`}
          {operation.phase === "ShutDown" && " powered on again"}
          {notAsked > 0 && `, ${notAsked} not asked`}
        </Text>
      </Group>
    )
  );
}
