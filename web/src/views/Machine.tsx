// The page of one machine, with tabs for its overview, services, logs, configuration and history.

import { lazy, Suspense, type JSX, type ReactNode } from "react";
import { Link, Redirect } from "wouter";
import { Health, Situation, type GetObjectResponse, type Machine } from "../api/client";
import { useDetails } from "../api/hooks";
import { useLive } from "../api/live";
import { Action } from "../components/Action";
import { Conditions } from "../components/Details";
import { Failure, Loading, Note, Page, Section, Status, TextLink } from "../components/Page";
import { acceptAction, ApprovalButtons } from "../dialogs/machines";
import { MachineActions } from "../dialogs/operations";
import { formatRole, humanize, nameOf } from "../text";
import { Configuration } from "./machine/Configuration";
import { Description } from "./machine/Description";
import { Fault, hasFailingService } from "./machine/Fault";
import { History } from "./machine/History";
import { Load } from "./machine/Load";
import { Services } from "./machine/Services";
import { useVitals, type Vitals } from "./machine/vitals";

const Logs = lazy(() => import("./machine/Logs"));

/** The reasons of a new machine whose services cannot work yet. `Unknown` follows the approval. */
const JOINING_REASONS = ["Unknown", "AwaitingControlPlane", "Installing", "AwaitingBootstrap", "Bootstrapping", "Joining"];
/** The reasons of a machine that is expected not to respond for a while. */
const ABSENT_REASONS = [...JOINING_REASONS, "Starting", "Rebooting", "OperationInProgress"];

export function MachinePage({ name, tab: requestedTab }: { name: string; tab?: string }): JSX.Element {
  const { machines, overview } = useLive();
  const machine = machines.find((candidate) => candidate.name === name);
  // The banner of a failed change already shows the cause and the next steps, so this page does not
  // repeat them.
  const failedChange = overview?.failedChanges.find((change) => change.machines.includes(name));
  const hasFailedChange = Boolean(failedChange);
  const { details, error } = useDetails("TalosMachine", name, machine);
  const isMember = machine?.approval === "Approved";
  const isLive = isMember && !machine.awaitsApproval && machine.state?.health !== Health.POWERED_OFF;
  const tabs = isLive ? ["overview", "services", "logs", "configuration", "history"] : ["overview", "history"];
  const currentTab = tabs.find((tab) => tab === requestedTab) ?? "overview";
  // A browser allows only a few connections to one server. The logs tab has its own stream, so the
  // stream of vitals is closed there.
  const vitals = useVitals(isLive && currentTab !== "logs" ? name : "");

  // The URL may identify the machine by its host name or address. Redirect to the object's name.
  if (details && details.name !== name) {
    const tabPath = requestedTab ? `/${requestedTab}${location.search}` : "";
    return <Redirect to={`/machines/${details.name}${tabPath}`} replace />;
  }

  // After a failed read, the previous details stay visible as long as the machine still exists.
  const showsError = Boolean(error) && !(machine && details);
  const showsNextStep = isMember && !hasFailedChange && machine.state?.situation !== Situation.WORKING;
  // A machine that is stuck in one of these steps is no longer reported as in progress.
  const isInStep = (reasons: string[]): boolean => machine?.state?.health === Health.WORKING && reasons.includes(machine.state.reason);
  const isAbsent = isInStep(ABSENT_REASONS) && vitals.interruption?.refused === false;
  const hasFault = hasFailingService(vitals) && !isInStep(JOINING_REASONS);
  // The banner of a failing service includes the stored cause and the next step, because they are
  // usually about the same fault.
  const showsFault = isLive && currentTab === "overview" && !showsError && Boolean(details) && hasFault;
  const showsCauseElsewhere = hasFailedChange || showsFault;
  return (
    <Page
      title={machine ? nameOf(machine) : name}
      state={showsCauseElsewhere ? undefined : machine?.state}
      badge={showsCauseElsewhere && <Status state={machine?.state} />}
      about={
        machine?.cluster && (
          <>
            {formatRole(machine.role) || "Machine"} of <TextLink href={`/clusters/${machine.cluster}`}>{machine.cluster}</TextLink>
          </>
        )
      }
      actions={
        machine && (
          <>
            {(!isMember || machine.awaitsApproval) && <ApprovalButtons machine={machine} />}
            {machine.awaitsReview && <Action {...acceptAction(machine.cluster)} label="Review the change" look="primary" />}
            {isMember && <MachineActions machine={machine} />}
          </>
        )
      }
    >
      {showsError && <Failure error={error} />}
      {!showsError && !details && <Loading />}
      {!showsError && details && (
        <>
          <nav className="tabs" aria-label="Machine">
            {tabs.map((tab) => (
              <Link key={tab} href={`/machines/${name}/${tab}`} aria-current={tab === currentTab ? "page" : undefined}>
                {humanize(tab)}
              </Link>
            ))}
          </nav>
          {currentTab === "overview" && (
            <>
              {showsFault && (
                <Fault
                  machine={machine}
                  vitals={vitals}
                  cause={hasFailedChange ? "" : (machine.state?.cause ?? "")}
                  nextStep={showsNextStep ? details.next : ""}
                />
              )}
              {isLive && (isAbsent ? <Absence machine={machine} /> : <Load vitals={vitals} />)}
              {showsNextStep && !showsFault && <NextStep machine={machine} text={details.next} vitals={vitals} />}
              <div className="columns">
                <Section title="Details">
                  {machine && details.machine && <Description machine={machine} details={details.machine} />}
                </Section>
                <Conditions details={details} alreadyShown={failedChange?.paragraphs ?? [machine?.state?.cause ?? ""]} />
              </div>
            </>
          )}
          {currentTab === "services" && (isAbsent ? <Absence machine={machine} /> : <Services name={name} vitals={vitals} />)}
          {currentTab === "logs" && (
            <Suspense fallback={<Loading />}>
              <Logs name={name} causeSearch={causeSearchOf(details)} failedControllers={details.machine?.failedControllers ?? []} />
            </Suspense>
          )}
          {currentTab === "configuration" && machine && <Configuration machine={machine} />}
          {currentTab === "history" && <History details={details} bootTime={vitals.latest?.bootTime} />}
        </>
      )}
    </Page>
  );
}

/**
 * Returns the search term that finds a machine's fault in the log of the Talos controllers. The
 * term is the controller's name if exactly one controller has failed.
 */
function causeSearchOf({ conditions, machine }: GetObjectResponse): string {
  const [controller, ...otherControllers] = machine?.failedControllers ?? [];
  if (controller && otherControllers.length === 0) return controller;
  const hasControllerWarning = conditions.some(({ type }) => type === "ControllerWarning");
  return controller || hasControllerWarning ? "controller failed" : "";
}

/** Names the step during which a machine does not respond, in place of the connection error. */
function Absence({ machine }: { machine?: Machine }): JSX.Element {
  return (
    <Note tone="working" role="status">
      {humanize(machine?.state?.progressText ?? "")}. Live readings appear when the machine responds.
    </Note>
  );
}

/** Tells the user what to do next, with a link to the machine's log if the machine responds. */
function NextStep({ machine, text, vitals: { latest } }: { machine: Machine; text: string; vitals: Vitals }): ReactNode {
  const query = machine.causeLog ? `log=${machine.causeLog}&cause` : "log=kernel";
  return (
    <Note tone="inactive">
      {text} {latest && <TextLink href={`/machines/${machine.name}/logs?${query}`}>See what the machine logs</TextLink>}
    </Note>
  );
}
