//! Validates the maintenance windows and health checks of a cluster. A mistake in one would stop every rollout.

use super::Facts;
use crate::review::field::FieldError;
use crate::rules::cron::{schedule_error, zone_error};
use ichor_core::common::time::cron::Schedule;
use ichor_core::operations::steps::check::Check;

pub(super) fn windows(facts: &Facts) -> Vec<FieldError> {
    let all = facts
        .spec()
        .into_iter()
        .flat_map(|it| &it.maintenance_windows);
    let errors = all.enumerate().flat_map(|(index, window)| {
        let path = |field: &str| format!("spec.maintenanceWindows[{index}].{field}");
        let mut stored = facts
            .old()
            .into_iter()
            .flat_map(|it| &it.maintenance_windows);
        // Earlier releases accepted the name of a day or a month in any field.
        let is_kept = facts.is_restored || stored.any(|it| it.schedule == window.schedule);
        let is_excused = is_kept && Schedule::parse(&window.schedule).is_some();
        [
            schedule_error(path("schedule"), &window.schedule).filter(|_| !is_excused),
            zone_error(path("timeZone"), window.time_zone.as_ref()),
        ]
    });
    errors.flatten().collect()
}

pub(super) fn health_checks(facts: &Facts) -> Vec<FieldError> {
    let all = facts.spec().into_iter().flat_map(|it| &it.health_checks);
    let errors = all.enumerate().filter_map(|(index, check)| {
        let (field, why) = Check::new(check).err()?;
        Some(FieldError::forbidden(
            format!("spec.healthChecks[{index}].{field}"),
            why,
        ))
    });
    errors.collect()
}
