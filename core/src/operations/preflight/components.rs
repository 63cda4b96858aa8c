//! Finds the images that the Kubernetes components would have after an upgrade, and the settings
//! that would keep them from starting.

use crate::common::version::Minor;
use crate::operations::steps::removed;
use ichor_crds::{MachineRole, TalosMachine};
use ichor_machineconfig::{Component, Config, at_version};
use std::collections::{BTreeMap, BTreeSet};

/// The components of Kubernetes after an upgrade.
#[derive(Clone, Debug, Default)]
pub struct Components {
    /// The new images, each with the names of the machines that would run it.
    pub images: BTreeMap<String, Vec<String>>,
    /// Why the upgrade would pause.
    pub blockers: BTreeSet<String>,
    /// The machines whose configuration could not be rendered.
    pub unrendered: Vec<String>,
}

impl Components {
    /// Adds the components that a machine runs with `config`. `version` is the new version of
    /// Kubernetes, and `target` is its minor release.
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
                    None => {
                        self.blockers.insert(format!(
                        "the image of {name}, {image}, has a digest, or a tag that is no version"
                    ));
                    }
                }
            }
            for setting in removed::settings(component, config, target) {
                self.blockers
                    .insert(format!("{name} {target} would not start with {setting}"));
            }
        }
    }
}
