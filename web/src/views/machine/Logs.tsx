import { Checkbox, Group, NativeSelect, Text, TextInput } from "@mantine/core";
import { useElementSize } from "@mantine/hooks";
import { IconSearch } from "@tabler/icons-react";
import { useVirtualizer } from "@tanstack/react-virtual";
import { useCallback, useLayoutEffect, useMemo, useRef, useState, type JSX } from "react";
import { useSearchParams } from "wouter";
import { api } from "../../api/client";
import { useStream } from "../../api/stream";
import { count } from "../../text";
import { Interrupted } from "./vitals";

const TAIL = 10_000;
/** Older lines are dropped. */
const LINES_MAX = 20_000;
const LINE_HEIGHT = 20;
/** The number of characters in the element that measures their width. */
const SAMPLE = 20;

/** The number of rows on the screen. A character beyond Latin may be twice as wide. */
function rowsOf(line: string, columns: number): number {
  return Math.max(1, Math.ceil((line.length + (line.match(/[^ -ɏ]/g)?.length ?? 0)) / columns));
}

/** With the parameter `cause` in the address, the log opens with a search for `causeSearch`. */
export default function Logs({ name, causeSearch }: { name: string; causeSearch: string }): JSX.Element {
  const [query, setQuery] = useSearchParams();
  const log = query.get("log") ?? "kernel";
  const [logs, setLogs] = useState(["kernel"]);
  const [received, setReceived] = useState({ log, lines: [] as string[] });
  // The lines that stay in place while a person reads them.
  const [held, setHeld] = useState<string[]>();
  const [typed, setTyped] = useState("");
  const search = query.has("cause") ? causeSearch : typed;
  const interruption = useStream(
    `${name} ${log}`,
    (signal) => api.inspection.followLog({ machine: name, log, tail: TAIL }, { signal }),
    (message, isFirst) => {
      if (isFirst) setLogs(message.logs);
      setReceived((old) => ({ log, lines: (isFirst ? [] : old.lines).concat(message.lines).slice(-LINES_MAX) }));
    },
  );
  const all = useMemo(() => held ?? (received.log === log ? received.lines : []), [held, received, log]);
  const found = useMemo(() => {
    const term = search.toLowerCase();
    return term ? all.filter((it) => it.toLowerCase().includes(term)) : all;
  }, [all, search]);
  const choose = (other: string): void => {
    setHeld(undefined);
    setQuery({ log: other }, { replace: true });
  };
  const setSearch = (text: string): void => {
    setTyped(text);
    if (query.has("cause")) setQuery({ log }, { replace: true });
  };
  return (
    <>
      <Group gap="sm">
        <NativeSelect aria-label="Log" data={[...new Set([...logs, log])]} value={log} onChange={(event) => choose(event.target.value)} />
        <TextInput
          type="search"
          aria-label="Search"
          placeholder="Search"
          leftSection={<IconSearch size={16} />}
          flex="1 1 10rem"
          value={search}
          onChange={(event) => setSearch(event.target.value)}
        />
        <Checkbox label="Follow" checked={!held} onChange={() => setHeld(held ? undefined : all)} />
        <Text size="sm" c="dimmed">
          {search && `${found.length.toLocaleString("en")} of `}
          {count(all.length, "line")}
        </Text>
      </Group>
      <Interrupted by={interruption} />
      {!interruption?.refused && <Lines lines={found} follows={!held} hold={() => setHeld(all)} />}
    </>
  );
}

/** Renders only the visible lines. Scrolling up calls `hold`. */
function Lines({ lines, follows, hold }: { lines: string[]; follows: boolean; hold: () => void }): JSX.Element {
  const box = useRef<HTMLDivElement>(null);
  const { ref: page, width } = useElementSize<HTMLDivElement>();
  const { ref: sample, width: sampleWidth } = useElementSize<HTMLSpanElement>();
  const columns = sampleWidth > 0 ? Math.max(1, Math.floor((width * SAMPLE) / sampleWidth)) : Infinity;
  // The list computes the heights again when this function is another one.
  const getItemKey = useCallback((index: number) => `${columns} ${lines.length} ${index}`, [columns, lines]);
  // eslint-disable-next-line react-hooks/incompatible-library -- The page is not built with React's compiler.
  const list = useVirtualizer({
    count: lines.length,
    getScrollElement: () => box.current,
    getItemKey,
    estimateSize: (index) => LINE_HEIGHT * rowsOf(lines[index] ?? "", columns),
    overscan: 20,
  });
  useLayoutEffect(() => {
    if (follows) box.current?.scrollTo({ top: box.current.scrollHeight });
  }, [lines, follows, columns]);
  return (
    <div
      ref={box}
      className="log"
      tabIndex={0}
      role="group"
      aria-label="Lines"
      onScroll={({ currentTarget: it }) => follows && it.scrollHeight - it.scrollTop - it.clientHeight > 2 * LINE_HEIGHT && hold()}
    >
      <div ref={page} style={{ height: list.getTotalSize() }}>
        <span ref={sample} style={{ position: "absolute", width: `${SAMPLE}ch` }} />
        {list.getVirtualItems().map(({ index, start }) => (
          <div key={index} style={{ top: start, lineHeight: `${LINE_HEIGHT}px` }}>
            {lines[index]}
          </div>
        ))}
      </div>
    </div>
  );
}
