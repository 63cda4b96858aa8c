import { Health, type Item } from "../api/client";
import type { Live } from "../api/live";
import { words } from "../text";

/** Returns the items that need a person, the most urgent first. The controller has its own note on every page. */
export function tasks({ overview }: Live): Item[] {
  const urgent = [Health.FAILED, Health.NOT_KNOWN, Health.WAITING];
  return overview?.items.filter((it) => it.kind !== "Controller" && it.state && urgent.includes(it.state.health)) ?? [];
}

/** `Backup nightly in prod: claim not mounted` */
export function headline({ kind, subject, cluster, state }: Item): string {
  const where = cluster && kind !== "TalosCluster" ? ` in ${cluster}` : "";
  return `${subject}${where}: ${words(state?.reason ?? "").replace(/^./, (it) => it.toLowerCase())}`;
}

/** Returns the page on which a person acts on an item. */
export function pageOf({ kind, name, cluster, state }: Item): string {
  const byReason: Record<string, string> = {
    AwaitsApproval: "/add",
    Orphans: "/add",
    AwaitingAcceptance: "/patches",
    NoBackup: "/backups",
  };
  const byKind: Record<string, string> = {
    TalosCluster: name ? `/clusters/${name}` : "/",
    TalosMachine: name ? `/nodes/${name}` : `/nodes?state=problem&cluster=${encodeURIComponent(cluster)}`,
    TalosOperation: `/operations/${name}`,
    MachineReclaim: `/add/${name}`,
    TalosConfigPatch: `/patches/${name}`,
    TalosEtcdBackup: "/backups",
    TalosAccessRequest: "/access",
  };
  return byReason[state?.reason ?? ""] ?? byKind[kind] ?? "/";
}
