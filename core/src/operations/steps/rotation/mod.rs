//! The steps that rotate the CAs of a cluster, and their shared helpers [rotate-in-passes].
//!
//! A CA is rotated in three passes over all machines: they accept the new CA, then issue from it,
//! and then drop the old CA. The record of a CA is its entry in `status.rotatedCAs` of the
//! TalosCluster, which says what pass the rotation has reached.

mod check_cas;
mod checks;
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
use crate::cluster::authorities;
use crate::common::time::elapsed;
use crate::config::configuration::Rendered;
use crate::config::rotation::Wanted;
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_crds::{CaRotation, ClusterCa, RotatedCa, RotatedCas, RotationPass};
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

    /// Fails if the rotation of `ca` has yet to begin, and may not: the Talos of a machine cannot use the
    /// new CA [cas-fit-talos], or its key is weaker by mistake [never-weaken-a-ca].
    fn require_allowed(&self, ca: ClusterCa, request: &CaRotation) -> Result<(), StepError> {
        let mut all = self.cas.iter().zip(self.wanted_rotations());
        let beginning =
            all.find(|(new, wanted)| new.ca == ca && wanted.continued_rotation().is_none());
        let Some((new, _)) = beginning else {
            return Ok(());
        };
        if new.is_weaker && request.allow_weaker != Some(true) {
            return Err(StepError::Fail(format!(
                "the {ca} in Secret {} has a weaker key than the current one. Use a key of the same kind, or create the operation again with allowWeaker: true",
                self.secret
            )));
        }
        let refusal = authorities::rotation_refusal(ca, new.is_post_quantum, &self.machines);
        refusal.map_or(Ok(()), |why| Err(StepError::Fail(why)))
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
    if ca == ClusterCa::Etcd
        && config
            .as_ref()
            .is_some_and(|config| !config.has_etcd_ca_document())
    {
        return Err(StepError::fail(
            "the machine has no EtcdCAConfig, so its etcd cannot accept a second CA. Cancel the operation, and move the cluster to contract v1.15 with ichor config migrate",
        ));
    }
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
