// The menu and dialog that delete an operation, a reclaim, a patch or a backup.

import type { JSX } from "react";
import { useLocation } from "wouter";
import { api } from "../api/client";
import { MoreMenu, type ActionProps } from "../components/Action";
import { Confirm } from "../components/Confirm";

/**
 * For each kind: its RBAC resource, the page to open after the deletion, and its name in labels.
 */
const KINDS = {
  TalosOperation: { resource: "talosoperations", listPage: "/operations", noun: "operation" },
  MachineReclaim: { resource: "machinereclaims", listPage: "/add", noun: "reclaim" },
  TalosConfigPatch: { resource: "talosconfigpatches", listPage: "/patches", noun: "patch" },
  TalosEtcdBackup: { resource: "talosetcdbackups", listPage: "/backups", noun: "backup" },
};

interface Props {
  kind: keyof typeof KINDS;
  name: string;
  verb?: string;
}

/** Returns the action that deletes an object. */
export function deleteAction({ kind, name, verb = "Delete" }: Props): ActionProps {
  const { resource, noun } = KINDS[kind];
  const label = `${verb} ${noun}`;
  const children = <Delete kind={kind} name={name} verb={label} />;
  return { label, title: `${verb} ${name}`, needs: [`delete ${resource}`], look: "danger", children };
}

export function DeleteMenu(props: Props): JSX.Element {
  return <MoreMenu choices={[deleteAction(props)]} />;
}

function Delete({ kind, name, verb }: Required<Props>): JSX.Element {
  const [, navigate] = useLocation();
  return (
    <Confirm
      verb={verb}
      danger
      call={(confirmation) => api.objects.deleteObject({ object: { kind, name }, confirmation })}
      done={() => navigate(KINDS[kind].listPage)}
    />
  );
}
