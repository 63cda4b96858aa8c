import type { JSX } from "react";
import { useLocation } from "wouter";
import { api } from "../api/client";
import { Action } from "../components/Action";
import { Confirm } from "../components/Confirm";

/** The resource of each kind, and the page of its list. */
const KINDS = {
  TalosOperation: ["talosoperations", "/operations"],
  MachineReclaim: ["machinereclaims", "/add"],
  TalosConfigPatch: ["talosconfigpatches", "/patches"],
} as const;

export function Delete({ kind, name }: { kind: keyof typeof KINDS; name: string }): JSX.Element {
  const [[, navigate], [resource, list]] = [useLocation(), KINDS[kind]];
  return (
    <Action label="Delete" title={`Delete ${name}`} needs={[`delete ${resource}`]} look="danger">
      <Confirm
        verb="Delete"
        danger
        call={(confirmation) => api.objects.deleteObject({ object: { kind, name }, confirmation })}
        done={() => navigate(list)}
      />
    </Action>
  );
}
