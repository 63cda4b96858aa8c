// Components that show the details of an object: facts, diffs, YAML, tables, conditions and Events.

import { Button, Code, CopyButton, Group, Stack, Table, Text } from "@mantine/core";
import { Fragment, type JSX, type ReactNode } from "react";
import type { Condition, DiffLine, Fact, GetObjectResponse } from "../api/client";
import { useNow } from "../api/hooks";
import { useLive } from "../api/live";
import { asSentence, formatDuration, humanize, withoutRepetition } from "../text";
import { Dimmed, Row, Section, type Tone } from "./Page";

/** A list of labels with their values. Facts without a value are left out. */
export function Facts({ facts }: { facts: Pick<Fact, "label" | "values">[] }): ReactNode {
  const shown = facts.filter((fact) => fact.values.some(Boolean));
  return (
    shown.length > 0 && (
      <dl className="facts">
        {shown.map((fact, index) => (
          <Fragment key={index}>
            <dt>{humanize(fact.label)}</dt>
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

/** Shows a diff, and colours the old and the new values. */
export function Diff({ lines }: { lines: DiffLine[] }): JSX.Element {
  return (
    <pre className="text" tabIndex={0} role="group" aria-label="Differences">
      {lines.map(({ text, change }, index) => (
        <Fragment key={index}>
          {text}
          {change && (
            <>
              {": "}
              <span className="tone failed">{change.oldValue}</span>
              {" -> "}
              <span className="tone good">{change.newValue}</span>
            </>
          )}
          {"\n"}
        </Fragment>
      ))}
    </pre>
  );
}

export function CopyTextButton({ text, label = "Copy" }: { text: string; label?: string }): JSX.Element {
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

/** Shows a CLI command with a copy button, for a task that the web UI cannot do itself. */
export function Command({ label, args }: { label: string; args: string }): JSX.Element {
  const namespace = useLive().session?.namespace;
  const namespaceFlag = namespace && namespace !== "ichor-system" ? ` -n ${namespace}` : "";
  const text = `ichor ${args}${namespaceFlag}`;
  return (
    <div>
      <Text size="sm" c="dimmed" mb={2}>
        {label}
      </Text>
      <Group gap="xs" wrap="nowrap">
        <Code flex={1} py={6}>
          {text}
        </Code>
        <CopyTextButton text={text} label={`Copy: ${label}`} />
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
            <CopyTextButton text={text} />
          </Group>
        </Stack>
      </details>
    )
  );
}

/** Shows how long ago a timestamp was, such as `5 min ago`, and updates every second. */
export function Ago({ time }: { time: string }): ReactNode {
  const now = useNow();
  return (
    time && (
      <time dateTime={time} title={new Date(time).toLocaleString()} style={{ whiteSpace: "nowrap" }}>
        {formatDuration(now - Date.parse(time))} ago
      </time>
    )
  );
}

/** A column of a `List`. Columns with the class `wide` are hidden on narrow screens. */
export type Column<T> = [heading: string, renderCell: (row: T) => ReactNode, className?: "wide"];

interface ListProps<T> {
  label?: string;
  rows: T[];
  columns: Column<T>[];
}

/** A table with one row for each object. */
export function List<T extends { name: string }>({ label, rows, columns }: ListProps<T>): JSX.Element {
  return (
    <Table verticalSpacing="xs" highlightOnHover aria-label={label}>
      <Table.Thead>
        <Table.Tr>
          {columns.map(([heading, , className]) => (
            <Table.Th key={heading} className={className}>
              {heading}
            </Table.Th>
          ))}
        </Table.Tr>
      </Table.Thead>
      <Table.Tbody>
        {rows.map((row, index) => (
          <Table.Tr key={`${index} ${row.name}`}>
            {columns.map(([heading, renderCell, className]) => (
              <Table.Td key={heading} className={className}>
                {renderCell(row)}
              </Table.Td>
            ))}
          </Table.Tr>
        ))}
      </Table.Tbody>
    </Table>
  );
}

/**
 * Condition types that are not meant for users. Reconciling and Stalled repeat Ready for other
 * tools, and the rest repeat ChangeFailed.
 */
const HIDDEN_CONDITIONS = ["Reconciling", "Stalled", "FailedChecks", "FailedPatches"];

/**
 * Lists the conditions of an object. Each message omits the clauses that are in `alreadyShown` or
 * in the message of an earlier condition.
 */
export function Conditions({ details, alreadyShown }: { details: GetObjectResponse; alreadyShown: string[] }): JSX.Element {
  const conditions = details.conditions.filter(({ type }) => !HIDDEN_CONDITIONS.includes(type));
  return (
    <Section title="Conditions">
      <div className="rows">
        {conditions.map((condition, index) => {
          const earlierMessages = conditions.slice(0, index).map((earlier) => earlier.message);
          const message = withoutRepetition(condition.message, [...alreadyShown, ...earlierMessages]);
          const reason = condition.reason !== condition.type && humanize(condition.reason);
          return (
            <Row
              key={condition.type}
              tone={conditionTone(condition)}
              title={conditionTitle(condition)}
              about={message ? asSentence(message) : reason}
            >
              <Text size="xs" c="dimmed">
                <Ago time={condition.time} />
              </Text>
            </Row>
          );
        })}
        {conditions.length === 0 && <Dimmed>Ichor has not reported any.</Dimmed>}
      </div>
    </Section>
  );
}

function conditionTone({ type, status }: Condition): Tone {
  if (type !== "Ready") return "inactive";
  return status === "True" ? "good" : "waiting";
}

function conditionTitle({ type, status }: Condition): string {
  if (status === "True") return humanize(type);
  return `${humanize(type)}: ${status === "False" ? "no" : "not known"}`;
}

interface EventsProps {
  details?: GetObjectResponse;
  limit?: number;
  /** A message that the page already shows. An Event with this message shows only its reason. */
  alreadyShown?: string;
}

/** Shows the latest Kubernetes Events of an object, followed by the object's YAML. */
export function Events({ details, limit = 50, alreadyShown }: EventsProps): ReactNode {
  if (!details) return null;
  return (
    <Stack>
      {details.events.length > 0 && (
        <Section title="Events">
          <div className="rows">
            {details.events.slice(0, limit).map((event, index) => (
              <Row
                key={index}
                tone={event.warning ? "waiting" : "inactive"}
                title={humanize(event.reason)}
                about={event.message !== alreadyShown && asSentence(event.message)}
              >
                <Text size="xs" c="dimmed">
                  <Ago time={event.time} />
                </Text>
              </Row>
            ))}
          </div>
        </Section>
      )}
      <Yaml text={details.yaml} />
    </Stack>
  );
}
