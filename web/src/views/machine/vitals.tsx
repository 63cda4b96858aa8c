import { useState, type ReactNode } from "react";
import { api, type WatchMachineResponse } from "../../api/client";
import { useStream, type Interruption } from "../../api/stream";
import { Note } from "../../components/Page";
import { percent } from "../../text";

/** Ten minutes. */
const READINGS_MAX = 300;

/** What a machine has reported since its page was opened. */
export interface Vitals {
  latest?: WatchMachineResponse;
  times: number[];
  cpu: number[];
  memory: number[];
  interruption?: Interruption;
}

export function useVitals(machine: string): Vitals {
  const [vitals, setVitals] = useState<Vitals>({ times: [], cpu: [], memory: [] });
  const interruption = useStream(
    machine,
    (signal) => api.inspection.watchMachine({ machine }, { signal }),
    (latest) => {
      const add = (all: number[], value: number): number[] => [...all, value].slice(-READINGS_MAX);
      const [time, memory] = [Date.now() / 1000, percent(latest.memory?.used ?? 0n, latest.memory?.size ?? 0n)];
      setVitals((old) => ({ latest, times: add(old.times, time), cpu: add(old.cpu, latest.cpuPercent), memory: add(old.memory, memory) }));
    },
  );
  // Old numbers would show a dead machine as working.
  return { ...vitals, latest: interruption ? undefined : vitals.latest, interruption };
}

export function Interrupted({ by }: { by?: Interruption }): ReactNode {
  return (
    by && (
      <Note tone={by.refused ? "inactive" : "waiting"} role="status">
        {by.text.replace(/\.?$/, ".")} {!by.refused && "The web UI tries again by itself."}
      </Note>
    )
  );
}
