// The "Services" tab of a machine: the live state of each Talos service.

import { Card } from "@mantine/core";
import type { JSX } from "react";
import type { Service } from "../../api/client";
import { Ago, List } from "../../components/Details";
import { Badge, Loading, TextLink, type Tone } from "../../components/Page";
import { Interrupted, type Vitals } from "./vitals";

const TONES: Record<string, Tone> = { Running: "good", Finished: "inactive", Skipped: "inactive" };

function stateBadgeOf(service: Service): JSX.Element {
  if (!service.failing) return <Badge tone={TONES[service.state] ?? "working"}>{service.state}</Badge>;
  return <Badge tone="failed">{service.state === "Running" ? "Unhealthy" : "Failing"}</Badge>;
}

export function Services({ name, vitals }: { name: string; vitals: Vitals }): JSX.Element {
  if (vitals.interruption) return <Interrupted by={vitals.interruption} />;
  if (!vitals.latest) return <Loading />;
  return (
    <Card p="xs">
      <List
        rows={vitals.latest.services}
        columns={[
          [
            "Service",
            (service) => <TextLink href={`/machines/${name}/logs?log=${encodeURIComponent(service.name)}`}>{service.name}</TextLink>,
          ],
          ["State", stateBadgeOf],
          ["Last event", (service) => service.event],
          ["Changed", (service) => <Ago time={service.time} />, "wide"],
        ]}
      />
    </Card>
  );
}
