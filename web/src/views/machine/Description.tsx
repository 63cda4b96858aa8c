// The facts on a machine's overview: its versions, image, hardware, disks and network links.

import type { JSX } from "react";
import type { Disk, Machine, MachineDetails } from "../../api/client";
import { Facts } from "../../components/Details";
import { formatBytes } from "../../text";

/** Joins the parts with commas, and skips empty ones. */
function joined(...parts: (string | false | undefined)[]): string {
  return parts.filter(Boolean).join(", ");
}

function describeDisk({ path, size: bytes, model, serial, hasTalos, contents }: Disk): string {
  const content = hasTalos ? "has Talos" : contents.length > 0 && `has data: ${contents.join(", ")}`;
  return joined(path, bytes > 0 && formatBytes(bytes, 1000), model, serial && `serial ${serial}`, content);
}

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
    Disks: details.disks.map(describeDisk),
    Links: details.links.map((link) => joined(link.name, link.mac, link.up ? "up" : "down")),
    Labels: details.labels,
    "Unknown settings": details.unknownSettings,
  };
  return <Facts facts={Object.entries(facts).map(([label, values]) => ({ label, values }))} />;
}
