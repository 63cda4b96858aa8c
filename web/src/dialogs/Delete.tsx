import type { JSX } from "react";
import { useLocation } from "wouter";
import { api } from "../api/client";
import { More } from "../components/Action";
import { Confirm } from "../components/Confirm";

/** The resource of each kind, the page of its list, and its name for people. */
const KINDS = {
  TalosOperation: ["talosoperations", "/operations", "operation"],
  MachineReclaim: ["machinereclaims", "/add", "reclaim"],
  TalosConfigPatch: ["talosconfigpatches", "/patches", "patch"],
} as const;

export function Delete({ kind, name, verb = "Delete" }: { kind: keyof typeof KINDS; name: string; verb?: string }): JSX.Element {
  const [, navigate] = useLocation();
  const [resource, list, noun] = KINDS[kind];
  const label = `${verb} ${noun}`;
  const children = (
    <Confirm
      verb={label}
      danger
      call={(confirmation) => api.objects.deleteObject({ object: { kind, name }, confirmation })}
      done={() => navigate(list)}
    />
  );
  return <More choices={[{ label, title: `${verb} ${name}`, needs: [`delete ${resource}`], look: "danger", children }]} />;
}
