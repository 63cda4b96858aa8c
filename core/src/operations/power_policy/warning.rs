//! Finds out on mains that a setup would fail in an outage.
//!
//! No message has the present runtime, which differs in each reading [steady-state-writes-nothing].

use super::{Facts, MARGIN, Watch};
use crate::cluster::ups::{Flags, Supply, UpsReading};
use crate::cluster::ups_warning;
use crate::common::time::format_duration;
use ichor_crds::conditions::{UPS_WARNING, cluster as reason};
use ichor_crds::{TalosClusterStatus, condition};

/// A reason, and a message with its remedy.
type Warning = (&'static str, String);

/// Sets or removes the condition `UPSWarning`. A warning about the battery stays while that is in use or the UPS is silent, because nothing
/// is learnt about the setup then.
pub(super) fn report(status: &mut TalosClusterStatus, facts: &Facts<'_>, watch: &Watch) {
    let Some(reading) = watch.last else { return };
    let before = ups_warning(status).map(|warning| warning.reason.as_str());
    let was_about_flags = matches!(
        before,
        Some(reason::DISCHARGING_ON_MAINS | reason::CONTRADICTORY_FLAGS)
    );
    let has_answered = watch.silence.is_none();
    let mut found = Vec::from_iter(flags(reading).filter(|_| has_answered));
    if has_answered && reading.supply == Supply::Mains && reading.flags != Flags::Calibrating {
        if matches!(
            reading.flags,
            Flags::Plain | Flags::Bypassed | Flags::WornOut
        ) {
            // The first warning gives the reason, from which the next reading and a new leader learn about the runtime.
            let was_short = before == Some(reason::RUNTIME_TOO_SHORT);
            found.splice(..0, runtime(reading, facts, watch, was_short));
        }
        found.extend(low_limit(reading));
    } else if found.is_empty() && !was_about_flags {
        return;
    }
    let Some((reason, _)) = found.first() else {
        return status.conditions.retain(|one| one.type_ != UPS_WARNING);
    };
    let texts: Vec<&str> = found.iter().map(|(_, text)| text.as_str()).collect();
    let generation = facts.cluster.metadata.generation;
    condition(
        &mut status.conditions,
        UPS_WARNING,
        true,
        reason,
        &texts.join(". Also, "),
        generation,
        facts.now,
    );
}

fn flags(reading: UpsReading) -> Option<Warning> {
    let (reason, text) = match reading.flags {
        Flags::Plain | Flags::Calibrating => return None,
        Flags::EmptyOnMains => (
            reason::DISCHARGING_ON_MAINS,
            "the UPS reports OL DISCHRG LB, which counts as mains, so Ichor shuts nothing down. If the mains have failed, shut the cluster down \
             yourself, and set onlinedischarge_onbattery in ups.conf",
        ),
        Flags::ForcedOnMains => (
            reason::CONTRADICTORY_FLAGS,
            "the UPS reports FSD OL: NUT has forced a shutdown on mains, and may cut the outlets. The next flicker would shut the cluster down. \
             Restart upsd to clear the flag",
        ),
        Flags::Bypassed => (
            reason::BATTERY_UNRELIABLE,
            "the UPS reports BYPASS, so its battery does not protect the machines. End the bypass on the UPS",
        ),
        Flags::WornOut => (
            reason::BATTERY_UNRELIABLE,
            "the UPS reports RB, so its battery may not last for a shutdown. Replace the battery",
        ),
        Flags::BothSupplies => (
            reason::CONTRADICTORY_FLAGS,
            "the UPS reports OL OB, which counts as battery. If the mains are there, correct its driver in ups.conf",
        ),
    };
    Some((reason, text.to_owned()))
}

fn runtime(
    reading: UpsReading,
    facts: &Facts<'_>,
    watch: &Watch,
    was_short: bool,
) -> Option<Warning> {
    if watch.lacks_runtime {
        let text = "the UPS reports a runtime of 0 on mains, so only a low battery starts the shutdown. Replace or calibrate the battery. If this \
                    model has no figure, set override.battery.runtime = -1 in ups.conf, and delay NUT with FINALDELAY in upsmon.conf";
        return Some((reason::RUNTIME_UNKNOWN, text.to_owned()));
    }
    let least = facts.policy.within + MARGIN;
    // The estimate moves with the load. Near the limit, the warning would come and go all day.
    let enough = if was_short { least + least / 4 } else { least };
    let text = format!(
        "the battery lasts only about {} or less, so even a short outage shuts the cluster down. Let it charge, replace it, or shorten \
         spec.powerCut.within",
        format_duration(least)
    );
    (reading.runtime? < enough).then_some((reason::RUNTIME_TOO_SHORT, text))
}

/// At the deadline, the battery has [`MARGIN`] left.
fn low_limit(reading: UpsReading) -> Option<Warning> {
    let limit = reading
        .runtime
        .and(reading.low_runtime)
        .filter(|limit| *limit > MARGIN)?;
    let text = format!(
        "battery.runtime.low is {} seconds, so NUT may cut the outlets before Ichor has finished. Set it to {} with upsrw, or with ignorelb and \
         override.battery.runtime.low in ups.conf",
        limit.as_secs(),
        MARGIN.as_secs()
    );
    Some((reason::LOW_BATTERY_TOO_EARLY, text))
}
