// A line chart of percentages over time, used for a machine's CPU and memory.

import { useComputedColorScheme } from "@mantine/core";
import { useElementSize } from "@mantine/hooks";
import { useEffect, useRef, type JSX } from "react";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";

const HEIGHT = 140;
/** The time between two readings from the server. */
const READING_INTERVAL_SECONDS = 2;
/** The distances, in seconds, that uPlot may choose between two labels of the time axis. */
const TIME_STEPS = [1, 2, 5, 10, 15, 30, 60, 120, 300];

/**
 * Returns the points to plot. The first value is repeated one interval earlier, so that even a
 * single reading draws a line.
 */
function pointsOf(times: number[], values: number[]): [number[], number[]] {
  const extraTime = times.slice(0, 1).map((time) => time - READING_INTERVAL_SECONDS);
  const extraValue = values.slice(0, 1);
  return [
    [...extraTime, ...times],
    [...extraValue, ...values],
  ];
}

/** Plots `values` from 0 to 100 against `times`, which are in seconds since the Unix epoch. */
export default function Chart({ label, times, values }: { label: string; times: number[]; values: number[] }): JSX.Element {
  const { ref, width } = useElementSize<HTMLDivElement>();
  const target = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const scheme = useComputedColorScheme();
  useEffect(() => {
    if (!target.current || width === 0) return;
    const colour = (name: string) => (): string => getComputedStyle(document.documentElement).getPropertyValue(name);
    const axis = { stroke: colour("--mantine-color-dimmed"), grid: { stroke: colour("--line"), width: 1 }, ticks: { show: false } };
    const timeLabel = (seconds: number): string => new Date(seconds * 1000).toLocaleTimeString("en-GB");
    const options: uPlot.Options = {
      width,
      height: HEIGHT,
      // The padding on the right leaves room for the last time label, which can extend past the
      // plot.
      padding: [8, 28, 0, 0],
      legend: { show: false },
      cursor: { show: false },
      scales: { y: { range: [0, 100] } },
      axes: [
        { ...axis, size: 24, space: 80, incrs: TIME_STEPS, values: (_plot, ticks) => ticks.map(timeLabel) },
        { ...axis, size: 44, splits: [0, 50, 100], values: (_plot, ticks) => ticks.map((tick) => `${tick}%`) },
      ],
      series: [{}, { stroke: colour("--working"), fill: "#5b9bf026", width: 2, points: { show: false } }],
    };
    const newPlot = new uPlot(options, [[], []], target.current);
    plot.current = newPlot;
    return () => newPlot.destroy();
  }, [width, scheme]);
  // A change of `width` or `scheme` creates an empty plot, so the data must be set again then, too.
  useEffect(() => plot.current?.setData(pointsOf(times, values)), [times, values, width, scheme]);
  return (
    <div ref={ref} role="img" aria-label={label} style={{ height: HEIGHT, position: "relative" }}>
      <div ref={target} style={{ position: "absolute" }} />
    </div>
  );
}
