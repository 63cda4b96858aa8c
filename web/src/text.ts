// Formats names, states, times and sizes for display. Also splits typed lists and compares
// versions.

import cronstrue from "cronstrue";
import { Situation, type Machine, type Operation, type Patch, type State } from "./api/client";

/**
 * Turns an identifier into capitalized words: `AwaitsApproval` becomes `Awaits approval`, and
 * `UPSSilent` becomes `UPS silent`. A text that has spaces or punctuation is only capitalized.
 */
export function humanize(name: string): string {
  const isIdentifier = !/\W/.test(name);
  const text = isIdentifier ? splitCamelCase(name) : name;
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Inserts spaces between the words of an identifier. Acronyms keep their capitals. */
function splitCamelCase(identifier: string): string {
  const letterBeforeAcronym = /([a-z])(?=[A-Z]{2})/g;
  const startOfWord = /\B[A-Z](?=[a-z]{2})|(?<=[a-z])[A-Z](?=[a-z])/g;
  return identifier.replace(letterBeforeAcronym, "$1 ").replace(startOfWord, (capital) => ` ${capital.toLowerCase()}`);
}

/**
 * Returns the label of a status badge. Machines and clusters show health and progress, such as
 * `Healthy, up to date`. Other objects show only the name of their state.
 */
export function stateLabelOf(state?: State): string {
  if (state?.healthText) {
    const distinctTexts = new Set([state.healthText, state.progressText]);
    return humanize([...distinctTexts].join(", "));
  }
  if (state?.situation === Situation.WORKING) return "Healthy";
  return humanize(state?.word ?? "NotKnown");
}

/** Formats a number with its noun, such as `1 machine` or `1,200 machines`. */
export function formatCount(number: number, noun: string): string {
  return `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;
}

/** Returns a machine's display name: its host name, or else its address, or else its UUID. */
export function nameOf(machine: Machine): string {
  return machine.hostname || machine.address || machine.name;
}

/** The titles of the operation kinds for which `humanize` gives the wrong text. */
const KIND_TITLES: Record<string, string> = { etcdDefragment: "etcd defragmentation", etcdRestore: "etcd restore" };

/** Returns the title of an operation, such as `Talos upgrade v1.14.3` or `Reboot worker-1`. */
export function titleOf(operation: Operation, machines: Machine[]): string {
  const { kind, subject, authorities, downgrade } = operation;
  if (authorities.length > 0) {
    const names = authorities.map((name) => (name === "etcd" ? name : humanize(name))).join(" and ");
    return `Rotation of the ${names} CA${authorities.length > 1 ? "s" : ""}`;
  }
  const kindTitle = downgrade ? "Talos downgrade" : (KIND_TITLES[kind] ?? humanize(kind));
  // If the machine no longer exists, the operation's status may still have its host name.
  const machine = machines.find(({ name }) => name === subject);
  const machineName = machine ? nameOf(machine) : operation.machines.find(({ name }) => name === subject)?.hostname;
  return `${kindTitle} ${machineName || subject}`.trim();
}

/**
 * Returns who requested an operation: a user, a service account or a policy.
 *
 * `automatic` comes from a label that anyone can copy. So an operation is attributed to a policy
 * only if its requester is a service account or is not known.
 */
export function requesterOf({ requester, automatic, kind }: Operation): string {
  const serviceAccount = /^system:serviceaccount:[^:]+:(.+)$/.exec(requester)?.[1];
  const isFromPolicy = automatic && (serviceAccount || !requester);
  if (isFromPolicy) return kind === "shutdown" ? "the power-cut policy" : "the cluster's policy";
  if (serviceAccount) return `service account ${serviceAccount}`;
  return requester || "an unknown user";
}

/**
 * Turns a message from the server into a sentence with a capital letter and a full stop. A first
 * word such as `etcd` or `worker-1` stays in lower case.
 */
export function asSentence(text: string): string {
  const plainFirstWord = /^(?!etcd)[a-z]+(?= )/;
  const endWithoutFullStop = /(?<=[^.\n])$/;
  return text.replace(plainFirstWord, humanize).replace(endWithoutFullStop, ".");
}

/** Appends a full stop unless the text already ends with one. */
export function withFullStop(text: string): string {
  return text.replace(/\.?$/, ".");
}

/**
 * Removes the clauses of a message that also occur in `alreadyShown`. A clause ends at a colon or a
 * full stop.
 */
export function withoutRepetition(message: string, alreadyShown: string[]): string {
  const clausesOf = (text: string): string[] => text.split(/(?<=[:.] )/);
  const normalize = (clause: string): string => clause.replace(/[:. ]+$/, "").toLowerCase();
  const shownClauses = new Set(alreadyShown.flatMap(clausesOf).map(normalize));
  const newClauses = clausesOf(message).filter((clause) => !shownClauses.has(normalize(clause)));
  return newClauses.join("").replace(/[: ]+$/, "");
}

/**
 * Describes a cron expression, such as `At 02:00, only on Saturday (UTC)`. An expression that
 * cannot be parsed is shown unchanged.
 */
export function formatSchedule(cron: string, timeZone: string): string {
  const zone = timeZone || "UTC";
  try {
    return `${cronstrue.toString(cron, { use24HourTimeFormat: true })} (${zone})`;
  } catch {
    return `${cron} (${zone})`;
  }
}

/** Formats a timestamp in the browser's time zone, such as `Sat 2 Jan, 02:00 CET`. */
export function formatTime(time: string): string {
  return new Date(time).toLocaleString("en-GB", {
    weekday: "short",
    day: "numeric",
    month: "short",
    hour: "2-digit",
    minute: "2-digit",
    timeZoneName: "short",
  });
}

/** Joins up to `limit` names and counts the rest, such as `cp-1, cp-2 and 3 more`. */
export function formatList(names: string[], limit = 20): string {
  const shown = names.slice(0, limit).join(", ");
  return names.length > limit ? `${shown} and ${names.length - limit} more` : shown;
}

/** Returns a machine's Kubernetes version without the image suffix `-slim` or `-fat`. */
export function kubernetesVersionOf(machine: Machine): string {
  return machine.kubernetesVersion.replace(/-(slim|fat)$/, "");
}

/** Whether `version` is newer than `baseline`. An empty version is never newer. */
export function isNewer(version: string, baseline: string): boolean {
  // A pre-release must sort before its release. So `v1.2.0-beta.1` is compared as `v1.2.0abeta.1`,
  // and `v1.2.0` as `v1.2.0z`.
  const sortKey = (text: string): string => (text.includes("-") ? text.replace("-", "a") : `${text}z`);
  return Boolean(version) && sortKey(version).localeCompare(sortKey(baseline), "en", { numeric: true }) > 0;
}

const TARGET_PARTS_SHOWN = 8;

/** Describes the machines that a patch targets, with host names in place of UUIDs where known. */
export function targetOf(patch: Patch, machines: Machine[]): string {
  const hostnameOf = (uuid: string): string => machines.find((machine) => machine.name === uuid)?.hostname || uuid;
  const parts = patch.targetRole ? [`role ${patch.targetRole}`] : [];
  if (patch.targetHasSelector) parts.push("by label");
  parts.push(...patch.targetMachines.map(hostnameOf));
  return formatList(parts, TARGET_PARTS_SHOWN) || "all machines";
}

export function formatRole(role: string): string {
  return role === "controlplane" ? "Control plane" : humanize(role);
}

const SECONDS_PER_MINUTE = 60;
const SECONDS_PER_HOUR = 3600;
const SECONDS_PER_DAY = 86_400;

/** Formats a duration in the largest unit that fits at least twice, such as `90 s` or `3 h`. */
export function formatDuration(milliseconds: number): string {
  const seconds = Math.max(0, Math.round(milliseconds / 1000));
  if (seconds < 2 * SECONDS_PER_MINUTE) return `${seconds} s`;
  if (seconds < 2 * SECONDS_PER_HOUR) return `${Math.round(seconds / SECONDS_PER_MINUTE)} min`;
  if (seconds < 2 * SECONDS_PER_DAY) return `${Math.round(seconds / SECONDS_PER_HOUR)} h`;
  return `${Math.round(seconds / SECONDS_PER_DAY)} days`;
}

/** Splits the text of an input field at commas and white space. */
export function splitList(text: string): string[] {
  return text.split(/[\s,]+/).filter(Boolean);
}

/**
 * Formats a size, and rounds it down to match the sizes that the server formats. Use base 1000 for
 * disks and base 1024 for memory.
 */
export function formatBytes(bytes: bigint, base: 1000 | 1024): string {
  const units = base === 1000 ? ["B", "kB", "MB", "GB", "TB", "PB"] : ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const magnitude = Math.floor(Math.log(Math.max(1, Number(bytes))) / Math.log(base));
  const power = Math.min(units.length - 1, magnitude);
  const value = Number(bytes) / base ** power;
  const decimals = value < 100 && power > 0 ? 1 : 0;
  const roundedDown = Math.floor(value * 10 ** decimals) / 10 ** decimals;
  return `${roundedDown.toFixed(decimals)} ${units[power]}`;
}

/** Returns `used` as a percentage of `total`, or 0 if the total is 0. */
export function percent(used: bigint, total: bigint): number {
  return total > 0 ? (100 * Number(used)) / Number(total) : 0;
}
