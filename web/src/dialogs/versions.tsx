import { Button, Group, Text } from "@mantine/core";
import { useState, type JSX, type ReactNode } from "react";
import { api, type Cluster } from "../api/client";
import { useCall } from "../api/hooks";
import { useLive } from "../api/live";
import { Action } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { Failure } from "../components/Page";

/** Offers the releases of Talos that fit a cluster. The server asks the Image Factory only after a click, because it may be out of reach. */
export function OfferedVersions({ cluster, choose }: { cluster: string; choose: (version: string) => void }): JSX.Element {
  const [versions, setVersions] = useState<string[]>();
  const { busy, error, run } = useCall();
  const ask = (): void => run(async () => setVersions((await api.versions.listTalosVersions({ cluster })).versions));
  if (versions?.length === 0) return <Text size="sm">The Image Factory has no newer release that fits this cluster.</Text>;
  return (
    <>
      <Group gap="xs">
        {versions?.map((it) => (
          <Button key={it} variant="default" size="xs" onClick={() => choose(it)}>
            {it}
          </Button>
        )) ?? (
          <Button variant="default" size="xs" loading={busy} onClick={ask}>
            List the releases that fit
          </Button>
        )}
      </Group>
      <Failure error={error} />
    </>
  );
}

/** Offers the edit of the spec that follows an upgrade. */
export function SaveVersions({ cluster }: { cluster: Cluster }): ReactNode {
  const machines = useLive().machines.filter((it) => it.cluster === cluster.name && it.approval === "Approved");
  const isNewer = (runs: string, spec: string): boolean => runs.localeCompare(spec, "en", { numeric: true }) > 0;
  const isBehind = machines.some(
    (it) =>
      isNewer(it.talosVersion, cluster.talosVersion) ||
      isNewer(it.kubernetesVersion.replace(/-(slim|fat)$/, ""), cluster.kubernetesVersion),
  );
  return (
    isBehind && (
      <Action label="Update spec" title={`Update the spec of ${cluster.name}`} needs={["update talosclusters"]}>
        <Confirm verb="Save" call={(confirmation) => api.versions.saveRunningVersions({ cluster: cluster.name, confirmation })} />
      </Action>
    )
  );
}
