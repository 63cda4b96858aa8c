import { ActionIcon, Group, Stack, Text, useComputedColorScheme, useMantineColorScheme } from "@mantine/core";
import {
  IconAdjustments,
  IconDatabase,
  IconKey,
  IconLayoutDashboard,
  IconLogout,
  IconMoon,
  IconProgress,
  IconServer,
  IconSquarePlus,
  IconSun,
} from "@tabler/icons-react";
import { Fragment, type JSX } from "react";
import { Link, Redirect, Route, Switch, useLocation } from "wouter";
import { Health, token } from "./api/client";
import { useLive } from "./api/live";
import { Empty, Loading, Note, Page, toneOf } from "./components/Page";
import logo from "./logo.svg";
import { AccessRequests } from "./views/AccessRequests";
import { AddMachine } from "./views/AddMachine";
import { Backups } from "./views/Backups";
import { ClusterPage } from "./views/Cluster";
import { FailedChanges } from "./views/FailedChanges";
import { MachinePage } from "./views/Machine";
import { Machines } from "./views/Machines";
import { OperationPage } from "./views/Operation";
import { Operations } from "./views/Operations";
import { Home, Overview } from "./views/Overview";
import { PatchPage } from "./views/Patch";
import { Patches } from "./views/Patches";
import { ReclaimPage } from "./views/Reclaim";
import { SignIn } from "./views/SignIn";
import { countTasks } from "./views/Tasks";

const SECTIONS = [
  ["/", "Overview", IconLayoutDashboard],
  ["/machines", "Machines", IconServer],
  ["/add", "Add machine", IconSquarePlus],
  ["/operations", "Operations", IconProgress],
  ["/patches", "Patches", IconAdjustments],
  ["/backups", "Backups", IconDatabase],
  ["/access", "Access requests", IconKey],
] as const;
/** The menu lists the clusters up to this number. */
const LISTED_MAX = 8;

export function App(): JSX.Element {
  const live = useLive();
  const controller = live.overview?.controller;
  if (live.signIn && !live.session)
    return (
      <main>
        <SignIn />
      </main>
    );
  return (
    <div className="shell">
      <Side />
      <main>
        <Stack>
          {live.outage && (
            <Note tone="waiting" role="status">
              <b>{live.synced ? "This is the last known state." : "Not connected."}</b> {live.outage.replace(/\.?$/, ".")} The web UI
              reconnects by itself.
            </Note>
          )}
          {!live.outage && controller && controller.health !== Health.GOOD && <Note tone={toneOf(controller)}>{controller.message}</Note>}
          {live.signIn ? <SignIn /> : <FailedChanges />}
          {/* A form keeps its content while its user signs in again. */}
          <div hidden={Boolean(live.signIn)}>{live.synced || live.machines.length > 0 ? <Views /> : <Loading />}</div>
        </Stack>
      </main>
    </div>
  );
}

function Views(): JSX.Element {
  return (
    <Switch>
      <Route path="/" component={Home} />
      <Route path="/clusters" component={Overview} />
      <Route path="/clusters/:name">{({ name }) => <ClusterPage key={name} name={name} />}</Route>
      <Route path="/machines" component={Machines} />
      <Route path="/machines/:name/:tab?">{({ name, tab }) => <MachinePage key={name} name={name} tab={tab} />}</Route>
      <Route path="/nodes/*?">{() => <Redirect to={location.pathname.replace("/nodes", "/machines") + location.search} replace />}</Route>
      <Route path="/add" component={AddMachine} />
      <Route path="/add/:name">{({ name }) => <ReclaimPage key={name} name={name} />}</Route>
      <Route path="/operations" component={Operations} />
      <Route path="/operations/:name">{({ name }) => <OperationPage key={name} name={name} />}</Route>
      <Route path="/patches" component={Patches} />
      <Route path="/patches/_new">
        <PatchPage />
      </Route>
      <Route path="/patches/:name">{({ name }) => <PatchPage key={name} name={name} />}</Route>
      <Route path="/backups" component={Backups} />
      <Route path="/access" component={AccessRequests} />
      <Route>
        <Page title="Not found">
          <Empty title="There is no such page">Choose one from the menu.</Empty>
        </Page>
      </Route>
    </Switch>
  );
}

function Side(): JSX.Element {
  const live = useLive();
  const [path] = useLocation();
  const { setColorScheme } = useMantineColorScheme({ keepTransitions: true });
  const other = useComputedColorScheme() === "dark" ? "light" : "dark";
  const waiting = countTasks(live);
  const isSingle = live.clusters.length === 1;
  const below = isSingle || live.clusters.length > LISTED_MAX ? [] : live.clusters.map((it) => it.name);
  const isBelow = below.some((name) => path === `/clusters/${name}`);
  const section = isBelow ? path : `/${path.split("/")[1]}`.replace("/clusters", "/");
  const signOut = (): void => {
    token.forget();
    // The drafts of forms.
    sessionStorage.clear();
    location.reload();
  };
  return (
    <header className="side">
      <div className="brand">
        <img src={logo} alt="" width={26} height={26} /> Ichor
      </div>
      <nav aria-label="Sections">
        {SECTIONS.filter(([href]) => href !== "/access" || href === section || live.accessRequests.length > 0).map(
          ([href, label, Icon]) => (
            <Fragment key={href}>
              <Link href={href} aria-current={href === section ? "page" : undefined}>
                <Icon size={18} aria-hidden /> {href === "/" && isSingle ? "Cluster" : label}
                {href === "/" && waiting > 0 && <span className="status waiting">{waiting}</span>}
              </Link>
              {href === "/" &&
                below.map((name) => (
                  <Link
                    key={name}
                    href={`/clusters/${name}`}
                    className="below"
                    aria-current={path === `/clusters/${name}` ? "page" : undefined}
                  >
                    {name}
                  </Link>
                ))}
            </Fragment>
          ),
        )}
      </nav>
      <Group gap={6} px={8} wrap="nowrap">
        <div style={{ flex: 1, minWidth: 0, maxWidth: "9rem" }}>
          <Text size="sm" fw={600} truncate title={live.session?.user}>
            {live.session?.user}
          </Text>
          <Text size="xs" c="dimmed" truncate>
            {live.session?.namespace}
          </Text>
        </div>
        <ActionIcon variant="default" aria-label={`Use the ${other} theme`} onClick={() => setColorScheme(other)}>
          {other === "dark" ? <IconMoon size={16} /> : <IconSun size={16} />}
        </ActionIcon>
        {token.get() && (
          <ActionIcon variant="default" aria-label="Sign out" onClick={signOut}>
            <IconLogout size={16} />
          </ActionIcon>
        )}
      </Group>
    </header>
  );
}
