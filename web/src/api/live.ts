// Keeps a live copy of Ichor's objects in the browser. One watch stream updates the copy, and
// components read it with `useLive`.

import { useSyncExternalStore } from "react";
import {
  api,
  errorMessage,
  isSignedOut,
  token,
  type GetSessionResponse,
  type Objects,
  type Overview,
  type WatchObjectsResponse,
} from "./client";

/** The field of `Objects` that lists each Kubernetes kind. */
const LIST_OF_KIND = {
  TalosCluster: "clusters",
  TalosMachine: "machines",
  TalosOperation: "operations",
  MachineReclaim: "reclaims",
  TalosConfigPatch: "patches",
  TalosAccessRequest: "accessRequests",
  TalosEtcdBackup: "backups",
} as const;
export type Kind = keyof typeof LIST_OF_KIND;
type Lists = Pick<Objects, (typeof LIST_OF_KIND)[Kind]>;
type Named = { name: string; hostname?: string };

/** The objects that the server has sent, and the state of the connection. */
export interface Live extends Lists {
  session?: GetSessionResponse;
  /** The data behind `ichor status`. Absent until the server has read every kind. */
  overview?: Overview;
  /** The kinds that the user may not list and watch. */
  forbidden: string[];
  /** Whether all objects have arrived at least once. Stays true during an outage. */
  synced: boolean;
  /** Why the lists may be out of date. Empty while the connection works. */
  outage: string;
  /** Why the user has to sign in. Empty if no sign-in is needed. */
  signIn: string;
}

/**
 * A stream that is silent for this long is treated as broken. The server sends a message at least
 * every 20 seconds.
 */
const SILENCE_TIMEOUT_MS = 50_000;
const FIRST_RETRY_DELAY_MS = 500;
const MAX_RETRY_DELAY_MS = 10_000;
/** The minimum time between two renders while the first list of objects is still arriving. */
const PARTIAL_PUBLISH_INTERVAL_MS = 300;

let live: Live = {
  clusters: [],
  machines: [],
  operations: [],
  reclaims: [],
  patches: [],
  accessRequests: [],
  backups: [],
  forbidden: [],
  synced: false,
  outage: "",
  signIn: "",
};
const listeners = new Set<() => void>();

function updateLive(change: Partial<Live>): void {
  live = { ...live, ...change };
  for (const listener of listeners) listener();
}

function subscribe(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

/** Returns the live objects, and re-renders the component whenever they change. */
export function useLive(): Live {
  return useSyncExternalStore(subscribe, () => live);
}

const collator = new Intl.Collator("en", { numeric: true });

function compareByName(left: Named, right: Named): number {
  return collator.compare(left.hostname || left.name, right.hostname || right.name);
}

/**
 * Collects the objects of one watch stream, and publishes them to `live`. After a reconnect, the
 * previous lists stay visible until the new stream has sent all objects.
 */
class Mirror {
  private objectsByKind = new Map<string, Map<string, Named>>();
  private forbidden = new Set<string>();
  /** The kinds with changes that have not been published yet. */
  private changedKinds = new Set<Kind>();
  private machinesPublishedAt = 0;

  apply(message: WatchObjectsResponse): void {
    const { objects, synced, outage } = message;
    this.applyObjects(message);
    this.applyForbidden(message);
    if (objects?.overview) updateLive({ overview: objects.overview });
    if (outage !== live.outage) updateLive({ outage });
    // The first list can be long, so it is published in parts while it arrives.
    const isPartDue = !live.synced && Date.now() - this.machinesPublishedAt > PARTIAL_PUBLISH_INTERVAL_MS;
    if (synced || isPartDue) this.publish(synced);
  }

  private applyObjects({ objects, removed, restart }: WatchObjectsResponse): void {
    if (restart) this.objectsByKind.clear();
    for (const [kind, list] of Object.entries(LIST_OF_KIND) as [Kind, keyof Lists][]) {
      const known = this.objectsByKind.get(kind) ?? new Map<string, Named>();
      const changed = objects?.[list] ?? [];
      const deleted = removed.filter((reference) => reference.kind === kind);
      for (const object of changed) known.set(object.name, object);
      for (const { name } of deleted) known.delete(name);
      this.objectsByKind.set(kind, known);
      if (restart || changed.length > 0 || deleted.length > 0) this.changedKinds.add(kind);
    }
  }

  private applyForbidden({ objects, removed, restart }: WatchObjectsResponse): void {
    if (restart) this.forbidden.clear();
    for (const kind of objects?.forbidden ?? []) this.forbidden.add(kind);
    // When a kind becomes readable, the server removes an entry of the pseudo-kind "Forbidden". The
    // entry's name is the readable kind.
    for (const { kind, name } of removed) {
      if (kind === "Forbidden") this.forbidden.delete(name);
    }
  }

  private publish(synced: boolean): void {
    const lists = Object.fromEntries([...this.changedKinds].map((kind) => [LIST_OF_KIND[kind], this.sortedObjects(kind)]));
    if (this.objectsByKind.get("TalosMachine")?.size) this.machinesPublishedAt = Date.now();
    this.changedKinds.clear();
    updateLive({ ...lists, forbidden: [...this.forbidden], synced });
  }

  private sortedObjects(kind: Kind): Named[] {
    const objects = this.objectsByKind.get(kind)?.values() ?? [];
    return [...objects].sort(compareByName);
  }
}

let connection = new AbortController();

/**
 * Closes the current watch stream and opens a new one. A hidden tab that already has all objects
 * opens no stream, because a browser allows only six connections to a server.
 */
export function connect(): void {
  connection.abort();
  connection = new AbortController();
  if (!document.hidden || !live.synced) void watchObjects(connection.signal);
}

/**
 * Reads the watch stream, and reopens it with exponential backoff. Returns when `stopped` is
 * aborted, when the user has to sign in, or when a hidden tab has all objects.
 */
async function watchObjects(stopped: AbortSignal): Promise<void> {
  let retryDelay = FIRST_RETRY_DELAY_MS;
  while (!stopped.aborted) {
    const attempt = new AbortController();
    const signal = AbortSignal.any([stopped, attempt.signal]);
    let silenceTimer = setTimeout(() => attempt.abort(), SILENCE_TIMEOUT_MS);
    try {
      const session = await api.session.getSession({}, { signal });
      updateLive({ session, signIn: "" });
      const mirror = new Mirror();
      for await (const message of api.objects.watchObjects({}, { signal })) {
        clearTimeout(silenceTimer);
        silenceTimer = setTimeout(() => attempt.abort(), SILENCE_TIMEOUT_MS);
        if (message.synced) retryDelay = FIRST_RETRY_DELAY_MS;
        mirror.apply(message);
        if (message.synced && document.hidden) {
          attempt.abort();
          return;
        }
      }
    } catch (error) {
      if (stopped.aborted) return;
      if (isSignedOut(error)) {
        // An existing session gets one retry before the user must sign in again, because a login
        // proxy may have renewed its token by then.
        const hasRetried = retryDelay > FIRST_RETRY_DELAY_MS;
        if (hasRetried || !live.session) {
          updateLive({ signIn: errorMessage(error), outage: "" });
          return;
        }
      } else {
        updateLive({ outage: attempt.signal.aborted ? "The server has stopped responding." : errorMessage(error) });
      }
    } finally {
      clearTimeout(silenceTimer);
    }
    await new Promise((resolve) => setTimeout(resolve, retryDelay));
    retryDelay = Math.min(retryDelay * 2, MAX_RETRY_DELAY_MS);
  }
}

/** Connects to the server. If the URL is a one-time link, first exchanges its code for a token. */
export async function start(): Promise<void> {
  const code = new URLSearchParams(location.hash.slice(1)).get("login");
  if (code) {
    history.replaceState(null, "", location.pathname + location.search);
    try {
      const response = await api.session.login({ code });
      token.share(response.token);
    } catch (error) {
      // If the link is invalid, a token from an earlier sign-in may still work.
      if (!token.get()) {
        updateLive({ signIn: errorMessage(error) });
        return;
      }
    }
  }
  connect();
}
