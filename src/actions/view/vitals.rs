//! Formats the vitals that a machine reports: its load, its disk use and its services.

use crate::actions::machine::live::{Vitals, is_failing};
use crate::actions::text::rows::{Row, Values, list, paragraph, row, size};
use ichor_core::overview::{Step, is_plain, minute};
use ichor_talos::ServiceState;
use jiff::Timestamp;

/// Describes the load and the services of a machine.
pub fn vitals_rows(vitals: &Vitals, now: Timestamp) -> Vec<Row> {
    let load = &vitals.load;
    let mut rows = Vec::new();
    rows.extend(load.booted_at.map(|boot| row("uptime", uptime(boot, now))));
    rows.push(row(
        "cpu",
        format!("{:.0}% of {} CPUs", vitals.cpu_percent, load.cpus),
    ));
    let memory = usage(load.memory, load.memory_available, format_gibibytes);
    rows.push(row("memory", memory));
    let disks = vitals.disks.iter().map(|disk| {
        let usage = usage(disk.size, disk.available, size);
        (disk.path.clone(), format!("{usage} on {}", disk.device))
    });
    rows.push(Row {
        label: "disk use",
        values: Values::Described(disks.collect()),
    });
    let (failing, others): (Vec<_>, Vec<_>) = vitals
        .services
        .iter()
        .partition(|service| is_failing(service));
    rows.push(list("services", others.into_iter().map(service_label)));
    for service in &failing {
        let text = format!("{} ({}): {}", service.id, service.state, service.event);
        rows.push(paragraph("failing", &text));
    }
    for diagnostic in &vitals.diagnostics {
        let text = format!("{}\n{}", diagnostic.message, diagnostic.details.join("\n"));
        rows.push(paragraph("diagnostic", text.trim_end()));
    }
    rows.extend(vitals.missing.iter().map(|text| paragraph("warning", text)));
    rows
}

/// Suggests the command that shows the log of the first failing service. `machine` holds the
/// arguments that select the machine in that command.
pub fn failing_service_hint(vitals: &Vitals, machine: &str) -> Option<Step> {
    let failing = vitals
        .services
        .iter()
        .find(|service| is_failing(service) && is_plain(&service.id))?;
    let id = &failing.id;
    Some(Step::ichor(
        format!("To see why {id} fails"),
        format!("machine logs {machine} {id} --tail 50"),
    ))
}

/// Returns a service's name, with its state unless it is running.
fn service_label(service: &ServiceState) -> String {
    match service.state.as_str() {
        "Running" => service.id.clone(),
        state => format!("{} ({state})", service.id),
    }
}

/// Formats an uptime, such as `3d 4h, since 2026-12-01 08:00 UTC`.
fn uptime(boot: Timestamp, now: Timestamp) -> String {
    let minutes = now.duration_since(boot).as_mins().max(0);
    let time = match (minutes / (24 * 60), minutes / 60 % 24, minutes % 60) {
        (0, 0, minutes) => format!("{minutes}m"),
        (0, hours, minutes) => format!("{hours}h {minutes}m"),
        (days, hours, _) => format!("{days}d {hours}h"),
    };
    format!("{time}, since {}", minute(boot))
}

/// Formats the used share of a total, such as `20% of 21.4 GB`.
fn usage(total: u64, available: u64, in_units: fn(u64) -> String) -> String {
    let used = u128::from(total.saturating_sub(available));
    let percent = (used * 100).checked_div(total.into()).unwrap_or_default();
    format!("{percent}% of {}", in_units(total))
}

/// Formats a size in GiB, rounded down to one decimal place.
fn format_gibibytes(bytes: u64) -> String {
    let tenths = (u128::from(bytes) * 10) >> 30;
    format!("{}.{} GiB", tenths / 10, tenths % 10)
}
