import { useComputedColorScheme } from "@mantine/core";
import { useElementSize } from "@mantine/hooks";
import { useEffect, useRef, type JSX } from "react";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";

const HEIGHT = 140;
/** The seconds that one reading stands for. */
const READING = 2;

/** The first reading also has its start, so that it is a line. */
function line(times: number[], values: number[]): [number[], number[]] {
  return [
    [...times.slice(0, 1).map((time) => time - READING), ...times],
    [...values.slice(0, 1), ...values],
  ];
}

/** Percentages over time. `times` are in seconds. */
export default function Chart({ label, times, values }: { label: string; times: number[]; values: number[] }): JSX.Element {
  const { ref, width } = useElementSize<HTMLDivElement>();
  const target = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const scheme = useComputedColorScheme();
  useEffect(() => {
    if (!target.current || width === 0) return;
    const colour = (name: string) => (): string => getComputedStyle(document.documentElement).getPropertyValue(name);
    const axis = { stroke: colour("--mantine-color-dimmed"), grid: { stroke: colour("--line"), width: 1 }, ticks: { show: false } };
    const clock = (second: number): string => new Date(second * 1000).toLocaleTimeString("en-GB");
    const options: uPlot.Options = {
      width,
      height: HEIGHT,
      // Half of the last time may stand to the right of the plot.
      padding: [8, 28, 0, 0],
      legend: { show: false },
      cursor: { show: false },
      scales: { y: { range: [0, 100] } },
      axes: [
        { ...axis, size: 24, space: 80, incrs: [1, 2, 5, 10, 15, 30, 60, 120, 300], values: (_, all) => all.map(clock) },
        { ...axis, size: 44, splits: [0, 50, 100], values: (_, all) => all.map((it) => `${it}%`) },
      ],
      series: [{}, { stroke: colour("--working"), fill: "#5b9bf026", width: 2, points: { show: false } }],
    };
    const made = new uPlot(options, [[], []], target.current);
    plot.current = made;
    return () => made.destroy();
  }, [width, scheme]);
  useEffect(() => plot.current?.setData(line(times, values)), [times, values, width, scheme]);
  return (
    <div ref={ref} role="img" aria-label={label} style={{ height: HEIGHT, position: "relative" }}>
      <div ref={target} style={{ position: "absolute" }} />
    </div>
  );
}
