// The page on which a user creates or edits a TalosConfigPatch.

import { Card, Group, Input, NativeSelect, Skeleton, Stack, TextInput } from "@mantine/core";
import { lazy, Suspense, useState, type JSX } from "react";
import { useLocation } from "wouter";
import { api, type GetObjectResponse } from "../api/client";
import { useDetails } from "../api/hooks";
import { useLive } from "../api/live";
import { Action } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { Events } from "../components/Details";
import { ROLES, useForm } from "../components/form";
import { Failure, LoadingOrFailure, Note, Page, Status } from "../components/Page";
import { DeleteMenu } from "../dialogs/Delete";
import { splitList, targetOf } from "../text";

const YamlEditor = lazy(() => import("../components/YamlEditor"));

const EXAMPLE = 'machine:\n  sysctls:\n    vm.max_map_count: "262144"';

/** Shows the patch with this name, or the form for a new patch if there is no name. */
export function PatchPage({ name }: { name?: string }): JSX.Element {
  if (name) return <StoredPatch name={name} />;
  return (
    <Page title="New patch" about="You see what it changes before it is saved.">
      <Editor />
    </Page>
  );
}

function StoredPatch({ name }: { name: string }): JSX.Element {
  const { patches, machines, overview } = useLive();
  const patch = patches.find((candidate) => candidate.name === name);
  const { details, error } = useDetails("TalosConfigPatch", name, patch);
  // The banner of a failed change already shows the cause, so this page then shows only a badge.
  const hasFailed = overview?.items.some((item) => item.ofFailedChange && item.kind === "TalosConfigPatch" && item.name === name);
  return (
    <Page
      title={name}
      kind="TalosConfigPatch"
      state={hasFailed ? undefined : patch?.state}
      badge={hasFailed && <Status state={patch?.state} />}
      about={patch && `For ${targetOf(patch, machines)} of ${patch.cluster}`}
      actions={patch && <DeleteMenu kind="TalosConfigPatch" name={name} />}
    >
      {details && !patch && <Failure error={error} />}
      {patch?.secret && <Note tone="inactive">Its text is in Secret {patch.secret}, which the web UI does not show.</Note>}
      {details && (details.lastWorkingText || (details.owner && hasFailed)) && <Undo details={details} />}
      {!patch?.secret && (details ? <Editor details={details} /> : <LoadingOrFailure error={error} />)}
      <Events details={details} />
    </Page>
  );
}

/** Offers to undo an edit that has not worked. Flux or Argo CD would apply that edit again. */
function Undo({ details: { name, patch, owner, digest, lastWorkingText } }: { details: GetObjectResponse }): JSX.Element {
  const [, navigate] = useLocation();
  if (owner) return <Note tone="inactive">{owner} manages this patch. To undo its last edit, revert the commit.</Note>;
  const request = { name, cluster: patch?.cluster, priority: patch?.priority, text: lastWorkingText, base: digest };
  return (
    <Note tone="inactive">
      <Group justify="space-between" gap="xs">
        The saved text has not worked on all of its machines so far.
        <Action label="Restore the last working text" title={`Restore ${name}`} needs={["update talosconfigpatches"]}>
          <Confirm
            verb="Restore"
            call={(confirmation) => api.patches.savePatch({ ...request, confirmation })}
            done={() => navigate("/patches")}
          />
        </Action>
      </Group>
    </Note>
  );
}

function Editor({ details }: { details?: GetObjectResponse }): JSX.Element {
  const patch = details?.patch;
  const { clusters } = useLive();
  const [, navigate] = useLocation();
  // Keep the digest that the patch had when the form opened. Saving with it lets the server detect
  // that someone else has edited the patch in the meantime.
  const [base] = useState(details?.digest ?? "");
  const draftName = `patch ${patch?.name} ${base}`;
  const form = useForm(
    {
      name: patch?.name ?? "",
      cluster: patch?.cluster ?? clusters[0]?.name ?? "",
      role: "",
      machines: "",
      priority: String(patch?.priority ?? 0),
      text: details?.text ?? "",
    },
    draftName,
  );
  const request = { ...form.values, machines: splitList(form.values.machines), priority: Math.trunc(Number(form.values.priority)), base };
  return (
    <Card>
      <Stack>
        {details && details.digest !== base && (
          <Note tone="waiting">Somebody has changed this patch since you opened it. Copy your text, and reload the page.</Note>
        )}
        <div className="map" style={{ gridTemplateColumns: "repeat(auto-fill, minmax(11rem, 1fr))" }}>
          {!patch && (
            <>
              <TextInput label="Name" required {...form.text("name")} />
              <NativeSelect label="Cluster" data={clusters.map((cluster) => cluster.name)} {...form.text("cluster")} />
              <NativeSelect label="Role" data={[{ value: "", label: "Any" }, ...ROLES]} {...form.text("role")} />
              <TextInput label="Machines" placeholder="All" {...form.text("machines")} />
            </>
          )}
          <TextInput label="Priority" type="number" {...form.text("priority")} />
        </div>
        <div>
          <Input.Label labelElement="div">Patch</Input.Label>
          <Suspense fallback={<Skeleton height="22rem" radius="md" />}>
            <YamlEditor label="Patch" initial={form.values.text} example={EXAMPLE} onChange={(text) => form.set("text", text)} />
          </Suspense>
        </div>
        <Group justify="end">
          <Action
            label="Review and save"
            title={`Save ${request.name}`}
            needs={["update talosconfigpatches"]}
            unless={!(request.name && request.text.trim()) && "It needs a name and a text."}
            look="primary"
          >
            <Confirm
              verb="Save"
              call={(confirmation) => api.patches.savePatch({ ...request, confirmation })}
              done={() => {
                form.forget();
                navigate("/patches");
              }}
            />
          </Action>
        </Group>
      </Stack>
    </Card>
  );
}
