import { Card, Group, NativeSelect, Pagination, Text, TextInput } from "@mantine/core";
import { IconSearch } from "@tabler/icons-react";
import type { ChangeEvent, JSX } from "react";
import { useSearchParams } from "wouter";
import type { Machine } from "../api/client";
import { useLive } from "../api/live";
import { List } from "../components/Details";
import { Empty, Page, Status, To } from "../components/Page";
import { count, items, nameOf, roleOf, words } from "../text";

const PAGE = 50;
const STATES = [
  { value: "", label: "Any state" },
  { value: "ready", label: "Ready" },
  { value: "problem", label: "Not ready, or degraded" },
];

function searchable(it: Machine): string {
  return [
    it.name,
    it.hostname,
    it.address,
    it.cluster,
    it.role,
    roleOf(it.role),
    it.talosVersion,
    it.kubernetesVersion,
    words(it.state?.word ?? ""),
    words(it.state?.reason ?? ""),
  ]
    .join(" ")
    .toLowerCase();
}

export function Machines(): JSX.Element {
  const [{ machines, clusters, synced }, [query, setQuery]] = [useLive(), useSearchParams()];
  const [cluster, state, terms] = [query.get("cluster"), query.get("state"), items(query.get("search")?.toLowerCase() ?? "")];
  const set = (key: string, value: string): void => setQuery({ ...Object.fromEntries(query), page: "1", [key]: value }, { replace: true });
  const filter = (key: string): { value: string; onChange: (event: ChangeEvent<HTMLInputElement | HTMLSelectElement>) => void } => ({
    value: query.get(key) ?? "",
    onChange: (event) => set(key, event.target.value),
  });
  const found = machines.filter(
    (it) =>
      (!cluster || it.cluster === cluster) &&
      (!state || (state === "ready") === (it.state?.word === "Working")) &&
      terms.every((term) => searchable(it).includes(term)),
  );
  const pages = Math.ceil(found.length / PAGE);
  const page = Math.max(1, Math.min(Number(query.get("page")) || 1, pages));
  return (
    <Page title="Machines" kind="TalosMachine" about={count(machines.length, "machine") + (synced ? "" : " so far")}>
      <Group gap="xs">
        <TextInput
          type="search"
          aria-label="Search"
          placeholder="Name, address, UUID or version"
          leftSection={<IconSearch size={16} />}
          flex="1 1 16rem"
          {...filter("search")}
        />
        <NativeSelect
          aria-label="Cluster"
          data={[{ value: "", label: "All clusters" }, ...clusters.map((it) => it.name)]}
          {...filter("cluster")}
        />
        <NativeSelect aria-label="State" data={STATES} {...filter("state")} />
      </Group>
      {found.length === 0 ? (
        <Empty title={machines.length > 0 ? "No machine matches" : "No machines yet"}>
          <To href="/add">Add a machine</To>
        </Empty>
      ) : (
        <Card p="xs">
          <List
            rows={found.slice((page - 1) * PAGE, page * PAGE)}
            columns={[
              ["Name", (it) => <To href={`/machines/${it.name}`}>{nameOf(it)}</To>],
              ["State", (it) => <Status state={it.state} />],
              ["Cluster", (it) => it.cluster],
              ["Role", (it) => roleOf(it.role), "wide"],
              ["Address", (it) => it.address, "wide"],
              ["Talos", (it) => it.talosVersion, "wide"],
              ["Kubernetes", (it) => it.kubernetesVersion, "wide"],
            ]}
          />
        </Card>
      )}
      {pages > 1 && (
        <Group justify="space-between">
          <Text size="sm" c="dimmed">
            {count(found.length, "result")}
          </Text>
          <Pagination total={pages} value={page} onChange={(it) => set("page", String(it))} withControls={false} />
        </Group>
      )}
    </Page>
  );
}
