//! Finds the images of the components of Kubernetes after an upgrade, and the settings that would stop them.

use crate::common::version::Minor;
use crate::operations::steps::removed;
use ichor_crds::{MachineRole, TalosMachine};
use ichor_machineconfig::{Component, Config, at_version};
use std::collections::{BTreeMap, BTreeSet};

/// The components of Kubernetes after an upgrade.
#[derive(Clone, Debug, Default)]
pub struct Components {
    /// Their images, each with the names of its machines.
    pub images: BTreeMap<String, Vec<String>>,
    /// Why the upgrade would pause.
    pub blockers: BTreeSet<String>,
    /// The machines whose configuration could not be rendered.
    pub unrendered: Vec<String>,
}

impl Components {
    /// Adds those of a machine with this configuration, for an upgrade to `version` of the release `target`.
    pub fn add(&mut self, machine: &TalosMachine, config: &Config, version: &str, target: Minor) {
        let is_worker = machine.spec.role == Some(MachineRole::Worker);
        let runs = |component: &Component| {
            *component == Component::Kubelet || !(is_worker || component.is_disabled(config))
        };
        for component in Component::ALL.into_iter().filter(runs) {
            let name = component.name();
            if let Some(image) = component.image(config) {
                match at_version(image, version) {
                    Some(new) => self.images.entry(new).or_default().push(machine.label()),
                    None => drop(self.blockers.insert(format!(
                        "the image of {name}, {image}, has a digest, or a tag that is no version"
                    ))),
                }
            }
            let removed = removed::settings(component, config, target).into_iter();
            self.blockers.extend(
                removed.map(|setting| format!("{name} {target} would not start with {setting}")),
            );
        }
    }
}
