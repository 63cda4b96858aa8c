// React hooks that read from the API, track calls and check the user's permissions.

import { useEffect, useEffectEvent, useState } from "react";
import { api, errorMessage, type GetObjectResponse, type Machine } from "./client";
import { useLive, type Kind } from "./live";

const POLL_MS = 10_000;

/** Returns the approved machines of a cluster. */
export function useMembers(cluster: string): Machine[] {
  return useLive().machines.filter((machine) => machine.cluster === cluster && machine.approval === "Approved");
}

/** Reads the details of an object, and keeps them up to date with `usePolled`. They include its Events, which only polling finds. */
export function useDetails(kind: Kind, name: string, refreshKey?: unknown): { details?: GetObjectResponse; error?: string } {
  const { response, error } = usePolled(
    `${kind}/${name}`,
    (signal) => api.objects.getObject({ object: { kind, name } }, { signal }),
    refreshKey,
  );
  return { details: response, error };
}

/**
 * Calls `read` periodically, and whenever `key` or `refreshKey` changes. If a call fails, the previous
 * response for the same `key` is returned together with the error.
 */
export function usePolled<T>(
  key: string,
  read: (signal: AbortSignal) => Promise<T>,
  refreshKey?: unknown,
): { response?: T; error?: string } {
  const [state, setState] = useState<{ key: string; response?: T; error?: string }>({ key });
  const onRead = useEffectEvent(read);
  useEffect(() => {
    const stop = new AbortController();
    const storeError = (error: unknown): void => {
      if (stop.signal.aborted) return;
      setState((previous) => {
        const kept = previous.key === key ? previous : { key };
        return { ...kept, error: errorMessage(error) };
      });
    };
    const poll = (): void => {
      if (document.hidden) return;
      onRead(stop.signal).then((response) => setState({ key, response }), storeError);
    };
    poll();
    const timer = setInterval(poll, POLL_MS);
    document.addEventListener("visibilitychange", poll, { signal: stop.signal });
    return () => {
      stop.abort();
      clearInterval(timer);
    };
  }, [key, refreshKey]);
  return state.key === key ? state : {};
}

/**
 * Calls `read` on mount and whenever `key` changes. While the call is in progress, the result has
 * neither `response` nor `error`.
 */
export function useResponse<T>(key: string, read: (signal: AbortSignal) => Promise<T>): { response?: T; error?: string } {
  const [state, setState] = useState<{ key: string; response?: T; error?: string }>();
  const onRead = useEffectEvent(read);
  useEffect(() => {
    const stop = new AbortController();
    onRead(stop.signal).then(
      (response) => setState({ key, response }),
      (error) => {
        if (!stop.signal.aborted) setState({ key, error: errorMessage(error) });
      },
    );
    return () => stop.abort();
  }, [key]);
  return state?.key === key ? state : {};
}

export interface Call {
  busy: boolean;
  /** Why the last call failed. Empty if there is no error. */
  error: string;
  run: (work: () => Promise<unknown>) => void;
  /** Clears the error. */
  dismiss: () => void;
}

/** Tracks an API call that the user starts: whether the call is in progress, and why it failed. */
export function useCall(): Call {
  const [state, setState] = useState({ busy: false, error: "" });
  const run = (work: () => Promise<unknown>): void => {
    setState({ busy: true, error: "" });
    work().then(
      () => setState({ busy: false, error: "" }),
      (error) => setState({ busy: false, error: errorMessage(error) }),
    );
  };
  const dismiss = (): void => setState((previous) => ({ ...previous, error: "" }));
  return { ...state, run, dismiss };
}

/**
 * Checks permissions such as "create talosoperations". Returns the server's explanation for the
 * first permission that the user lacks, or `undefined` if none is missing.
 */
export function useRefusal(...permissions: string[]): string | undefined {
  const { session } = useLive();
  return permissions.map((permission) => session?.forbidden[permission]).find(Boolean);
}

/** Returns the current time in milliseconds, and re-renders the component every second. */
export function useNow(): number {
  const [now, setNow] = useState(Date.now);
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  return now;
}
