//! The steps that rotate the CAs of a cluster, and their shared helpers [rotate-in-passes].
//!
//! A CA is rotated in three passes over all machines: they accept the new CA, then issue from it,
//! and then drop the old CA. The record of a CA is its entry in `status.rotatedCAs` of the
//! TalosCluster, which says what pass the rotation has reached.

mod check_cas;
mod finish_rotation;
mod pass;
mod restart_pods;
#[cfg(test)]
mod tests;

pub use check_cas::CheckCas;
pub use finish_rotation::FinishRotation;
pub use pass::Pass;
pub use restart_pods::RestartPods;

use super::action::Action;
use super::error::StepError;
use super::reader::{Keychain, NewCas};
use super::task::{Progress, Task};
use crate::common::time::elapsed;
use crate::config::configuration::Rendered;
use crate::config::rotation::Wanted;
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_crds::{ClusterCa, RotatedCa, RotatedCas, RotationPass};
use ichor_machineconfig::{Config, Trust};
use k8s_openapi::jiff::Timestamp;

impl NewCas {
    /// Returns the requested rotation of each CA.
    fn wanted_rotations(&self) -> impl Iterator<Item = Wanted<'_>> {
        self.cas.iter().map(|new| Wanted {
            ca: new.ca,
            certificate: &new.certificate,
            secret: &self.secret,
            in_bundle: &new.in_bundle,
            last: self.cluster.rotated_cas().get(new.ca),
        })
    }

    /// Returns the record that the cluster's status must have for `ca` during `pass`. With `None`,
    /// returns the record for the end of the rotation.
    fn record_for_pass(
        &self,
        ca: ClusterCa,
        pass: Option<RotationPass>,
    ) -> Result<RotatedCa, StepError> {
        let wanted = self
            .wanted_rotations()
            .find(|wanted| wanted.ca == ca)
            .ok_or_else(|| StepError::Fail(format!("the operation does not rotate the {ca}")))?;
        wanted.at(pass).map_err(StepError::Fail)
    }

    /// Returns the rotation records from the cluster's status, in which `records` replace those of
    /// the same CA.
    fn records_with(
        &self,
        records: impl IntoIterator<Item = (ClusterCa, RotatedCa)>,
    ) -> RotatedCas {
        let mut rotated = self.cluster.rotated_cas().clone();
        for (ca, record) in records {
            rotated.set(ca, record);
        }
        rotated
    }

    /// Returns the action that writes `records` into the cluster's status, and then stores
    /// `progress`. If the status already has the records, the action only stores `progress`.
    fn store_records<F>(
        self,
        records: Vec<(ClusterCa, RotatedCa)>,
        progress: Progress<F>,
    ) -> Action<F> {
        let rotated = self.records_with(records);
        if rotated == *self.cluster.rotated_cas() {
            return progress.into();
        }
        Action::RecordCas {
            cluster: Box::new(self.cluster),
            rotated: Box::new(rotated),
            progress: Box::new(progress),
        }
    }
}

/// Fails if another cluster has one of the new CAs. A CA must be unique, because it decides to
/// which cluster a machine belongs [ca-decides].
async fn require_unique_cas<F>(keychain: &dyn Keychain<F>) -> Result<(), StepError> {
    let Some((ca, other)) = keychain.shared_ca().await? else {
        return Ok(());
    };
    let secret = &keychain.new_cas().secret;
    Err(StepError::Fail(format!(
        "Secret {secret} has the {ca} of cluster {other}; use a new one"
    )))
}

/// Parses a machine's configuration, and returns it with the certificates that it has for `ca`.
fn parse_trust(
    configuration: Option<&Rendered>,
    ca: ClusterCa,
) -> Result<(Config, Trust), StepError> {
    let config = configuration.and_then(|rendered| Config::parse(rendered.text()).ok());
    let trust = config.as_ref().and_then(|config| config.trust(ca));
    config.zip(trust).ok_or_else(|| {
        let text =
            format!("Ichor cannot read the {ca} in the configuration that the machine returned");
        StepError::wait(NOT_READY, text)
    })
}

/// Returns when the task has started; `None` until the start is stored.
fn started_at(task: &Task) -> Option<Timestamp> {
    task.entry.started_at.as_ref().map(|time| time.0)
}

/// Whether the attempt has lasted for `limits.overdue`. Unlike `task.waited`, this time does not
/// start again when a request is repeated.
fn is_overdue(task: &Task) -> bool {
    started_at(task).is_some_and(|start| elapsed(start, task.now) >= task.limits.overdue)
}
