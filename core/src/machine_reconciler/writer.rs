//! The [`Writer`] trait: how the reconcile of a machine changes objects and machines.

use super::reader::Reader;
use crate::Next;
use crate::machines::{ApplyPlan, BootstrapPlan, ConfigurationPlan, Facts, Report};
use crate::talos::calls::Answer;
use async_trait::async_trait;
use ichor_crds::{TalosMachine, TalosMachineStatus};

/// Writes objects, and sends the calls that change machines.
#[async_trait]
pub trait Writer: Reader {
    /// Stores a status that contains the record of a call, and returns the stored machine. Fails if
    /// the object has changed since `machine` was read.
    async fn store_record(
        &self,
        machine: &TalosMachine,
        record: TalosMachineStatus,
    ) -> anyhow::Result<TalosMachine>;

    /// Writes the statuses of a machine and its cluster, and returns when to reconcile the machine
    /// next.
    async fn store_report(&self, facts: &Facts, report: Report) -> anyhow::Result<Next>;

    /// Writes an Event for each warning of Talos about a configuration.
    async fn publish_warnings(&self, machine: &TalosMachine, warnings: Vec<String>);

    /// Sets the labels and taints on the Node of a running machine. Returns the report to write,
    /// which differs from `report` if that has failed.
    async fn settle_node(&self, facts: &Facts, report: Report) -> Report;

    /// Records and sends the first configuration [at-most-once].
    async fn configure(
        &self,
        facts: &Facts,
        plan: ConfigurationPlan<Self::Maintenance>,
    ) -> anyhow::Result<Next>;

    /// Records and sends the Bootstrap [at-most-once].
    async fn bootstrap(
        &self,
        facts: &Facts,
        plan: BootstrapPlan<Self::Running>,
    ) -> anyhow::Result<Next>;

    /// Applies, tries or stages the configuration of a plan.
    async fn send(&self, plan: &ApplyPlan<Self::Running>) -> Response;

    /// Makes the configuration with this hash permanent, if the machine still runs it. That also replaces
    /// a staged configuration.
    async fn confirm(&self, connection: &Self::Running, hash: &str) -> Answer;

    /// Waits until the process has renewed its lease once more.
    async fn lease_renewed(&self) -> anyhow::Result<()>;
}

/// The response of Talos to a configuration.
#[derive(Debug)]
pub struct Response {
    /// Whether Talos has accepted the configuration.
    pub answer: Answer,
    /// The warnings of Talos, without secrets.
    pub warnings: Vec<String>,
}
