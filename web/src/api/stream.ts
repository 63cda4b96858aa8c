import { Code, ConnectError } from "@connectrpc/connect";
import { useDocumentVisibility } from "@mantine/hooks";
import { useEffect, useEffectEvent, useState } from "react";
import { explain } from "./client";

const PAUSE = 3000;

export interface Interruption {
  text: string;
  /** Whether the user lacks the right, so that it is not tried again. */
  refused: boolean;
}

/**
 * Reads a stream while the page is visible, and opens it again when it ends or `key` changes. An empty key reads nothing.
 * `receive` learns whether a message is the first of its stream.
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
          setFailure({ key, text: explain(thrown), refused });
          if (refused) return;
        }
        await new Promise((resolve) => setTimeout(resolve, PAUSE));
      }
    };
    void read();
    return () => stop.abort();
  }, [key, isVisible]);
  return failure?.key === key ? failure : undefined;
}
