// The "Configuration" tab of a machine: its pending differences, its patches and its declared
// configuration.

import { Stack, Text } from "@mantine/core";
import { useEffect, useState, type JSX } from "react";
import { api, errorMessage, type GetConfigurationResponse, type Machine } from "../../api/client";
import { useLive } from "../../api/live";
import { CopyTextButton, Diff, Preformatted } from "../../components/Details";
import { Dimmed, LoadingOrFailure, Note, Row, Section, TextLink, toneOf } from "../../components/Page";
import { targetOf } from "../../text";

export function Configuration({ machine }: { machine: Machine }): JSX.Element {
  const { patches, machines, forbidden, session } = useLive();
  const [{ configuration, error }, setResult] = useState<{ configuration?: GetConfigurationResponse; error?: string }>({});
  // The declared configuration depends on the patches, so a changed patch also triggers a new read.
  useEffect(() => {
    const stop = new AbortController();
    api.inspection.getConfiguration({ machine: machine.name }, { signal: stop.signal }).then(
      (response) => setResult({ configuration: response }),
      (thrown) => {
        if (!stop.signal.aborted) setResult({ error: errorMessage(thrown) });
      },
    );
    return () => stop.abort();
  }, [machine, patches]);
  if (!configuration && forbidden.includes("TalosConfigPatch"))
    return (
      <Note tone="inactive">
        You may not read the configuration of machines. Ask an administrator for the role ichor-admin in namespace {session?.namespace}.
      </Note>
    );
  if (!configuration) return <LoadingOrFailure error={error} />;

  const machinePatches = patches
    .filter((patch) => configuration.patches.includes(patch.name))
    .toSorted((left, right) => left.priority - right.priority);
  return (
    <>
      <div className="columns">
        <Section title="Pending difference">
          <Stack gap="sm">
            <PendingDifference configuration={configuration} />
            {configuration.warnings.map((warning) => (
              <Note key={warning} tone="waiting">
                {warning}
              </Note>
            ))}
          </Stack>
        </Section>
        <Section title="Patches">
          <div className="rows">
            {machinePatches.map((patch) => (
              <Row
                key={patch.name}
                tone={toneOf(patch.state)}
                title={<TextLink href={`/patches/${patch.name}`}>{patch.name}</TextLink>}
                about={`Priority ${patch.priority}, for ${targetOf(patch, machines)}`}
              />
            ))}
            {configuration.patches.length === 0 && <Dimmed>None applies to this machine.</Dimmed>}
          </div>
        </Section>
      </div>
      {configuration.yaml && (
        <Section title="Declared configuration" side={<CopyTextButton text={configuration.yaml} />}>
          <Text size="sm" c="dimmed" mt={-8} mb="sm">
            Values that may be secret are hidden.
          </Text>
          <Preformatted label="Configuration" text={configuration.yaml} />
        </Section>
      )}
    </>
  );
}

/** Shows how the declared configuration differs from the running one, or why that is not known. */
function PendingDifference({ configuration }: { configuration: GetConfigurationResponse }): JSX.Element {
  const { refusal, diffLines } = configuration;
  if (refusal) return <Note tone="inactive">{refusal}</Note>;
  if (diffLines.length > 0) return <Diff lines={diffLines} />;
  return <Note tone="good">The machine runs the declared configuration.</Note>;
}
