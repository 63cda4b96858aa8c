import { NativeSelect, TextInput } from "@mantine/core";
import { useState, type JSX } from "react";
import { api, type Cluster } from "../api/client";
import { useAnswer, useMembers } from "../api/hooks";
import type { Choice } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { sentence } from "../text";

const OTHER = "other";

/** Returns the releases of Talos that fit a cluster, the newest first. It asks again when the machines run other versions. */
export function useOffered(cluster: string): { running: string[]; versions?: string[]; error?: string } {
  const members = useMembers(cluster);
  const running = [...new Set(members.map((it) => it.talosVersion))].filter(Boolean).sort();
  const { answer, error } = useAnswer([cluster, ...running].join(), (signal) => api.versions.listTalosVersions({ cluster }, { signal }));
  return { running, versions: answer?.versions, error };
}

/** A list of versions. It becomes a text field on request, or if the Image Factory does not answer. */
export function TalosVersion({
  cluster,
  value,
  choose,
}: {
  cluster: Cluster;
  value: string;
  choose: (version: string) => void;
}): JSX.Element {
  const { running, versions, error } = useOffered(cluster.name);
  const [isTyped, setTyped] = useState(false);
  if (isTyped || error)
    return (
      <TextInput
        label="Version"
        required
        autoFocus={isTyped}
        description={error ? sentence(error) : `The spec has ${cluster.talosVersion}.`}
        value={value}
        onChange={(event) => choose(event.target.value)}
      />
    );
  const label = (version: string): string => {
    if (running.length === 1 && running[0] === version) return `${version} (runs now: installs changed extensions)`;
    return version === cluster.talosVersion ? `${version} (in the spec)` : version;
  };
  const all = new Set([...(versions ?? []), cluster.talosVersion, ...(running.length === 1 ? running : []), value].filter(Boolean));
  return (
    <NativeSelect
      label="Version"
      required
      data={[
        { value: "", label: versions ? "Choose one" : "Asking the Image Factory …" },
        ...[...all].map((it) => ({ value: it, label: label(it) })),
        { value: OTHER, label: "Type another one" },
      ]}
      value={value}
      onChange={(event) => (event.target.value === OTHER ? setTyped(true) : choose(event.target.value))}
    />
  );
}

/** The edit of the spec that follows an upgrade. */
export function saveVersionsOf(cluster: string): Choice {
  const children = <Confirm verb="Save" showsYaml call={(confirmation) => api.versions.saveRunningVersions({ cluster, confirmation })} />;
  return { label: "Update spec", title: `Update the spec of ${cluster}`, needs: ["update talosclusters"], children };
}
