import { Group, Stack, Text } from "@mantine/core";
import type { JSX } from "react";
import { Link } from "wouter";
import { Health, type Machine } from "../api/client";
import { count, nameOf, words } from "../text";
import { To, toneOf } from "./Page";

/** With more machines, tiles have no text. */
const NAMED_MAX = 24;
const SHOWN_MAX = 300;

/** The approved machines of a cluster, with their health and versions. */
export function MachineMap({ cluster, machines }: { cluster: string; machines: Machine[] }): JSX.Element {
  if (machines.length === 0)
    return (
      <Text size="sm" c="dimmed">
        No machine is approved yet. <To href="/add">Add a node</To>
      </Text>
    );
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
          const isGood = (it: Machine): number => Number(it.state?.health === Health.GOOD);
          const shown = isDense ? all.toSorted((a, b) => isGood(a) - isGood(b)).slice(0, SHOWN_MAX) : all;
          return (
            <div key={role}>
              <Group justify="space-between" mb={4} fz="xs" c="dimmed">
                {count(all.length, role.toLowerCase())}
                {shown.length < all.length && <To href={`/nodes?cluster=${cluster}`}>Show all</To>}
              </Group>
              <div className={isDense ? "map dense" : "map"}>
                {shown.map((it) => (
                  <Tile key={it.name} machine={it} isDense={isDense} />
                ))}
              </div>
            </div>
          );
        })}
    </Stack>
  );
}

function Tile({ machine, isDense }: { machine: Machine; isDense: boolean }): JSX.Element {
  const versions = [machine.talosVersion, machine.kubernetesVersion].filter(Boolean).join(" · ");
  const state = words(machine.state?.word ?? "");
  const title = `${nameOf(machine)}: ${state}, ${versions}`;
  return (
    <Link
      href={`/nodes/${machine.name}`}
      className={`tile ${toneOf(machine.state)}`}
      title={title}
      aria-label={isDense ? title : undefined}
    >
      {!isDense && (
        <>
          <b>{nameOf(machine)}</b>
          <span className="tone">{state}</span>
          <Text span inherit c="dimmed">
            {versions || "–"}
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
