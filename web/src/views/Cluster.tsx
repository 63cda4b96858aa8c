import type { JSX } from "react";
import { Health } from "../api/client";
import { useDetails } from "../api/hooks";
import { useLive } from "../api/live";
import { Events, Facts } from "../components/Details";
import { Failure, Loading, Page, Section } from "../components/Page";
import { ClusterActions } from "../dialogs/operations";
import { ClusterCard } from "./Overview";

export function ClusterPage({ name }: { name: string }): JSX.Element {
  const cluster = useLive().clusters.find((it) => it.name === name);
  const { details, error } = useDetails("TalosCluster", name, cluster);
  // A cluster is ready as soon as its secrets are, which would look like a statement about its machines.
  const state = cluster?.state?.health === Health.GOOD ? undefined : cluster?.state;
  return (
    <Page title={name} about={cluster?.endpoint} state={state} actions={cluster && <ClusterActions cluster={cluster} />}>
      {cluster && <ClusterCard cluster={cluster} title="Machines" />}
      {details ? (
        <div className="columns">
          <Section title="Details">
            <Facts facts={details.facts} />
          </Section>
          <Events details={details} />
        </div>
      ) : error ? (
        <Failure error={error} />
      ) : (
        <Loading />
      )}
    </Page>
  );
}
