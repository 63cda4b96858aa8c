import type { JSX } from "react";
import { useDetails } from "../api/hooks";
import { useLive } from "../api/live";
import { Events, Facts } from "../components/Details";
import { Failure, Loading, Page, Section } from "../components/Page";
import { ClusterActions } from "../dialogs/operations";
import { ClusterCard } from "./Overview";

export function ClusterPage({ name }: { name: string }): JSX.Element {
  const cluster = useLive().clusters.find((it) => it.name === name);
  // Its message changes with every machine of a rollout, and each reading lists all machines.
  const version = [cluster?.state?.reason, cluster?.talosVersion, cluster?.kubernetesVersion].join();
  const { details, error } = useDetails("TalosCluster", name, version);
  return (
    <Page title={name} about={cluster?.endpoint} state={cluster?.state} actions={cluster && <ClusterActions cluster={cluster} />}>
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
