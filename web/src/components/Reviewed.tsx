import { Button, Checkbox, Group, Stack, Text } from "@mantine/core";
import { useState, type JSX, type ReactNode } from "react";
import type { Plan, PlannedMachine, Review } from "../api/client";
import { count, sentence, words } from "../text";
import { Copy, Diff, Facts, List, Yaml, type Column } from "./Details";
import { Note } from "./Page";

const ROWS_SHOWN = 100;

interface Props {
  review: Review;
  /** Replaces the server's description of an operation. */
  intro?: string;
  /** Whether the YAML is shown without a click. */
  showsYaml?: boolean;
  /** The findings that the person has confirmed. */
  confirmed: string[];
  confirm: (findings: string[]) => void;
}

/** What a change would do. The findings stand above the plan. */
export function Reviewed({ review, intro, showsYaml, confirmed, confirm }: Props): JSX.Element {
  const { plan, owner } = review;
  const findings = plan?.findings ?? [];
  const paragraphs = intro ? [intro] : (plan ?? review).paragraphs;
  return (
    <>
      <Facts facts={review.facts} />
      {owner && (
        <Note tone="inactive">
          {owner} manages this object, so nothing is written here. Commit these fields to your repository. A value of null removes its
          field.
        </Note>
      )}
      {paragraphs.filter(Boolean).map((text, at) => (
        <Text key={at} size="sm" style={{ whiteSpace: "pre-wrap" }}>
          {text}
        </Text>
      ))}
      {review.warnings
        .filter((text) => !findings.includes(text))
        .map((text, at) => (
          <Note key={at} tone="waiting">
            {sentence(text)}
          </Note>
        ))}
      {findings.map((text) => (
        <Note key={text} tone="failed">
          {sentence(text)}
          <Checkbox
            mt="xs"
            label="Go on anyway"
            required
            checked={confirmed.includes(text)}
            onChange={(event) => confirm(event.target.checked ? [...confirmed, text] : confirmed.filter((it) => it !== text))}
          />
        </Note>
      ))}
      {plan && <PlanTable plan={plan} />}
      {review.diff && <Diff text={review.diff} />}
      {owner && (
        <Group>
          <Copy text={review.diff} label="Copy the changed fields" />
        </Group>
      )}
      <Yaml text={review.yaml} open={showsYaml} />
    </>
  );
}

function PlanTable({ plan }: { plan: Plan }): JSX.Element {
  const { machines, objects, images } = plan;
  // Only an upgrade of Talos names each machine once, with the same steps.
  const hasVersions = machines.some((it) => it.to);
  const changesImages = hasVersions && machines.every((it) => it.steps.join() === machines[0]?.steps.join());
  const columns: (Column<PlannedMachine> | false)[] = [
    ["Machine", (it) => <b>{it.name}</b>],
    hasVersions && ["From", (it) => it.from, "wide"],
    hasVersions && ["To", (it) => it.to],
    changesImages ? ["Extensions", (it) => <Changes machine={it} />] : ["Steps", steps],
    ["Batch", (it) => it.batch],
  ];
  const [shown, setShown] = useState(ROWS_SHOWN);
  const more = machines.length - shown;
  return (
    <Stack gap="xs">
      {machines.length > 0 && <List label="Plan" rows={machines.slice(0, shown)} columns={columns.filter((it) => it !== false)} />}
      {more > 0 && (
        <Button variant="default" onClick={() => setShown(shown * 4)}>
          Show more ({count(more, "row")} left)
        </Button>
      )}
      {objects.length > 0 && (
        <List
          label="Objects"
          rows={objects}
          columns={[
            ["Object", (it) => it.name],
            ["State", (it) => (/^takenOver$/i.test(it.state) ? "Left to Helm, Flux or Argo CD" : words(it.state))],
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

function steps({ steps, powerCycle }: PlannedMachine): string {
  return words(steps.join(", ")) + (powerCycle ? " (through the firmware)" : "");
}

function Changes({ machine: { gained, lost, notes, powerCycle } }: { machine: PlannedMachine }): ReactNode {
  const lines = [
    ...gained.map((name) => ["good", `+ ${name}`]),
    ...lost.map((name) => ["failed", `− ${name}`]),
    ...notes.map((text) => ["waiting", words(text)]),
  ];
  return (
    <>
      {lines.length === 0 && "Unchanged"}
      {lines.map(([tone, text]) => (
        <div key={text} className={`tone ${tone}`}>
          {text}
        </div>
      ))}
      {powerCycle && <div>Reboots through the firmware</div>}
    </>
  );
}
