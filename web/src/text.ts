import type { Machine, Operation, Patch } from "./api/client";

/** `AwaitsApproval` becomes `Awaits approval`. */
export function words(name: string): string {
  const text = name.replace(/([a-z])([A-Z])(?=[a-z])/g, (_, a: string, b: string) => `${a} ${b.toLowerCase()}`);
  return text.charAt(0).toUpperCase() + text.slice(1);
}

export function count(number: number, noun: string): string {
  return `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;
}

export function nameOf(machine: Machine): string {
  return machine.hostname || machine.address || machine.name;
}

export function titleOf(operation: Operation, machines: Machine[]): string {
  const machine = machines.find((it) => it.name === operation.subject);
  return `${words(operation.kind)} ${machine ? nameOf(machine) : operation.subject}`.trim();
}

export function targetOf(patch: Patch, machines: Machine[]): string {
  return patch.target.replace(/[0-9a-f-]{36}/g, (name) => machines.find((it) => it.name === name)?.hostname || name) || "all machines";
}

export function roleOf(role: string): string {
  return role === "controlplane" ? "Control plane" : words(role);
}

export function duration(milliseconds: number): string {
  const seconds = Math.max(0, Math.round(milliseconds / 1000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86_400)} days`;
}

/** Splits what a person has typed at commas and spaces. */
export function items(text: string): string[] {
  return text.split(/[\s,]+/).filter(Boolean);
}

/** Formats bytes, rounded down as by the server. Disks are sold in powers of 1000, and memory in powers of 1024. */
export function size(bytes: bigint, base: 1000 | 1024): string {
  const units = base === 1000 ? ["B", "kB", "MB", "GB", "TB", "PB"] : ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log(Math.max(1, Number(bytes))) / Math.log(base)));
  const value = Number(bytes) / base ** power;
  const digits = value < 100 && power > 0 ? 1 : 0;
  return `${(Math.floor(value * 10 ** digits) / 10 ** digits).toFixed(digits)} ${units[power]}`;
}

export function percent(used: bigint, all: bigint): number {
  return all > 0 ? (100 * Number(used)) / Number(all) : 0;
}
