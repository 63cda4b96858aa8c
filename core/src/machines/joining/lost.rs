//! Recognizes a member of a cluster that has lost its configuration but not its data, and says how to repair it.
//!
//! Talos does not flush its configuration, so a power cut can empty it. The machine boots again only after a wipe of STATE, and is then in
//! maintenance mode. Ichor configures no machine whose EPHEMERAL has data [one-certain-disk], because it cannot tell whose data that is. So an
//! approval would fail, and a wipe could destroy the only copy of etcd or of a volume.

use crate::MachineExt as _;
use crate::config::disks::has_installation_with_data;
use crate::machines::Settings;
use crate::machines::facts::Facts;
use crate::machines::hold::Hold;
use crate::talos::membership::{has_joined, is_in_maintenance, ready};
use ichor_crds::TalosMachine;
use ichor_crds::conditions::machine::CONFIGURATION_LOST;
use kube::ResourceExt as _;
use std::net::IpAddr;

/// The cause of the reason `ConfigurationLost`.
pub(crate) const LOST_CAUSE: &str =
    "the machine has lost its configuration, but its disk still has its data";

/// The condition of the repair. talosctl passes none of Ichor's guards.
pub(crate) const REVERT_FIRST: &str = "To repair it, first revert any change that has failed, awaits an acceptance or needs a new installation";

/// The way out for a person who does not want the data, or cannot unlock it.
pub(crate) const TO_DISCARD: &str = "Only to discard the data, erase the partition EPHEMERAL, and approve the machine again (docs/guides/troubleshooting.md)";

/// Whether the status shows a member that is in maintenance mode, and still has its data.
pub fn has_lost_configuration(machine: &TalosMachine) -> bool {
    machine.is_approved()
        && has_joined(machine)
        && is_in_maintenance(machine)
        && machine.hardware().is_some_and(has_installation_with_data)
}

/// Whether the reading shows a member that is in maintenance mode, and still has its data.
pub(crate) fn is_configuration_lost(facts: &Facts) -> bool {
    has_joined(&facts.machine)
        && facts
            .waiting()
            .is_some_and(|seen| has_installation_with_data(&seen.hardware))
}

/// Returns the hold `ConfigurationLost`. The repair changes no object, so only a recheck ends the advice.
pub(crate) fn lost_configuration_hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    is_configuration_lost(facts).then(|| {
        let text = describe_repair(&facts.machine);
        Hold::person(CONFIGURATION_LOST, text).with_recheck(settings.recheck)
    })
}

/// Returns what the status says to a machine that has lost its configuration; `None` for any other machine. Another hold may come before
/// the repair, such as a secrets bundle with other keys.
pub fn lost_configuration_message(machine: &TalosMachine) -> Option<&str> {
    let ready = ready(machine).filter(|_| has_lost_configuration(machine))?;
    Some(&ready.message)
}

fn describe_repair(machine: &TalosMachine) -> String {
    format!(
        "{LOST_CAUSE} (docs/guides/troubleshooting.md). {REVERT_FIRST}. Then run ichor config render {} --show-secrets --file config.yaml -n {}, \
         and send that file with the fingerprint from the machine's console: talosctl {}",
        machine.name_any(),
        machine.namespace().unwrap_or_default(),
        apply_arguments(machine.dial_endpoint().and_then(|text| text.parse().ok()))
    )
}

/// Returns the arguments of talosctl that send the rendered file. They leave the fingerprint open, because only the console proves it
/// [pin-maintenance-certificate].
pub(crate) fn apply_arguments(address: Option<IpAddr>) -> String {
    let address = address.map_or_else(|| "ADDRESS".to_owned(), |address| address.to_string());
    format!("apply-config --insecure -n {address} --cert-fingerprint FINGERPRINT -f config.yaml")
}
