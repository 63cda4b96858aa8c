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
import { Failure, Loading, Note, Page, Status } from "../components/Page";
import { Delete } from "../dialogs/Delete";
import { items, targetOf } from "../text";

const YamlEditor = lazy(() => import("../components/YamlEditor"));

const EXAMPLE = 'machine:\n  sysctls:\n    vm.max_map_count: "262144"';

export function PatchPage({ name }: { name?: string }): JSX.Element {
  return name ? (
    <Stored name={name} />
  ) : (
    <Page title="New patch" about="You see what it changes before it is saved.">
      <Editor />
    </Page>
  );
}

function Stored({ name }: { name: string }): JSX.Element {
  const { patches, machines, overview } = useLive();
  const patch = patches.find((it) => it.name === name);
  const { details, error } = useDetails("TalosConfigPatch", name, patch);
  // The note above the page has the cause.
  const hasFailed = overview?.items.some((item) => item.ofFailedChange && item.kind === "TalosConfigPatch" && item.name === name);
  return (
    <Page
      title={name}
      kind="TalosConfigPatch"
      state={hasFailed ? undefined : patch?.state}
      badge={hasFailed && <Status state={patch?.state} />}
      about={patch && `For ${targetOf(patch, machines)} of ${patch.cluster}`}
      actions={patch && <Delete kind="TalosConfigPatch" name={name} />}
    >
      {details && !patch && <Failure error={error} />}
      {patch?.secret ? (
        <Note tone="inactive">Its text is in Secret {patch.secret}, which the web UI does not show.</Note>
      ) : details ? (
        <Editor details={details} />
      ) : error ? (
        <Failure error={error} />
      ) : (
        <Loading />
      )}
      <Events details={details} />
    </Page>
  );
}

function Editor({ details }: { details?: GetObjectResponse }): JSX.Element {
  const patch = details?.patch;
  const [{ clusters }, [, navigate]] = [useLive(), useLocation()];
  // The version that the form began with, whatever is stored later.
  const [base] = useState(details?.digest ?? "");
  const form = useForm(
    {
      name: patch?.name ?? "",
      cluster: patch?.cluster ?? clusters[0]?.name ?? "",
      role: "",
      machines: "",
      priority: String(patch?.priority ?? 0),
      text: details?.text ?? "",
    },
    `patch ${patch?.name} ${base}`,
  );
  const request = { ...form.values, machines: items(form.values.machines), priority: Math.trunc(Number(form.values.priority)), base };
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
              <NativeSelect label="Cluster" data={clusters.map((it) => it.name)} {...form.text("cluster")} />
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
