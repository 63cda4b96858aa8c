// The banner that reports a failed configuration change and offers to revert it.

import { Button, Code, Group, Stack, Text } from "@mantine/core";
import { useState, type JSX, type ReactNode } from "react";
import { Link, useLocation } from "wouter";
import { api, type FailedChange, type Step } from "../api/client";
import { useLive } from "../api/live";
import { Action } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { Note } from "../components/Page";
import { acceptAction } from "../dialogs/machines";
import { asSentence } from "../text";

/**
 * Shows a banner for each failed change. The banners are at the top of every page, so that the
 * first button that a user sees leads to the revert.
 */
export function FailedChanges(): ReactNode {
  const { overview, clusters } = useLive();
  return overview?.failedChanges.map((change) => <Banner key={change.cluster} change={change} namesCluster={clusters.length > 1} />);
}

/**
 * The banner of one failed change. The full text would fill a phone's screen, so a narrow screen
 * shows only the title and the revert until the user expands the banner.
 */
function Banner({ change, namesCluster }: { change: FailedChange; namesCluster: boolean }): JSX.Element {
  const [isExpanded, setExpanded] = useState(false);
  return (
    <section aria-label={`Failed change in ${change.cluster}`} className={isExpanded ? undefined : "collapsed"}>
      <Note tone="failed">
        <Stack gap="xs">
          <b>{namesCluster ? `${change.cluster} · ${change.title}` : change.title}</b>
          <div className="collapsible">
            {change.paragraphs.map((text, index) => (
              <div key={index}>{asSentence(text)}</div>
            ))}
          </div>
          <Group gap="xs">
            <Remedies change={change} />
            <Button className="narrow" variant="default" aria-expanded={isExpanded} onClick={() => setExpanded(!isExpanded)}>
              {isExpanded ? "Collapse" : "Expand"}
            </Button>
          </Group>
        </Stack>
      </Note>
    </section>
  );
}

/**
 * The buttons of a banner: the reverts, the manual steps, the log with the error, and acceptances.
 */
function Remedies({ change }: { change: FailedChange }): JSX.Element {
  const { cluster, steps } = change;
  const [path] = useLocation();
  const machine = useLive().machines.find(({ name, causeLog }) => change.machines.includes(name) && causeLog);
  // A revert that edits a patch links to the patch's page. On that page the link would do nothing,
  // so there the revert is listed as a manual step.
  const hasRevertButton = (step: Step): boolean => step.dialog === "patch" && (step.deletes || path !== `/patches/${step.subject}`);
  const reverts = steps.filter(hasRevertButton);
  const acceptances = steps.filter((step) => step.dialog === "accept");
  const manualSteps = steps.filter((step) => !hasRevertButton(step) && step.dialog !== "accept");
  const helpLabel = reverts.length > 0 ? "More steps" : "How to revert";
  return (
    <>
      {reverts.map((step) => (
        <Revert key={step.subject} step={step} />
      ))}
      {manualSteps.length > 0 && (
        <Action label={helpLabel} title={helpLabel} needs={[]} look={reverts.length > 0 ? undefined : "primary"}>
          <Stack gap="sm">
            {manualSteps.map((step) => (
              <ManualStep key={step.text + step.command} step={step} />
            ))}
          </Stack>
        </Action>
      )}
      <div className="collapsible contents">
        {machine && (
          <Button component={Link} href={`/machines/${machine.name}/logs?log=${machine.causeLog}&cause`} variant="default">
            Show the error
          </Button>
        )}
        {acceptances.map(({ subject }) => (
          <Action key={subject} {...acceptAction(cluster, subject)} />
        ))}
      </div>
    </>
  );
}

function ManualStep({ step }: { step: Step }): JSX.Element {
  const { text, command, dialog } = step;
  if (!command) return <Text size="sm">{asSentence(text)}</Text>;
  const leadIn = dialog === "patch" ? " on this page, or with" : ":";
  return (
    <Text size="sm">
      {`${text}${leadIn} `}
      <Code>{command}</Code>
    </Text>
  );
}

/** The button that reverts a patch. It either opens the patch's editor or deletes the patch. */
function Revert({ step: { subject: name, deletes } }: { step: Step }): JSX.Element {
  const [, navigate] = useLocation();
  if (!deletes)
    return (
      <Button component={Link} href={`/patches/${name}`}>
        Edit patch {name}
      </Button>
    );
  const label = `Revert patch ${name}`;
  return (
    <Action label={label} title={label} needs={["delete talosconfigpatches"]} look="primary">
      <Confirm
        verb="Delete patch"
        call={(confirmation) => api.objects.deleteObject({ object: { kind: "TalosConfigPatch", name }, confirmation })}
        done={() => navigate("/")}
      />
    </Action>
  );
}
