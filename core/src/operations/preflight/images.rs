//! Checks what machines lose with the image of an upgrade [keep-what-runs].

use super::{Facts, Finding, Hold, Readings, by_machine, judge};
use crate::common::text::listed;
use crate::common::version::is_older;
use crate::config::image::{Exchange, Installer, Schematic, Upgrade, running_arguments};
use crate::operations::withdrawal::is_automatic;
use ichor_crds::text::bounded;
use ichor_crds::{Acceptance, BootImage, TalosMachine};

pub(super) fn warnings(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    if facts.plan.upgrades.is_empty() {
        return Vec::new();
    }
    let all = facts.plan.upgrades.iter().flat_map(|(machine, upgrade)| {
        let texts = warnings_for(machine, upgrade).into_iter();
        texts.map(|text| (machine.label(), Finding::warning(text)))
    });
    let mut found = by_machine(all);
    let question = "whether the Image Factory has the image";
    found.extend(judge(&readings.factory, question, |missing| {
        let paused = |why| Finding::warning(format!("the upgrade would pause: {why}"));
        missing.iter().map(paused).collect()
    }));
    found
}

fn warnings_for(machine: &TalosMachine, upgrade: &Upgrade) -> Vec<String> {
    let mut texts = Vec::new();
    let Some(status) = &machine.status else {
        return texts;
    };
    let version = status.talos_version.iter();
    let newer = version.filter(|version| is_older(&upgrade.version, version));
    texts.extend(newer.map(|version| format!("this is a downgrade from {version}")));
    let Some(runs) = running_image(machine) else {
        return texts;
    };
    let choice = match upgrade.choose(runs) {
        Ok(choice) => choice,
        Err(why) => return vec![format!("the upgrade would pause: {why}")],
    };
    let kept = choice.kept.iter();
    texts.extend(kept.map(|why| format!("the running image is kept, because {why}")));
    let changes = upgrade.changes(&choice.image, runs);
    if changes.iter().any(|change| !change.starts_with('+')) {
        texts.push("another image can remove extensions, an overlay or kernel arguments".into());
    }
    texts
}

/// The machine may have these arguments from its disk image, and may need them for its network.
pub(super) fn ignored_arguments(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let ignored = |machine: &TalosMachine, upgrade: &Upgrade| {
        let record = machine.status.as_ref()?.image_record.as_ref()?;
        let runs = running_image(machine)?;
        let image = upgrade.choose(runs).ok()?.image;
        let mut arguments = upgrade.kernel_arguments(&image, runs);
        let repeated = record.extra_kernel_arguments.as_deref().unwrap_or_default();
        arguments.retain(|argument| !repeated.contains(argument));
        let version = machine.status.as_ref()?.talos_version.as_deref();
        let is_installed = version.is_some_and(|version| upgrade.is_reached(version, runs));
        if record.ignores_kernel_arguments != Some(true) || arguments.is_empty() || is_installed {
            return None;
        }
        let finding = Finding::warning(format!(
            "with GRUB, the installer ignores the kernel arguments of the image: {}. {}",
            listed(&arguments),
            Upgrade::FOR_GRUB
        ));
        let own = running_arguments(runs);
        arguments.retain(|argument| is_automatic(facts.operation) && own.contains(argument));
        let entries = arguments
            .iter()
            .map(|argument| removal(&format!("kernel argument {argument}")));
        let hold = match arguments.as_slice() {
            [] => Hold::Warning,
            [..] => Hold::UntilAccepted(entries.collect()),
        };
        Some((machine.label(), finding.holding(hold)))
    };
    let upgrades = facts.plan.upgrades.iter();
    by_machine(upgrades.filter_map(|(machine, upgrade)| ignored(machine, upgrade)))
}

/// A board does not start with the wrong overlay, and its loader cannot fall back. Nobody sees what a policy drops.
pub(super) fn lost_parts(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let is_by_policy = is_automatic(facts.operation);
    let mut found = Vec::new();
    for (machine, upgrade) in &facts.plan.upgrades {
        let Some(runs) = running_image(machine) else {
            // Without a request, an upgrade keeps whatever runs.
            if upgrade.is_requested() {
                let why = "the machine has not reported its image yet";
                let question = "what the new image lacks";
                let finding = Finding::unread(question, why).holding(Hold::UntilRead);
                found.push((machine.label(), finding));
            }
            continue;
        };
        // Without an installer, the first step fails.
        let Ok(choice) = upgrade.choose(runs) else {
            continue;
        };
        let Some(exchange) = upgrade.exchange(&choice.image, runs) else {
            continue;
        };
        let findings = of_exchange(&exchange, &choice.image, runs, is_by_policy).into_iter();
        found.extend(findings.map(|finding| (machine.label(), finding)));
    }
    by_machine(found)
}

/// Returns the findings for one machine that gets another image.
pub(crate) fn of_exchange(
    exchange: &Exchange,
    image: &str,
    runs: &BootImage,
    is_by_policy: bool,
) -> Vec<Finding> {
    let dropped = dropped(exchange, image, runs).filter(|_| is_by_policy);
    overlay(exchange).into_iter().chain(dropped).collect()
}

/// Says how an upgrade to the image in the specs changes the overlay of a machine.
pub fn overlay_change(machine: &TalosMachine, upgrade: &Upgrade) -> Option<String> {
    let runs = running_image(machine)?;
    let exchange = upgrade.exchange(&upgrade.choose(runs).ok()?.image, runs)?;
    Some(overlay(&exchange)?.text)
}

fn overlay(exchange: &Exchange) -> Option<Finding> {
    let [old, new] = [&exchange.old, &exchange.new].map(|content| match content {
        Some(schematic) => schematic.overlay().unwrap_or("none"),
        None => "unknown",
    });
    let has_one = [&exchange.old, &exchange.new]
        .into_iter()
        .flatten()
        .any(|schematic| schematic.overlay().is_some());
    if !has_one || old == new {
        return None;
    }
    let text = format!(
        "the overlay changes from {old} to {new}, and a machine with the wrong one does not boot. \
         A confirmation covers every machine with this change. Give each kind of board its own spec.install.schematic, with its overlay"
    );
    let finding = match (&exchange.old, &exchange.new) {
        (Some(_), Some(_)) => Finding::warning(text),
        (None, _) | (_, None) => Finding::unknown(text),
    };
    let entry = Acceptance::new(
        Acceptance::OVERLAY,
        bounded(&format!("{old} to {new}"), 512),
    );
    Some(finding.holding(Hold::UntilAccepted(vec![entry])))
}

fn dropped(exchange: &Exchange, image: &str, runs: &BootImage) -> Option<Finding> {
    if let (Some(old), Some(new)) = (&exchange.old, &exchange.new) {
        let parts = old.dropped_by(new);
        let text = format!(
            "the new image lacks {}. Put that back into the schematic",
            listed(&parts)
        );
        let hold = Hold::UntilAccepted(parts.iter().map(|part| removal(part)).collect());
        return (!parts.is_empty()).then(|| Finding::warning(text).holding(hold));
    }
    let parts = exchange.old.as_ref().map(Schematic::parts);
    if parts.as_ref().is_some_and(Vec::is_empty) {
        return None;
    }
    let parts = match parts.unwrap_or_else(|| runs.extensions.clone()).as_slice() {
        [] => "parts of the running one".to_owned(),
        parts => listed(parts),
    };
    let name = Installer::parse(image).repository;
    let text = format!("Ichor cannot compare the images, so {name} may lack {parts}");
    Some(Finding::unknown(text).holding(Hold::UntilAccepted(vec![removal(name)])))
}

fn removal(part: &str) -> Acceptance {
    Acceptance::new(Acceptance::REMOVE_FROM_IMAGE, bounded(part, 512))
}

fn running_image(machine: &TalosMachine) -> Option<&BootImage> {
    machine.status.as_ref()?.running_image.as_deref()
}
