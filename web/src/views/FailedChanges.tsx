import { Button, Code, Group, Stack, Text } from "@mantine/core";
import { useState, type JSX, type ReactNode } from "react";
import { Link, useLocation } from "wouter";
import { api, type FailedChange, type Step } from "../api/client";
import { useLive } from "../api/live";
import { Action } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { Note } from "../components/Page";
import { acceptanceOf, tryAgainOf } from "../dialogs/machines";
import { sentence } from "../text";

/** Stands above every page, so that the first button always leads to the revert. */
export function FailedChanges(): ReactNode {
  const { overview, clusters } = useLive();
  return overview?.failedChanges.map((change) => <Banner key={change.cluster} change={change} namesCluster={clusters.length > 1} />);
}

/** On a phone, the whole banner would fill the screen. So it shows only its title and the revert until a person expands it. */
function Banner({ change, namesCluster }: { change: FailedChange; namesCluster: boolean }): JSX.Element {
  const [isExpanded, setExpanded] = useState(false);
  return (
    <section aria-label={`Failed change in ${change.cluster}`} className={isExpanded ? undefined : "collapsed"}>
      <Note tone="failed">
        <Stack gap="xs">
          <b>{namesCluster ? `${change.cluster} · ${change.title}` : change.title}</b>
          <div className="collapsible">
            {change.paragraphs.map((text, index) => (
              <div key={index}>{sentence(text)}</div>
            ))}
          </div>
          <Group gap="xs">
            <Buttons change={change} />
            <Button className="narrow" variant="default" aria-expanded={isExpanded} onClick={() => setExpanded(!isExpanded)}>
              {isExpanded ? "Collapse" : "Expand"}
            </Button>
          </Group>
        </Stack>
      </Note>
    </section>
  );
}

function Buttons({ change: { cluster, steps, machines } }: { change: FailedChange }): JSX.Element {
  const [path] = useLocation();
  const machine = useLive().machines.find(({ name, causeLog }) => machines.includes(name) && causeLog);
  const opensPatch = (step: Step): boolean => step.dialog === "patch" && (step.deletes || path !== `/patches/${step.subject}`);
  const reverts = steps.filter(opensPatch);
  const acceptances = steps.filter((step) => step.dialog === "accept");
  const others = steps.filter((step) => !opensPatch(step) && step.dialog !== "accept");
  const help = reverts.length > 0 ? "More steps" : "How to revert";
  return (
    <>
      {reverts.map((step) => (
        <Revert key={step.subject} step={step} />
      ))}
      {others.length > 0 && (
        <Action label={help} title={help} needs={[]} look={reverts.length > 0 ? undefined : "primary"}>
          <Stack gap="sm">
            {others.map(({ text, command, dialog }) => (
              <Text key={text + command} size="sm">
                {command ? `${text}${dialog === "patch" ? " in the editor on this page, or with" : ":"} ` : sentence(text)}
                {command && <Code>{command}</Code>}
              </Text>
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
          <Action key={subject} {...(subject === "tryAgain" ? tryAgainOf(cluster) : acceptanceOf(cluster))} />
        ))}
      </div>
    </>
  );
}

function Revert({ step: { subject: name, deletes } }: { step: Step }): JSX.Element {
  const [, navigate] = useLocation();
  const label = `Revert patch ${name}`;
  if (!deletes)
    return (
      <Button component={Link} href={`/patches/${name}`}>
        {label}
      </Button>
    );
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
