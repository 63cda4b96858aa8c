import { Button, Checkbox, Group, Stack, Text, TextInput } from "@mantine/core";
import { useState, type JSX } from "react";
import { api, type Policies } from "../api/client";
import { useAnswer } from "../api/hooks";
import { Confirm } from "../components/Confirm";
import { Dimmed, Note } from "../components/Page";
import { items, scheduleOf, sentence } from "../text";

interface Edited {
  cluster: string;
  /** The digest of the spec. A form keeps the one that it began with. */
  digest: string;
  done: () => void;
}

export function shortName(extension: string): string {
  return extension.replace(/^siderolabs\//, "");
}

export function ExtensionsForm({ cluster, digest, done, current }: Edited & { current: string[] }): JSX.Element {
  const [base] = useState(digest);
  const [chosen, setChosen] = useState(current);
  const [search, setSearch] = useState("");
  const [typed, setTyped] = useState("");
  const { answer, error } = useAnswer(cluster, (signal) => api.settings.listExtensions({ cluster }, { signal }));
  const descriptions = new Map(answer?.extensions.map((it) => [it.name, it.description]));
  const matches = (name: string): boolean => `${name} ${descriptions.get(name)}`.toLowerCase().includes(search.trim().toLowerCase());
  const shown = [...new Set([...current, ...descriptions.keys()])].filter(matches);
  const names = [...chosen, ...items(typed).map((name) => (name.includes("/") ? name : `siderolabs/${name}`))];
  return (
    <Confirm
      verb="Save"
      done={done}
      call={(confirmation) => api.settings.saveCluster({ cluster, base, extensions: { names }, confirmation })}
    >
      {error ? (
        <>
          <Note tone="waiting">{sentence(error)}</Note>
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
            onChange={(event) => setChosen(event.target.checked ? [...chosen, name] : chosen.filter((it) => it !== name))}
          />
        ))}
        {!answer && !error && <Dimmed>Asking the Image Factory …</Dimmed>}
        {answer && shown.length === 0 && <Dimmed>No extension matches.</Dimmed>}
      </Stack>
    </Confirm>
  );
}

/** Each policy, with its name and what Ichor does under it. */
export const POLICIES = [
  ["upgrades", "Upgrades", "Upgrade the machines when the spec gets other versions or extensions"],
  ["reboots", "Reboots", "Reboot the machines whose new configuration requires it"],
  ["defragments", "Defragmentation", "Defragment etcd when half of its database is unused"],
  ["correctsDrift", "Drift correction", "Undo changes of the configuration that were not made through Ichor"],
] as const;

type Window = Record<"schedule" | "duration" | "timeZone", string>;

export function PoliciesForm({ cluster, digest, done, current }: Edited & { current: Policies }): JSX.Element {
  const [base] = useState(digest);
  const [flags, setFlags] = useState(() => Object.fromEntries(POLICIES.map(([key]) => [key, current[key]])));
  const [windows, setWindows] = useState<Window[]>(current.windows);
  const field = (at: number, key: keyof Window, label: string, width: string): JSX.Element => (
    <TextInput
      label={label}
      flex={`1 1 ${width}`}
      required={key !== "timeZone"}
      placeholder={key === "timeZone" ? "UTC" : undefined}
      value={windows[at]?.[key]}
      onChange={(event) => setWindows(windows.map((it, other) => (other === at ? { ...it, [key]: event.target.value } : it)))}
    />
  );
  const added = { schedule: "0 2 * * sat", duration: "4h", timeZone: Intl.DateTimeFormat().resolvedOptions().timeZone };
  const policies = { ...flags, windows };
  return (
    <Confirm verb="Save" done={done} call={(confirmation) => api.settings.saveCluster({ cluster, base, policies, confirmation })}>
      <Text fw={600} size="sm">
        What Ichor does by itself
      </Text>
      {POLICIES.map(([key, , about]) => (
        <Checkbox key={key} label={about} checked={flags[key]} onChange={(event) => setFlags({ ...flags, [key]: event.target.checked })} />
      ))}
      <div>
        <Text fw={600} size="sm">
          Maintenance windows
        </Text>
        <Dimmed>Upgrades and rolling reboots take machines down only inside a window. Without one, they do so at any time.</Dimmed>
      </div>
      {windows.map((it, at) => (
        <div key={at} role="group" aria-label={`Window ${at + 1}`}>
          <Group align="end" gap="xs">
            {field(at, "schedule", "Schedule (cron)", "9rem")}
            {field(at, "duration", "Duration", "4rem")}
            {field(at, "timeZone", "Time zone", "9rem")}
            <Button variant="default" onClick={() => setWindows(windows.toSpliced(at, 1))}>
              Remove
            </Button>
          </Group>
          <Dimmed>{scheduleOf(it.schedule, it.timeZone)}</Dimmed>
        </div>
      ))}
      <Group>
        <Button variant="default" onClick={() => setWindows([...windows, added])}>
          Add window
        </Button>
      </Group>
    </Confirm>
  );
}
