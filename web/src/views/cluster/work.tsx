import { Text } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { Health, type Appointment, type Cluster } from "../../api/client";
import { useNow } from "../../api/hooks";
import { useLive } from "../../api/live";
import { Action } from "../../components/Action";
import { Ago } from "../../components/Details";
import { Dimmed, Row, Section, Status, To, toneOf } from "../../components/Page";
import { isOpen, isRunning, newestFirst } from "../../components/progress";
import { upgradeOf } from "../../dialogs/operations";
import { useOffered } from "../../dialogs/versions";
import { duration, isNewer, requesterOf, sentence, titleOf } from "../../text";
import { Continue } from "../Operation";

const HISTORY_SHOWN = 5;
const WORK = ["TalosOperation", "TalosEtcdBackup"];
const UNREAD = "It is not known, because you may not read all objects.";

/** The releases that are newer than the spec and the machines. An operation that is not finished comes first. */
export function Newer({ cluster, kubernetes }: { cluster: Cluster; kubernetes?: string }): ReactNode {
  const { running, versions, error } = useOffered(cluster.name);
  const isBusy = useLive().operations.some((it) => it.cluster === cluster.name && isOpen(it) && it.kind.endsWith("Upgrade"));
  const talos = versions?.find((version) => [cluster.talosVersion, ...running].every((other) => isNewer(version, other)));
  const isNext = kubernetes && isNewer(`${kubernetes}.0`, cluster.kubernetesVersion);
  const offer = (title: string, kind: string, version: string): JSX.Element => (
    <Row tone="inactive" title={`${title} fits this cluster`}>
      <Action {...upgradeOf(cluster, { kind, version })} label="Plan" name={`Plan the upgrade to ${title}`} size="xs" />
    </Row>
  );
  return (
    !isBusy &&
    (talos || isNext || error) && (
      <div className="rows">
        {talos && offer(`Talos ${talos}`, "talosUpgrade", talos)}
        {isNext && offer(`Kubernetes ${kubernetes}`, "kubernetesUpgrade", `${kubernetes}.0`)}
        {error && (
          <Text size="sm" c="dimmed" title={error}>
            Whether a newer Talos fits is not known: the Image Factory could not be asked.
          </Text>
        )}
      </div>
    )
  );
}

/** What comes next. The running operation, and those that wait for a person, have their own places. */
export function Next({ agenda }: { agenda: Appointment[] }): ReactNode {
  const { operations, machines, forbidden } = useLive();
  const now = useNow();
  const entries = agenda.map((entry) => ({ entry, operation: operations.find((it) => it.name === entry.operation) }));
  const coming = entries.filter(({ entry, operation }) =>
    operation ? operation.state?.health === Health.WORKING && !isRunning(operation) : !entry.operation,
  );
  if (coming.length === 0 && !forbidden.some((kind) => WORK.includes(kind))) return null;
  return (
    <Section title="Next">
      <div className="rows">
        {coming.map(({ entry: { subject, time, when }, operation }) => (
          <Row
            key={operation?.name ?? subject}
            tone="inactive"
            title={operation ? <To href={`/operations/${operation.name}`}>{titleOf(operation, machines)}</To> : subject}
            about={
              (time
                ? `${when}, in ${duration(Date.parse(time) - now)}`
                : sentence(operation?.state?.message || when.replace("a person", "manual action"))) +
              (operation ? ` · by ${requesterOf(operation)}` : "")
            }
          >
            {operation && <Continue operation={operation} />}
          </Row>
        ))}
        {coming.length === 0 && <Dimmed>{UNREAD}</Dimmed>}
      </div>
    </Section>
  );
}

export function History({ cluster }: { cluster: string }): ReactNode {
  const { operations, machines, forbidden } = useLive();
  const ended = newestFirst(operations.filter((it) => it.cluster === cluster && !isOpen(it)));
  if (ended.length === 0 && !forbidden.includes("TalosOperation")) return null;
  const all = (
    <Text size="sm">
      <To href={`/operations?cluster=${cluster}`}>Show all</To>
    </Text>
  );
  return (
    <Section title="History" side={ended.length > HISTORY_SHOWN && all}>
      <div className="rows">
        {ended.slice(0, HISTORY_SHOWN).map((it) => (
          <Row
            key={it.name}
            tone={toneOf(it.state)}
            title={<To href={`/operations/${it.name}`}>{titleOf(it, machines)}</To>}
            about={
              <>
                By {requesterOf(it)}, <Ago time={it.endTime || it.createTime} />
              </>
            }
          >
            {it.state?.health !== Health.GOOD && <Status state={it.state} />}
          </Row>
        ))}
        {ended.length === 0 && <Dimmed>{UNREAD}</Dimmed>}
      </div>
    </Section>
  );
}
