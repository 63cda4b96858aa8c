//! Checks the new CAs before a rotation changes any machine.
//!
//! The step runs on one control plane, and for the CA of etcd on each. If the control plane already
//! uses a new CA, as after `talosctl rotate-ca`, the step records that in the status of the cluster.

use super::{parse_trust, require_unique_cas};
use crate::MachineExt as _;
use crate::cluster::etcd::Etcd;
use crate::config::configuration::Rendered;
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Contact, NewCas, Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::Task;
use crate::talos::calls::Cause;
use async_trait::async_trait;
use ichor_crds::conditions::operation::ROTATING;
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_crds::{CaRotation, ClusterCa};

/// Compares the new CAs with those that one control plane uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckCas {
    /// The CAs to rotate.
    pub rotation: CaRotation,
}

pub struct Facts {
    cas: NewCas,
    /// The configuration that the control plane runs.
    configuration: Option<Rendered>,
    /// The members of etcd, if its CA is rotated.
    etcd: Option<Etcd>,
}

#[async_trait]
impl PlainStep for CheckCas {
    type Facts<F: Proof> = Facts;

    fn declaration(&self) -> Declaration {
        Declaration::new("checking the new CAs", ROTATING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let keychain = reader.cluster()?.keychain(&self.rotation).await?;
        require_unique_cas(&*keychain).await?;
        let cas = keychain.new_cas().clone();
        // Try credentials from the new CAs first. After `talosctl rotate-ca`, the machine accepts
        // only the new CA, and the Secret of the last rotation may be gone. If the machine responds
        // but the connection fails, fall back to the current credentials.
        let trusting_both = cas.records_with(
            cas.wanted_rotations()
                .map(|wanted| (wanted.ca, wanted.trusting_both_cas())),
        );
        let new_credentials = keychain.credentials(trusting_both).await?;
        let current_credentials;
        let contact = match new_credentials.connect(task).await? {
            Contact::Failed(failure) if failure.cause != Cause::Unreachable => {
                current_credentials = keychain.credentials(cas.records_with([])).await?;
                current_credentials.connect(task).await?
            }
            contact => contact,
        };
        let connection = contact.required()?;
        let etcd = if self.rotation.etcd == Some(true) {
            connection.etcd().await?
        } else {
            None
        };
        Ok(Facts {
            configuration: connection.configuration().await?,
            cas,
            etcd,
        })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts) -> Decision<F> {
        let mut taken_over = Vec::new();
        for wanted in facts.cas.wanted_rotations() {
            let (_, trust) = parse_trust(facts.configuration.as_ref(), wanted.ca)?;
            let record = wanted.check(&trust).map_err(StepError::Fail)?;
            if let Some(record) = record {
                taken_over.push((wanted.ca, record));
            } else if wanted.continued_rotation().is_none() {
                facts.cas.require_allowed(wanted.ca, &self.rotation)?;
                if wanted.ca == ClusterCa::Etcd {
                    require_managed_members(&facts)?;
                }
            }
        }
        Ok(facts.cas.store_records(taken_over, task.finished(None)))
    }
}

/// Fails if etcd has a member that would get no pass. The others would lock it out.
fn require_managed_members(facts: &Facts) -> Result<(), StepError> {
    let members = facts.etcd.as_ref().map_or(0, |etcd| etcd.members.len());
    if members == 0 {
        return Err(StepError::wait(NOT_READY, "etcd does not list its members"));
    }
    let machines = facts.cas.machines.iter();
    let managed = machines
        .filter(|machine| machine.is_control_plane())
        .count();
    if members > managed {
        return Err(StepError::Fail(format!(
            "etcd has {members} members, but only {managed} approved control planes would get its new CA. Adopt or remove the others first"
        )));
    }
    Ok(())
}
