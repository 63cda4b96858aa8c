//! What the status of a control plane says about its API server and the endpoint of its cluster [ask-the-api-server].

use crate::config::risks::change;
use crate::machines::Settings;
use crate::machines::change::acceptance::accept_command;
use crate::machines::facts::identity::is_same;
use crate::machines::facts::{Facts, Reading};
use crate::machines::hold::Hold;
use ichor_crds::TalosMachineStatus;

/// Number of settle times after which a silent server is probably not just restarting.
const RESTART: u32 = 3;

/// Records which servers must answer from now on. This must be stored before a change is sent, or another process would not miss them.
pub fn record_answers(status: &mut TalosMachineStatus, facts: &Facts) {
    let identity = facts.identity();
    if !identity.is_some_and(|seen| is_same(&facts.machine, seen)) {
        return;
    }
    match &facts.reading {
        Reading::Running(seen) => seen.health.probes().for_each(|it| it.record(status)),
        // A new control plane must answer like the others, or it would count as ready while its API server starts.
        Reading::Maintenance(_) => {
            let mut others = facts.others.control_planes.iter().flat_map(|it| &it.status);
            let port = others.find_map(|it| it.api_server_port);
            status.api_server_port = port.filter(|_| facts.is_control_plane());
            status.answering_endpoint = None;
        }
        Reading::Nothing | Reading::Failed(_) => {}
    }
}

/// Offers to accept a port that has been silent for longer than a restart takes.
pub(crate) fn offer_acceptance(mut hold: Hold, facts: &Facts, settings: &Settings) -> Hold {
    let (Some(seen), Ok(cluster)) = (facts.running(), &facts.cluster) else {
        return hold;
    };
    if facts.ages.stopped < settings.settle * RESTART || !hold.awaits.is_empty() {
        return hold;
    }
    let closed = seen.health.closed_ports();
    let closed = closed.iter().map(|it| change(&it.setting, &it.value, None));
    hold.awaits = closed.collect();
    if !hold.awaits.is_empty() {
        let remedy = if seen.health.outage().is_none() {
            "Correct the last change, or change spec.endpoint of the TalosCluster if its machine is gone"
        } else {
            "Correct the last change"
        };
        hold.message = format!(
            "{}. {remedy}. If the port is closed on purpose: {}",
            hold.message,
            accept_command(cluster)
        );
    }
    hold
}

/// Adds the servers that Ichor cannot reach to the message of a ready machine.
pub(crate) fn with_unchecked(text: &str, facts: &Facts) -> String {
    let probes = facts
        .running()
        .into_iter()
        .flat_map(|it| it.health.probes());
    let unchecked: Vec<String> = probes
        .filter_map(crate::talos::readyz::Probe::unchecked)
        .collect();
    if unchecked.is_empty() {
        return text.to_owned();
    }
    let unchecked = unchecked.join(" and ");
    format!("{text}. Not checked, because Ichor gets no response there: {unchecked}")
}
