//! The plan of an operation as data. Hidden characters are escaped.

use crate::actions::operation::Preview;
use crate::actions::text::rows::visible;
use crate::actions::view::plan::Plan;
use crate::ui::summary::named;
use ichor_api as api;
use ichor_core::operations::Request;
use std::collections::{HashMap, HashSet};

/// `batches` are those of the review.
pub fn as_data(plan: &Plan, preview: &Preview, batches: &[api::Batch]) -> api::Plan {
    let mut known = versions(plan, preview);
    let cycled: HashSet<_> = preview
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
                power_cycle: cycled.contains(name),
                ..known.entry(name.clone()).or_default().clone()
            });
        }
    }
    let objects = preview.manifests.iter().map(|object| api::PlannedObject {
        name: visible(&object.name),
        state: named(object.state),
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

/// Returns what each machine runs and gets in an upgrade, by its name.
fn versions(plan: &Plan, preview: &Preview) -> HashMap<String, api::PlannedMachine> {
    let mut all = HashMap::new();
    for upgrade in &preview.upgrades {
        let mut machine = change(&upgrade.from, &upgrade.to);
        for part in &upgrade.changes {
            match part.split_at_checked(1) {
                Some(("+", name)) => machine.gained.push(visible(name)),
                Some(("-", name)) => machine.lost.push(visible(name)),
                Some(_) | None => machine.notes.push(visible(part)),
            }
        }
        all.insert(visible(&upgrade.machine), machine);
    }
    for name in preview.images.get(&None).into_iter().flatten() {
        let machine: &mut api::PlannedMachine = all.entry(visible(name)).or_default();
        machine.notes.push("not known yet".to_owned());
    }
    if let Request::KubernetesUpgrade(block) = Request::of(&plan.operation.spec) {
        let running = preview.kubernetes.iter();
        all.extend(running.map(|(name, runs)| (visible(name), change(runs, &block.version))));
    }
    all
}

fn change(from: &str, to: &str) -> api::PlannedMachine {
    api::PlannedMachine {
        from: visible(from),
        to: visible(to),
        ..Default::default()
    }
}
