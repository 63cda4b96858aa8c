//! Reports on the API server of a control plane, and on the endpoint of its cluster
//! [ask-the-api-server]. An unreachable server is a fault only if it has responded before, because
//! a firewall may keep Ichor from a port that works.

use crate::MachineExt as _;
use crate::config::risks::change;
use crate::machines::Settings;
use crate::machines::change::acceptance::accept_command;
use crate::machines::facts::identity::is_same;
use crate::machines::facts::{Facts, Reading};
use crate::machines::hold::Hold;
use crate::talos::readyz::Probe;
use ichor_crds::TalosMachineStatus;

/// Number of settle times after which a silent API server is probably not just restarting.
const RESTART_SETTLE_TIMES: u32 = 3;

/// Records which servers have responded, and so must keep responding. This must be stored before a
/// change is sent. Otherwise, a new leader would not notice that the change has silenced them.
pub fn record_answers(status: &mut TalosMachineStatus, facts: &Facts) {
    if !facts
        .identity()
        .is_some_and(|seen| is_same(&facts.machine, seen))
    {
        return;
    }
    match &facts.reading {
        Reading::Running(seen) => seen.health.probes().for_each(|probe| probe.record(status)),
        // A new control plane must respond on the same port as the others. Without that
        // expectation, it would count as ready while its API server is still starting.
        Reading::Maintenance(_) => {
            status.api_server_port = if facts.machine.is_control_plane() {
                facts
                    .others
                    .control_planes
                    .iter()
                    .find_map(|other| other.status.as_ref()?.api_server_port)
            } else {
                None
            };
            status.answering_endpoint = None;
        }
        Reading::Nothing | Reading::Failed(_) => {}
    }
}

/// Extends a hold with the acceptance for a port that has been silent for longer than a restart
/// takes. The port may have been closed on purpose.
pub(crate) fn offer_acceptance(mut hold: Hold, facts: &Facts, settings: &Settings) -> Hold {
    let (Some(seen), Ok(cluster)) = (facts.running(), &facts.cluster) else {
        return hold;
    };
    if facts.ages.unhealthy < settings.settle * RESTART_SETTLE_TIMES || !hold.awaits.is_empty() {
        return hold;
    }
    hold.awaits = seen
        .health
        .closed_ports()
        .iter()
        .map(|port| change(&port.setting, &port.value, None))
        .collect();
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
pub(crate) fn with_unchecked_servers(text: &str, facts: &Facts) -> String {
    let unchecked: Vec<String> = facts
        .running()
        .into_iter()
        .flat_map(|seen| seen.health.probes())
        .filter_map(Probe::unchecked)
        .collect();
    if unchecked.is_empty() {
        return text.to_owned();
    }
    let unchecked = unchecked.join(" and ");
    format!("{text}. Not checked, because Ichor gets no response there: {unchecked}")
}
