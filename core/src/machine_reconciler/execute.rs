//! Carries out the plan for a machine, unless the stores show that it is outdated.

use super::others;
use super::process::{Process, cluster_of};
use super::report::report;
use super::stored::is_upgrading;
use super::writer::Writer;
use super::{apply, join, withdraw};
use crate::Next;
use crate::common::status::spec_changed;
use crate::machines::{Facts, Plan, is_held_by_gate};
use kube::ResourceExt as _;

/// Carries out a plan, and returns when to reconcile the machine next.
pub async fn carry_out<W: Writer>(
    process: &W,
    facts: &mut Facts,
    plan: Plan<W::Maintenance, W::Running>,
) -> anyhow::Result<Next> {
    let is_outdated = match &plan {
        Plan::Apply(_) => is_outdated(process, facts),
        // No rollout orders a first configuration, and it records no parts that others could see.
        Plan::Configure(_) => {
            others::catch_up(process, &facts.machine).await? || is_outdated(process, facts)
        }
        Plan::Withdraw(_) => is_edited(process, facts),
        Plan::Report(_) | Plan::Bootstrap(_) | Plan::Confirm(_) => false,
    };
    if is_outdated {
        return Ok(Next::After(process.settings().watch));
    }
    match plan {
        Plan::Report(plan) if plan.is_settled => {
            let settled = process.settle_node(facts, *plan).await;
            report(process, facts, settled).await
        }
        Plan::Report(plan) => report(process, facts, *plan).await,
        Plan::Configure(plan) => join::configure(process, facts, *plan).await,
        Plan::Bootstrap(plan) => process.bootstrap(facts, *plan).await,
        // An upgrade has begun since the machine was read, and the plan would undo one of its steps.
        Plan::Apply(_) | Plan::Withdraw(_) if is_upgrading(process, &facts.machine) => {
            Ok(Next::After(process.settings().watch))
        }
        Plan::Apply(plan) => Box::pin(apply::apply(process, facts, *plan)).await,
        Plan::Withdraw(plan) => Box::pin(withdraw::withdraw(process, facts, *plan)).await,
        Plan::Confirm(plan) => Box::pin(apply::confirm(process, facts, *plan)).await,
    }
}

/// Whether the decision became outdated while the machine was read. That happens after an edit, or if
/// another machine has claimed the same change, or has failed with it. Refreshes `facts.others`.
fn is_outdated(process: &impl Process, facts: &mut Facts) -> bool {
    others::refresh(process, facts);
    is_edited(process, facts) || is_held_by_gate(facts, process.settings())
}

/// Whether the machine or its cluster was edited or deleted, for example to pause it.
fn is_edited(process: &impl Process, facts: &Facts) -> bool {
    let machine = process.machine(&facts.machine.name_any());
    let cluster = process.cluster(cluster_of(&facts.machine));
    let (Some(machine), Some(cluster), Ok(cluster_before)) = (machine, cluster, &facts.cluster)
    else {
        return true;
    };
    spec_changed(&facts.machine, machine.object()) || spec_changed(cluster_before, cluster.object())
}
