//! Warns, while the mains are still there, about a UPS setup that would fail in an outage.
//!
//! No message contains the current runtime. It differs in each reading, so the status would be
//! written every time [steady-state-writes-nothing].

use super::{Facts, MARGIN, Watch};
use crate::cluster::ups::{Flags, Supply, UpsReading};
use crate::cluster::ups_warning;
use crate::common::time::format_duration;
use ichor_crds::conditions::{UPS_WARNING, cluster as reason};
use ichor_crds::{TalosClusterStatus, condition};

/// The reason for the condition, and a message that includes the remedy.
type Warning = (&'static str, String);

/// Sets or removes the condition `UPSWarning`.
///
/// The result depends on the UPS:
///
/// - If it responds on mains and is not calibrating, all warnings are worked out afresh.
/// - If it is on battery or calibrating, only its flags can be judged. A warning about them
///   replaces the condition.
/// - If it does not respond, nothing can be judged.
///
/// Without a new warning in the last two cases, the condition stays as it is, unless its reason is
/// `DISCHARGING_ON_MAINS` or `CONTRADICTORY_FLAGS`. Such a condition is removed.
pub(super) fn report(status: &mut TalosClusterStatus, facts: &Facts<'_>, watch: &Watch) {
    let Some(reading) = watch.last else { return };
    status.ups_lacks_runtime = watch.lacks_runtime;
    let previous_reason = ups_warning(status).map(|warning| warning.reason.as_str());
    // These two warnings only describe the flags of a reading, so they end as soon as no current
    // reading shows those flags. The other warnings outlast an outage.
    let was_about_flags = matches!(
        previous_reason,
        Some(reason::DISCHARGING_ON_MAINS | reason::CONTRADICTORY_FLAGS)
    );
    let has_answered = watch.silence.is_none();
    let mut warnings: Vec<Warning> = Vec::new();
    if has_answered {
        warnings.extend(flags_warning(reading));
    }
    if has_answered && reading.supply == Supply::Mains && reading.flags != Flags::Calibrating {
        if matches!(
            reading.flags,
            Flags::Plain | Flags::Bypassed | Flags::WornOut
        ) {
            // `splice(..0, …)` inserts the warning about the runtime, if any, at the front, because
            // the first warning sets the reason of the condition. The next reading and a new leader
            // learn from that reason that the runtime was too short.
            let was_short = previous_reason == Some(reason::RUNTIME_TOO_SHORT);
            warnings.splice(..0, runtime_warning(reading, facts, watch, was_short));
        }
        warnings.extend(low_limit_warning(reading));
    } else if warnings.is_empty() && !was_about_flags {
        return;
    }
    let Some((reason, _)) = warnings.first() else {
        status
            .conditions
            .retain(|condition| condition.type_ != UPS_WARNING);
        return;
    };
    let texts: Vec<&str> = warnings.iter().map(|(_, text)| text.as_str()).collect();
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

/// Warns about status flags that contradict each other, or that show an unreliable battery.
fn flags_warning(reading: UpsReading) -> Option<Warning> {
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

/// Warns if the runtime on mains is 0, or too short for a shutdown. `was_short` says whether the
/// condition already reports a short runtime.
fn runtime_warning(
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
    // The estimate changes with the load. An existing warning ends only well above the limit,
    // because it would otherwise come and go all day.
    let enough = if was_short { least + least / 4 } else { least };
    let text = format!(
        "the battery lasts only about {} or less, so even a short outage shuts the cluster down. Let it charge, replace it, or shorten \
         spec.powerCut.within",
        format_duration(least)
    );
    (reading.runtime? < enough).then_some((reason::RUNTIME_TOO_SHORT, text))
}

/// Warns if NUT counts the battery as low too early. At the deadline of a shutdown, the battery has
/// [`MARGIN`] left. With a higher `battery.runtime.low`, NUT may cut the outlets before that.
fn low_limit_warning(reading: UpsReading) -> Option<Warning> {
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
