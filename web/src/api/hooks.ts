// React hooks that read from the API, track calls and check the user's permissions.

import { useEffect, useEffectEvent, useState } from "react";
import { api, errorMessage, type GetObjectResponse, type Machine } from "./client";
import { useLive, type Kind } from "./live";

const DETAILS_POLL_MS = 10_000;

/** Returns the approved machines of a cluster. */
export function useMembers(cluster: string): Machine[] {
  return useLive().machines.filter((machine) => machine.cluster === cluster && machine.approval === "Approved");
}

interface DetailsResult {
  details?: GetObjectResponse;
  error?: string;
}

/**
 * Reads the details of an object, and reads them again periodically and whenever `refreshKey`
 * changes. If a read fails, the previous details are returned together with the error.
 */
export function useDetails(kind: Kind, name: string, refreshKey?: unknown): DetailsResult {
  const [state, setState] = useState<DetailsResult & { name: string }>({ name });
  useEffect(() => {
    const stop = new AbortController();
    const storeError = (error: unknown): void => {
      if (stop.signal.aborted) return;
      setState((previous) => {
        const kept = previous.name === name ? previous : { name };
        return { ...kept, error: errorMessage(error) };
      });
    };
    const read = (): void => {
      if (document.hidden) return;
      api.objects.getObject({ object: { kind, name } }, { signal: stop.signal }).then((details) => setState({ name, details }), storeError);
    };
    read();
    // The details include Kubernetes Events. A new Event does not change `refreshKey`, so only
    // polling finds it.
    const timer = setInterval(read, DETAILS_POLL_MS);
    document.addEventListener("visibilitychange", read, { signal: stop.signal });
    return () => {
      stop.abort();
      clearInterval(timer);
    };
  }, [kind, name, refreshKey]);
  return state.name === name ? state : {};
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
