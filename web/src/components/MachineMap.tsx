import { Group, Stack, Text } from "@mantine/core";
import type { JSX } from "react";
import { Link } from "wouter";
import { Health, type Machine, type Operation } from "../api/client";
import { useLive } from "../api/live";
import { count, kubernetesOf, nameOf, standingOf } from "../text";
import { Dimmed, To, toneOf, type Tone } from "./Page";
import { stepOf } from "./progress";

/** With more machines, tiles have no text. */
const NAMED_MAX = 24;
const SHOWN_MAX = 300;

interface Props {
  cluster: string;
  machines: Machine[];
  /** The operation that has begun and not ended. */
  operation?: Operation;
}

/** The approved machines of a cluster, each with its health or its step, and with the versions in which they differ. */
export function MachineMap({ cluster, machines, operation }: Props): JSX.Element {
  if (useLive().forbidden.includes("TalosMachine")) return <Dimmed>You may not read the machines.</Dimmed>;
  if (machines.length === 0)
    return (
      <Text size="sm" c="dimmed">
        No machine is approved yet. <To href="/add">Add a machine</To>
      </Text>
    );
  const entries = new Map(operation?.machines.map((it) => [it.name, it]));
  const stateOf = (machine: Machine): [Tone, string] => {
    const entry = entries.get(machine.name);
    const isFine = machine.state?.health === Health.GOOD || machine.state?.health === Health.WORKING;
    // A step must not hide a fault, or a machine that is off.
    if (operation && entry && isFine) return stepOf(entry, operation);
    return [toneOf(machine.state), standingOf(machine.state)];
  };
  const isCalm = (it: Machine): boolean => it.state?.health === Health.GOOD && entries.get(it.name)?.phase !== "InProgress";
  const differing = [(it: Machine): string => it.talosVersion, kubernetesOf].filter((version) => new Set(machines.map(version)).size > 1);
  const groups = [
    ["Control plane", machines.filter((it) => it.role === "controlplane")],
    ["Worker", machines.filter((it) => it.role !== "controlplane")],
  ] as const;
  return (
    <Stack gap="sm">
      {groups
        .filter(([, all]) => all.length > 0)
        .map(([role, all]) => {
          const isDense = all.length > NAMED_MAX;
          const { calm = [], notable = [] } = Object.groupBy(all, (it) => (isCalm(it) ? "calm" : "notable"));
          const shown = isDense ? [...notable, ...calm].slice(0, SHOWN_MAX) : all;
          return (
            <div key={role}>
              <Group justify="space-between" mb={4} fz="xs" c="dimmed">
                {count(all.length, role.toLowerCase())}
                {shown.length < all.length && <To href={`/machines?cluster=${cluster}`}>Show all</To>}
              </Group>
              <div className={isDense ? "map dense" : "map"}>
                {shown.map((it) => (
                  <Tile
                    key={it.name}
                    machine={it}
                    state={stateOf(it)}
                    versions={differing.map((version) => version(it))}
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
  state: [Tone, string];
  versions: string[];
  isDense: boolean;
}

function Tile({ machine, state: [tone, state], versions, isDense }: TileProps): JSX.Element {
  const title = isDense ? [`${nameOf(machine)}: ${state}`, ...versions].join(", ") : undefined;
  return (
    <Link href={`/machines/${machine.name}`} className={`tile ${tone}`} title={title} aria-label={title}>
      {!isDense && (
        <>
          <b>{nameOf(machine)}</b>
          <span className="tone">{state}</span>
          <Text span inherit c="dimmed">
            {versions.filter(Boolean).join(" · ")}
          </Text>
        </>
      )}
    </Link>
  );
}

/** `v1.14.3`, or `v1.14.3 ×2, v1.14.2 ×4` during an upgrade. */
export function spread(versions: string[]): string {
  const counts = new Map<string, number>();
  for (const it of versions.filter(Boolean)) counts.set(it, (counts.get(it) ?? 0) + 1);
  return [...counts].map(([version, number]) => (counts.size > 1 ? `${version} ×${number}` : version)).join(", ");
}
