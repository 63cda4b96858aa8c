import { Skeleton, Stack, Text } from "@mantine/core";
import { lazy, Suspense, type JSX, type ReactNode } from "react";
import { Ago } from "../../components/Details";
import { Meter } from "../../components/Meter";
import { Note, Section, To } from "../../components/Page";
import { count, percent, size } from "../../text";
import { Interrupted, type Vitals } from "./vitals";

const Chart = lazy(() => import("../../components/Chart"));

/** The live part of a machine's overview. */
export function Load({ name, vitals, isReady }: { name: string; vitals: Vitals; isReady: boolean }): ReactNode {
  const { latest, times, interruption } = vitals;
  if (interruption) return <Interrupted by={interruption} />;
  if (!latest) return <Skeleton height={220} radius="md" role="status" aria-label="Reading the machine" />;
  const chart = (title: string, values: number[], all: string): JSX.Element => (
    <Section
      title={title}
      side={
        <Text size="sm" c="dimmed">
          {Math.floor(values.at(-1) ?? 0)}% of {all}
        </Text>
      }
    >
      <Suspense fallback={<Skeleton height={140} />}>
        <Chart label={`Use of ${title} since this page was opened`} times={times} values={values} />
      </Suspense>
    </Section>
  );
  return (
    <>
      {latest.services
        .filter((it) => it.failing)
        .map((it) => (
          <Note key={it.name} tone="failed">
            <b>{it.name} is failing.</b> {it.event.replace(/\.?$/, ".")}{" "}
            <To href={`/machines/${name}/logs?log=${encodeURIComponent(it.name)}`}>Read its log</To>
            {isReady && <div>This is read live. The state above is what Ichor has stored, and does not reflect it.</div>}
          </Note>
        ))}
      {[...latest.diagnostics.map((it) => [it.message, ...it.details].join("\n")), ...latest.missing].map((text) => (
        <Note key={text} tone="waiting">
          {text}
        </Note>
      ))}
      <div className="cards">
        {chart("CPU", vitals.cpu, count(latest.cpus, "CPU"))}
        {chart("Memory", vitals.memory, size(latest.memory?.size ?? 0n, 1024))}
        <Section title="Disks">
          <Stack gap="sm">
            {latest.disks.map(({ path, device, usage }) => {
              const full = percent(usage?.used ?? 0n, usage?.size ?? 0n);
              const about = `${Math.floor(full)}% of ${size(usage?.size ?? 0n, 1000)} on ${device}`;
              return <Meter key={path} label={path} percent={full} about={about} />;
            })}
          </Stack>
        </Section>
      </div>
      {latest.bootTime && (
        <Text size="sm" c="dimmed">
          Booted <Ago time={latest.bootTime} />.
        </Text>
      )}
    </>
  );
}
