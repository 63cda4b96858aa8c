import { Code } from "@mantine/core";
import type { JSX } from "react";
import { api, Health, type AccessRequest } from "../api/client";
import { useLive } from "../api/live";
import { Action } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { Empty, Page, Row, Section, Status, toneOf } from "../components/Page";

export function AccessRequests(): JSX.Element {
  const { accessRequests, session } = useLive();
  const waits = (it: AccessRequest): boolean => it.state?.health === Health.WAITING;
  const groups = [
    ["Waiting for a decision", accessRequests.filter(waits)],
    ["Decided or expired", accessRequests.filter((it) => !waits(it))],
  ] as const;
  const decide = ({ name, requester }: AccessRequest, verb: string, approve: boolean): JSX.Element => (
    <Action
      label={verb}
      title={`${verb} ${name}`}
      needs={["approve talosaccessrequests"]}
      unless={approve && requester === session?.user && "Another person must approve your request."}
      look={approve ? "primary" : undefined}
    >
      <Confirm verb={verb} call={(confirmation) => api.access.decideAccessRequest({ name, approve, confirmation })} />
    </Action>
  );
  return (
    <Page
      title="Access requests"
      kind="TalosAccessRequest"
      about="Short-lived certificates for the Talos API, which a second person approves."
    >
      {accessRequests.length === 0 && (
        <Empty title="No requests">
          People ask for access with <Code>ichor talosconfig</Code>.
        </Empty>
      )}
      {groups
        .filter(([, all]) => all.length > 0)
        .map(([title, all]) => (
          <Section key={title} title={title}>
            <div className="rows">
              {all.map((it) => (
                <Row
                  key={it.name}
                  tone={toneOf(it.state)}
                  title={`${it.requester}: ${it.role} on ${it.cluster} for ${it.duration}`}
                  about={[it.reason, it.state?.message].filter(Boolean).join(" · ")}
                >
                  {waits(it) ? (
                    <>
                      {decide(it, "Deny", false)}
                      {decide(it, "Approve", true)}
                    </>
                  ) : (
                    <Status state={it.state} />
                  )}
                </Row>
              ))}
            </div>
          </Section>
        ))}
    </Page>
  );
}
