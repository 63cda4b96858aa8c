//! Determines who installs Talos on an approved machine, which patches and storages apply to it, and on which other disks Talos may create
//! volumes [one-certain-disk].

use super::plan::Approval;
use super::plan::describe;
use crate::actions::api::error::bounded;
use crate::actions::config::{ConfigError, read_additions, render};
use crate::actions::text::rows::{Row, list};
use ichor_core::config::claims::patched_addresses;
use ichor_core::config::configuration::{Objects, install_image};
use ichor_core::config::disks::{Disk, may_match};
use ichor_core::config::image::LostExtensions;
use ichor_core::config::patch_text::is_unread;
use ichor_crds::{HardwareDisk, TalosCluster, TalosMachine};
use ichor_machineconfig::{Config, Secrets, network};
use kube::{Api, Client, ResourceExt};

/// How Talos is installed on an approved machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Installation {
    /// Ichor sends a configuration with these additions.
    ByIchor(Additions),
    /// The user configures the machine, because Ichor only watches its cluster.
    ByUser,
}

/// The parts of a configuration that come from patches and storages, and the effect of its installer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Additions {
    /// The names of the patches.
    pub patches: Vec<String>,
    /// The names of the storages.
    pub storages: Vec<String>,
    /// The static addresses that those patches set.
    pub addresses: Vec<String>,
    /// The host name, if a patch sets it.
    pub hostname: Option<String>,
    /// Disks on which Talos may create volumes because of them.
    pub disks: Vec<VolumeDisk>,
    /// The extensions of the booted image that the installer lacks.
    pub lost_extensions: Option<LostExtensions>,
}

/// A disk on which Talos may create volumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeDisk {
    /// The disk.
    pub disk: HardwareDisk,
    /// The names of the volumes.
    pub volumes: Vec<String>,
}

impl Installation {
    /// Reads the cluster of the machine with its patches and storages, with the rights of the user. Fails if the disks for volumes cannot be
    /// determined.
    pub async fn read(
        client: &Client,
        machine: &TalosMachine,
        approval: &Approval,
    ) -> Result<Self, ConfigError> {
        let machine = TalosMachine {
            spec: approval.spec.clone(),
            ..machine.clone()
        };
        let name = machine.spec.cluster_ref.as_ref();
        let name = name.map_or_else(String::new, |cluster| cluster.name.clone());
        let namespace = machine.namespace().unwrap_or_default();
        let clusters: Api<TalosCluster> = Api::namespaced(client.clone(), &namespace);
        let cluster = bounded("reading the cluster", clusters.get_opt(&name)).await?;
        if cluster.as_ref().is_some_and(|it| !it.is_managed()) {
            return Ok(Self::ByUser);
        }
        let (mut patches, storages) = read_additions(client, &machine).await?;
        if patches.is_empty() && storages.is_empty() {
            return Ok(Self::ByIchor(Additions {
                lost_extensions: cluster
                    .and_then(|cluster| LostExtensions::of(&machine, &cluster.spec, None)),
                ..Additions::default()
            }));
        }
        // An approver may not read Secrets.
        let unread = patches.extract_if(.., |it| is_unread(&it.spec));
        let unread =
            unread.map(|it| format!("{} (Secret not read: it may create volumes)", it.name_any()));
        let unread: Vec<_> = unread.collect();
        let objects = Objects {
            cluster: cluster.ok_or(ConfigError::ClusterNotFound(name))?,
            machine,
            patches,
            storages,
        };
        let config = render(&objects, None, None)?;
        objects.refuse_other_disk(&config, &Secrets::placeholders("unknown"))?;
        let patched_image = install_image(&config).filter(|image| {
            let mut patches = objects.patches.iter();
            patches.any(|patch| patch.spec.patch.contains(image))
        });
        Ok(Self::ByIchor(Additions {
            lost_extensions: LostExtensions::of(
                &objects.machine,
                &objects.cluster.spec,
                patched_image,
            ),
            ..Additions::of(&objects, &config, &approval.disk, unread)
        }))
    }

    /// Determines the installation on `disk` of a machine that gets the configuration of these objects. `unread` describes other patches.
    pub fn of(
        objects: &Objects,
        disk: &HardwareDisk,
        unread: Vec<String>,
    ) -> Result<Self, ConfigError> {
        let config = render(objects, None, None)?;
        Ok(Self::ByIchor(Additions::of(objects, &config, disk, unread)))
    }

    /// The extensions that the machine has booted, and that its installer lacks.
    pub(crate) fn lost_extensions(&self) -> Option<&LostExtensions> {
        match self {
            Self::ByIchor(additions) => additions.lost_extensions.as_ref(),
            Self::ByUser => None,
        }
    }

    /// Describes what happens to the disks. Talos is installed on `disk`.
    pub(crate) fn describe(&self, disk: &HardwareDisk) -> String {
        let name = describe(disk);
        let volumes = match self {
            Self::ByIchor(additions) => &additions.disks,
            Self::ByUser => {
                return format!(
                    "Ichor did not create this cluster, so it does not configure its machines. After the approval, install Talos on {name}: talosctl apply-config --insecure -n ADDRESS --file FILE"
                );
            }
        };
        let line = |it: &VolumeDisk| format!("  {}: {}", describe(&it.disk), it.volumes.join(", "));
        let mut lines: Vec<_> = volumes.iter().map(line).collect();
        if !lines.is_empty() {
            let text = "Talos may create volumes on these disks. It keeps the data that it recognizes, and destroys everything else:";
            lines.insert(0, text.to_owned());
        }
        lines.push(if disk.system == Some(true) {
            format!("Talos is already installed on {name}, and is not installed again.")
        } else {
            format!("Talos will be installed on {name}. Everything on it will be lost.")
        });
        lines.join("\n")
    }

    /// The patches and storages that apply to the machine.
    pub fn rows(&self) -> Vec<Row> {
        let Self::ByIchor(additions) = self else {
            return Vec::new();
        };
        let all = [
            ("patches", &additions.patches),
            ("storages", &additions.storages),
        ];
        let all = all.into_iter().filter(|(_, names)| !names.is_empty());
        all.map(|(label, names)| list(label, names.iter().cloned()))
            .collect()
    }
}

impl Additions {
    /// Finds the additions in `config`, which was rendered from `objects`.
    fn of(objects: &Objects, config: &Config, disk: &HardwareDisk, unread: Vec<String>) -> Self {
        let addresses = patched_addresses(&objects.machine, config).into_iter();
        Self {
            addresses: addresses
                .map(|address| objects.concealed().message(&address.to_string()))
                .collect(),
            hostname: network::hostname(config)
                .filter(|name| objects.machine.spec.hostname.as_deref() != Some(name))
                .map(|name| objects.concealed().message(name)),
            patches: [names(&objects.patches), unread].concat(),
            storages: names(&objects.storages),
            disks: volume_disks(config, &objects.machine, disk),
            lost_extensions: None,
        }
    }
}

fn names(objects: &[impl ResourceExt]) -> Vec<String> {
    objects.iter().map(ResourceExt::name_any).collect()
}

/// Returns the disks on which Talos may create volumes, without the one on which it is installed.
fn volume_disks(
    config: &Config,
    machine: &TalosMachine,
    installed: &HardwareDisk,
) -> Vec<VolumeDisk> {
    let volumes = volumes(config);
    let others = disks(machine).iter();
    let others = others.filter(|disk| disk.path != installed.path && disk.readonly != Some(true));
    let used = others.map(|hardware| {
        let disk = Disk::from(hardware);
        let volumes = volumes.iter();
        let volumes = volumes.filter(|(_, selector)| may_match(selector, &disk));
        VolumeDisk {
            disk: hardware.clone(),
            volumes: volumes.map(|(name, _)| name.clone()).collect(),
        }
    });
    used.filter(|it| !it.volumes.is_empty()).collect()
}

/// Returns the disks that Ichor has seen in the machine.
pub(super) fn disks(machine: &TalosMachine) -> &[HardwareDisk] {
    let status = machine.status.as_ref();
    let hardware = status.and_then(|status| status.hardware.as_ref());
    let disks = hardware.map(|hardware| hardware.disks.as_slice());
    disks.unwrap_or_default()
}

/// Returns the names of the volumes in a configuration with their disk selectors: those of users, and those of Talos that are not on the system
/// disk.
fn volumes(config: &Config) -> Vec<(String, String)> {
    let documents = config.documents().iter();
    let documents = documents.filter(|it| it.kind() != "UnattendedInstallConfig");
    let own = documents.clone().filter_map(|document| {
        let provisioning = document.value().get("provisioning")?;
        // Volume groups and arrays consist of other volumes.
        let selectors = ["diskSelector", "volumeSelector"];
        let mut selectors = selectors.iter().filter_map(|key| provisioning.get(key));
        let selector = selectors.next()?.get("match")?.as_str()?;
        let name = document.name().unwrap_or(document.kind());
        Some((name.to_owned(), selector.to_owned()))
    });
    let disks = documents.filter_map(|it| it.value().pointer("/machine/disks")?.as_array());
    // The path may refer to a different disk after the next boot. It is not a selector, so it is treated as matching every disk.
    let paths = disks.flatten().filter_map(|disk| disk["device"].as_str());
    own.chain(paths.map(|path| (path.to_owned(), path.to_owned())))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn disk(path: &str, transport: &str) -> HardwareDisk {
        let disk = json!({"path": path, "transport": transport, "size": 480_000_000_000_i64});
        serde_json::from_value(disk).expect("a disk")
    }

    fn used(config: &str) -> Vec<String> {
        let disks = [
            disk("/dev/sda", "sata"),
            disk("/dev/sdb", "sata"),
            disk("/dev/nvme0n1", "nvme"),
        ];
        let machine = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": "a"},
            "spec": {"approval": "Approved", "identity": {"uuid": "a"}}, "status": {"hardware": {"disks": disks}},
        });
        let machine = serde_json::from_value(machine).expect("a machine");
        let config = Config::parse(config).expect("a configuration");
        let used = volume_disks(&config, &machine, &disks[0]);
        let used = used.iter();
        used.map(|it| format!("{}: {}", it.disk.path, it.volumes.join(", ")))
            .collect()
    }

    #[test]
    fn volumes_may_be_on_other_disks() {
        let volume = |kind: &str, name: &str, selector: &str| {
            format!(
                "---\napiVersion: v1alpha1\nkind: {kind}\nname: {name}\nprovisioning:\n  diskSelector:\n    match: {selector}\n"
            )
        };
        let main = "machine: {type: worker}\n".to_owned();
        let install = "---\napiVersion: v1alpha1\nkind: UnattendedInstallConfig\nprovisioning: {diskSelector: {match: disk.rotational}}\n";
        for (documents, want) in [
            (String::new(), vec![]),
            (install.to_owned(), vec![]),
            (volume("UserVolumeConfig", "data", "system_disk"), vec![]),
            (
                volume("UserVolumeConfig", "data", "disk.transport == 'nvme'")
                    + &volume("VolumeConfig", "EPHEMERAL", "\"!system_disk\""),
                vec!["/dev/sdb: EPHEMERAL", "/dev/nvme0n1: data, EPHEMERAL"],
            ),
        ] {
            assert_eq!(used(&(main.clone() + &documents)), want, "{documents}");
        }
        let disks = "machine: {disks: [{device: /dev/sdb, partitions: [{mountpoint: /var/x}]}]}";
        let want = ["/dev/sdb: /dev/sdb", "/dev/nvme0n1: /dev/sdb"];
        assert_eq!(used(disks), want);
    }

    #[test]
    fn a_person_sees_the_additions_and_every_disk_that_may_be_written() {
        let system = HardwareDisk {
            system: Some(true),
            ..disk("/dev/sda", "sata")
        };
        let volumes = vec![VolumeDisk {
            disk: disk("/dev/sdb", "sata"),
            volumes: vec!["data".to_owned(), "cache".to_owned()],
        }];
        let none = Installation::ByIchor(Additions::default());
        let some = Installation::ByIchor(Additions {
            addresses: Vec::new(),
            hostname: None,
            patches: vec!["registry".to_owned(), "sysctls".to_owned()],
            storages: vec!["fast".to_owned()],
            disks: volumes,
            lost_extensions: None,
        });
        let rows = [none.rows(), some.rows()].concat();
        let lines: Vec<_> = rows.iter().flat_map(Row::lines).collect();
        let want = ["  patches     registry, sysctls", "  storages    fast"];
        assert_eq!(lines, want);
        for (installation, disk, want) in [
            (
                &none,
                disk("/dev/sda", "sata"),
                "Talos will be installed on /dev/sda (480 GB). Everything on it will be lost.",
            ),
            (
                &none,
                system,
                "Talos is already installed on /dev/sda (480 GB), and is not installed again.",
            ),
            (
                &some,
                disk("/dev/sda", "sata"),
                "everything else:\n  /dev/sdb (480 GB): data, cache\nTalos will be installed on /dev/sda",
            ),
            (
                &Installation::ByUser,
                disk("/dev/sda", "sata"),
                "install Talos on /dev/sda (480 GB): talosctl apply-config --insecure",
            ),
        ] {
            let text = installation.describe(&disk);
            assert!(text.contains(want), "{want}: {text}");
        }
    }
}
