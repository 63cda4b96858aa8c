// The small cards on a cluster's page: etcd, backups, UPS, extensions, policies and access.

import { Group, Stack } from "@mantine/core";
import type { JSX, ReactNode } from "react";
import { Health, type Cluster, type ClusterDetails, type Condition, type Machine } from "../../api/client";
import { useMembers } from "../../api/hooks";
import { useLive } from "../../api/live";
import { Action, type ActionProps } from "../../components/Action";
import { Ago, Command, Facts } from "../../components/Details";
import { Meter } from "../../components/Meter";
import { Badge, Dimmed, Row, Section, TextLink, toneOf, type BadgeContent } from "../../components/Page";
import { ExtensionsForm, POLICIES, PoliciesForm, shortName } from "../../dialogs/settings";
import { asSentence, formatBytes, formatSchedule, nameOf, percent } from "../../text";

/**
 * Returns the badge for a control plane's role in etcd. A machine that does not respond still has
 * its last report in its status. That report may be stale, so the badge then says "Not known".
 */
function membershipOf(machine: Machine): BadgeContent {
  const isUnresponsive = [Health.FAILED, Health.NOT_KNOWN, Health.POWERED_OFF].some((health) => health === machine.state?.health);
  const isInOperation = machine.state?.reason === "OperationInProgress";
  if (isUnresponsive || isInOperation || !machine.etcdMember) return { tone: "inactive", label: "Not known" };
  return { tone: "good", label: machine.etcdLeader ? "Leader" : "Member" };
}

export function Etcd({ cluster: { name, etcd } }: { cluster: Cluster }): JSX.Element {
  const members = useMembers(name).filter((machine) => machine.role === "controlplane");
  const quota = etcd?.quota ? ` of ${formatBytes(etcd.quota, 1024)}` : "";
  return (
    <Section title="etcd">
      <Stack gap="xs">
        {etcd?.alarms.map((alarm) => (
          <Badge key={alarm} tone="failed">
            Alarm {alarm}
          </Badge>
        ))}
        {members.map((member) => {
          const { tone, label } = membershipOf(member);
          return (
            <Group key={member.name} justify="space-between" fz="sm">
              {nameOf(member)}
              <Badge tone={tone}>{label}</Badge>
            </Group>
          );
        })}
        {etcd ? (
          <Meter label="Size" percent={percent(etcd.size, etcd.quota)} about={`${etcd.sizeText}${quota}`} />
        ) : (
          <Dimmed>No member has reported its size.</Dimmed>
        )}
      </Stack>
    </Section>
  );
}

/**
 * Lists a cluster's backups. Without any, the card is hidden, because a task already warns of that.
 */
export function Backups({ cluster }: { cluster: string }): ReactNode {
  const backups = useLive().backups.filter((backup) => backup.cluster === cluster);
  return (
    backups.length > 0 && (
      <Section title="Backups">
        <div className="rows">
          {backups.map(({ name, state, snapshots: [newest] }) => (
            <Row
              key={name}
              tone={toneOf(state)}
              title={<TextLink href="/backups">{name}</TextLink>}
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

/** The badge for each reason of the condition MainsPower. */
const POWER_BADGES: Partial<Record<string, BadgeContent>> = {
  OnMains: { tone: "good", label: "On mains" },
  OnBattery: { tone: "waiting", label: "On battery" },
  PowerCut: { tone: "failed", label: "Power cut" },
};

/** Shows the condition MainsPower, which only a cluster with spec.powerCut has. */
export function Ups({ power }: { power: Condition | undefined }): ReactNode {
  if (!power) return null;
  const { tone, label } = POWER_BADGES[power.reason] ?? { tone: "waiting", label: "Not known" };
  return (
    <Section title="UPS" side={<Badge tone={tone}>{label}</Badge>}>
      <Dimmed>{asSentence(power.message)}</Dimmed>
    </Section>
  );
}

interface SettingsProps {
  cluster: string;
  details: ClusterDetails;
  /** The digest of the cluster's spec, with which the server detects a concurrent edit. */
  digest: string;
  /** Called after a change has been saved. */
  done: () => void;
}

const UPDATE_CLUSTERS = ["update talosclusters"];

/** Returns the action that edits a cluster's system extensions. */
export function extensionsAction({ details, ...formProps }: SettingsProps): ActionProps {
  const { extensions, extensionsRefusal } = details;
  return {
    label: "Edit the extensions",
    title: `Extensions of ${formProps.cluster}`,
    needs: UPDATE_CLUSTERS,
    unless: extensionsRefusal !== "" && `They cannot be edited here: ${extensionsRefusal}.`,
    children: <ExtensionsForm {...formProps} current={extensions} />,
  };
}

export function Extensions(props: SettingsProps): ReactNode {
  const { extensions } = props.details;
  if (extensions.length === 0) return null;
  const edit = extensionsAction(props);
  return (
    <Section title="Extensions" side={<Action {...edit} label="Edit" name={edit.label} size="xs" />}>
      <Dimmed>{extensions.map(shortName).join(", ")}</Dimmed>
    </Section>
  );
}

/** Shows a cluster's maintenance windows, policies and health checks. */
export function Schedule({ details, ...formProps }: SettingsProps): ReactNode {
  const { policies, healthChecks } = details;
  if (!policies) return null;
  const windows = policies.windows.map(({ schedule, timeZone, duration }) => `${formatSchedule(schedule, timeZone)}, for ${duration}`);
  const edit = (
    <Action
      label="Edit"
      name="Edit the windows and policies"
      size="xs"
      title={`Windows and policies of ${formProps.cluster}`}
      needs={UPDATE_CLUSTERS}
    >
      <PoliciesForm {...formProps} current={policies} />
    </Action>
  );
  return (
    <Section title="Windows and policies" side={edit}>
      <Facts
        facts={[
          { label: "Windows", values: windows.length > 0 ? windows : ["Any time"] },
          ...POLICIES.map(({ key, label }) => ({ label, values: [policies[key] ? "Automatic" : "Manual"] })),
          { label: "Health checks", values: healthChecks },
        ]}
      />
    </Section>
  );
}

/** Shows a cluster's Secret, the CA that expires first, and the commands that fetch credentials. */
export function Access({ cluster, details }: { cluster: string; details: ClusterDetails }): JSX.Element {
  const [firstToExpire] = details.authorities.toSorted((left, right) => left.endTime.localeCompare(right.endTime));
  const expiry = firstToExpire ? `${firstToExpire.endTime.slice(0, "YYYY-MM-DD".length)} (${firstToExpire.name})` : "";
  return (
    <Section title="Access">
      <Stack gap="sm">
        <Facts
          facts={[
            { label: "Secrets", values: [details.secret] },
            { label: "First CA expires", values: [expiry] },
          ]}
        />
        <Command label="Get a kubeconfig" args={`kubeconfig --cluster ${cluster}`} />
        <Command label="Get a talosconfig" args={`talosconfig --cluster ${cluster}`} />
      </Stack>
    </Section>
  );
}
