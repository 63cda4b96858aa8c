import { Card } from "@mantine/core";
import type { JSX } from "react";
import { useSearchParams } from "wouter";
import { useLive } from "../api/live";
import { Ago, List } from "../components/Details";
import { Empty, Page, Status, To } from "../components/Page";
import { Done, isOpen, newestFirst } from "../components/progress";
import { requesterOf, titleOf } from "../text";

export function Operations(): JSX.Element {
  const { operations, machines } = useLive();
  const [query] = useSearchParams();
  const cluster = query.get("cluster");
  const shown = newestFirst(operations.filter((it) => !cluster || it.cluster === cluster));
  return (
    <Page
      title={cluster ? `Operations of ${cluster}` : "Operations"}
      kind="TalosOperation"
      about="Upgrades, reboots, removals and shutdowns. A cluster runs one at a time."
    >
      {shown.length === 0 ? (
        <Empty title="No operations yet">Start one on the page of a cluster or a machine.</Empty>
      ) : (
        <Card p="xs">
          <List
            rows={shown.toSorted((a, b) => Number(isOpen(b)) - Number(isOpen(a)))}
            columns={[
              ["Operation", (it) => <To href={`/operations/${it.name}`}>{titleOf(it, machines)}</To>],
              ["State", (it) => <Status state={it.state} />],
              ["Cluster", (it) => it.cluster],
              ["Progress", (it) => isOpen(it) && <Done operation={it} />, "wide"],
              ["By", requesterOf, "wide"],
              ["Created", (it) => <Ago time={it.createTime} />, "wide"],
            ]}
          />
        </Card>
      )}
    </Page>
  );
}
