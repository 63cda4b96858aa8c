// Streams a machine's live readings (CPU, memory, disks and services), and keeps a short history
// for the charts.

import { useState, type ReactNode } from "react";
import { api, type WatchMachineResponse } from "../../api/client";
import { useStream, type Interruption } from "../../api/stream";
import { Note } from "../../components/Page";
import { percent, withFullStop } from "../../text";

/** The length of the history: ten minutes, at one reading every two seconds. */
const READINGS_MAX = 300;

/** What a machine has reported since its page was opened. */
export interface Vitals {
  latest?: WatchMachineResponse;
  /** When each reading arrived, in seconds since the Unix epoch. */
  times: number[];
  /** The CPU usage of each reading, in percent. */
  cpu: number[];
  /** The memory usage of each reading, in percent. */
  memory: number[];
  interruption?: Interruption;
}

function appendReading(history: number[], value: number): number[] {
  return [...history, value].slice(-READINGS_MAX);
}

/** Follows the readings of a machine. With an empty name, no stream is opened. */
export function useVitals(machine: string): Vitals {
  const [vitals, setVitals] = useState<Vitals>({ times: [], cpu: [], memory: [] });
  const interruption = useStream(
    machine,
    (signal) => api.inspection.watchMachine({ machine }, { signal }),
    (latest) => {
      const time = Date.now() / 1000;
      const memoryPercent = percent(latest.memory?.used ?? 0n, latest.memory?.size ?? 0n);
      setVitals((previous) => ({
        latest,
        times: appendReading(previous.times, time),
        cpu: appendReading(previous.cpu, latest.cpuPercent),
        memory: appendReading(previous.memory, memoryPercent),
      }));
    },
  );
  // Hide the last reading while the stream is interrupted. It would make a dead machine look
  // healthy.
  return { ...vitals, latest: interruption ? undefined : vitals.latest, interruption };
}

/** Explains why a stream is interrupted. Renders nothing while the stream works. */
export function Interrupted({ by }: { by?: Interruption }): ReactNode {
  return (
    by && (
      <Note tone={by.refused ? "inactive" : "waiting"} role="status">
        {withFullStop(by.text)} {!by.refused && "The web UI tries again by itself."}
      </Note>
    )
  );
}
