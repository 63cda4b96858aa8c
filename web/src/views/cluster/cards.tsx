import { Group, Stack } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { Health, type Cluster, type ClusterDetails, type Condition, type Machine } from "../../api/client";
import { useMembers } from "../../api/hooks";
import { useLive } from "../../api/live";
import { Action, type Choice } from "../../components/Action";
import { Ago, Command, Facts } from "../../components/Details";
import { Meter } from "../../components/Meter";
import { Badge, Dimmed, Row, Section, To, toneOf, type Tone } from "../../components/Page";
import { ExtensionsForm, POLICIES, PoliciesForm, shortName } from "../../dialogs/settings";
import { nameOf, percent, scheduleOf, sentence, size } from "../../text";

/** The status of a machine that does not answer still has its last report. */
function membership(machine: Machine): [Tone, string] {
  const silent = [Health.FAILED, Health.NOT_KNOWN, Health.POWERED_OFF].some((health) => health === machine.state?.health);
  if (silent || !machine.etcdMember || machine.state?.reason === "OperationInProgress") return ["inactive", "Not known"];
  return ["good", machine.etcdLeader ? "Leader" : "Member"];
}

export function Etcd({ cluster: { name, etcd } }: { cluster: Cluster }): JSX.Element {
  const members = useMembers(name).filter((it) => it.role === "controlplane");
  const quota = etcd?.quota ? ` of ${size(etcd.quota, 1024)}` : "";
  return (
    <Section title="etcd">
      <Stack gap="xs">
        {etcd?.alarms.map((it) => (
          <Badge key={it} tone="failed">
            Alarm {it}
          </Badge>
        ))}
        {members.map((it) => (
          <Group key={it.name} justify="space-between" fz="sm">
            {nameOf(it)}
            <Badge tone={membership(it)[0]}>{membership(it)[1]}</Badge>
          </Group>
        ))}
        {etcd ? (
          <Meter label="Size" percent={percent(etcd.size, etcd.quota)} about={`${etcd.sizeText}${quota}`} />
        ) : (
          <Dimmed>No member has reported its size.</Dimmed>
        )}
      </Stack>
    </Section>
  );
}

/** A missing backup is among the tasks. */
export function Backups({ cluster }: { cluster: string }): ReactNode {
  const backups = useLive().backups.filter((it) => it.cluster === cluster);
  return (
    backups.length > 0 && (
      <Section title="Backups">
        <div className="rows">
          {backups.map(({ name, state, snapshots: [newest] }) => (
            <Row
              key={name}
              tone={toneOf(state)}
              title={<To href="/backups">{name}</To>}
              about={
                newest ? (
                  <>
                    Last snapshot <Ago time={newest.time} />
                  </>
                ) : (
                  "No snapshot yet"
                )
              }
            />
          ))}
        </div>
      </Section>
    )
  );
}

const POWER: Partial<Record<string, [Tone, string]>> = {
  OnMains: ["good", "On mains"],
  OnBattery: ["waiting", "On battery"],
  PowerCut: ["failed", "Power cut"],
};

/** Shows the condition MainsPower, which only a cluster with spec.powerCut has. */
export function Ups({ power }: { power: Condition | undefined }): ReactNode {
  if (!power) return null;
  const [tone, label] = POWER[power.reason] ?? ["waiting", "Not known"];
  return (
    <Section title="UPS" side={<Badge tone={tone}>{label}</Badge>}>
      <Dimmed>{sentence(power.message)}</Dimmed>
    </Section>
  );
}

interface Props {
  cluster: string;
  details: ClusterDetails;
  digest: string;
  /** Called after a change. */
  done: () => void;
}

const UPDATE = ["update talosclusters"];

export function extensionsOf({ details: { extensions, extensionsRefusal }, ...edited }: Props): Choice {
  return {
    label: "Edit the extensions",
    title: `Extensions of ${edited.cluster}`,
    needs: UPDATE,
    unless: extensionsRefusal !== "" && `They cannot be edited here: ${extensionsRefusal}.`,
    children: <ExtensionsForm {...edited} current={extensions} />,
  };
}

export function Extensions(props: Props): ReactNode {
  const { extensions } = props.details;
  if (extensions.length === 0) return null;
  const edit = extensionsOf(props);
  return (
    <Section title="Extensions" side={<Action {...edit} label="Edit" name={edit.label} size="xs" />}>
      <Dimmed>{extensions.map(shortName).join(", ")}</Dimmed>
    </Section>
  );
}

export function Schedule({ details: { policies, healthChecks }, ...edited }: Props): ReactNode {
  if (!policies) return null;
  const windows = policies.windows.map((it) => `${scheduleOf(it.schedule, it.timeZone)}, for ${it.duration}`);
  const edit = (
    <Action label="Edit" name="Edit the windows and policies" size="xs" title={`Windows and policies of ${edited.cluster}`} needs={UPDATE}>
      <PoliciesForm {...edited} current={policies} />
    </Action>
  );
  return (
    <Section title="Windows and policies" side={edit}>
      <Facts
        facts={[
          { label: "Windows", values: windows.length > 0 ? windows : ["Any time"] },
          ...POLICIES.map(([key, label]) => ({ label, values: [policies[key] ? "Automatic" : "Manual"] })),
          { label: "Health checks", values: healthChecks },
        ]}
      />
    </Section>
  );
}

export function Access({ cluster, details }: { cluster: string; details: ClusterDetails }): JSX.Element {
  const [first] = details.authorities.toSorted((a, b) => a.endTime.localeCompare(b.endTime));
  const end = first && `${first.endTime.slice(0, 10)} (${first.name})`;
  return (
    <Section title="Access">
      <Stack gap="sm">
        <Facts
          facts={[
            { label: "Secrets", values: [details.secret] },
            { label: "First CA expires", values: [end ?? ""] },
          ]}
        />
        <Command label="Get a kubeconfig" args={`kubeconfig --cluster ${cluster}`} />
        <Command label="Get a talosconfig" args={`talosconfig --cluster ${cluster}`} />
      </Stack>
    </Section>
  );
}
