import type { JSX } from "react";
import type { Disk, Machine, MachineDetails } from "../../api/client";
import { Facts } from "../../components/Details";
import { size } from "../../text";

function joined(...parts: (string | false | undefined)[]): string {
  return parts.filter(Boolean).join(", ");
}

function disk({ path, size: bytes, model, serial, hasTalos, contents }: Disk): string {
  const content = hasTalos ? "has Talos" : contents.length > 0 && `has data: ${contents.join(", ")}`;
  return joined(path, bytes > 0 && size(bytes, 1000), model, serial && `serial ${serial}`, content);
}

/** What a machine is, and what it runs. */
export function Description({ machine, details }: { machine: Machine; details: MachineDetails }): JSX.Element {
  const { image } = details;
  const extensions = image?.extensions.length === 0 ? ["None"] : (image?.extensions ?? []);
  const facts: Record<string, string[]> = {
    Address: [machine.address],
    Talos: [joined(machine.talosVersion, image?.platform, image?.secureBoot && "Secure Boot")],
    Kubernetes: [machine.kubernetesVersion],
    "On hold": [details.upgradeHold],
    Extensions: extensions,
    Overlay: [image?.overlay ?? ""],
    Kernel: image?.kernelArguments ?? [],
    Schematic: [image?.schematic ?? ""],
    Hardware: [joined(`${details.manufacturer} ${details.product}`.trim(), details.serial && `serial ${details.serial}`)],
    UUID: [machine.name],
    Disks: details.disks.map(disk),
    Links: details.links.map((it) => joined(it.name, it.mac, it.up ? "up" : "down")),
    Labels: details.labels,
    "Unknown settings": details.unknownSettings,
  };
  return <Facts facts={Object.entries(facts).map(([label, values]) => ({ label, values }))} />;
}
