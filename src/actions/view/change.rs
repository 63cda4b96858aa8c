//! The last change of a machine's configuration. `Ready` names the settings only until the machine has proved itself, and Events for an hour.

use super::{View, machine_view};
use crate::actions::api::conditions::find;
use crate::actions::api::error::bounded;
use crate::actions::text::rows::{Row, paragraph, row};
use crate::runtime::clock;
use ichor_core::last_change::ChangeState;
use ichor_core::overview::{Inventory, minute};
use ichor_crds::conditions::READY;
use ichor_crds::conditions::machine::{APPLIED, DRIFT_CORRECTED};
use ichor_crds::{TalosMachine, text};
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

/// Maximum number of Events that are read. Ichor writes fewer about a machine in an hour, because repeated ones are counted as a series.
const EVENTS_MAX: u32 = 500;
/// Maximum length of the text in characters. Ichor's own Events are shorter.
const TEXT_MAX: usize = 1024;

/// Creates the view of a machine with the last change of its configuration. Only its time is shown if the Events have expired, or the user
/// may not list them.
pub async fn machine_view_with_change(
    client: &Client,
    machine: &TalosMachine,
    inventory: &Inventory,
) -> View {
    let about = format!("involvedObject.uid={}", machine.uid().unwrap_or_default());
    let about = ListParams::default().fields(&about).limit(EVENTS_MAX);
    let namespace = machine.namespace().unwrap_or_default();
    let events: Api<Event> = Api::namespaced(client.clone(), &namespace);
    let listed = bounded("reading the Events", events.list(&about)).await;
    let events = listed.map_or_default(|listed| listed.items);

    let status = machine.status.as_ref();
    let ready = status.and_then(|status| find(&status.conditions, READY));
    let ready = ready.map_or("", |ready| ready.message.as_str());
    let mut view = machine_view(machine, inventory, clock::now());
    let applied = status.and_then(|it| it.applied_at.as_ref());
    // After a failure, the last Event may be about an earlier, harmless change.
    if ChangeState::of(machine).failure().is_none() {
        view.rows
            .extend(last_change(&events, ready, applied.map(|time| time.0)));
    }
    view
}

/// Returns the last change, with the text of its Event unless `Ready` still has that. A change with a reboot has no such Event, and a repeated
/// Event keeps its first text and time. So an Event from before the time of the last change describes another one.
fn last_change(events: &[Event], ready: &str, applied: Option<Timestamp>) -> Option<Row> {
    // Before an adoption, a ready machine has the reason Applied, too.
    let applied = applied?;
    let changes = events
        .iter()
        .filter(|event| matches!(event.reason.as_deref(), Some(APPLIED | DRIFT_CORRECTED)));
    let timed = changes.filter_map(|event| Some((event.event_time.as_ref()?.0, event)));
    let Some((time, last)) = timed.filter(|it| it.0 >= applied).max_by_key(|it| it.0) else {
        return Some(row("changed", minute(applied)));
    };
    let change = last.message.as_deref().filter(|text| *text != ready)?;
    let (time, change) = (time.strftime("%H:%M"), text::bounded(change, TEXT_MAX));
    Some(paragraph("changed", &format!("{time} UTC: {change}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_last_change_is_shown_if_ready_has_another_text() {
        let converged = "the machine runs the rendered configuration";
        let corrected = "settings were corrected: machine.sysctls.vm.x";
        let events = [
            ("Applied", "12:01", "the machine runs its own configuration"),
            ("Converged", "12:10", converged),
            ("DriftCorrected", "12:09", corrected),
            ("Applied", "12:04", "changed settings were applied: debug"),
        ];
        let events = events.map(|(reason, time, message)| {
            let event = json!({
                "metadata": {}, "involvedObject": {}, "reason": reason, "message": message,
                "eventTime": format!("2026-12-01T{time}:00.000000Z"),
            });
            serde_json::from_value::<Event>(event).expect("an Event")
        });
        let want = "  changed     12:09 UTC: settings were corrected: machine.sysctls.vm.x";
        let later = "2026-12-01T12:30:00Z".parse().ok();
        let applied = "2026-12-01T12:09:00Z".parse().ok();
        for (events, ready, applied, want) in [
            (&events[..], converged, applied, Some(want)),
            (&events, corrected, applied, None),
            (&events[..2], "", None, None),
            (
                &events,
                converged,
                later,
                Some("  changed     2026-12-01 12:30 UTC"),
            ),
        ] {
            let lines = last_change(events, ready, applied).map(|row| row.lines().concat());
            assert_eq!(lines.as_deref(), want, "{ready}");
        }
    }
}
