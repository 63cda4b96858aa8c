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
  IconStack2,
  IconSun,
} from "@tabler/icons-react";
import { useEffect, useRef, type JSX } from "react";
import { Link, Route, Switch, useLocation } from "wouter";
import { Health, token } from "./api/client";
import { useLive } from "./api/live";
import { Empty, Loading, Note, Page, toneOf } from "./components/Page";
import logo from "./logo.svg";
import { AccessRequests } from "./views/AccessRequests";
import { AddNode } from "./views/AddNode";
import { Backups } from "./views/Backups";
import { ClusterPage } from "./views/Cluster";
import { NodePage } from "./views/Node";
import { Nodes } from "./views/Nodes";
import { OperationPage } from "./views/Operation";
import { Operations } from "./views/Operations";
import { Clusters, Overview } from "./views/Overview";
import { PatchPage } from "./views/Patch";
import { Patches } from "./views/Patches";
import { ReclaimPage } from "./views/Reclaim";
import { SignIn } from "./views/SignIn";
import { tasks } from "./views/tasks";

const SECTIONS = [
  ["/", "Overview", IconLayoutDashboard],
  ["/clusters", "Clusters", IconStack2],
  ["/nodes", "Nodes", IconServer],
  ["/add", "Add node", IconSquarePlus],
  ["/operations", "Operations", IconProgress],
  ["/patches", "Patches", IconAdjustments],
  ["/backups", "Backups", IconDatabase],
  ["/access", "Access requests", IconKey],
] as const;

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
              <b>{live.synced ? "This is the last known state." : "Not connected."}</b> {live.outage.replace(/\.?$/, ".")} The page
              reconnects by itself.
            </Note>
          )}
          {!live.outage && controller && controller.health !== Health.GOOD && <Note tone={toneOf(controller)}>{controller.message}</Note>}
          {live.signIn && <SignIn />}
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
      <Route path="/" component={Overview} />
      <Route path="/clusters" component={Clusters} />
      <Route path="/clusters/:name">{({ name }) => <ClusterPage key={name} name={name} />}</Route>
      <Route path="/nodes" component={Nodes} />
      <Route path="/nodes/:name/:tab?">{({ name, tab }) => <NodePage key={name} name={name} tab={tab} />}</Route>
      <Route path="/add" component={AddNode} />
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
  const waiting = tasks(live).length;
  const section = `/${path.split("/")[1]}`;
  const menu = useRef<HTMLElement>(null);
  // On a phone, the menu scrolls sideways.
  useEffect(() => {
    const current = menu.current?.querySelector<HTMLElement>("[aria-current]");
    if (current) menu.current?.scrollTo({ left: current.offsetLeft - (menu.current.clientWidth - current.offsetWidth) / 2 });
  }, [section]);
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
      <nav ref={menu} aria-label="Sections">
        {SECTIONS.map(([href, label, Icon]) => (
          <Link key={href} href={href} aria-current={href === section ? "page" : undefined}>
            <Icon size={18} aria-hidden /> {label}
            {href === "/" && waiting > 0 && <span className="status waiting">{waiting}</span>}
          </Link>
        ))}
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
