// The frame of the web UI: the sidebar, the notes that appear above every page, and the routes.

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
import { Link, Route, Switch, useLocation } from "wouter";
import { Health, token } from "./api/client";
import { useLive } from "./api/live";
import { Empty, Loading, Note, Page, toneOf } from "./components/Page";
import logo from "./logo.svg";
import { withFullStop } from "./text";
import { AccessRequests } from "./views/AccessRequests";
import { AddMachine } from "./views/AddMachine";
import { Backups } from "./views/Backups";
import { ClusterPage } from "./views/Cluster";
import { FailedChanges } from "./views/FailedChanges";
import { HistoryPage } from "./views/History";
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
  { href: "/", label: "Overview", Icon: IconLayoutDashboard },
  { href: "/machines", label: "Machines", Icon: IconServer },
  { href: "/add", label: "Add machine", Icon: IconSquarePlus },
  { href: "/operations", label: "Operations", Icon: IconProgress },
  { href: "/patches", label: "Patches", Icon: IconAdjustments },
  { href: "/backups", label: "Backups", Icon: IconDatabase },
  { href: "/access", label: "Access requests", Icon: IconKey },
];
/** With more clusters than this, the sidebar has no links to individual clusters. */
const LISTED_CLUSTERS_MAX = 8;

export function App(): JSX.Element {
  const live = useLive();
  const controller = live.overview?.controller;
  const hasContent = live.synced || live.machines.length > 0;
  if (live.signIn && !live.session)
    return (
      <main>
        <SignIn />
      </main>
    );
  return (
    <div className="shell">
      <Sidebar />
      <main>
        <Stack>
          {live.outage && (
            <Note tone="waiting" role="status">
              <b>{live.synced ? "This is the last known state." : "Not connected."}</b> {withFullStop(live.outage)} The web UI reconnects by
              itself.
            </Note>
          )}
          {!live.outage && controller && controller.health !== Health.GOOD && <Note tone={toneOf(controller)}>{controller.message}</Note>}
          {live.signIn ? <SignIn /> : <FailedChanges />}
          {/* The page stays mounted during a new sign-in, so its forms keep their values. */}
          <div hidden={Boolean(live.signIn)}>{hasContent ? <Routes /> : <Loading />}</div>
        </Stack>
      </main>
    </div>
  );
}

function Routes(): JSX.Element {
  return (
    <Switch>
      <Route path="/" component={Home} />
      <Route path="/clusters" component={Overview} />
      <Route path="/clusters/:name">{({ name }) => <ClusterPage key={name} name={name} />}</Route>
      <Route path="/clusters/:name/history">{({ name }) => <HistoryPage cluster={name} />}</Route>
      <Route path="/machines" component={Machines} />
      <Route path="/machines/:name/:tab?">{({ name, tab }) => <MachinePage key={name} name={name} tab={tab} />}</Route>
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

function Sidebar(): JSX.Element {
  const { session } = useLive();
  const { setColorScheme } = useMantineColorScheme({ keepTransitions: true });
  const otherScheme = useComputedColorScheme() === "dark" ? "light" : "dark";
  const signOut = (): void => {
    token.forget();
    // Session storage holds the drafts of forms, which the next user must not see.
    sessionStorage.clear();
    location.reload();
  };
  return (
    <header className="side">
      <div className="brand">
        <img src={logo} alt="" width={26} height={26} /> Ichor
      </div>
      <Navigation />
      <Group gap={6} px={8} wrap="nowrap">
        <div style={{ flex: 1, minWidth: 0, maxWidth: "9rem" }}>
          <Text size="sm" fw={600} truncate title={session?.user}>
            {session?.user}
          </Text>
          <Text size="xs" c="dimmed" truncate>
            {session?.namespace}
          </Text>
        </div>
        <ActionIcon variant="default" aria-label={`Use the ${otherScheme} theme`} onClick={() => setColorScheme(otherScheme)}>
          {otherScheme === "dark" ? <IconMoon size={16} /> : <IconSun size={16} />}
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

/** The links to the sections. The links to the clusters are nested under the overview. */
function Navigation(): JSX.Element {
  const live = useLive();
  const [path] = useLocation();
  const taskCount = countTasks(live);
  const hasOneCluster = live.clusters.length === 1;
  const listsClusters = !hasOneCluster && live.clusters.length <= LISTED_CLUSTERS_MAX;
  const listedClusters = listsClusters ? live.clusters.map((cluster) => cluster.name) : [];

  // The page of a cluster highlights the cluster's own link if there is one, and otherwise the
  // overview.
  const isListedClusterPage = listedClusters.some((name) => path === `/clusters/${name}`);
  const currentHref = isListedClusterPage ? path : `/${path.split("/")[1]}`.replace("/clusters", "/");
  const showsAccess = currentHref === "/access" || live.accessRequests.length > 0;
  const sections = SECTIONS.filter(({ href }) => href !== "/access" || showsAccess);

  const clusterLinks = listedClusters.map((name) => (
    <Link key={name} href={`/clusters/${name}`} className="below" aria-current={path === `/clusters/${name}` ? "page" : undefined}>
      {name}
    </Link>
  ));
  return (
    <nav aria-label="Sections">
      {sections.map(({ href, label, Icon }) => {
        const isOverview = href === "/";
        return (
          <Fragment key={href}>
            <Link href={href} aria-current={href === currentHref ? "page" : undefined}>
              <Icon size={18} aria-hidden /> {isOverview && hasOneCluster ? "Cluster" : label}
              {isOverview && taskCount > 0 && <span className="status waiting">{taskCount}</span>}
            </Link>
            {isOverview && clusterLinks}
          </Fragment>
        );
      })}
    </nav>
  );
}
