import { Button, Code, CopyButton, Group, Stack, Table, Text } from "@mantine/core";
import { Fragment, type JSX, type ReactNode } from "react";
import type { Fact, GetObjectResponse } from "../api/client";
import { useNow } from "../api/hooks";
import { useLive } from "../api/live";
import { duration, sentence, withoutRepetition, words } from "../text";
import { Row, Section } from "./Page";

export function Facts({ facts }: { facts: Pick<Fact, "label" | "values">[] }): ReactNode {
  const shown = facts.filter((it) => it.values.some(Boolean));
  return (
    shown.length > 0 && (
      <dl className="facts">
        {shown.map((fact, at) => (
          <Fragment key={at}>
            <dt>{words(fact.label)}</dt>
            <dd>{fact.values.join("\n")}</dd>
          </Fragment>
        ))}
      </dl>
    )
  );
}

export function Preformatted({ label, text }: { label: string; text: string }): JSX.Element {
  return (
    <pre className="text" tabIndex={0} role="group" aria-label={label}>
      {text}
    </pre>
  );
}

/** Colours the values in lines such as `path: old -> new`. */
export function Diff({ text }: { text: string }): JSX.Element {
  return (
    <pre className="text" tabIndex={0} role="group" aria-label="Differences">
      {text.split(/(?<=\n)/).map((line, at) => {
        const [start, arrow] = [line.indexOf(": ") + 2, line.indexOf(" -> ")];
        if (start < 2 || arrow < start) return line;
        return (
          <Fragment key={at}>
            {line.slice(0, start)}
            <span className="tone failed">{line.slice(start, arrow)}</span>
            {" -> "}
            <span className="tone good">{line.slice(arrow + 4)}</span>
          </Fragment>
        );
      })}
    </pre>
  );
}

export function Copy({ text, label = "Copy" }: { text: string; label?: string }): JSX.Element {
  return (
    <CopyButton value={text}>
      {({ copied, copy }) => (
        <Button variant="default" size="xs" onClick={copy} aria-label={label} style={{ flex: "none" }}>
          {copied ? "Copied" : "Copy"}
        </Button>
      )}
    </CopyButton>
  );
}

/** A command of ichor, for what the page cannot do. */
export function Command({ label, args }: { label: string; args: string }): JSX.Element {
  const namespace = useLive().session?.namespace;
  const text = `ichor ${args}${namespace && namespace !== "ichor-system" ? ` -n ${namespace}` : ""}`;
  return (
    <div>
      <Text size="sm" c="dimmed" mb={2}>
        {label}
      </Text>
      <Group gap="xs" wrap="nowrap">
        <Code flex={1} py={6}>
          {text}
        </Code>
        <Copy text={text} label={`Copy: ${label}`} />
      </Group>
    </div>
  );
}

export function Yaml({ text, open }: { text: string; open?: boolean }): ReactNode {
  return (
    text && (
      <details open={open}>
        <summary>Show YAML</summary>
        <Stack gap="xs" mt="xs">
          <Preformatted label="YAML" text={text} />
          <Group>
            <Copy text={text} />
          </Group>
        </Stack>
      </details>
    )
  );
}

export function Ago({ time }: { time: string }): ReactNode {
  const now = useNow();
  return (
    time && (
      <time dateTime={time} title={new Date(time).toLocaleString()} style={{ whiteSpace: "nowrap" }}>
        {duration(now - Date.parse(time))} ago
      </time>
    )
  );
}

/** A phone leaves out the columns that are `wide`. */
export type Column<T> = [string, (row: T) => ReactNode, "wide"?];

export function List<T extends { name: string }>({
  label,
  rows,
  columns,
}: {
  label?: string;
  rows: T[];
  columns: Column<T>[];
}): JSX.Element {
  return (
    <Table verticalSpacing="xs" highlightOnHover aria-label={label}>
      <Table.Thead>
        <Table.Tr>
          {columns.map(([label, , wide]) => (
            <Table.Th key={label} className={wide}>
              {label}
            </Table.Th>
          ))}
        </Table.Tr>
      </Table.Thead>
      <Table.Tbody>
        {rows.map((row, at) => (
          <Table.Tr key={`${at} ${row.name}`}>
            {columns.map(([label, cell, wide]) => (
              <Table.Td key={label} className={wide}>
                {cell(row)}
              </Table.Td>
            ))}
          </Table.Tr>
        ))}
      </Table.Tbody>
    </Table>
  );
}

/** The first two repeat Ready for other tools. The others only store data for the controller. */
const FOR_PROGRAMS = ["Reconciling", "Stalled", "ChangeAssessed", "FailedChecks", "FailedPatches", "HadNoNameServer"];

/** A condition repeats neither the texts that the page has `said` above, nor an earlier condition. */
export function Conditions({ details, said }: { details: GetObjectResponse; said: string[] }): JSX.Element {
  const shown = details.conditions
    .filter(({ type }) => !FOR_PROGRAMS.includes(type))
    .map((condition, at, all) => {
      const earlier = all.slice(0, at).map(({ message }) => message);
      return { ...condition, message: withoutRepetition(condition.message, [...said, ...earlier]) };
    });
  return (
    <Section title="Conditions">
      <div className="rows">
        {shown.map((it) => (
          <Row
            key={it.type}
            tone={it.type !== "Ready" ? "inactive" : it.status === "True" ? "good" : "waiting"}
            title={it.status === "True" ? words(it.type) : `${words(it.type)}: ${it.status === "False" ? "no" : "not known"}`}
            about={it.message ? sentence(it.message) : it.reason !== it.type && words(it.reason)}
          >
            <Text size="xs" c="dimmed">
              <Ago time={it.time} />
            </Text>
          </Row>
        ))}
        {shown.length === 0 && (
          <Text size="sm" c="dimmed">
            Ichor has not reported any.
          </Text>
        )}
      </div>
    </Section>
  );
}

/** An Event does not repeat the text that the page has `said` above. */
export function Events({ details, shown = 50, said }: { details?: GetObjectResponse; shown?: number; said?: string }): ReactNode {
  return (
    details && (
      <Stack>
        {details.events.length > 0 && (
          <Section title="Events">
            <div className="rows">
              {details.events.slice(0, shown).map((it, at) => (
                <Row
                  key={at}
                  tone={it.warning ? "waiting" : "inactive"}
                  title={words(it.reason)}
                  about={it.message !== said && sentence(it.message)}
                >
                  <Text size="xs" c="dimmed">
                    <Ago time={it.time} />
                  </Text>
                </Row>
              ))}
            </div>
          </Section>
        )}
        <Yaml text={details.yaml} />
      </Stack>
    )
  );
}
