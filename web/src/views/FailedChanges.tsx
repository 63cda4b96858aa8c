import { Button, Code, Group, Stack, Text } from "@mantine/core";
import type { JSX, ReactNode } from "react";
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
  return overview?.failedChanges.map((change) => (
    <section key={change.cluster} aria-label={`Failed change in ${change.cluster}`}>
      <Note tone="failed">
        <Stack gap="xs">
          <b>{clusters.length > 1 ? `${change.cluster} · ${change.title}` : change.title}</b>
          <div>
            {change.paragraphs.map((text, index) => (
              <div key={index}>{sentence(text)}</div>
            ))}
          </div>
          <Buttons change={change} />
        </Stack>
      </Note>
    </section>
  ));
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
    <Group gap="xs">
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
      {machine && (
        <Button component={Link} href={`/machines/${machine.name}/logs?log=${machine.causeLog}`} variant="default">
          Show the error
        </Button>
      )}
      {acceptances.map(({ subject }) => (
        <Action key={subject} {...(subject === "tryAgain" ? tryAgainOf(cluster) : acceptanceOf(cluster))} />
      ))}
    </Group>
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
