import { Code, ConnectError, createClient, type Interceptor } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-web";
import { AccessService } from "./generated/ichor/v1alpha1/access_pb";
import { BackupService } from "./generated/ichor/v1alpha1/backups_pb";
import { InspectionService } from "./generated/ichor/v1alpha1/inspection_pb";
import { MachineService } from "./generated/ichor/v1alpha1/machines_pb";
import { ObjectService } from "./generated/ichor/v1alpha1/objects_pb";
import { OperationService } from "./generated/ichor/v1alpha1/operations_pb";
import { PatchService } from "./generated/ichor/v1alpha1/patches_pb";
import { ReclaimService } from "./generated/ichor/v1alpha1/reclaims_pb";
import { SessionService } from "./generated/ichor/v1alpha1/session_pb";
import { SettingsService } from "./generated/ichor/v1alpha1/settings_pb";
import { VersionService } from "./generated/ichor/v1alpha1/versions_pb";

export * from "./generated/ichor/v1alpha1/inspection_pb";
export * from "./generated/ichor/v1alpha1/objects_pb";
export * from "./generated/ichor/v1alpha1/review_pb";
export type { Policies } from "./generated/ichor/v1alpha1/settings_pb";
export type { GetSessionResponse } from "./generated/ichor/v1alpha1/session_pb";

const TOKEN = "ichor-token";

/** A Kubernetes token stays in its tab. That of a link serves all tabs, and is worthless once `ichor ui` has ended. */
export const token = {
  get: (): string | null => sessionStorage.getItem(TOKEN) ?? localStorage.getItem(TOKEN),
  paste: (text: string): void =>
    sessionStorage.setItem(
      TOKEN,
      text
        .trim()
        .replace(/^Bearer\s+/i, "")
        .replace(/[^\x21-\x7e]/g, ""),
    ),
  share: (text: string): void => localStorage.setItem(TOKEN, text),
  forget(): void {
    sessionStorage.removeItem(TOKEN);
    localStorage.removeItem(TOKEN);
  },
};

const authorize: Interceptor = (next) => (request) => {
  const text = token.get();
  if (text) request.header.set("Authorization", `Bearer ${text}`);
  // Then oauth2-proxy answers an ended session with 401, and not with its login page.
  request.header.set("Accept", "application/json");
  return next(request);
};

const transport = createConnectTransport({ baseUrl: "/", useBinaryFormat: true, interceptors: [authorize] });

export const api = {
  access: createClient(AccessService, transport),
  backups: createClient(BackupService, transport),
  inspection: createClient(InspectionService, transport),
  machines: createClient(MachineService, transport),
  objects: createClient(ObjectService, transport),
  operations: createClient(OperationService, transport),
  patches: createClient(PatchService, transport),
  reclaims: createClient(ReclaimService, transport),
  session: createClient(SessionService, transport),
  settings: createClient(SettingsService, transport),
  versions: createClient(VersionService, transport),
};

/** Returns the text of an error for a person. */
export function explain(thrown: unknown): string {
  const error = ConnectError.from(thrown);
  if (error.cause instanceof TypeError) return "Ichor's server does not respond.";
  return error.rawMessage;
}

export function isSignedOut(thrown: unknown): boolean {
  return ConnectError.from(thrown).code === Code.Unauthenticated;
}
