import { Health, type State } from "../api/client";
import type { Live } from "../api/live";
import { toneOf, type Tone } from "../components/Page";
import { count, nameOf, titleOf, words } from "../text";

/** Something that waits for a person. */
export interface Task {
  tone: Tone;
  title: string;
  about: string;
  href: string;
}

function needsPerson({ state }: { state?: State }): boolean {
  return state?.health === Health.WAITING || state?.health === Health.FAILED;
}

function problem({ state }: { state?: State }, name: string, href: string, advice = ""): Task {
  return {
    tone: toneOf(state),
    title: `${name}: ${words(state?.reason ?? "").replace(/^./, (it) => it.toLowerCase())}`,
    about: state?.message || advice,
    href,
  };
}

function waiting(title: string, about: string, href: string): Task {
  return { tone: "waiting", title, about, href };
}

/** Returns what waits for a person, failures first. */
export function tasks({ clusters, machines, operations, reclaims, patches, accessRequests, backups }: Live): Task[] {
  const pending = machines.filter((it) => it.awaitsApproval);
  const unaccepted = new Set(machines.filter((it) => it.awaitsAcceptance).map((it) => it.cluster));
  const all = [
    ...clusters.filter(needsPerson).map((it) => problem(it, `Cluster ${it.name}`, `/clusters/${it.name}`)),
    ...operations
      .filter(needsPerson)
      .map((it) =>
        problem(it, `${titleOf(it, machines)} of ${it.cluster}`, `/operations/${it.name}`, "It continues when somebody resumes it."),
      ),
    ...[...unaccepted].map((it) => waiting(`A change of ${it} waits for an acceptance`, "It could cut off machines.", "/patches")),
    ...(pending.length > 0
      ? [waiting(`${count(pending.length, "machine")} to approve`, pending.slice(0, 8).map(nameOf).join(", "), "/add")]
      : []),
    ...clusters
      .filter((it) => it.orphanAddresses.length > 0)
      .map((it) =>
        waiting(
          `${count(it.orphanAddresses.length, "orphan")} in ${it.name}`,
          `Running without a TalosMachine: ${it.orphanAddresses.join(", ")}`,
          "/add",
        ),
      ),
    ...reclaims
      .filter((it) => it.state?.health === Health.WAITING)
      .map((it) => waiting(`The reset of ${it.address} waits for its UUID`, "Nothing is wiped before that.", `/add/${it.name}`)),
    ...backups.filter(needsPerson).map((it) => problem(it, `Backup ${it.name}`, "/backups")),
    ...accessRequests
      .filter(needsPerson)
      .map((it) => waiting(`${it.requester} asks for ${it.role} on ${it.cluster}`, it.reason, "/access")),
    ...patches
      .filter((it) => needsPerson(it) && !unaccepted.has(it.cluster))
      .map((it) => problem(it, `Patch ${it.name}`, `/patches/${it.name}`)),
    ...machines
      .filter((it) => needsPerson(it) && !it.awaitsApproval && !it.awaitsAcceptance)
      .map((it) => problem(it, nameOf(it), `/nodes/${it.name}`)),
  ];
  return all.sort((a, b) => Number(b.tone === "failed") - Number(a.tone === "failed"));
}
