// The layout components that all pages share: the page frame, sections, rows, notes and badges.

import { Anchor, Card, Group, Skeleton, Stack, Text, Title } from "@mantine/core";
import { useDocumentTitle } from "@mantine/hooks";
import { IconAlertTriangle, IconCircleCheck, IconInfoCircle, IconCircleX, IconProgress } from "@tabler/icons-react";
import type { JSX, ReactNode } from "react";
import { Link } from "wouter";
import { Health, type State } from "../api/client";
import { useLive, type Kind } from "../api/live";
import { asSentence, stateLabelOf } from "../text";

const ICONS = { good: IconCircleCheck, working: IconProgress, waiting: IconAlertTriangle, failed: IconCircleX, inactive: IconInfoCircle };
/** The colour and icon of a state. Each tone is also a CSS class in style.css. */
export type Tone = keyof typeof ICONS;

/** The tone and the text of a badge or a tile. */
export interface BadgeContent {
  tone: Tone;
  label: string;
}

const TONES: Partial<Record<Health, Tone>> = {
  [Health.GOOD]: "good",
  [Health.WORKING]: "working",
  [Health.WAITING]: "waiting",
  [Health.FAILED]: "failed",
  [Health.NOT_KNOWN]: "waiting",
  [Health.INACTIVE]: "inactive",
};

/**
 * Returns the tone of a state. A healthy object takes the tone of its progress, because it may
 * still differ from its spec or wait for an operation.
 */
export function toneOf(state?: State): Tone {
  if (!state) return "inactive";
  const progressTone = TONES[state.progress];
  if (state.health === Health.GOOD && progressTone) return progressTone;
  return toneOfHealth(state.health);
}

export function toneOfHealth(health: Health): Tone {
  return TONES[health] ?? "inactive";
}

export function ToneIcon({ tone, size = 18 }: { tone: Tone; size?: number }): JSX.Element {
  const Icon = ICONS[tone];
  return <Icon className={`tone ${tone}`} size={size} aria-hidden />;
}

export function Badge({ tone, children }: { tone: Tone; children: ReactNode }): JSX.Element {
  return (
    <span className={`status ${tone}`}>
      <ToneIcon tone={tone} size={14} />
      {children}
    </span>
  );
}

export function Status({ state }: { state?: State }): JSX.Element {
  return <Badge tone={toneOf(state)}>{stateLabelOf(state)}</Badge>;
}

export function Note({ tone, role, children }: { tone: Tone; role?: "alert" | "status"; children: ReactNode }): JSX.Element {
  return (
    <div className={`note ${tone}`} role={role}>
      <ToneIcon tone={tone} />
      <div>{children}</div>
    </div>
  );
}

/** Shows an error as an alert. Renders nothing if there is no error. */
export function Failure({ error }: { error?: string }): ReactNode {
  return (
    error && (
      <Note tone="failed" role="alert">
        {error}
      </Note>
    )
  );
}

interface PageProps {
  title: string;
  /** The line below the title. */
  about?: ReactNode;
  /** The state of the page's object. It is shown as a badge, and its cause as a note. */
  state?: State;
  /** Shown beside the title if `state` is not set. Use it for a badge without the note. */
  badge?: ReactNode;
  actions?: ReactNode;
  /** The kind that the page shows. A user who may not read it sees an explanation instead. */
  kind?: Kind;
  children: ReactNode;
}

export function Page({ title, about, state, badge, actions, kind, children }: PageProps): JSX.Element {
  const { forbidden, session } = useLive();
  useDocumentTitle(`${title} · Ichor`);
  return (
    <Stack>
      <Group justify="space-between" align="start">
        <div>
          <Group gap="sm">
            <Title size="h2">{title}</Title>
            {state ? <Status state={state} /> : badge}
          </Group>
          {about && (
            <Text c="dimmed" size="sm" mt={2}>
              {about}
            </Text>
          )}
        </div>
        <Group gap="xs">{actions}</Group>
      </Group>
      {state?.message && <Note tone={toneOf(state)}>{asSentence(state.cause)}</Note>}
      {kind && forbidden.includes(kind) ? (
        <Empty title={`You may not read ${kind} objects`}>
          It needs the verbs list and watch in namespace {session?.namespace}. The role ichor-operator has them. If Ichor is in another
          namespace, start ichor ui with --namespace.
        </Empty>
      ) : (
        children
      )}
    </Stack>
  );
}

export function Section({ title, side, children }: { title: ReactNode; side?: ReactNode; children: ReactNode }): JSX.Element {
  return (
    <Card component="section">
      <Group justify="space-between" mb="sm">
        <Title order={2} size="h4">
          {title}
        </Title>
        {side}
      </Group>
      {children}
    </Card>
  );
}

export function Dimmed({ children }: { children: ReactNode }): JSX.Element {
  return (
    <Text size="sm" c="dimmed">
      {children}
    </Text>
  );
}

export function Empty({ title, children }: { title: string; children?: ReactNode }): JSX.Element {
  return (
    <Card ta="center" py={48}>
      <Text fw={600}>{title}</Text>
      <Text c="dimmed" size="sm" mt={4}>
        {children}
      </Text>
    </Card>
  );
}

export function Loading(): JSX.Element {
  return (
    <Stack role="status" aria-label="Loading">
      <Skeleton height={36} width={220} radius="md" />
      <Skeleton height={160} radius="md" />
    </Stack>
  );
}

/** The placeholder for data that has not arrived: the error if there is one, or else a skeleton. */
export function LoadingOrFailure({ error }: { error?: string }): JSX.Element {
  return error ? <Failure error={error} /> : <Loading />;
}

/** A link within the web UI that takes the font of the surrounding text. */
export function TextLink({ href, children }: { href: string; children: ReactNode }): JSX.Element {
  return (
    <Anchor component={Link} href={href} inherit fw={600}>
      {children}
    </Anchor>
  );
}

interface RowProps {
  tone: Tone;
  title: ReactNode;
  about?: ReactNode;
  children?: ReactNode;
}

/** One entry of a list: an icon, a title with a description, and `children` on the right. */
export function Row({ tone, title, about, children }: RowProps): JSX.Element {
  return (
    <Group gap="sm" className="row">
      <ToneIcon tone={tone} size={20} />
      <div style={{ flex: "1 1 10rem", minWidth: 0 }}>
        <Text size="sm" fw={600}>
          {title}
        </Text>
        <Text size="sm" c="dimmed" style={{ whiteSpace: "pre-line" }}>
          {about}
        </Text>
      </div>
      <Group gap="xs">{children}</Group>
    </Group>
  );
}
