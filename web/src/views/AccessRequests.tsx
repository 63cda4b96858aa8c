// The page that lists TalosAccessRequests, where a second user approves or denies them.

import { Code } from "@mantine/core";
import type { JSX } from "react";
import { api, Health, type AccessRequest } from "../api/client";
import { useLive } from "../api/live";
import { Action } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { Empty, Page, Row, Section, Status, toneOf } from "../components/Page";

export function AccessRequests(): JSX.Element {
  const { accessRequests } = useLive();
  const groups = [
    { title: "Waiting for a decision", requests: accessRequests.filter(awaitsDecision) },
    { title: "Decided or expired", requests: accessRequests.filter((request) => !awaitsDecision(request)) },
  ].filter(({ requests }) => requests.length > 0);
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
      {groups.map(({ title, requests }) => (
        <Section key={title} title={title}>
          <div className="rows">
            {requests.map((request) => (
              <RequestRow key={request.name} request={request} />
            ))}
          </div>
        </Section>
      ))}
    </Page>
  );
}

function awaitsDecision(request: AccessRequest): boolean {
  return request.state?.health === Health.WAITING;
}

function RequestRow({ request }: { request: AccessRequest }): JSX.Element {
  const { requester, role, cluster, duration, reason, state } = request;
  return (
    <Row
      tone={toneOf(state)}
      title={`${requester}: ${role} on ${cluster} for ${duration}`}
      about={[reason, state?.message].filter(Boolean).join(" · ")}
    >
      {awaitsDecision(request) ? (
        <>
          <DecisionButton request={request} approve={false} />
          <DecisionButton request={request} approve />
        </>
      ) : (
        <Status state={state} />
      )}
    </Row>
  );
}

function DecisionButton({ request, approve }: { request: AccessRequest; approve: boolean }): JSX.Element {
  const { session } = useLive();
  const { name, requester } = request;
  const verb = approve ? "Approve" : "Deny";
  return (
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
}
