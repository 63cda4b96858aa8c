//! Turns what was read for a shutdown into one plan.

use super::ask::{BurstPlan, FirstLook, ask};
use super::stage::is_shut_down;
use super::watch::{Budgets, Seen, interrupted, watch};
use crate::Next;
use crate::operations::halted;
use crate::operations::{OperationFacts, Report, Settings};
use crate::talos::calls::{Answer, NotCarriedOut, ReadFailure};

/// The result of a [`Visit`](super::Visit).
#[derive(Debug)]
pub enum Reading<F> {
    /// Nothing had to be read.
    Nothing,
    /// The cluster or its lock cannot be used now.
    Failed(ReadFailure),
    /// Machines that have to be asked.
    Asked {
        /// The machines.
        looks: Vec<FirstLook<F>>,
        /// Those that were asked before.
        asked: Vec<Seen>,
        /// The names and boot IDs of those that are asked in the last stage.
        later: Vec<(String, String)>,
        /// The names of the cluster's Nodes, if they were read.
        nodes: Vec<String>,
    },
    /// Machines that were asked.
    Watched {
        /// The machines.
        seen: Vec<Seen>,
        /// The budgets that may be the reason why workers still run.
        budgets: Budgets,
        /// Once all machines are back: the names of those that are not healthy, and why.
        problems: Vec<(String, String)>,
    },
}

/// What to carry out.
#[derive(Debug)]
pub enum Plan<F> {
    /// Write the status.
    Report(Box<Report>),
    /// Record the requests, then send them.
    Burst(Box<BurstPlan<F>>),
}

impl<F> From<Report> for Plan<F> {
    fn from(report: Report) -> Self {
        Self::Report(Box::new(report))
    }
}

/// Decides about the shutdown of a cluster.
pub fn decide<F>(snapshot: &OperationFacts, reading: Reading<F>, settings: &Settings) -> Plan<F> {
    if let Some(other) = &snapshot.superseded_by {
        let result =
            format!("{other} has begun to shut down this cluster, so this operation did nothing");
        return snapshot
            .draft()
            .completed(&result)
            .report(Next::OnEvent)
            .into();
    }
    match reading {
        Reading::Nothing => unchanged(settings).into(),
        // The requests are sent, and the machines are looked at again.
        Reading::Failed(_) if is_shut_down(&snapshot.operation) => unchanged(settings).into(),
        Reading::Failed(failure) => halted(snapshot, failure.into(), settings).into(),
        Reading::Asked {
            looks,
            asked,
            later,
            nodes,
        } => match interrupted(snapshot, &asked, &looks) {
            Some(report) => report.into(),
            None => match ask(snapshot, looks, later, nodes, settings) {
                Ok(plan) => Plan::Burst(Box::new(plan)),
                Err(report) => Plan::Report(report),
            },
        },
        Reading::Watched {
            seen,
            budgets,
            problems,
        } => watch(snapshot, &seen, &budgets, &problems, settings).into(),
    }
}

fn unchanged(settings: &Settings) -> Report {
    Report {
        status: None,
        next: Next::After(settings.recheck),
    }
}

/// Returns the answer for the requests that follow these answers in a burst, if they must not be sent. "A request that fails synchronously removes
/// its record, and those not yet sent" (record 0067): the controller must keep running to ask again.
pub fn withheld(answers: &[(String, Answer)]) -> Option<Answer> {
    let mut answers = answers.iter();
    let (name, _) = answers.find(|(_, answer)| matches!(answer, Answer::NotCarriedOut { .. }))?;
    Some(Answer::NotCarriedOut {
        cause: NotCarriedOut::NotWritten,
        why: format!("this machine runs Ichor, and machine {name} must accept its request first"),
    })
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
