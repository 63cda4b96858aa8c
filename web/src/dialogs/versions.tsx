// The input for choosing a Talos version, and the dialog that saves the running versions in a
// cluster's spec.

import { NativeSelect, TextInput } from "@mantine/core";
import { useState, type JSX } from "react";
import { api, type Cluster } from "../api/client";
import { useMembers, useResponse } from "../api/hooks";
import type { ActionProps } from "../components/Action";
import { Confirm } from "../components/Confirm";
import { asSentence } from "../text";

/** The value of the option that switches from the select to a text input. */
const TYPE_ANOTHER = "other";

interface TalosReleases {
  /** The distinct Talos versions that the cluster's machines run. */
  running: string[];
  /**
   * The releases to which the cluster can be upgraded, newest first. Absent until they are read.
   */
  versions?: string[];
  /** Those of `versions` for which Ichor's support is a preview. */
  previews: string[];
  error?: string;
}

/**
 * Reads the Talos releases for a cluster, and reads them again when its running versions change.
 */
export function useTalosReleases(cluster: string): TalosReleases {
  const members = useMembers(cluster);
  const running = [...new Set(members.map((machine) => machine.talosVersion))].filter(Boolean).sort();
  const key = [cluster, ...running].join();
  const { response, error } = useResponse(key, (signal) => api.versions.listTalosVersions({ cluster }, { signal }));
  return { running, versions: response?.versions, previews: response?.previewVersions ?? [], error };
}

interface TalosVersionProps {
  cluster: Cluster;
  value: string;
  choose: (version: string) => void;
}

/**
 * A select of Talos versions. It becomes a text input if the user wants to type a version, or if
 * the Image Factory does not respond.
 */
export function TalosVersion({ cluster, value, choose }: TalosVersionProps): JSX.Element {
  const { running, versions, previews, error } = useTalosReleases(cluster.name);
  const [isTyped, setTyped] = useState(false);
  if (isTyped || error)
    return (
      <TextInput
        label="Version"
        required
        autoFocus={isTyped}
        description={error ? asSentence(error) : `The spec has ${cluster.talosVersion}.`}
        value={value}
        onChange={(event) => choose(event.target.value)}
      />
    );
  const commonVersion = running.length === 1 ? running[0] : undefined;
  const labelOf = (version: string): string => {
    if (version === commonVersion) return `${version} (runs now: installs changed extensions)`;
    const notes = [version === cluster.talosVersion && "in the spec", previews.includes(version) && "preview"].filter(Boolean);
    return notes.length > 0 ? `${version} (${notes.join(", ")})` : version;
  };
  const candidates = [...(versions ?? []), cluster.talosVersion, commonVersion ?? "", value].filter(Boolean);
  const options = [...new Set(candidates)].map((version) => ({ value: version, label: labelOf(version) }));
  return (
    <NativeSelect
      label="Version"
      required
      data={[
        { value: "", label: versions ? "Choose one" : "Asking the Image Factory …" },
        ...options,
        { value: TYPE_ANOTHER, label: "Type another one" },
      ]}
      value={value}
      onChange={(event) => (event.target.value === TYPE_ANOTHER ? setTyped(true) : choose(event.target.value))}
    />
  );
}

/** Returns the action that writes the running versions into the cluster's spec after an upgrade. */
export function saveVersionsAction(cluster: string): ActionProps {
  const children = <Confirm verb="Save" showsYaml call={(confirmation) => api.versions.saveRunningVersions({ cluster, confirmation })} />;
  return { label: "Update spec", title: `Update the spec of ${cluster}`, needs: ["update talosclusters"], children };
}
