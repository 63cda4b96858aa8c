// The forms that edit a cluster's system extensions, policies and maintenance windows.

import { Button, Checkbox, Group, Stack, Text, TextInput } from "@mantine/core";
import { useState, type JSX } from "react";
import { api, type Policies } from "../api/client";
import { useResponse } from "../api/hooks";
import { Confirm } from "../components/Confirm";
import { Dimmed, Note } from "../components/Page";
import { asSentence, formatSchedule, splitList } from "../text";

interface EditProps {
  cluster: string;
  /**
   * The digest of the cluster's spec. A form saves with the digest that it had when it opened, so
   * that the server can detect a concurrent edit.
   */
  digest: string;
  /** Called after the change has been saved. */
  done: () => void;
}

/** Removes the prefix `siderolabs/` from the name of an official extension. */
export function shortName(extension: string): string {
  return extension.replace(/^siderolabs\//, "");
}

function fullName(extension: string): string {
  return extension.includes("/") ? extension : `siderolabs/${extension}`;
}

/**
 * Lets the user tick extensions in the Image Factory's list. If that list cannot be read, the user
 * types their names instead.
 */
export function ExtensionsForm({ cluster, digest, done, current }: EditProps & { current: string[] }): JSX.Element {
  const [base] = useState(digest);
  const [chosen, setChosen] = useState(current);
  const [search, setSearch] = useState("");
  const [typed, setTyped] = useState("");
  const { response, error } = useResponse(cluster, (signal) => api.settings.listExtensions({ cluster }, { signal }));
  const descriptions = new Map(response?.extensions.map((extension) => [extension.name, extension.description]));
  const term = search.trim().toLowerCase();
  const matchesSearch = (name: string): boolean => `${name} ${descriptions.get(name)}`.toLowerCase().includes(term);
  const shown = [...new Set([...current, ...descriptions.keys()])].filter(matchesSearch);
  const names = [...chosen, ...splitList(typed).map(fullName)];
  const toggle = (name: string, isChecked: boolean): void =>
    setChosen(isChecked ? [...chosen, name] : chosen.filter((other) => other !== name));
  return (
    <Confirm
      verb="Save"
      done={done}
      call={(confirmation) => api.settings.saveCluster({ cluster, base, extensions: { names }, confirmation })}
    >
      {error ? (
        <>
          <Note tone="waiting">{asSentence(error)}</Note>
          <TextInput label="Extensions to add" placeholder="iscsi-tools" value={typed} onChange={(event) => setTyped(event.target.value)} />
        </>
      ) : (
        <TextInput
          type="search"
          aria-label="Search"
          placeholder="Search"
          value={search}
          onChange={(event) => setSearch(event.target.value)}
        />
      )}
      <Stack gap="xs" className="choices">
        {shown.map((name) => (
          <Checkbox
            key={name}
            label={shortName(name)}
            description={descriptions.get(name)}
            checked={chosen.includes(name)}
            onChange={(event) => toggle(name, event.target.checked)}
          />
        ))}
        {!response && !error && <Dimmed>Asking the Image Factory …</Dimmed>}
        {response && shown.length === 0 && <Dimmed>No extension matches.</Dimmed>}
      </Stack>
    </Confirm>
  );
}

/** The policies of a cluster. `key` is the policy's field in the API. */
export const POLICIES = [
  { key: "upgrades", label: "Upgrades", description: "Upgrade the machines when the spec gets other versions or extensions" },
  { key: "reboots", label: "Reboots", description: "Reboot the machines whose new configuration requires it" },
  { key: "defragments", label: "Defragmentation", description: "Defragment etcd when half of its database is unused" },
  { key: "correctsDrift", label: "Drift correction", description: "Undo changes of the configuration that were not made through Ichor" },
] as const;

type MaintenanceWindow = Record<"schedule" | "duration" | "timeZone", string>;

export function PoliciesForm({ cluster, digest, done, current }: EditProps & { current: Policies }): JSX.Element {
  const [base] = useState(digest);
  const [flags, setFlags] = useState(() => Object.fromEntries(POLICIES.map(({ key }) => [key, current[key]])));
  const [windows, setWindows] = useState<MaintenanceWindow[]>(current.windows);
  const editWindow = (editedIndex: number, key: keyof MaintenanceWindow, value: string): void =>
    setWindows(windows.map((window, index) => (index === editedIndex ? { ...window, [key]: value } : window)));
  const windowField = (index: number, key: keyof MaintenanceWindow, label: string, width: string): JSX.Element => (
    <TextInput
      label={label}
      flex={`1 1 ${width}`}
      required={key !== "timeZone"}
      placeholder={key === "timeZone" ? "UTC" : undefined}
      value={windows[index]?.[key]}
      onChange={(event) => editWindow(index, key, event.target.value)}
    />
  );
  const newWindow = { schedule: "0 2 * * sat", duration: "4h", timeZone: Intl.DateTimeFormat().resolvedOptions().timeZone };
  const policies = { ...flags, windows };
  return (
    <Confirm verb="Save" done={done} call={(confirmation) => api.settings.saveCluster({ cluster, base, policies, confirmation })}>
      <Text fw={600} size="sm">
        What Ichor does by itself
      </Text>
      {POLICIES.map(({ key, description }) => (
        <Checkbox
          key={key}
          label={description}
          checked={flags[key]}
          onChange={(event) => setFlags({ ...flags, [key]: event.target.checked })}
        />
      ))}
      <div>
        <Text fw={600} size="sm">
          Maintenance windows
        </Text>
        <Dimmed>Upgrades and rolling reboots take machines down only inside a window. Without one, they do so at any time.</Dimmed>
      </div>
      {windows.map(({ schedule, timeZone }, index) => (
        <div key={index} role="group" aria-label={`Window ${index + 1}`}>
          <Group align="end" gap="xs">
            {windowField(index, "schedule", "Schedule (cron)", "9rem")}
            {windowField(index, "duration", "Duration", "4rem")}
            {windowField(index, "timeZone", "Time zone", "9rem")}
            <Button variant="default" onClick={() => setWindows(windows.toSpliced(index, 1))}>
              Remove
            </Button>
          </Group>
          <Dimmed>{formatSchedule(schedule, timeZone)}</Dimmed>
        </div>
      ))}
      <Group>
        <Button variant="default" onClick={() => setWindows([...windows, newWindow])}>
          Add window
        </Button>
      </Group>
    </Confirm>
  );
}
