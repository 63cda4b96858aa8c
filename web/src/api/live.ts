import { useSyncExternalStore } from "react";
import {
  api,
  explain,
  isSignedOut,
  token,
  type GetSessionResponse,
  type Objects,
  type Overview,
  type WatchObjectsResponse,
} from "./client";

const KINDS = {
  TalosCluster: "clusters",
  TalosMachine: "machines",
  TalosOperation: "operations",
  MachineReclaim: "reclaims",
  TalosConfigPatch: "patches",
  TalosAccessRequest: "accessRequests",
  TalosEtcdBackup: "backups",
} as const;
export type Kind = keyof typeof KINDS;
type Lists = Pick<Objects, (typeof KINDS)[Kind]>;
type Named = { name: string; hostname?: string };

/** Everything that the page knows. */
export interface Live extends Lists {
  session?: GetSessionResponse;
  /** Absent until every kind has been read. */
  overview?: Overview;
  forbidden: string[];
  /** Whether the lists have been complete. */
  synced: boolean;
  /** Why the lists may be out of date. */
  outage: string;
  /** Why the user has to sign in. */
  signIn: string;
}

/** The server sends a message at least every 20 s. */
const SILENCE = 50_000;
const PAUSE_MAX = 10_000;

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

function set(change: Partial<Live>): void {
  live = { ...live, ...change };
  for (const listener of listeners) listener();
}

function subscribe(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export function useLive(): Live {
  return useSyncExternalStore(subscribe, () => live);
}

export const collator = new Intl.Collator("en", { numeric: true });

/** Applies the messages of one stream. The lists from before stay until it has sent all objects. */
class Mirror {
  private objects = new Map<string, Map<string, Named>>();
  private forbidden = new Set<string>();
  private dirty = new Set<Kind>();
  private shown = 0;

  apply({ objects, removed, restart, synced, outage }: WatchObjectsResponse): void {
    for (const [kind, list] of Object.entries(KINDS) as [Kind, keyof Lists][]) {
      const known = (restart ? undefined : this.objects.get(kind)) ?? new Map<string, Named>();
      const [changed, gone] = [objects?.[list] ?? [], removed.filter((it) => it.kind === kind)];
      for (const object of changed) known.set(object.name, object);
      for (const { name } of gone) known.delete(name);
      this.objects.set(kind, known);
      if (restart || changed.length + gone.length > 0) this.dirty.add(kind);
    }
    if (restart) this.forbidden.clear();
    for (const kind of objects?.forbidden ?? []) this.forbidden.add(kind);
    for (const { kind, name } of removed) if (kind === "Forbidden") this.forbidden.delete(name);
    if (objects?.overview) set({ overview: objects.overview });
    if (outage !== live.outage) set({ outage });
    // A long first list appears in parts.
    if (synced || (!live.synced && Date.now() - this.shown > 300)) this.show(synced);
  }

  private show(synced: boolean): void {
    const sorted = (kind: Kind): Named[] =>
      [...(this.objects.get(kind)?.values() ?? [])].sort((a, b) => collator.compare(a.hostname || a.name, b.hostname || b.name));
    const lists = Object.fromEntries([...this.dirty].map((kind) => [KINDS[kind], sorted(kind)]));
    if (this.objects.get("TalosMachine")?.size) this.shown = Date.now();
    this.dirty.clear();
    set({ ...lists, forbidden: [...this.forbidden], synced });
  }
}

let current = new AbortController();

/** Opens the stream, and opens it again with growing pauses. A hidden tab has none: a browser allows only six connections to a server. */
export function connect(): void {
  current.abort();
  current = new AbortController();
  if (!document.hidden || !live.synced) void follow(current.signal);
}

async function follow(stopped: AbortSignal): Promise<void> {
  for (let pause = 500; !stopped.aborted; pause = Math.min(pause * 2, PAUSE_MAX)) {
    const silent = new AbortController();
    const signal = AbortSignal.any([stopped, silent.signal]);
    let timer = setTimeout(() => silent.abort(), SILENCE);
    try {
      set({ session: await api.session.getSession({}, { signal }), signIn: "" });
      const mirror = new Mirror();
      for await (const message of api.objects.watchObjects({}, { signal })) {
        clearTimeout(timer);
        timer = setTimeout(() => silent.abort(), SILENCE);
        if (message.synced) pause = 500;
        mirror.apply(message);
        if (message.synced && document.hidden) return silent.abort();
      }
    } catch (error) {
      if (stopped.aborted) return;
      // A proxy may have a new token at the next attempt.
      if (isSignedOut(error) && (pause > 500 || !live.session)) return set({ signIn: explain(error), outage: "" });
      if (!isSignedOut(error)) set({ outage: silent.signal.aborted ? "The server has stopped responding." : explain(error) });
    } finally {
      clearTimeout(timer);
    }
    await new Promise((resolve) => setTimeout(resolve, pause));
  }
}

/** Uses the code of a one-time link, if the address has one, and connects. */
export async function start(): Promise<void> {
  const code = new URLSearchParams(location.hash.slice(1)).get("login");
  if (code) {
    history.replaceState(null, "", location.pathname + location.search);
    try {
      token.share((await api.session.login({ code })).token);
    } catch (error) {
      if (!token.get()) return set({ signIn: explain(error) });
    }
  }
  connect();
}
