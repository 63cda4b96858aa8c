// The page that lists all machines. The search, the filters and the page number are kept in the
// URL.

import { Card, Group, NativeSelect, Pagination, Text, TextInput } from "@mantine/core";
import { IconSearch } from "@tabler/icons-react";
import type { ChangeEvent, JSX } from "react";
import { useSearchParams } from "wouter";
import { Situation, type Machine } from "../api/client";
import { useLive } from "../api/live";
import { List } from "../components/Details";
import { Empty, Page, Status, TextLink } from "../components/Page";
import { formatCount, formatRole, nameOf, splitList, stateLabelOf } from "../text";

const PAGE_SIZE = 50;
const STATES = [
  { value: "", label: "Any state" },
  { value: "ready", label: "Ready" },
  { value: "problem", label: "Not ready, or degraded" },
];

/** The props that bind an input to a parameter of the URL. */
interface FilterProps {
  value: string;
  onChange: (event: ChangeEvent<HTMLInputElement | HTMLSelectElement>) => void;
}

/**
 * Returns the lower-case text in which the search looks. It includes the displayed words for role
 * and state, so that users can search for what they see.
 */
function searchTextOf(machine: Machine): string {
  return [
    machine.name,
    machine.hostname,
    machine.address,
    machine.cluster,
    machine.role,
    formatRole(machine.role),
    machine.talosVersion,
    machine.kubernetesVersion,
    stateLabelOf(machine.state),
  ]
    .join(" ")
    .toLowerCase();
}

function filterMachines(machines: Machine[], query: URLSearchParams): Machine[] {
  const cluster = query.get("cluster");
  const state = query.get("state");
  const wantsReady = state === "ready";
  const terms = splitList(query.get("search")?.toLowerCase() ?? "");
  return machines.filter((machine) => {
    if (cluster && machine.cluster !== cluster) return false;
    const isReady = machine.state?.situation === Situation.WORKING;
    if (state && isReady !== wantsReady) return false;
    return terms.every((term) => searchTextOf(machine).includes(term));
  });
}

export function Machines(): JSX.Element {
  const { machines, clusters, synced } = useLive();
  const [query, setQuery] = useSearchParams();
  // Changing a filter returns to the first page.
  const setParameter = (key: string, value: string): void =>
    setQuery({ ...Object.fromEntries(query), page: "1", [key]: value }, { replace: true });
  const filter = (key: string): FilterProps => ({
    value: query.get(key) ?? "",
    onChange: (event) => setParameter(key, event.target.value),
  });
  const found = filterMachines(machines, query);
  const pages = Math.ceil(found.length / PAGE_SIZE);
  const requestedPage = Number(query.get("page")) || 1;
  const page = Math.max(1, Math.min(requestedPage, pages));
  return (
    <Page title="Machines" kind="TalosMachine" about={formatCount(machines.length, "machine") + (synced ? "" : " so far")}>
      <Group gap="xs">
        <TextInput
          type="search"
          aria-label="Search"
          placeholder="Name, state, address, UUID or version"
          leftSection={<IconSearch size={16} />}
          flex="1 1 16rem"
          {...filter("search")}
        />
        <NativeSelect
          aria-label="Cluster"
          data={[{ value: "", label: "All clusters" }, ...clusters.map((cluster) => cluster.name)]}
          {...filter("cluster")}
        />
        <NativeSelect aria-label="State" data={STATES} {...filter("state")} />
      </Group>
      {found.length === 0 ? (
        <Empty title={machines.length > 0 ? "No machine matches" : "No machines yet"}>
          <TextLink href="/add">Add a machine</TextLink>
        </Empty>
      ) : (
        <Card p="xs">
          <List
            rows={found.slice((page - 1) * PAGE_SIZE, page * PAGE_SIZE)}
            columns={[
              ["Name", (machine) => <TextLink href={`/machines/${machine.name}`}>{nameOf(machine)}</TextLink>],
              ["State", (machine) => <Status state={machine.state} />],
              ["Cluster", (machine) => machine.cluster],
              ["Role", (machine) => formatRole(machine.role), "wide"],
              ["Address", (machine) => machine.address, "wide"],
              ["Talos", (machine) => machine.talosVersion, "wide"],
              ["Kubernetes", (machine) => machine.kubernetesVersion, "wide"],
            ]}
          />
        </Card>
      )}
      {pages > 1 && (
        <Group justify="space-between">
          <Text size="sm" c="dimmed">
            {formatCount(found.length, "result")}
          </Text>
          <Pagination total={pages} value={page} onChange={(newPage) => setParameter("page", String(newPage))} withControls={false} />
        </Group>
      )}
    </Page>
  );
}
