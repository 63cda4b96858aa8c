//! Converts the plan of an operation to an API message. Hidden characters are escaped.

use crate::actions::operation::Preview;
use crate::actions::text::rows::visible;
use crate::actions::view::plan::Plan;
use crate::ui::summary::api_name;
use ichor_api as api;
use ichor_core::operations::Request;
use std::collections::{HashMap, HashSet};

/// Combines a plan with its preview. `batches` are the batches that the review shows, in which the
/// names are already escaped.
pub fn plan_message(plan: &Plan, preview: &Preview, batches: &[api::Batch]) -> api::Plan {
    let mut upgrades = upgrades_by_machine(plan, preview);
    let power_cycled: HashSet<_> = preview
        .power_cycled
        .iter()
        .map(|name| visible(name))
        .collect();
    let mut machines = Vec::new();
    for (batch, number) in batches.iter().zip(1..) {
        for name in &batch.machines {
            machines.push(api::PlannedMachine {
                name: name.clone(),
                batch: number,
                steps: batch.steps.clone(),
                power_cycle: power_cycled.contains(name),
                ..upgrades.entry(name.clone()).or_default().clone()
            });
        }
    }
    let objects = preview.manifests.iter().map(|object| api::PlannedObject {
        name: visible(&object.name),
        state: api_name(object.state),
        ..Default::default()
    });
    api::Plan {
        paragraphs: plan.texts.clone(),
        machines,
        findings: preview.to_confirm.clone(),
        objects: objects.collect(),
        images: preview
            .images
            .keys()
            .flatten()
            .map(|image| visible(image))
            .collect(),
        ..Default::default()
    }
}

/// Returns the version that each machine runs, and the changes that an upgrade makes to it. The key
/// is the escaped name of the machine.
fn upgrades_by_machine(plan: &Plan, preview: &Preview) -> HashMap<String, api::PlannedMachine> {
    let mut machines = HashMap::new();
    for upgrade in &preview.upgrades {
        let mut machine = version_change(&upgrade.from, &upgrade.to);
        for part in &upgrade.changes {
            match part.split_at_checked(1) {
                Some(("+", name)) => machine.gained.push(visible(name)),
                Some(("-", name)) => machine.lost.push(visible(name)),
                Some(_) | None => machine.notes.push(visible(part)),
            }
        }
        machines.insert(visible(&upgrade.machine), machine);
    }
    // The key `None` lists the machines whose running image is not known yet.
    for name in preview.images.get(&None).into_iter().flatten() {
        let machine: &mut api::PlannedMachine = machines.entry(visible(name)).or_default();
        machine.notes.push("not known yet".to_owned());
    }
    if let Request::KubernetesUpgrade(block) = Request::of(&plan.operation.spec) {
        let running = preview.kubernetes.iter();
        machines.extend(running.map(|(name, running_version)| {
            (
                visible(name),
                version_change(running_version, &block.version),
            )
        }));
    }
    machines
}

fn version_change(from: &str, to: &str) -> api::PlannedMachine {
    api::PlannedMachine {
        from: visible(from),
        to: visible(to),
        ..Default::default()
    }
}
