//! Checks the new CAs before a rotation changes any machine.
//!
//! The step runs once for the whole cluster. If the control plane already uses a new CA, as after
//! `talosctl rotate-ca`, the step records that in the status of the cluster.

use super::{parse_trust, require_unique_cas};
use crate::config::configuration::Rendered;
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Contact, NewCas, Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::Task;
use crate::talos::calls::Cause;
use async_trait::async_trait;
use ichor_crds::CaRotation;
use ichor_crds::conditions::operation::ROTATING;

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
        let configuration = contact.required()?.configuration().await?;
        Ok(Facts { cas, configuration })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts) -> Decision<F> {
        let mut taken_over = Vec::new();
        for wanted in facts.cas.wanted_rotations() {
            let (_, trust) = parse_trust(facts.configuration.as_ref(), wanted.ca)?;
            let record = wanted.check(&trust).map_err(StepError::Fail)?;
            taken_over.extend(record.map(|record| (wanted.ca, record)));
        }
        Ok(facts.cas.store_records(taken_over, task.finished(None)))
    }
}
