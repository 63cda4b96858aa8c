import { Stack, Text } from "@mantine/core";
import { useEffect, useState, type JSX } from "react";
import { api, explain, type GetConfigurationResponse, type Machine } from "../../api/client";
import { useLive } from "../../api/live";
import { Copy, Diff, Preformatted } from "../../components/Details";
import { Failure, Loading, Note, Row, Section, To, toneOf } from "../../components/Page";
import { targetOf } from "../../text";

export function Configuration({ machine }: { machine: Machine }): JSX.Element {
  const { patches, machines, forbidden, session } = useLive();
  const [{ answer, error }, setRead] = useState<{ answer?: GetConfigurationResponse; error?: string }>({});
  useEffect(() => {
    const stop = new AbortController();
    api.inspection.getConfiguration({ machine: machine.name }, { signal: stop.signal }).then(
      (answer) => setRead({ answer }),
      (thrown) => stop.signal.aborted || setRead({ error: explain(thrown) }),
    );
    return () => stop.abort();
  }, [machine, patches]);
  if (!answer && forbidden.includes("TalosConfigPatch"))
    return (
      <Note tone="inactive">
        You may not read the configuration of machines. Ask an administrator for the role ichor-admin in namespace {session?.namespace}.
      </Note>
    );
  if (!answer) return error ? <Failure error={error} /> : <Loading />;
  return (
    <>
      <div className="columns">
        <Section title="Pending difference">
          <Stack gap="sm">
            {answer.refusal ? (
              <Note tone="inactive">{answer.refusal}</Note>
            ) : answer.differences.length > 0 ? (
              <Diff text={answer.differences.join("\n")} />
            ) : (
              <Note tone="good">The machine runs the declared configuration.</Note>
            )}
            {answer.warnings.map((it) => (
              <Note key={it} tone="waiting">
                {it}
              </Note>
            ))}
          </Stack>
        </Section>
        <Section title="Patches">
          <div className="rows">
            {patches
              .filter((it) => answer.patches.includes(it.name))
              .toSorted((a, b) => a.priority - b.priority)
              .map((it) => (
                <Row
                  key={it.name}
                  tone={toneOf(it.state)}
                  title={<To href={`/patches/${it.name}`}>{it.name}</To>}
                  about={`Priority ${it.priority}, for ${targetOf(it, machines)}`}
                />
              ))}
            {answer.patches.length === 0 && (
              <Text size="sm" c="dimmed">
                None applies to this machine.
              </Text>
            )}
          </div>
        </Section>
      </div>
      {answer.yaml && (
        <Section title="Declared configuration" side={<Copy text={answer.yaml} />}>
          <Text size="sm" c="dimmed" mt={-8} mb="sm">
            Secrets and the texts of patches are hidden.
          </Text>
          <Preformatted label="Configuration" text={answer.yaml} />
        </Section>
      )}
    </>
  );
}
