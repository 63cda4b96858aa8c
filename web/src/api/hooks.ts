import { useEffect, useEffectEvent, useState } from "react";
import { api, explain, type GetObjectResponse, type Machine } from "./client";
import { useLive, type Kind } from "./live";

/** The approved machines of a cluster. */
export function useMembers(cluster: string): Machine[] {
  return useLive().machines.filter((it) => it.cluster === cluster && it.approval === "Approved");
}

/** Reads the details of an object, and reads them again when `version` changes. The last answer stays during an outage. */
export function useDetails(kind: Kind, name: string, version?: unknown): { details?: GetObjectResponse; error?: string } {
  const [state, setState] = useState<{ name: string; details?: GetObjectResponse; error?: string }>({ name });
  useEffect(() => {
    const stop = new AbortController();
    const read = (): void => {
      if (document.hidden) return;
      api.objects.getObject({ object: { kind, name } }, { signal: stop.signal }).then(
        (details) => setState({ name, details }),
        (error) => stop.signal.aborted || setState((old) => ({ ...(old.name === name ? old : { name }), error: explain(error) })),
      );
    };
    read();
    // Events do not change the summary.
    const timer = setInterval(read, 10_000);
    document.addEventListener("visibilitychange", read, { signal: stop.signal });
    return () => {
      stop.abort();
      clearInterval(timer);
    };
  }, [kind, name, version]);
  return state.name === name ? state : {};
}

/** Calls `read` once for each `key`. Both fields are absent until it has ended. */
export function useAnswer<T>(key: string, read: (signal: AbortSignal) => Promise<T>): { answer?: T; error?: string } {
  const [state, setState] = useState<{ key: string; answer?: T; error?: string }>();
  const onRead = useEffectEvent(read);
  useEffect(() => {
    const stop = new AbortController();
    onRead(stop.signal).then(
      (answer) => setState({ key, answer }),
      (error) => stop.signal.aborted || setState({ key, error: explain(error) }),
    );
    return () => stop.abort();
  }, [key]);
  return state?.key === key ? state : {};
}

export interface Call {
  busy: boolean;
  error: string;
  run: (work: () => Promise<unknown>) => void;
  /** Drops the error. */
  dismiss: () => void;
}

/** Keeps the progress and the error of a call. */
export function useCall(): Call {
  const [state, setState] = useState({ busy: false, error: "" });
  const run = (work: () => Promise<unknown>): void => {
    setState({ busy: true, error: "" });
    work().then(
      () => setState({ busy: false, error: "" }),
      (error) => setState({ busy: false, error: explain(error) }),
    );
  };
  return { ...state, run, dismiss: () => setState((old) => ({ ...old, error: "" })) };
}

/** Returns why the user lacks one of these rights, such as "create talosoperations". */
export function useRefusal(...rights: string[]): string | undefined {
  const { session } = useLive();
  return rights.map((it) => session?.forbidden[it]).find(Boolean);
}

/** Returns the time in milliseconds, and renders again each second. */
export function useNow(): number {
  const [now, setNow] = useState(Date.now);
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  return now;
}
