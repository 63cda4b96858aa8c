//! Turns the versions of a request into lines of output. These functions are pure: the output is the same whether the request is watched or
//! read at its end.

use super::super::screen::{Label, Line};
use crate::actions::api::conditions::{find, if_true};
use crate::actions::machine::inspection::InspectionView;
use crate::actions::machine::reclaim::{Next, next};
use ichor_crds::conditions::{self, reclaim as reasons};
use ichor_crds::text::escape;
use ichor_crds::{MachineReclaim, MachineReclaimStatus, ReclaimInspection, ReclaimPhase};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::collections::BTreeSet;
use std::time::Duration;

/// The parts of a request that were already shown.
#[derive(Debug, Default)]
pub struct Progress {
    inspection: Option<InspectionView>,
    waiting: Option<String>,
    has_waited: bool,
    shown: BTreeSet<Event>,
}

/// An event that is shown only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Reset,
    LeftEtcd,
    Stopped,
    Returned,
    Overdue,
    Ended,
}

impl Progress {
    /// Returns the new lines for this version of the request.
    pub fn new_lines(
        &mut self,
        request: &MachineReclaim,
        answered_in: Option<Duration>,
    ) -> Vec<Line> {
        let Some(status) = &request.status else {
            return Vec::new();
        };
        let mut lines = Vec::new();
        // The refusal comes before the inspection, which then shows what a wipe would do.
        if status.phase == ReclaimPhase::Refused && self.shown.insert(Event::Ended) {
            lines.extend(ending(status, Label::Refused));
        }
        self.add_waiting(status, &mut lines);
        self.add_inspection(request, status, answered_in, &mut lines);
        for (event, line) in wipe(status) {
            if self.shown.insert(event) {
                lines.push(line);
            }
        }
        if status.phase == ReclaimPhase::Failed && self.shown.insert(Event::Ended) {
            lines.extend(ending(status, Label::Failed));
        }
        lines
    }

    /// Adds a line each time when the request waits for something else.
    fn add_waiting(&mut self, status: &MachineReclaimStatus, lines: &mut Vec<Line>) {
        let waiting = if_true(&status.conditions, conditions::WAITING)
            // The question or the end of the request already shows these reasons.
            .filter(|condition| {
                condition.reason != reasons::AWAITING_CONFIRMATION
                    && condition.reason != reasons::UUID_MISMATCH
                    && condition.reason != reasons::AWAITING_MAINTENANCE
                    && condition.reason != reasons::RESETTING
                    && !status.phase.is_final()
            })
            .map(|condition| escape(&condition.message).into_owned());
        if let Some(text) = &waiting
            && self.waiting.as_ref() != Some(text)
        {
            lines.push(Line::step(Label::Wait, text.clone()));
            self.has_waited = true;
        }
        self.waiting = waiting;
    }

    /// Adds the inspection if a person has to decide about it or the request has ended, and again if it changed.
    fn add_inspection(
        &mut self,
        request: &MachineReclaim,
        status: &MachineReclaimStatus,
        answered_in: Option<Duration>,
        lines: &mut Vec<Line>,
    ) {
        let Some(inspection) = &status.inspection else {
            return;
        };
        if matches!(
            status.phase,
            ReclaimPhase::Pending | ReclaimPhase::Inspecting
        ) {
            return;
        }
        // After the consent, the inspection was already shown. Later changes end the request or are shown as progress.
        if self.inspection.is_some() && next(request) != Next::Ask {
            return;
        }
        let mut view = InspectionView::of(inspection, status.phase);
        if status.phase == ReclaimPhase::Refused {
            // The refusals were already shown.
            view.refusals.clear();
        }
        if self.inspection.as_ref() == Some(&view) {
            return;
        }
        let again = self.inspection.is_some();
        lines.push(inspected(
            request,
            again,
            answered_in.filter(|_| !self.has_waited),
        ));
        lines.push(Line::Plain(String::new()));
        lines.extend(view.lines().into_iter().map(Line::Plain));
        lines.push(Line::Plain(String::new()));
        self.inspection = Some(view);
    }
}

/// Returns lines for the reset and the later states of the machine, with the time since the record.
fn wipe(status: &MachineReclaimStatus) -> Vec<(Event, Line)> {
    let Some(record) = &status.reset else {
        return Vec::new();
    };
    let since = |time: &Time| elapsed(record.recorded_at.as_ref(), time);
    let progress = status.progress.clone().unwrap_or_default();
    let kind = if record.graceful {
        "graceful"
    } else {
        "ungraceful"
    };
    let seen_after = progress.stopped_at.is_some() || progress.returned_at.is_some();
    let reset = match &record.accepted_at {
        Some(accepted) => Some(Line::Step(
            Label::Reset,
            format!("sent ({kind})"),
            since(accepted),
        )),
        None if seen_after => Some(Line::step(
            Label::Reset,
            format!("sent ({kind}); no response was received"),
        )),
        None => None,
    };
    let left = progress.member_gone_at.as_ref().map(|left| {
        let text = "the other members no longer list this machine".to_owned();
        Line::Step(Label::Etcd, text, since(left))
    });
    let stopped = progress.stopped_at.as_ref().map(|stopped| {
        let text = "the machine has begun to stop".to_owned();
        Line::Step(Label::Reboot, text, since(stopped))
    });
    let overdue = if_true(&status.conditions, conditions::OVERDUE)
        .filter(|_| !status.phase.is_final())
        .map(|condition| Line::step(Label::Warning, escape(&condition.message)));
    let place = progress
        .returned_address
        .map(|address| format!(" at {address}"));
    let place = place.unwrap_or_default();
    let returned = progress.returned_at.as_ref().map(|returned| {
        let text = format!("in maintenance mode{place}, same UUID, serial and MACs");
        Line::Step(Label::Wait, text, since(returned))
    });
    [
        (Event::Reset, reset),
        (Event::LeftEtcd, left),
        (Event::Stopped, stopped),
        (Event::Overdue, overdue),
        (Event::Returned, returned),
    ]
    .into_iter()
    .filter_map(|(event, line)| Some((event, line?)))
    .collect()
}

/// `10.5.0.7 answered with the credentials of cluster prod (0.4s)`
fn inspected(request: &MachineReclaim, again: bool, answered_in: Option<Duration>) -> Line {
    let spec = &request.spec;
    let credentials = match (&spec.credential_secret_ref, &spec.cluster_ref) {
        (Some(secret), _) => format!("the talosconfig in Secret {}", secret.name),
        (None, Some(cluster)) => format!("the credentials of cluster {}", cluster.name),
        (None, None) => "the credentials of its cluster".to_owned(),
    };
    let address = &spec.address;
    let text = match (again, answered_in) {
        (true, _) => format!("{address} was read again and has changed"),
        (false, Some(time)) => format!(
            "{address} responded with {credentials} ({:.1}s)",
            time.as_secs_f64()
        ),
        (false, None) => format!("{address} responded with {credentials}"),
    };
    Line::step(Label::Inspect, text)
}

/// Returns lines for a request that was refused or failed: its refusals, or its result.
fn ending(status: &MachineReclaimStatus, label: Label) -> Vec<Line> {
    let inspection = status.inspection.as_ref();
    let refusals = inspection.map_or(&[][..], |seen: &ReclaimInspection| &seen.refusals);
    if label == Label::Refused && !refusals.is_empty() {
        let lines = refusals.iter().map(|text| Line::step(label, escape(text)));
        return lines.collect();
    }
    let complete = find(&status.conditions, conditions::COMPLETE);
    let result = status.result.iter();
    let mut texts = result.chain(complete.map(|condition| &condition.message));
    let text = texts.find(|text| !text.is_empty());
    let text = text.map_or("no reason was given".into(), |text| escape(text));
    vec![Line::step(label, text)]
}

fn elapsed(from: Option<&Time>, to: &Time) -> Option<Duration> {
    let between = to.0.duration_since(from?.0);
    Some(Duration::try_from(between).unwrap_or_default())
}

#[cfg(test)]
#[path = "progress_tests.rs"]
mod tests;
