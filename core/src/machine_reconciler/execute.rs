//! Carries out the plan for a machine, unless the stores show that it is outdated.

use super::process::{Process, cluster_of};
use super::report::report;
use super::writer::Writer;
use super::{apply, stored};
use crate::Next;
use crate::common::status::spec_changed;
use crate::machines::change::gate;
use crate::machines::{Facts, Plan};
use crate::operations::holds_configurations;
use kube::ResourceExt as _;

/// Carries out a plan, and returns when to reconcile the machine next.
pub async fn carry_out<W: Writer>(
    process: &W,
    facts: &mut Facts,
    plan: Plan<W::Maintenance, W::Running>,
) -> anyhow::Result<Next> {
    if matches!(plan, Plan::Apply(_) | Plan::Configure(_)) && is_outdated(process, facts) {
        return Ok(Next::After(process.settings().watch));
    }
    match plan {
        Plan::Report(plan) if plan.is_settled => {
            let settled = process.settle_node(facts, *plan).await;
            report(process, facts, settled).await
        }
        Plan::Report(plan) => report(process, facts, *plan).await,
        Plan::Configure(plan) => process.configure(facts, *plan).await,
        Plan::Bootstrap(plan) => process.bootstrap(facts, *plan).await,
        Plan::Apply(_) if is_upgrading(process, facts) => Ok(Next::After(process.settings().watch)),
        Plan::Apply(plan) => Box::pin(apply::apply(process, facts, *plan)).await,
        Plan::Confirm(plan) => Box::pin(apply::confirm(process, facts, *plan)).await,
    }
}

/// Whether the decision became outdated while the machine was read. That happens if the machine or
/// its cluster was edited or deleted, for example to pause it, or if the same change has failed on
/// another machine. Refreshes `facts.others.unsettled` for the latter check.
fn is_outdated(process: &impl Process, facts: &mut Facts) -> bool {
    facts.others.unsettled = stored::unsettled(process, &facts.machine);
    let machine = process.machine(&facts.machine.name_any());
    let cluster = process.cluster(cluster_of(&facts.machine));
    let (Some(machine), Some(cluster), Ok(cluster_before)) = (machine, cluster, &facts.cluster)
    else {
        return true;
    };
    spec_changed(&facts.machine, machine.object())
        || spec_changed(cluster_before, cluster.object())
        || gate::is_held(facts, process.settings())
}

/// Whether an upgrade has begun since the machine was read. The planned configuration was rendered
/// before that, and would undo a step of the upgrade.
fn is_upgrading(process: &impl Process, facts: &Facts) -> bool {
    let cluster = cluster_of(&facts.machine);
    process.operations().iter().any(|operation| {
        operation.spec.cluster_ref.name == cluster && holds_configurations(operation)
    })
}
