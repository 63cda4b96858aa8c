import { Anchor, Card, Group, Skeleton, Stack, Text, Title } from "@mantine/core";
import { useDocumentTitle } from "@mantine/hooks";
import { IconAlertTriangle, IconCircleCheck, IconInfoCircle, IconCircleX, IconProgress } from "@tabler/icons-react";
import type { JSX, ReactNode } from "react";
import { Link } from "wouter";
import { Health, type State } from "../api/client";
import { useLive, type Kind } from "../api/live";
import { sentence, standingOf } from "../text";

const ICONS = { good: IconCircleCheck, working: IconProgress, waiting: IconAlertTriangle, failed: IconCircleX, inactive: IconInfoCircle };
export type Tone = keyof typeof ICONS;
const TONES: Partial<Record<Health, Tone>> = {
  [Health.GOOD]: "good",
  [Health.WORKING]: "working",
  [Health.WAITING]: "waiting",
  [Health.FAILED]: "failed",
  [Health.NOT_KNOWN]: "waiting",
};

/** What is healthy may still differ from its spec, or wait for an operation. */
export function toneOf(state?: State): Tone {
  if (!state) return "inactive";
  return (state.health === Health.GOOD ? TONES[state.progress] : undefined) ?? TONES[state.health] ?? "inactive";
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
  return <Badge tone={toneOf(state)}>{standingOf(state)}</Badge>;
}

export function Note({ tone, role, children }: { tone: Tone; role?: "alert" | "status"; children: ReactNode }): JSX.Element {
  return (
    <div className={`note ${tone}`} role={role}>
      <ToneIcon tone={tone} />
      <div>{children}</div>
    </div>
  );
}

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
  about?: ReactNode;
  state?: State;
  /** Stands beside the title, in place of a state with its message. */
  badge?: ReactNode;
  actions?: ReactNode;
  /** The kind without which the page has no content. */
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
      {state?.message && <Note tone={toneOf(state)}>{sentence(state.cause)}</Note>}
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

export function To({ href, children }: { href: string; children: ReactNode }): JSX.Element {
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

/** A line of a list, with buttons at its end. */
export function Row({ tone, title, about, children }: RowProps): JSX.Element {
  return (
    <Group gap="sm" className="row">
      <ToneIcon tone={tone} size={20} />
      <div style={{ flex: "1 1 10rem", minWidth: 0 }}>
        <Text size="sm" fw={600}>
          {title}
        </Text>
        <Text size="sm" c="dimmed">
          {about}
        </Text>
      </div>
      <Group gap="xs">{children}</Group>
    </Group>
  );
}
