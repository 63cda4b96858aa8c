//! Shared functions for replaying states and runs.

use super::compare::differences;
use super::reasons::{Report, left_out};
use super::record::{Call, Line};
use super::scene::Scene;
use std::collections::BTreeMap;

/// Replays consecutive calls that do not belong to a timeline.
pub async fn replay(scene: &Scene, file: &str, calls: &[&Call], report: &mut Report) {
    for call in calls {
        if left_out(call) {
            report.left_out += 1;
            continue;
        }
        let note = call.note.as_deref().unwrap_or_default();
        if note.contains("try timed out") {
            scene.node(call.host()).end_try();
        }
        let answer = scene.send(call).await;
        report.compared += 1;
        report.add(file, call, differences(call, &answer));
    }
}

/// Returns the calls of a file that do not belong to a timeline, with their states.
pub fn calls(lines: &[Line]) -> Vec<&Call> {
    lines
        .iter()
        .filter_map(|line| match line {
            Line::Call(call) if call.run.is_none() => Some(&**call),
            _ => None,
        })
        .collect()
}

pub fn in_state<'a>(calls: &[&'a Call], state: &str) -> Vec<&'a Call> {
    calls
        .iter()
        .copied()
        .filter(|call| call.state == state || call.state.ends_with(&format!(":{state}")))
        .collect()
}

/// Returns the member IDs and hostnames in the recorded responses.
pub fn members(lines: &[Line]) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for line in lines {
        let Line::Call(call) = line else { continue };
        let Some(response) = &call.response else {
            continue;
        };
        for member in response["messages"][0]["members"]
            .as_array()
            .into_iter()
            .flatten()
        {
            if let (Some(id), Some(hostname)) = (member["id"].as_str(), member["hostname"].as_str())
            {
                found.insert(id.to_owned(), hostname.to_owned());
            }
        }
    }
    found
}
