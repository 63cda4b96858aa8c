// A labelled bar that shows how full a disk or the etcd database is.

import { Group, Progress, Text } from "@mantine/core";
import type { JSX } from "react";
import type { Tone } from "./Page";

function usageTone(percent: number): Tone {
  if (percent >= 90) return "failed";
  if (percent >= 80) return "waiting";
  return "working";
}

export function Meter({ label, about, percent }: { label: string; about: string; percent: number }): JSX.Element {
  const tone = usageTone(percent);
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
