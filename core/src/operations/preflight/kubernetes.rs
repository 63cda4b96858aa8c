//! Checks what a new version of Kubernetes removes. The first stages of the upgrade check it again.

use super::{Facts, Finding, Readings, judge};
use crate::operations::kinds::Request;
use crate::operations::steps::removed;
use crate::support::text::listed;
use crate::support::version::Minor;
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

impl<'a> Facts<'a> {
    /// Returns the version and the release to which Kubernetes is upgraded.
    pub fn new_kubernetes(&self) -> Option<(&'a str, Minor)> {
        let Request::KubernetesUpgrade(block) = self.request() else {
            return None;
        };
        Some((&block.version, Minor::of(&block.version)?))
    }
}

pub(super) fn removed_apis(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let Some((_, target)) = facts.new_kubernetes() else {
        return Vec::new();
    };
    let question = "whether removed APIs are in use";
    judge(&readings.removed_apis, question, |apis| {
        let text = format!(
            "Kubernetes {target} removes APIs that are in use: {}",
            listed(apis)
        );
        Vec::from_iter((!apis.is_empty()).then(|| Finding::warning(text)))
    })
}

pub(super) fn components(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    if facts.new_kubernetes().is_none() || !facts.cluster.is_managed() {
        return Vec::new();
    }
    let question = "whether the configurations have removed settings";
    judge(&readings.components, question, |components| {
        let unrendered = (!components.unrendered.is_empty()).then(|| {
            let machines = listed(&components.unrendered);
            Finding::unread(
                question,
                &format!("the configuration of {machines} cannot be rendered"),
            )
        });
        let blockers = components.blockers.iter();
        blockers
            .map(|why| Finding::warning(format!("the upgrade would pause: {why}")))
            .chain(unrendered)
            .collect()
    })
}
