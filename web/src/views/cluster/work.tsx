// The parts of a cluster's page that show available upgrades and upcoming work.

import { Text } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { Health, type Appointment, type Cluster, type Operation } from "../../api/client";
import { useNow } from "../../api/hooks";
import { useLive } from "../../api/live";
import { Action } from "../../components/Action";
import { Dimmed, Row, Section, TextLink } from "../../components/Page";
import { isOpen, isRunning } from "../../components/progress";
import { upgradeAction } from "../../dialogs/operations";
import { useTalosReleases } from "../../dialogs/versions";
import { asSentence, formatDuration, isNewer, requesterOf, titleOf } from "../../text";
import { ContinueButton } from "../Operation";

/** The kinds from which the agenda is built. */
const AGENDA_KINDS = ["TalosOperation", "TalosEtcdBackup"];
const FORBIDDEN_NOTE = "It is not known, because you may not read all objects.";

/**
 * Offers upgrades to newer Talos and Kubernetes releases, unless an upgrade is still unfinished.
 * `kubernetes` is the next minor release that all machines can run, such as `v1.37`.
 */
export function UpgradeOffers({ cluster, kubernetes }: { cluster: Cluster; kubernetes?: string }): ReactNode {
  const { running, versions = [], previews, error } = useTalosReleases(cluster.name);
  const { operations } = useLive();
  const isUpgrading = operations.some(
    (operation) => operation.cluster === cluster.name && isOpen(operation) && operation.kind.endsWith("Upgrade"),
  );
  const currentVersions = [cluster.talosVersion, ...running];
  const newerVersions = versions.filter((version) => currentVersions.every((current) => isNewer(version, current)));
  const newerTalos = newerVersions.find((version) => !previews.includes(version)) ?? newerVersions[0];
  const hasNewerKubernetes = kubernetes && isNewer(`${kubernetes}.0`, cluster.kubernetesVersion);
  if (isUpgrading || !(newerTalos || hasNewerKubernetes || error)) return null;

  const offer = (title: string, kind: string, version: string): JSX.Element => (
    <Row tone="inactive" title={previews.includes(version) ? `Ichor's support for ${title} is a preview` : `${title} fits this cluster`}>
      <Action {...upgradeAction(cluster, { kind, version })} label="Plan" name={`Plan the upgrade to ${title}`} size="xs" />
    </Row>
  );
  return (
    <div className="rows">
      {newerTalos && offer(`Talos ${newerTalos}`, "talosUpgrade", newerTalos)}
      {hasNewerKubernetes && offer(`Kubernetes ${kubernetes}`, "kubernetesUpgrade", `${kubernetes}.0`)}
      {error && (
        <Text size="sm" c="dimmed" title={error}>
          Whether a newer Talos fits is not known: the Image Factory could not be asked.
        </Text>
      )}
    </div>
  );
}

/**
 * Lists a cluster's upcoming operations and backups. It omits the running operation, which the
 * machines card shows, and operations that need the user, which appear as tasks.
 */
export function Agenda({ agenda }: { agenda: Appointment[] }): ReactNode {
  const { operations, machines, forbidden } = useLive();
  const now = useNow();
  const upcoming = agenda
    .map((appointment) => ({ appointment, operation: operations.find(({ name }) => name === appointment.operation) }))
    .filter(({ appointment, operation }) => (operation ? isQueued(operation) : !appointment.operation));
  const mayBeIncomplete = forbidden.some((kind) => AGENDA_KINDS.includes(kind));
  if (upcoming.length === 0 && !mayBeIncomplete) return null;
  return (
    <Section title="Next">
      <div className="rows">
        {upcoming.map(({ appointment, operation }) => (
          <Row
            key={operation?.name ?? appointment.subject}
            tone="inactive"
            title={
              operation ? <TextLink href={`/operations/${operation.name}`}>{titleOf(operation, machines)}</TextLink> : appointment.subject
            }
            about={describeTiming(appointment, operation, now) + (operation ? ` · by ${requesterOf(operation)}` : "")}
          >
            {operation && <ContinueButton operation={operation} />}
          </Row>
        ))}
        {upcoming.length === 0 && <Dimmed>{FORBIDDEN_NOTE}</Dimmed>}
      </div>
    </Section>
  );
}

/** Whether an operation is waiting for its turn or for a maintenance window. */
function isQueued(operation: Operation): boolean {
  return operation.state?.health === Health.WORKING && !isRunning(operation);
}

/** Says when an appointment is due, or what it waits for if it has no time. */
function describeTiming({ time, whenText }: Appointment, operation: Operation | undefined, now: number): string {
  if (time) return `${whenText}, in ${formatDuration(Date.parse(time) - now)}`;
  return asSentence(operation?.state?.message || whenText);
}
