// Shows the server's review of a change: its description, warnings, plan, diff and YAML.

import { Button, Checkbox, Group, Stack, Text } from "@mantine/core";
import { useState, type JSX, type ReactNode } from "react";
import type { Plan, PlannedMachine, Review } from "../api/client";
import { asSentence, formatCount, humanize } from "../text";
import { CopyTextButton, Diff, Facts, List, Preformatted, Yaml, type Column } from "./Details";
import { Note, type BadgeContent } from "./Page";

/** The number of plan rows that are shown before the user asks for more. */
const INITIAL_ROWS = 100;

interface Props {
  review: Review;
  /** A text to show instead of the server's description of the change. */
  intro?: string;
  /** Whether the YAML is expanded from the start. */
  showsYaml?: boolean;
  /** The findings (failed preflight checks) that the user has ticked to proceed anyway. */
  confirmed: string[];
  confirm: (findings: string[]) => void;
}

/** Shows what a change would do, with a checkbox for each failed preflight check. */
export function Reviewed({ review, intro, showsYaml, confirmed, confirm }: Props): JSX.Element {
  const { plan, owner } = review;
  const findings = plan?.findings ?? [];
  const paragraphs = intro ? [intro] : (plan ?? review).paragraphs;
  // The warnings include the findings, which are shown separately with their checkboxes.
  const warnings = review.warnings.filter((warning) => !findings.includes(warning));
  const setConfirmed = (finding: string, isChecked: boolean): void =>
    confirm(isChecked ? [...confirmed, finding] : confirmed.filter((other) => other !== finding));
  return (
    <>
      <Facts facts={review.facts} />
      {owner && (
        <Note tone="inactive">
          {owner} manages this object, so nothing is written here. Commit these fields to your repository. A value of null removes its
          field.
        </Note>
      )}
      {paragraphs.filter(Boolean).map((text, index) => (
        <Text key={index} size="sm" style={{ whiteSpace: "pre-wrap" }}>
          {text}
        </Text>
      ))}
      {warnings.map((warning, index) => (
        <Note key={index} tone="waiting">
          {asSentence(warning)}
        </Note>
      ))}
      {findings.map((finding) => (
        <Note key={finding} tone="failed">
          {asSentence(finding)}
          <Checkbox
            mt="xs"
            label="Go on anyway"
            required
            checked={confirmed.includes(finding)}
            onChange={(event) => setConfirmed(finding, event.target.checked)}
          />
        </Note>
      ))}
      {plan && <PlanTable plan={plan} />}
      {review.diffLines.length > 0 && <Diff lines={review.diffLines} />}
      {review.diffLines.length === 0 && review.diff && <Preformatted label="Differences" text={review.diff} />}
      {owner && (
        <Group>
          <CopyTextButton text={review.diff} label="Copy the changed fields" />
        </Group>
      )}
      <Yaml text={review.yaml} open={showsYaml} />
    </>
  );
}

function PlanTable({ plan }: { plan: Plan }): JSX.Element {
  const { machines, objects, images } = plan;
  const hasVersions = machines.some((machine) => machine.to);
  // The plan does not name its operation's kind. Only a Talos upgrade has target versions and the
  // same steps in every row.
  const firstSteps = machines[0]?.steps.join();
  const isTalosUpgrade = hasVersions && machines.every((machine) => machine.steps.join() === firstSteps);
  const columns: (Column<PlannedMachine> | false)[] = [
    ["Machine", (machine) => <b>{machine.name}</b>],
    hasVersions && ["From", (machine) => machine.from, "wide"],
    hasVersions && ["To", (machine) => machine.to],
    isTalosUpgrade ? ["Extensions", (machine) => <ImageChanges machine={machine} />] : ["Steps", describeSteps],
    ["Batch", (machine) => machine.batch],
  ];
  const [rowLimit, setRowLimit] = useState(INITIAL_ROWS);
  const hiddenRows = machines.length - rowLimit;
  return (
    <Stack gap="xs">
      {machines.length > 0 && (
        <List label="Plan" rows={machines.slice(0, rowLimit)} columns={columns.filter((column) => column !== false)} />
      )}
      {hiddenRows > 0 && (
        <Button variant="default" onClick={() => setRowLimit(rowLimit * 4)}>
          Show more ({formatCount(hiddenRows, "row")} left)
        </Button>
      )}
      {objects.length > 0 && (
        <List
          label="Objects"
          rows={objects}
          columns={[
            ["Object", (object) => object.name],
            ["State", (object) => (/^takenOver$/i.test(object.state) ? "Left to Helm, Flux or Argo CD" : humanize(object.state))],
          ]}
        />
      )}
      {images.length > 0 && (
        <details>
          <summary>Show the images</summary>
          <Text size="xs" ff="monospace" style={{ whiteSpace: "pre-wrap" }}>
            {images.join("\n")}
          </Text>
        </details>
      )}
    </Stack>
  );
}

function describeSteps({ steps, powerCycle }: PlannedMachine): string {
  return humanize(steps.join(", ")) + (powerCycle ? " (through the firmware)" : "");
}

/** Lists what an upgrade adds to a machine's image, and what it removes. */
function ImageChanges({ machine }: { machine: PlannedMachine }): ReactNode {
  const { gained, lost, notes, powerCycle } = machine;
  const lines = [
    ...gained.map((name): BadgeContent => ({ tone: "good", label: `+ ${name}` })),
    ...lost.map((name): BadgeContent => ({ tone: "failed", label: `− ${name}` })),
    ...notes.map((note): BadgeContent => ({ tone: "waiting", label: humanize(note) })),
  ];
  return (
    <>
      {lines.length === 0 && "Unchanged"}
      {lines.map(({ tone, label }) => (
        <div key={label} className={`tone ${tone}`}>
          {label}
        </div>
      ))}
      {powerCycle && <div>Reboots through the firmware</div>}
    </>
  );
}
