//! Validates the maintenance windows and health checks of a cluster. A mistake in either would stop
//! every rollout.

use super::Facts;
use crate::review::field::FieldError;
use crate::rules::cron::{schedule_error, zone_error};
use ichor_core::common::time::cron::Schedule;
use ichor_core::operations::steps::check::Check;

/// Requires a valid schedule and time zone in each maintenance window.
pub(super) fn windows(facts: &Facts) -> Vec<FieldError> {
    let Some(spec) = facts.spec() else {
        return Vec::new();
    };
    let mut errors = Vec::new();
    for (index, window) in spec.maintenance_windows.iter().enumerate() {
        let path = |field: &str| format!("spec.maintenanceWindows[{index}].{field}");
        if !is_tolerated_schedule(facts, &window.schedule) {
            errors.extend(schedule_error(path("schedule"), &window.schedule));
        }
        errors.extend(zone_error(path("timeZone"), window.time_zone.as_ref()));
    }
    errors
}

/// Whether a schedule may skip the strict check of [`schedule_error`]. A stored schedule may have
/// the name of a day or a month in any field. A cluster that already has such a schedule, or is
/// restored from a backup, must still be admitted, so its schedule only has to parse.
fn is_tolerated_schedule(facts: &Facts, schedule: &str) -> bool {
    let is_stored = facts
        .old()
        .into_iter()
        .flat_map(|old| &old.maintenance_windows)
        .any(|window| window.schedule == schedule);
    (facts.is_restored() || is_stored) && Schedule::parse(schedule).is_some()
}

/// Requires each health check to be one that the controller can run. A stored or restored expression may keep an
/// unknown variable [old-defects-may-stay].
pub(super) fn health_checks(facts: &Facts) -> Vec<FieldError> {
    let is_stored = |expression: &str| {
        let mut stored = facts.old().into_iter().flat_map(|old| &old.health_checks);
        facts.is_restored() || stored.any(|check| check.expression == expression)
    };
    facts
        .spec()
        .into_iter()
        .flat_map(|spec| &spec.health_checks)
        .enumerate()
        .filter_map(|(index, check)| {
            let (field, why) = match Check::new(check) {
                Ok(_) if is_stored(&check.expression) => return None,
                Ok(valid) => ("expression", valid.unknown_variable()?),
                Err(invalid) => invalid,
            };
            let path = format!("spec.healthChecks[{index}].{field}");
            Some(FieldError::forbidden(path, why))
        })
        .collect()
}
