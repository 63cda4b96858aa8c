//! Turns the facts about a machine into one plan.

use crate::machines::change::tries;
use crate::machines::facts::{Facts, Reading};
use crate::machines::hold::Hold;
use crate::machines::joining::record::{BootstrapPlan, ConfigurationPlan};
use crate::machines::status::report::{Report, report};
use crate::machines::upkeep::{
    self, ApplyPlan, Change, ConfirmPlan, WithdrawalPlan, confirmation, delivery,
};
use crate::machines::{Comparison, FirstRender, Settings, rules};
use crate::talos::health::Etcd;
use ichor_crds::conditions::machine::CURRENT_CONFIG_UNAVAILABLE;

/// The connection on which a machine was read. It also carries the next call to the machine [same-connection].
#[derive(Debug)]
pub enum Connection<M, C> {
    /// The machine could not be read.
    Nothing,
    /// To a machine in maintenance mode that has the approved certificate.
    Maintenance(M),
    /// To a machine that runs a configuration of its cluster.
    Running(C),
}

/// The action to take for a machine.
#[derive(Debug)]
pub enum Plan<M, C> {
    /// Write the status.
    Report(Box<Report>),
    /// Record the first configuration, then send it.
    Configure(Box<ConfigurationPlan<M>>),
    /// Record the Bootstrap of the cluster, then send it.
    Bootstrap(Box<BootstrapPlan<C>>),
    /// Send a changed configuration, then write the status.
    Apply(Box<ApplyPlan<C>>),
    /// Make the running configuration permanent, then write the status.
    Confirm(Box<ConfirmPlan<C>>),
    /// Record a withdrawal, then replace the staged configuration with the running one.
    Withdraw(Box<WithdrawalPlan<C>>),
}

/// Decides the next action for a machine.
pub fn decide<M, C>(
    facts: &Facts,
    connection: Connection<M, C>,
    settings: &Settings,
) -> Plan<M, C> {
    if tries::is_open(facts) {
        let confirmed = match connection {
            Connection::Running(to) => confirmation::confirm(facts, to, settings),
            Connection::Maintenance(_) | Connection::Nothing => None,
        };
        return match confirmed {
            Some(plan) => Plan::Confirm(Box::new(plan)),
            None => Plan::Report(Box::new(confirmation::report_open_try(facts, settings))),
        };
    }
    if let Some(hold) = rules::hold(facts, settings) {
        let mut report = report(facts, Some(&hold), false, settings);
        delivery::respond_to_hold(&mut report.status, facts, &hold, settings);
        return Plan::Report(Box::new(report));
    }
    match (connection, &facts.reading, &facts.objects.first) {
        (
            Connection::Maintenance(to),
            Reading::Maintenance(seen),
            FirstRender::Rendered(configuration),
        ) => Plan::Configure(Box::new(ConfigurationPlan::new(
            to,
            configuration.clone(),
            facts.machine.clone(),
            seen.boot().to_owned(),
            facts.now,
        ))),
        (Connection::Running(to), Reading::Running(seen), _) => {
            let health = rules::health(facts, settings);
            match &facts.cluster {
                Ok(cluster) if seen.health.etcd == Etcd::Absent && health.is_none() => {
                    Plan::Bootstrap(Box::new(BootstrapPlan::new(to, cluster.clone(), facts)))
                }
                _ => upkeep::decide(facts, to, health.as_ref(), settings).into(),
            }
        }
        _ => {
            let text = "the machine was not read";
            let hold = Hold::time(CURRENT_CONFIG_UNAVAILABLE, text, settings.recheck);
            Plan::Report(Box::new(report(facts, Some(&hold), false, settings)))
        }
    }
}

impl<M, C> Plan<M, C> {
    /// Whether the machine needs nothing but its turn.
    pub(crate) fn wants_turn(&self, facts: &Facts) -> bool {
        let waits = facts
            .upkeep
            .iter()
            .any(|upkeep| matches!(upkeep.comparison, Comparison::Waits(_)));
        waits || matches!(self, Self::Apply(plan) if plan.turn.is_some())
    }
}

impl<M, C> From<Change<C>> for Plan<M, C> {
    fn from(change: Change<C>) -> Self {
        match change {
            Change::None(report) => Self::Report(report),
            Change::Apply(plan) => Self::Apply(plan),
            Change::Withdraw(plan) => Self::Withdraw(plan),
        }
    }
}
