import { Group, Progress, Text } from "@mantine/core";
import type { JSX } from "react";

/** A bar that says how full something is. */
export function Meter({ label, about, percent }: { label: string; about: string; percent: number }): JSX.Element {
  const tone = percent >= 90 ? "failed" : percent >= 80 ? "waiting" : "working";
  return (
    <div>
      <Group justify="space-between" gap={0} mb={4}>
        <Text size="sm" fw={600} mr="xs">
          {label}
        </Text>
        <Text size="sm" c="dimmed">
          {about}
        </Text>
      </Group>
      <Progress value={Math.floor(percent)} color={`var(--${tone})`} aria-label={label} />
    </div>
  );
}
