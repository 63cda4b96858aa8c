// The history of a cluster or a machine: its changes, approvals, operations and reclaims.

import { Button, Stack, Table, Text } from "@mantine/core";
import { useState, type JSX } from "react";
import { api, type HistoryEntry, type HistoryMachine } from "../api/client";
import { usePolled } from "../api/hooks";
import { useLive } from "../api/live";
import { Ago, Facts } from "../components/Details";
import { Badge, Dimmed, Failure, LoadingOrFailure, Page, Row, Section, TextLink, toneOfHealth } from "../components/Page";
import { humanize } from "../text";

/** Number of entries on the page of a cluster. */
const RECENT_ENTRIES = 5;
/** The pages of the entries that are objects. */
const PATHS: Partial<Record<string, string>> = { Operation: "/operations", Reclaim: "/add" };

/** The page with the whole history of a cluster. */
export function HistoryPage({ cluster }: { cluster: string }): JSX.Element {
  return (
    <Page
      title={`History of ${cluster}`}
      about="The last 50 changes, corrections of drift and approvals, and all stored operations and reclaims."
    >
      <Section title="Newest first">
        <Entries cluster={cluster} />
      </Section>
    </Page>
  );
}

/** The section with the last entries of a cluster. */
export function RecentHistory({ cluster }: { cluster: string }): JSX.Element {
  const showAllLink = (
    <Text size="sm">
      <TextLink href={`/clusters/${cluster}/history`}>Show all</TextLink>
    </Text>
  );
  return (
    <Section title="History" side={showAllLink}>
      <Entries cluster={cluster} limit={RECENT_ENTRIES} />
    </Section>
  );
}

/** Lists the entries of a cluster, or only those of one of its machines. */
export function Entries({ cluster, machine, limit }: { cluster?: string; machine?: string; limit?: number }): JSX.Element {
  const { operations } = useLive();
  // The start and the end of an operation show at once, and everything else with the next poll.
  const operationStates = operations.map(({ name, state }) => `${name} ${state?.word}`).join();
  const { response, error } = usePolled(
    `${cluster}/${machine}`,
    (signal) => api.history.listHistory({ cluster, machine }, { signal }),
    operationStates,
  );
  if (!response) return <LoadingOrFailure error={error} />;
  return (
    <div className="rows">
      <Failure error={error} />
      {response.entries.slice(0, limit).map((entry) => (
        <EntryRow key={`${entry.kind} ${entry.id}`} entry={entry} cluster={cluster} machine={machine} />
      ))}
      {response.entries.length === 0 && <Dimmed>Nothing has happened yet.</Dimmed>}
    </div>
  );
}

function EntryRow({ entry, cluster, machine }: { entry: HistoryEntry; cluster?: string; machine?: string }): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const tone = toneOfHealth(entry.health);
  const path = PATHS[entry.kind];
  const onMachine = machine ? entry.machines[0] : undefined;
  return (
    <div>
      <Row
        tone={tone}
        title={path ? <TextLink href={`${path}/${entry.id}`}>{entry.title}</TextLink> : entry.title}
        about={
          <>
            {entry.author && `By ${entry.author}, `}
            <Ago time={entry.time} />
            {entry.summary && `\n${entry.summary}`}
            {onMachine && `\nOn this machine: ${onMachine.outcome}${onMachine.time && `, ${localTime(onMachine)}`}`}
          </>
        }
      >
        <Badge tone={tone}>{humanize(entry.outcome)}</Badge>
        <Button size="compact-sm" variant="default" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          {isOpen ? "Hide details" : "Details"}
        </Button>
      </Row>
      {isOpen && <EntryDetails entry={entry} cluster={cluster} machine={machine} />}
    </div>
  );
}

/** Shows the facts of an entry, and when each machine got it. The times are read only now, because that reads all machines. */
function EntryDetails({ entry, cluster, machine }: { entry: HistoryEntry; cluster?: string; machine?: string }): JSX.Element {
  const { response, error } = usePolled(
    entry.id,
    (signal) => api.history.listHistory({ cluster, machine, id: entry.id }, { signal }),
    entry.outcome,
  );
  const { machines, details } = response?.entries[0] ?? entry;
  return (
    <Stack gap="xs" pl={32} pb="sm">
      <Facts facts={[{ label: "ID", values: [entry.id] }, { label: "when", values: [localTime(entry)] }, ...details]} />
      <Failure error={error} />
      {machines.length > 0 && (
        <Table aria-label="Machines of the entry">
          <Table.Tbody>
            {machines.map((row, index) => (
              <Table.Tr key={index}>
                <Table.Td>{row.name}</Table.Td>
                <Table.Td>{localTime(row)}</Table.Td>
                <Table.Td>{row.outcome}</Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      )}
    </Stack>
  );
}

function localTime({ time }: HistoryEntry | HistoryMachine): string {
  return time && new Date(time).toLocaleString(undefined, { timeZoneName: "short" });
}
