// The "Logs" tab of a machine. It follows one log, and lets the user search it.

import { Checkbox, Group, NativeSelect, Text, TextInput } from "@mantine/core";
import { useElementSize } from "@mantine/hooks";
import { IconSearch } from "@tabler/icons-react";
import { useVirtualizer } from "@tanstack/react-virtual";
import { useCallback, useLayoutEffect, useMemo, useRef, useState, type JSX, type UIEvent } from "react";
import { useSearchParams } from "wouter";
import { api } from "../../api/client";
import { useStream } from "../../api/stream";
import { formatCount } from "../../text";
import { LastErrors } from "./LastErrors";
import { Interrupted } from "./vitals";

/** How many earlier lines to request when a log opens. This is the most that the server allows. */
const TAIL_LINES = 10_000;
/** The maximum number of lines to keep. The oldest lines are dropped first. */
const LINES_MAX = 20_000;
const LINE_HEIGHT = 20;
/** The width, in characters, of the empty element that is measured to get a character's width. */
const RULER_CHARACTERS = 20;

/**
 * Estimates how many screen rows a line fills when it wraps. Characters outside the Latin ranges
 * count twice, because they may be twice as wide.
 */
function rowsOf(line: string, columns: number): number {
  const wideCharacters = line.match(/[^ -ɏ]/g)?.length ?? 0;
  return Math.max(1, Math.ceil((line.length + wideCharacters) / columns));
}

interface LogsProps {
  name: string;
  causeSearch: string;
  failedControllers: string[];
}

/**
 * Shows the log that the URL parameter `log` names. If the URL also has the parameter `cause`, the
 * search field starts with `causeSearch`, and the last errors of the controllers come first.
 */
export default function Logs({ name, causeSearch, failedControllers }: LogsProps): JSX.Element {
  const [query, setQuery] = useSearchParams();
  const log = query.get("log") ?? "kernel";
  const [logs, setLogs] = useState(["kernel"]);
  const [received, setReceived] = useState({ log, lines: [] as string[] });
  // While "Follow" is off, this snapshot is shown, so that new lines do not move the text that the
  // user is reading.
  const [frozenLines, setFrozenLines] = useState<string[]>();
  const [typedSearch, setTypedSearch] = useState("");
  const search = query.has("cause") ? causeSearch : typedSearch;
  const interruption = useStream(
    `${name} ${log}`,
    (signal) => api.inspection.followLog({ machine: name, log, tail: TAIL_LINES }, { signal }),
    (message, isFirst) => {
      if (isFirst) setLogs(message.logs);
      setReceived((previous) => {
        // Each new stream sends the tail of the log again, so its first message replaces the old
        // lines.
        const kept = isFirst ? [] : previous.lines;
        return { log, lines: kept.concat(message.lines).slice(-LINES_MAX) };
      });
    },
  );
  const lines = useMemo(() => frozenLines ?? (received.log === log ? received.lines : []), [frozenLines, received, log]);
  const found = useMemo(() => {
    const term = search.toLowerCase();
    return term ? lines.filter((line) => line.toLowerCase().includes(term)) : lines;
  }, [lines, search]);
  const follows = !frozenLines;
  const chooseLog = (newLog: string): void => {
    setFrozenLines(undefined);
    setQuery({ log: newLog }, { replace: true });
  };
  const setSearch = (text: string): void => {
    setTypedSearch(text);
    if (query.has("cause")) setQuery({ log }, { replace: true });
  };
  return (
    <>
      {query.has("cause") && causeSearch && <LastErrors lines={found} controllers={failedControllers} />}
      <Group gap="sm">
        <NativeSelect
          aria-label="Log"
          data={[...new Set([...logs, log])]}
          value={log}
          onChange={(event) => chooseLog(event.target.value)}
        />
        <TextInput
          type="search"
          aria-label="Search"
          placeholder="Search"
          leftSection={<IconSearch size={16} />}
          flex="1 1 10rem"
          value={search}
          onChange={(event) => setSearch(event.target.value)}
        />
        <Checkbox label="Follow" checked={follows} onChange={() => setFrozenLines(follows ? lines : undefined)} />
        <Text size="sm" c="dimmed">
          {search && `${found.length.toLocaleString("en")} of `}
          {formatCount(lines.length, "line")}
        </Text>
      </Group>
      <Interrupted by={interruption} />
      {!interruption?.refused && <Lines lines={found} follows={follows} onScrollUp={() => setFrozenLines(lines)} />}
    </>
  );
}

interface LinesProps {
  lines: string[];
  /** Whether to keep the view scrolled to the last line. */
  follows: boolean;
  /** Called when the user scrolls away from the last line while `follows` is set. */
  onScrollUp: () => void;
}

/** A scrolling list of log lines. Only the lines in or near the visible area are rendered. */
function Lines({ lines, follows, onScrollUp }: LinesProps): JSX.Element {
  const box = useRef<HTMLDivElement>(null);
  const { ref: content, width } = useElementSize<HTMLDivElement>();
  const { ref: ruler, width: rulerWidth } = useElementSize<HTMLSpanElement>();
  const columns = rulerWidth > 0 ? Math.max(1, Math.floor((width * RULER_CHARACTERS) / rulerWidth)) : Infinity;
  // The virtualizer recomputes the row heights when it gets a new `getItemKey` function. So create
  // a new function whenever the width or the lines change.
  const getItemKey = useCallback((index: number) => `${columns} ${lines.length} ${index}`, [columns, lines]);
  // eslint-disable-next-line react-hooks/incompatible-library -- React Compiler is not used.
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
  const onScroll = (event: UIEvent<HTMLDivElement>): void => {
    const { scrollHeight, scrollTop, clientHeight } = event.currentTarget;
    const distanceFromEnd = scrollHeight - scrollTop - clientHeight;
    if (follows && distanceFromEnd > 2 * LINE_HEIGHT) onScrollUp();
  };
  return (
    <div ref={box} className="log" tabIndex={0} role="group" aria-label="Lines" onScroll={onScroll}>
      <div ref={content} style={{ height: list.getTotalSize() }}>
        <span ref={ruler} style={{ position: "absolute", width: `${RULER_CHARACTERS}ch` }} />
        {list.getVirtualItems().map(({ index, start }) => (
          <div key={index} style={{ top: start, lineHeight: `${LINE_HEIGHT}px` }}>
            {lines[index]}
          </div>
        ))}
      </div>
    </div>
  );
}
