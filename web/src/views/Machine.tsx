import { lazy, Suspense, type JSX, type ReactNode } from "react";
import { Link, Redirect } from "wouter";
import { Health, type GetObjectResponse, type Machine } from "../api/client";
import { useDetails } from "../api/hooks";
import { useLive } from "../api/live";
import { Action } from "../components/Action";
import { Conditions } from "../components/Details";
import { Failure, Loading, Note, Page, Section, Status, To } from "../components/Page";
import { acceptanceOf, Decide } from "../dialogs/machines";
import { MachineActions } from "../dialogs/operations";
import { nameOf, roleOf, words } from "../text";
import { Configuration } from "./machine/Configuration";
import { Description } from "./machine/Description";
import { History } from "./machine/History";
import { Load } from "./machine/Load";
import { Services } from "./machine/Services";
import { useVitals, type Vitals } from "./machine/vitals";

const Logs = lazy(() => import("./machine/Logs"));

export function MachinePage({ name, tab: wanted }: { name: string; tab?: string }): JSX.Element {
  const { machines, overview } = useLive();
  const machine = machines.find((it) => it.name === name);
  // The note above the page has its cause and its next steps.
  const failedChange = overview?.failedChanges.find((change) => change.machines.includes(name));
  const hasFailedChange = Boolean(failedChange);
  const { details, error } = useDetails("TalosMachine", name, machine);
  const isMember = machine?.approval === "Approved";
  const isLive = isMember && !machine.awaitsApproval && machine.state?.health !== Health.POWERED_OFF;
  const tabs = isLive ? ["overview", "services", "logs", "configuration", "history"] : ["overview", "history"];
  const tab = tabs.find((it) => it === wanted) ?? "overview";
  // A browser has few connections to one server, so a tab reads only one stream.
  const vitals = useVitals(isLive && tab !== "logs" ? name : "");
  // The address may have another name of the machine.
  if (details && details.name !== name)
    return <Redirect to={`/machines/${details.name}${wanted ? `/${wanted}${location.search}` : ""}`} replace />;
  return (
    <Page
      title={machine ? nameOf(machine) : name}
      state={hasFailedChange ? undefined : machine?.state}
      badge={hasFailedChange && <Status state={machine?.state} />}
      about={
        machine?.cluster && (
          <>
            {roleOf(machine.role) || "Machine"} of <To href={`/clusters/${machine.cluster}`}>{machine.cluster}</To>
          </>
        )
      }
      actions={
        machine && (
          <>
            {(!isMember || machine.awaitsApproval) && <Decide machine={machine} />}
            {machine.awaitsReview && <Action {...acceptanceOf(machine.cluster)} label="Review the change" look="primary" />}
            {isMember && <MachineActions machine={machine} />}
          </>
        )
      }
    >
      {error && !(machine && details) ? (
        <Failure error={error} />
      ) : details ? (
        <>
          <nav className="tabs" aria-label="Machine">
            {tabs.map((it) => (
              <Link key={it} href={`/machines/${name}/${it}`} aria-current={it === tab ? "page" : undefined}>
                {words(it)}
              </Link>
            ))}
          </nav>
          {tab === "overview" && (
            <>
              {isLive && <Load name={name} vitals={vitals} isReady={machine.state?.health === Health.GOOD} />}
              {isMember && !hasFailedChange && machine.state?.word !== "Working" && (
                <Next machine={machine} text={details.next} vitals={vitals} />
              )}
              <div className="columns">
                <Section title="Details">
                  {machine && details.machine && <Description machine={machine} details={details.machine} />}
                </Section>
                <Conditions details={details} said={failedChange?.paragraphs ?? [machine?.state?.cause ?? ""]} />
              </div>
            </>
          )}
          {tab === "services" && <Services name={name} vitals={vitals} />}
          {tab === "logs" && (
            <Suspense fallback={<Loading />}>
              <Logs name={name} causeSearch={causeSearchOf(details)} />
            </Suspense>
          )}
          {tab === "configuration" && machine && <Configuration machine={machine} />}
          {tab === "history" && <History details={details} bootTime={vitals.latest?.bootTime} />}
        </>
      ) : (
        <Loading />
      )}
    </Page>
  );
}

/** Returns the text in the log of Talos's controllers that selects the lines about the fault of a machine. */
function causeSearchOf({ conditions }: GetObjectResponse): string {
  const checks = conditions.find(({ type }) => type === "FailedChecks")?.message.split(", ") ?? [];
  const [controller, ...others] = checks.filter((check) => check !== "nameServers");
  if (controller && others.length === 0) return controller;
  return controller || conditions.some(({ type }) => type === "ControllerWarning") ? "controller failed" : "";
}

function Next({ machine, text, vitals: { latest } }: { machine: Machine; text: string; vitals: Vitals }): ReactNode {
  const query = machine.causeLog ? `log=${machine.causeLog}&cause` : "log=kernel";
  return (
    <Note tone="inactive">
      {text} {latest && <To href={`/machines/${machine.name}/logs?${query}`}>See what the machine logs</To>}
    </Note>
  );
}
