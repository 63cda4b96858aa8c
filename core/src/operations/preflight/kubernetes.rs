//! Checks for APIs and settings that a new version of Kubernetes removes. These are only warnings,
//! because the first stages of the upgrade check them again.

use super::{Facts, Finding, Readings, check_reading};
use crate::common::text::listed;
use crate::common::version::Minor;
use crate::operations::kinds::Request;

impl<'a> Facts<'a> {
    /// Returns the version to which Kubernetes is upgraded, and its minor release; `None` for any
    /// other operation.
    pub fn new_kubernetes(&self) -> Option<(&'a str, Minor)> {
        let Request::KubernetesUpgrade(block) = self.request() else {
            return None;
        };
        Some((&block.version, Minor::of(&block.version)?))
    }
}

/// Warns about APIs that are in use, and that the new release removes.
pub(super) fn removed_apis(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    let Some((_, target)) = facts.new_kubernetes() else {
        return Vec::new();
    };
    let question = "whether removed APIs are in use";
    check_reading(&readings.removed_apis, question, |apis| {
        let text = format!(
            "Kubernetes {target} removes APIs that are in use: {}",
            listed(apis)
        );
        Vec::from_iter((!apis.is_empty()).then(|| Finding::warning(text)))
    })
}

/// Warns about images and settings of the Kubernetes components that would pause the upgrade.
pub(super) fn components(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    if facts.new_kubernetes().is_none() || !facts.cluster.is_managed() {
        return Vec::new();
    }
    let question = "whether the configurations have removed settings";
    check_reading(&readings.components, question, |components| {
        let unrendered = (!components.unrendered.is_empty()).then(|| {
            let machines = listed(&components.unrendered);
            Finding::unread(
                question,
                &format!("the configuration of {machines} cannot be rendered"),
            )
        });
        components
            .blockers
            .iter()
            .map(|why| Finding::warning(format!("the upgrade would pause: {why}")))
            .chain(unrendered)
            .collect()
    })
}
