import cronstrue from "cronstrue";
import type { Machine, Operation, Patch, State } from "./api/client";

/** `AwaitsApproval` becomes `Awaits approval`, and `UPSSilent` becomes `UPS silent`. Names in a sentence stay. */
export function words(name: string): string {
  const text = /\W/.test(name)
    ? name
    : name
        .replace(/([a-z])(?=[A-Z]{2})/g, "$1 ")
        .replace(/\B[A-Z](?=[a-z]{2})|(?<=[a-z])[A-Z](?=[a-z])/g, (first) => ` ${first.toLowerCase()}`);
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** `Healthy, up to date`, or the word for the state of anything but a machine or a cluster. */
export function standingOf(state?: State): string {
  if (state?.healthText) return words([...new Set([state.healthText, state.progressText])].join(", "));
  return state?.word === "Working" ? "Healthy" : words(state?.word ?? "NotKnown");
}

export function count(number: number, noun: string): string {
  return `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;
}

export function nameOf(machine: Machine): string {
  return machine.hostname || machine.address || machine.name;
}

const KINDS: Record<string, string> = { etcdDefragment: "etcd defragmentation", etcdRestore: "etcd restore" };

export function titleOf(operation: Operation, machines: Machine[]): string {
  const { kind, subject, authorities, downgrade } = operation;
  if (authorities.length > 0) return `Rotation of the ${authorities.map(words).join(" and ")} CA${authorities.length > 1 ? "s" : ""}`;
  const machine = machines.find((it) => it.name === subject);
  const name = machine ? nameOf(machine) : operation.machines.find((it) => it.name === subject)?.hostname;
  return `${downgrade ? "Talos downgrade" : (KINDS[kind] ?? words(kind))} ${name || subject}`.trim();
}

/** Who has asked for an operation. Anybody can copy the label of a policy, so a person's name counts first. */
export function requesterOf({ requester, automatic, kind }: Operation): string {
  const account = /^system:serviceaccount:[^:]+:(.+)$/.exec(requester)?.[1];
  if (automatic && (account || !requester)) return kind === "shutdown" ? "the power-cut policy" : "the cluster's policy";
  return account ? `service account ${account}` : requester || "an unknown user";
}

/** Ends a message of the server as a sentence. */
export function sentence(text: string): string {
  return text.replace(/^(?!etcd)[a-z]+(?= )/, words).replace(/(?<=[^.\n])$/, ".");
}

/** Leaves out the parts of a message, between colons or full stops, that were `said` already. */
export function withoutRepetition(message: string, said: string[]): string {
  const partsOf = (text: string): string[] => text.split(/(?<=[:.] )/);
  const bare = (part: string): string => part.replace(/[:. ]+$/, "").toLowerCase();
  const known = new Set(said.flatMap(partsOf).map(bare));
  const rest = partsOf(message).filter((part) => !known.has(bare(part)));
  return rest.join("").replace(/[: ]+$/, "");
}

/** `At 02:00, only on Saturday (UTC)`, or the expression itself if the library cannot read it. */
export function scheduleOf(cron: string, timeZone: string): string {
  const zone = timeZone || "UTC";
  try {
    return `${cronstrue.toString(cron, { use24HourTimeFormat: true })} (${zone})`;
  } catch {
    return `${cron} (${zone})`;
  }
}

/** `Sat 2 Jan, 02:00 CET`, in the time zone of the browser. */
export function moment(time: string): string {
  return new Date(time).toLocaleString("en-GB", {
    weekday: "short",
    day: "numeric",
    month: "short",
    hour: "2-digit",
    minute: "2-digit",
    timeZoneName: "short",
  });
}

/** Names the first entries of a list, and counts the others. */
export function listed(names: string[], shown = 20): string {
  return names.slice(0, shown).join(", ") + (names.length > shown ? ` and ${names.length - shown} more` : "");
}

export function kubernetesOf(machine: Machine): string {
  return machine.kubernetesVersion.replace(/-(slim|fat)$/, "");
}

export function isNewer(version: string, than: string): boolean {
  // A preview is older than its release.
  const comparable = (text: string): string => (text.includes("-") ? text.replace("-", "a") : `${text}z`);
  return Boolean(version) && comparable(version).localeCompare(comparable(than), "en", { numeric: true }) > 0;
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
