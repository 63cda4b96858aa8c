// The clients for Ichor's Connect API, and the bearer token that they send with each request.

import { Code, ConnectError, createClient, type Interceptor } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-web";
import { AccessService } from "./generated/ichor/v1alpha1/access_pb";
import { BackupService } from "./generated/ichor/v1alpha1/backups_pb";
import { HistoryService } from "./generated/ichor/v1alpha1/history_pb";
import { InspectionService } from "./generated/ichor/v1alpha1/inspection_pb";
import { MachineService } from "./generated/ichor/v1alpha1/machines_pb";
import { ObjectService } from "./generated/ichor/v1alpha1/objects_pb";
import { OperationService } from "./generated/ichor/v1alpha1/operations_pb";
import { PatchService } from "./generated/ichor/v1alpha1/patches_pb";
import { ReclaimService } from "./generated/ichor/v1alpha1/reclaims_pb";
import { SessionService } from "./generated/ichor/v1alpha1/session_pb";
import { SettingsService } from "./generated/ichor/v1alpha1/settings_pb";
import { VersionService } from "./generated/ichor/v1alpha1/versions_pb";

export type { HistoryEntry, HistoryMachine } from "./generated/ichor/v1alpha1/history_pb";
export * from "./generated/ichor/v1alpha1/inspection_pb";
export * from "./generated/ichor/v1alpha1/objects_pb";
export * from "./generated/ichor/v1alpha1/review_pb";
export type { CreateBackupRequest } from "./generated/ichor/v1alpha1/backups_pb";
export type { Policies } from "./generated/ichor/v1alpha1/settings_pb";
export type { GetSessionResponse } from "./generated/ichor/v1alpha1/session_pb";

const TOKEN_KEY = "ichor-token";

/** The user's bearer token in the browser's storage. */
export const token = {
  get(): string | null {
    return sessionStorage.getItem(TOKEN_KEY) ?? localStorage.getItem(TOKEN_KEY);
  },
  /** Stores a pasted Kubernetes token for this tab only. */
  paste(text: string): void {
    const withoutScheme = text.trim().replace(/^Bearer\s+/i, "");
    const visibleAscii = withoutScheme.replace(/[^\x21-\x7e]/g, "");
    sessionStorage.setItem(TOKEN_KEY, visibleAscii);
  },
  /**
   * Stores the token from a one-time link for all tabs. The token may stay in the browser, because
   * it becomes invalid when `ichor ui` exits.
   */
  share(text: string): void {
    localStorage.setItem(TOKEN_KEY, text);
  },
  forget(): void {
    sessionStorage.removeItem(TOKEN_KEY);
    localStorage.removeItem(TOKEN_KEY);
  },
};

const authorize: Interceptor = (next) => (request) => {
  const bearerToken = token.get();
  if (bearerToken) request.header.set("Authorization", `Bearer ${bearerToken}`);
  // With this header, oauth2-proxy responds to an expired session with status 401 instead of its
  // login page.
  request.header.set("Accept", "application/json");
  return next(request);
};

const transport = createConnectTransport({ baseUrl: "/", useBinaryFormat: true, interceptors: [authorize] });

export const api = {
  access: createClient(AccessService, transport),
  backups: createClient(BackupService, transport),
  history: createClient(HistoryService, transport),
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

/** Returns the message to show to the user for a failed call. */
export function errorMessage(thrown: unknown): string {
  const error = ConnectError.from(thrown);
  // `fetch` reports a network failure as a TypeError.
  if (error.cause instanceof TypeError) return "Ichor's server does not respond.";
  return error.rawMessage;
}

export function isSignedOut(thrown: unknown): boolean {
  return ConnectError.from(thrown).code === Code.Unauthenticated;
}
