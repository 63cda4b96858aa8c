import { Stack, Text } from "@mantine/core";
import type { JSX } from "react";
import type { Cluster } from "../api/client";
import { useDetails } from "../api/hooks";
import { useLive } from "../api/live";
import { Ago, Command, Events, Facts } from "../components/Details";
import { Meter } from "../components/Meter";
import { Failure, Loading, Note, Page, Section, Status, To } from "../components/Page";
import { ClusterActions } from "../dialogs/operations";
import { percent, size } from "../text";
import { Verify } from "./Backups";
import { ClusterCard } from "./Overview";

export function ClusterPage({ name }: { name: string }): JSX.Element {
  const cluster = useLive().clusters.find((it) => it.name === name);
  // Its message changes with every machine of a rollout, and each reading lists all machines.
  const version = [cluster?.state?.word, cluster?.state?.reason, cluster?.talosVersion, cluster?.kubernetesVersion].join();
  const { details, error } = useDetails("TalosCluster", name, version);
  return (
    <Page title={name} about={cluster?.endpoint} state={cluster?.state} actions={cluster && <ClusterActions cluster={cluster} />}>
      {cluster && <ClusterCard cluster={cluster} title="Machines" />}
      {cluster && (
        <div className="cards">
          <Database cluster={cluster} />
          <Backups cluster={name} />
          <Section title="Connect">
            <Stack gap="sm">
              <Command label="Get a kubeconfig" args={`kubeconfig --cluster ${name}`} />
              <Command label="Get a talosconfig" args={`talosconfig --cluster ${name}`} />
            </Stack>
          </Section>
        </div>
      )}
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

function Database({ cluster: { etcd } }: { cluster: Cluster }): JSX.Element {
  return (
    <Section title="etcd">
      <Stack gap="sm">
        {etcd?.alarms.map((it) => (
          <Note key={it} tone="failed">
            Alarm {it}
          </Note>
        ))}
        {etcd && etcd.quota > 0 && (
          <Meter label="Size" percent={percent(etcd.size, etcd.quota)} about={`${etcd.sizeText} of ${size(etcd.quota, 1024)}`} />
        )}
        {etcd ? (
          <Meter label="In use" percent={percent(etcd.used, etcd.quota || etcd.size)} about={etcd.usedText} />
        ) : (
          <Text size="sm" c="dimmed">
            No member has reported its size.
          </Text>
        )}
      </Stack>
    </Section>
  );
}

function Backups({ cluster }: { cluster: string }): JSX.Element {
  const backups = useLive().backups.filter((it) => it.cluster === cluster);
  return (
    <Section title="Backups">
      <Stack gap="sm">
        {backups.length === 0 && <Command label="There is none. To see how to schedule one" args="backup create --help" />}
        {backups.map((it) => (
          <Stack key={it.name} gap="sm">
            <Text size="sm">
              <To href="/backups">{it.name}</To> <Status state={it.state} />{" "}
              {it.snapshots[0] ? <Ago time={it.snapshots[0].time} /> : "no snapshot yet"}
            </Text>
            <Verify backup={it} />
          </Stack>
        ))}
      </Stack>
    </Section>
  );
}
