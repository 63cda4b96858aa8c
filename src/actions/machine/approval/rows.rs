//! Shows the details of an approval. The fingerprint is not included [compare-at-the-console].

use super::installation::Installation;
use super::plan::{Approval, describe};
use crate::actions::machine::inspection::role_name;
use crate::actions::text::rows::{self, Row, row, visible};
use crate::actions::text::shell_quoted;
use ichor_core::config::image::{KeepExtensions, LostExtensions};
use ichor_crds::{BootImage, HardwareDisk, MachineNetwork, Taint, TalosMachine};
use kube::ResourceExt as _;
use serde_json::json;

/// The label of the row with the approved addresses.
const NETWORK_LABEL: &str = "network";
/// The label of the row with the host name.
const HOSTNAME_LABEL: &str = "hostname";

/// The machine with its links and disks.
pub fn hardware_rows(machine: &TalosMachine) -> Vec<Row> {
    let address = machine.dial_endpoint().map(visible);
    let address = row("address", address.unwrap_or_else(|| "unknown".to_owned()));
    [vec![rows::machine(machine), address], device_rows(machine)].concat()
}

/// The links and disks of a machine, and the image that it has booted.
pub fn device_rows(machine: &TalosMachine) -> Vec<Row> {
    let status = machine.status.as_ref();
    let hardware = status.and_then(|status| status.hardware.clone());
    let hardware = hardware.unwrap_or_default();
    let links = hardware.links.iter().map(|link| {
        let state = if link.up == Some(true) { "up" } else { "down" };
        format!("{} ({}, {state})", visible(&link.name), visible(&link.mac))
    });
    let mut rows = vec![
        rows::list("links", links),
        Row {
            label: "disks",
            values: hardware.disks.iter().map(disk).collect(),
        },
    ];
    let booted =
        status.filter(|it| it.node_name.is_none() || it.stage.as_deref() == Some("maintenance"));
    let version = booted.and_then(|it| it.talos_version.as_deref());
    rows.extend(
        hardware
            .boot_image
            .as_ref()
            .map(|it| boot_image(it, version)),
    );
    rows
}

/// `/dev/sdb (480 GB, PM883, serial S4YNNE0N), has data: ext4`
fn disk(disk: &HardwareDisk) -> String {
    let name = describe(disk);
    if disk.system == Some(true) {
        format!("{name}, has Talos")
    } else if disk.contents.is_empty() {
        name
    } else {
        format!("{name}, has data: {}", visible(&disk.contents.join(", ")))
    }
}

/// `Talos v1.14.3, metal, Secure Boot, factory.talos.dev, schematic 3765…`
fn boot_image(image: &BootImage, version: Option<&str>) -> Row {
    let version = version.map(|it| format!("Talos {it}"));
    let schematic = image.schematic.as_ref().map(|id| format!("schematic {id}"));
    let parts = [
        version.as_deref(),
        image.platform.as_deref(),
        (image.secure_boot == Some(true)).then_some("Secure Boot"),
        image.factory.as_deref(),
        schematic.as_deref().or(Some("not from an Image Factory")),
    ];
    rows::list("booted", parts.into_iter().flatten().map(visible))
}

impl Approval {
    /// The settings being approved for `machine`, with what patches and storages add to them, and
    /// the extensions that it would lose.
    pub(crate) fn rows_with(
        &self,
        machine: &TalosMachine,
        installation: &Installation,
    ) -> Vec<Row> {
        let mut rows = self.rows();
        if let Installation::ByIchor(additions) = installation
            && !additions.addresses.is_empty()
            && let Some(shown) = rows.iter_mut().find(|shown| shown.label == NETWORK_LABEL)
        {
            let own = self
                .spec
                .network
                .as_ref()
                .filter(|own| !own.addresses.is_empty());
            let own = own.map(|own| format!("{}, and ", network(Some(own))));
            *shown = row(
                NETWORK_LABEL,
                format!(
                    "{}{} from a patch",
                    own.unwrap_or_default(),
                    additions.addresses.join(", ")
                ),
            );
        }
        if let Installation::ByIchor(additions) = installation
            && let Some(hostname) = &additions.hostname
            && let Some(shown) = rows.iter_mut().find(|shown| shown.label == HOSTNAME_LABEL)
        {
            *shown = row(
                HOSTNAME_LABEL,
                format!("{} from a patch", visible(hostname)),
            );
        }
        rows.extend(installation.rows());
        let lost = installation.lost_extensions();
        rows.extend(lost.map(|lost| self.loss_row(machine, lost)));
        rows
    }

    /// Names the extensions that the machine would lose, and says how to keep them.
    fn loss_row(&self, machine: &TalosMachine, lost: &LostExtensions) -> Row {
        let remedy = match &lost.remedy {
            KeepExtensions::SetImage(image) => format!(
                "let an administrator give the machine the image that it has booted, and then approve it:\n{}",
                self.set_image_command(machine, image)
            ),
            KeepExtensions::NameImage => {
                "set spec.install.image of the TalosMachine to an installer that has them, and then approve it".to_owned()
            }
            KeepExtensions::EditPatch => {
                "change the installer image in the patch that sets it, and then approve the machine".to_owned()
            }
        };
        let lacks = if lost.is_certain { "lacks" } else { "may lack" };
        let names = visible(&lost.names.join(", "));
        let text = format!(
            "the installer {lacks} extensions that the machine has booted: {names}. To keep them, {remedy}"
        );
        rows::paragraph("warning", &text)
    }

    /// Returns the command that sets `spec.install.image`. It also sets the disk of this approval,
    /// because `spec.install` requires a disk.
    fn set_image_command(&self, machine: &TalosMachine, image: &str) -> String {
        let mut install = json!(self.spec.install);
        install["image"] = image.into();
        let patch = json!([{"op": "add", "path": "/spec/install", "value": install}]);
        format!(
            "kubectl patch talosmachine {} -n {} --type json -p {}",
            machine.name_any(),
            machine.namespace().unwrap_or_default(),
            shell_quoted(&patch.to_string())
        )
    }

    /// The settings being approved. Other users may have set some of them.
    pub fn rows(&self) -> Vec<Row> {
        let spec = &self.spec;
        let role = spec.role.map_or_default(role_name);
        let cluster = spec.cluster_ref.as_ref();
        let cluster = cluster.map_or("", |cluster| cluster.name.as_str());
        let hostname = spec.hostname.as_deref().map(visible);
        let install = spec.install.as_ref();
        let schematic = install.and_then(|it| it.schematic.as_ref());
        let schematic = schematic.map(|_| "the schematic of the machine");
        let image = install.and_then(|it| it.image.as_deref()).or(schematic);
        let mut rows = vec![
            row("role", format!("{role}, cluster {cluster}")),
            row(
                HOSTNAME_LABEL,
                hostname.unwrap_or_else(|| "chosen by Talos".to_owned()),
            ),
            row(NETWORK_LABEL, network(spec.network.as_ref())),
            row(
                "installer",
                image.map_or_else(|| "default of the cluster".to_owned(), visible),
            ),
        ];
        let name_servers = spec.network.as_ref().and_then(name_servers);
        rows.extend(name_servers.map(|text| row("dns", text)));
        if !spec.labels.is_empty() {
            let labels = spec.labels.iter();
            let labels = labels.map(|(key, value)| visible(&format!("{key}={value}")));
            rows.push(rows::list("labels", labels));
        }
        if !spec.taints.is_empty() {
            rows.push(rows::list("taints", spec.taints.iter().map(taint)));
        }
        rows
    }
}

/// Describes the name servers, unless they come from DHCP.
fn name_servers(network: &MachineNetwork) -> Option<String> {
    if !network.nameservers.is_empty() {
        return Some(visible(&network.nameservers.join(", ")));
    }
    let text =
        "no longer from DHCP. Without --nameservers or a patch, Talos asks public name servers";
    (!network.addresses.is_empty()).then(|| text.to_owned())
}

/// `gpu=true:NoSchedule`
fn taint(taint: &Taint) -> String {
    let value = taint.value.as_ref().map(|value| format!("={value}"));
    let value = value.unwrap_or_default();
    visible(&format!("{}{value}:{}", taint.key, taint.effect))
}

/// `10.5.0.17/24 on 02:00:0a:05:00:17, gateway 10.5.0.1`
fn network(network: Option<&MachineNetwork>) -> String {
    let network = network.cloned().unwrap_or_default();
    let addresses = if network.addresses.is_empty() {
        "DHCP".to_owned()
    } else {
        network.addresses.join(", ")
    };
    let link = network.interface.map(|mac| format!(" on {mac}"));
    let routes = network.routes.iter().map(|route| match &route.network {
        None => format!(", gateway {}", route.gateway),
        Some(network) if route.gateway.is_empty() => format!(", {network} on the link"),
        Some(network) => format!(", {network} through {}", route.gateway),
    });
    let routes: String = routes.collect();
    visible(&format!("{addresses}{}{routes}", link.unwrap_or_default()))
}
