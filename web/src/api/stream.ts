// A React hook that follows a server stream, such as a machine's log, and reconnects when it ends.

import { Code, ConnectError } from "@connectrpc/connect";
import { useDocumentVisibility } from "@mantine/hooks";
import { useEffect, useEffectEvent, useState } from "react";
import { errorMessage } from "./client";

const RETRY_DELAY_MS = 3000;

/** Why a stream is not delivering messages. */
export interface Interruption {
  text: string;
  /** Whether the user lacks permission. In that case the stream is not retried. */
  refused: boolean;
}

/**
 * Reads a stream while the browser tab is visible, and reopens it when it ends or `key` changes. An
 * empty key opens no stream. Returns the current interruption, if any.
 *
 * `receive` is called for each message. `isFirst` is true for the first message after each
 * (re)connect.
 */
export function useStream<T>(
  key: string,
  open: (signal: AbortSignal) => AsyncIterable<T>,
  receive: (message: T, isFirst: boolean) => void,
): Interruption | undefined {
  const [failure, setFailure] = useState<Interruption & { key: string }>();
  const isVisible = useDocumentVisibility() === "visible";
  const onOpen = useEffectEvent(open);
  const onMessage = useEffectEvent(receive);
  useEffect(() => {
    if (!key || !isVisible) return;
    const stop = new AbortController();
    const read = async (): Promise<void> => {
      while (!stop.signal.aborted) {
        try {
          let isFirst = true;
          for await (const message of onOpen(stop.signal)) {
            if (stop.signal.aborted) return;
            if (isFirst) setFailure(undefined);
            onMessage(message, isFirst);
            isFirst = false;
          }
        } catch (thrown) {
          if (stop.signal.aborted) return;
          const refused = ConnectError.from(thrown).code === Code.PermissionDenied;
          setFailure({ key, text: errorMessage(thrown), refused });
          if (refused) return;
        }
        await new Promise((resolve) => setTimeout(resolve, RETRY_DELAY_MS));
      }
    };
    void read();
    return () => stop.abort();
  }, [key, isVisible]);
  return failure?.key === key ? failure : undefined;
}
