// The page that lists TalosOperations: the unfinished ones first, and each group newest first.

import { Card } from "@mantine/core";
import type { JSX } from "react";
import { useSearchParams } from "wouter";
import { useLive } from "../api/live";
import { Ago, List } from "../components/Details";
import { Empty, Page, Status, TextLink } from "../components/Page";
import { isOpen, newestFirst, OperationProgress } from "../components/progress";
import { requesterOf, titleOf } from "../text";

export function Operations(): JSX.Element {
  const { operations, machines } = useLive();
  const [query] = useSearchParams();
  const cluster = query.get("cluster");
  const matching = operations.filter((operation) => !cluster || operation.cluster === cluster);
  const shown = newestFirst(matching).toSorted((left, right) => Number(isOpen(right)) - Number(isOpen(left)));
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
            rows={shown}
            columns={[
              ["Operation", (operation) => <TextLink href={`/operations/${operation.name}`}>{titleOf(operation, machines)}</TextLink>],
              ["State", (operation) => <Status state={operation.state} />],
              ["Cluster", (operation) => operation.cluster],
              ["Progress", (operation) => isOpen(operation) && <OperationProgress operation={operation} />, "wide"],
              ["By", requesterOf, "wide"],
              ["Created", (operation) => <Ago time={operation.createTime} />, "wide"],
            ]}
          />
        </Card>
      )}
    </Page>
  );
}
