// The menu and dialog that delete an operation, a reclaim or a patch.

import type { JSX } from "react";
import { useLocation } from "wouter";
import { api } from "../api/client";
import { MoreMenu } from "../components/Action";
import { Confirm } from "../components/Confirm";

/**
 * For each kind: its RBAC resource, the page to open after the deletion, and its name in labels.
 */
const KINDS = {
  TalosOperation: { resource: "talosoperations", listPage: "/operations", noun: "operation" },
  MachineReclaim: { resource: "machinereclaims", listPage: "/add", noun: "reclaim" },
  TalosConfigPatch: { resource: "talosconfigpatches", listPage: "/patches", noun: "patch" },
};

export function DeleteMenu({ kind, name, verb = "Delete" }: { kind: keyof typeof KINDS; name: string; verb?: string }): JSX.Element {
  const [, navigate] = useLocation();
  const { resource, listPage, noun } = KINDS[kind];
  const label = `${verb} ${noun}`;
  const children = (
    <Confirm
      verb={label}
      danger
      call={(confirmation) => api.objects.deleteObject({ object: { kind, name }, confirmation })}
      done={() => navigate(listPage)}
    />
  );
  return <MoreMenu choices={[{ label, title: `${verb} ${name}`, needs: [`delete ${resource}`], look: "danger", children }]} />;
}
