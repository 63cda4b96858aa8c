// Shows the machines of a cluster as coloured tiles, grouped by role.

import { Group, Stack, Text } from "@mantine/core";
import type { JSX } from "react";
import { Link } from "wouter";
import { Health, type Machine, type Operation } from "../api/client";
import { useLive } from "../api/live";
import { formatCount, kubernetesVersionOf, nameOf, stateLabelOf } from "../text";
import { Dimmed, TextLink, toneOf, type BadgeContent } from "./Page";
import { stepOf } from "./progress";

/** A group with more machines than this is drawn densely, with small tiles that have no text. */
const LABELLED_TILES_MAX = 24;
/** The maximum number of tiles in a group. */
const TILES_MAX = 300;

interface Props {
  cluster: string;
  machines: Machine[];
  /** The cluster's operation that has begun and is not finished, if any. */
  operation?: Operation;
}

/**
 * Shows a tile for each machine, with its health or its step in the operation. The Talos and
 * Kubernetes versions appear only if they differ between the machines.
 */
export function MachineMap({ cluster, machines, operation }: Props): JSX.Element {
  const { forbidden } = useLive();
  if (forbidden.includes("TalosMachine")) return <Dimmed>You may not read the machines.</Dimmed>;
  if (machines.length === 0)
    return (
      <Dimmed>
        No machine is approved yet. <TextLink href="/add">Add a machine</TextLink>
      </Dimmed>
    );

  const operationEntries = new Map(operation?.machines.map((entry) => [entry.name, entry]));
  const statusOf = (machine: Machine): BadgeContent => {
    const entry = operationEntries.get(machine.name);
    const isFine = machine.state?.health === Health.GOOD || machine.state?.health === Health.WORKING;
    // Show the operation's step only if that does not hide a fault or a powered-off machine.
    if (operation && entry && isFine) return stepOf(entry, operation);
    return { tone: toneOf(machine.state), label: stateLabelOf(machine.state) };
  };
  const isIdle = (machine: Machine): boolean =>
    machine.state?.health === Health.GOOD && operationEntries.get(machine.name)?.phase !== "InProgress";

  const talosDiffers = new Set(machines.map((machine) => machine.talosVersion)).size > 1;
  const kubernetesDiffers = new Set(machines.map(kubernetesVersionOf)).size > 1;
  const differingVersionsOf = (machine: Machine): string[] => {
    const versions = [];
    if (talosDiffers) versions.push(machine.talosVersion);
    if (kubernetesDiffers) versions.push(kubernetesVersionOf(machine));
    return versions;
  };

  const groups = [
    { noun: "control plane", members: machines.filter((machine) => machine.role === "controlplane") },
    { noun: "worker", members: machines.filter((machine) => machine.role !== "controlplane") },
  ].filter(({ members }) => members.length > 0);
  return (
    <Stack gap="sm">
      {groups.map(({ noun, members }) => {
        const isDense = members.length > LABELLED_TILES_MAX;
        // A dense group may be cut off, so its busy and unhealthy machines come first.
        const { idle = [], notable = [] } = Object.groupBy(members, (machine) => (isIdle(machine) ? "idle" : "notable"));
        const shown = isDense ? [...notable, ...idle].slice(0, TILES_MAX) : members;
        return (
          <div key={noun}>
            <Group justify="space-between" mb={4} fz="xs" c="dimmed">
              {formatCount(members.length, noun)}
              {shown.length < members.length && <TextLink href={`/machines?cluster=${cluster}`}>Show all</TextLink>}
            </Group>
            <div className={isDense ? "map dense" : "map"}>
              {shown.map((machine) => (
                <Tile
                  key={machine.name}
                  machine={machine}
                  status={statusOf(machine)}
                  versions={differingVersionsOf(machine)}
                  isDense={isDense}
                />
              ))}
            </div>
          </div>
        );
      })}
    </Stack>
  );
}

interface TileProps {
  machine: Machine;
  status: BadgeContent;
  versions: string[];
  isDense: boolean;
}

function Tile({ machine, status, versions, isDense }: TileProps): JSX.Element {
  const title = isDense ? [`${nameOf(machine)}: ${status.label}`, ...versions].join(", ") : undefined;
  return (
    <Link href={`/machines/${machine.name}`} className={`tile ${status.tone}`} title={title} aria-label={title}>
      {!isDense && (
        <>
          <b>{nameOf(machine)}</b>
          <span className="tone">{status.label}</span>
          <Text span inherit c="dimmed">
            {versions.filter(Boolean).join(" · ")}
          </Text>
        </>
      )}
    </Link>
  );
}

/**
 * Returns the version that all machines run, such as `v1.14.3`. If the versions differ, counts each
 * of them: `v1.14.3 ×2, v1.14.2 ×4`.
 */
export function summarizeVersions(versions: string[]): string {
  const counts = new Map<string, number>();
  for (const version of versions.filter(Boolean)) {
    counts.set(version, (counts.get(version) ?? 0) + 1);
  }
  return [...counts].map(([version, number]) => (counts.size > 1 ? `${version} ×${number}` : version)).join(", ");
}
