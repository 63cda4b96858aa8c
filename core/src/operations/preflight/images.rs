//! Checks what machines would lose with the image of an upgrade: extensions, an overlay, or kernel
//! arguments [keep-what-runs].

use super::{Facts, Finding, Hold, Readings, by_machine, check_reading};
use crate::MachineExt as _;
use crate::common::text::listed;
use crate::common::version::is_older;
use crate::config::image::{ImageChange, Installer, Schematic, Upgrade, running_arguments};
use crate::last_change::{Content, reboot_record};
use crate::operations::withdrawal::is_automatic;
use ichor_crds::text::bounded;
use ichor_crds::{Acceptance, BootImage, TalosMachine};

/// Maximum length of the value of an entry in `spec.accept`.
const ACCEPTED_VALUE_MAX: usize = 512;

/// The settings from which an installer takes the kernel arguments.
const ARGUMENT_SETTINGS: [&str; 2] = [
    "machine.install.extraKernelArgs",
    "machine.install.grubUseUKICmdline",
];

/// Warns about downgrades, about images that are kept or replaced, and about images that the Image
/// Factory lacks.
pub(super) fn warnings(facts: &Facts<'_>, readings: &Readings) -> Vec<Finding> {
    if facts.plan.upgrades.is_empty() {
        return Vec::new();
    }
    let warnings = facts.plan.upgrades.iter().flat_map(|(machine, upgrade)| {
        warnings_for(machine, upgrade)
            .into_iter()
            .map(|text| (machine.label(), Finding::warning(text)))
    });
    let mut findings = by_machine(warnings);
    let question = "whether the Image Factory has the image";
    findings.extend(check_reading(&readings.factory, question, |missing| {
        let paused = |why| Finding::warning(format!("the upgrade would pause: {why}"));
        missing.iter().map(paused).collect()
    }));
    findings
}

fn warnings_for(machine: &TalosMachine, upgrade: &Upgrade) -> Vec<String> {
    let mut texts = Vec::new();
    if let Some(version) = machine.talos_version()
        && is_older(&upgrade.version, version)
    {
        texts.push(format!("this is a downgrade from {version}"));
    }
    let Some(running) = machine.running_image() else {
        return texts;
    };
    let choice = match upgrade.choose(running) {
        Ok(choice) => choice,
        Err(why) => return vec![format!("the upgrade would pause: {why}")],
    };
    texts.extend(
        choice
            .kept
            .iter()
            .map(|why| format!("the running image is kept, because {why}")),
    );
    let changes = upgrade.changes(&choice.image, running);
    // A change that starts with a plus sign only adds something.
    if changes.iter().any(|change| !change.starts_with('+')) {
        texts.push("another image can remove extensions, an overlay or kernel arguments".into());
    }
    texts
}

/// Warns about kernel arguments of the new image that the installer ignores on a machine with GRUB.
///
/// The machine may have these arguments from its disk image, and may need them for its network. So
/// the upgrade of a policy is held if the machine currently runs with one of them.
pub(super) fn ignored_arguments(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let ignored = |machine: &TalosMachine, upgrade: &Upgrade| {
        let record = machine.status.as_ref()?.image_record.as_ref()?;
        let running = machine.running_image()?;
        let image = upgrade.choose(running).ok()?.image;
        let mut arguments = upgrade.kernel_arguments(&image, running);
        let repeated = record.extra_kernel_arguments.as_deref().unwrap_or_default();
        arguments.retain(|argument| !repeated.contains(argument));
        if record.ignores_kernel_arguments != Some(true)
            || arguments.is_empty()
            || is_installed(machine, upgrade)
        {
            return None;
        }
        let finding = Finding::warning(format!(
            "with GRUB, the installer ignores the kernel arguments of the image: {}. {}",
            listed(&arguments),
            Upgrade::GRUB_ARGUMENTS_ADVICE
        ));
        let in_use = running_arguments(running);
        arguments.retain(|argument| is_automatic(facts.operation) && in_use.contains(argument));
        let entries = arguments
            .iter()
            .map(|argument| removal_acceptance(&format!("kernel argument {argument}")));
        let hold = if arguments.is_empty() {
            Hold::Warning
        } else {
            Hold::UntilAccepted(entries.collect())
        };
        Some((machine.label(), finding.holding(hold)))
    };
    by_machine(
        facts
            .plan
            .upgrades
            .iter()
            .filter_map(|(machine, upgrade)| ignored(machine, upgrade)),
    )
}

/// Warns about kernel arguments in a pending change. The installer reads the running configuration,
/// and a machine gets no part of a pending change before its reboot [send-with-reboot].
pub(super) fn pending_arguments(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let text = "the pending change edits the kernel arguments, but the installer reads the running configuration. To install them with this upgrade, reboot the machine first";
    let affected = facts.plan.upgrades.iter().filter(|(machine, upgrade)| {
        has_pending_arguments(machine) && !is_installed(machine, upgrade)
    });
    by_machine(affected.map(|(machine, _)| (machine.label(), Finding::warning(text))))
}

fn has_pending_arguments(machine: &TalosMachine) -> bool {
    let Some(pending) = reboot_record(machine) else {
        return false;
    };
    // A large change is stored as whole sections, such as `machine.install`.
    let overlaps = |path: &str| {
        ARGUMENT_SETTINGS
            .iter()
            .any(|setting| path.starts_with(setting) || setting.starts_with(path))
    };
    let change = Content::from_stored(&pending.parts, None);
    change.paths().iter().any(|path| overlaps(path))
}

/// Whether the machine already runs the version and the image of the upgrade.
fn is_installed(machine: &TalosMachine, upgrade: &Upgrade) -> bool {
    let software = machine.talos_version().zip(machine.running_image());
    software.is_some_and(|(version, running)| upgrade.is_reached(version, running))
}

/// Holds an upgrade that changes the overlay, because a board does not boot with the wrong overlay,
/// and its boot loader cannot fall back. The upgrade of a policy is also held if the new image
/// lacks any other part, because nobody reads its plan.
pub(super) fn lost_parts(facts: &Facts<'_>, _: &Readings) -> Vec<Finding> {
    let is_by_policy = is_automatic(facts.operation);
    let mut findings = Vec::new();
    for (machine, upgrade) in &facts.plan.upgrades {
        let Some(running) = machine.running_image() else {
            // Unless a person has asked for another image, the upgrade keeps what the machine runs,
            // so nothing can be lost.
            if upgrade.is_requested() {
                let why = "the machine has not reported its image yet";
                let question = "what the new image lacks";
                let finding = Finding::unread(question, why).holding(Hold::UntilRead);
                findings.push((machine.label(), finding));
            }
            continue;
        };
        // If no installer can be chosen, the first step of the upgrade fails anyway.
        let Ok(choice) = upgrade.choose(running) else {
            continue;
        };
        let Some(exchange) = upgrade.image_change(&choice.image, running) else {
            continue;
        };
        for finding in image_change_findings(&exchange, &choice.image, running, is_by_policy) {
            findings.push((machine.label(), finding));
        }
    }
    by_machine(findings)
}

/// Returns the findings for one machine that gets another image.
pub(crate) fn image_change_findings(
    exchange: &ImageChange,
    image: &str,
    running: &BootImage,
    is_by_policy: bool,
) -> Vec<Finding> {
    let mut findings = Vec::from_iter(overlay_finding(exchange));
    if is_by_policy {
        findings.extend(dropped_parts_finding(exchange, image, running));
    }
    findings
}

/// Says how an upgrade to the image in the specs changes the overlay of a machine.
pub fn overlay_change(machine: &TalosMachine, upgrade: &Upgrade) -> Option<String> {
    let running = machine.running_image()?;
    let exchange = upgrade.image_change(&upgrade.choose(running).ok()?.image, running)?;
    Some(overlay_finding(&exchange)?.text)
}

/// Finds a change of the overlay. There is no finding unless one of the two images is known to have
/// an overlay.
fn overlay_finding(exchange: &ImageChange) -> Option<Finding> {
    let [old, new] = [&exchange.old, &exchange.new].map(|content| match content {
        Some(schematic) => schematic.overlay().unwrap_or("none"),
        None => "unknown",
    });
    let has_overlay = [&exchange.old, &exchange.new]
        .into_iter()
        .flatten()
        .any(|schematic| schematic.overlay().is_some());
    if !has_overlay || old == new {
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
        bounded(&format!("{old} to {new}"), ACCEPTED_VALUE_MAX),
    );
    Some(finding.holding(Hold::UntilAccepted(vec![entry])))
}

/// Finds the parts of the running image that the new image lacks. If the schematic of either image
/// is unknown, all parts may be missing.
fn dropped_parts_finding(
    exchange: &ImageChange,
    image: &str,
    running: &BootImage,
) -> Option<Finding> {
    if let (Some(old), Some(new)) = (&exchange.old, &exchange.new) {
        let parts = old.dropped_by(new);
        let text = format!(
            "the new image lacks {}. Put that back into the schematic",
            listed(&parts)
        );
        let hold = Hold::UntilAccepted(parts.iter().map(|part| removal_acceptance(part)).collect());
        return (!parts.is_empty()).then(|| Finding::warning(text).holding(hold));
    }
    let old_parts = exchange.old.as_ref().map(Schematic::parts);
    if old_parts.as_ref().is_some_and(Vec::is_empty) {
        return None;
    }
    let parts = match old_parts
        .unwrap_or_else(|| running.extensions.clone())
        .as_slice()
    {
        [] => "parts of the running one".to_owned(),
        parts => listed(parts),
    };
    let name = Installer::parse(image).repository;
    let text = format!("Ichor cannot compare the images, so {name} may lack {parts}");
    Some(Finding::unknown(text).holding(Hold::UntilAccepted(vec![removal_acceptance(name)])))
}

/// Returns the acceptance that allows an upgrade to remove this part from the image.
fn removal_acceptance(part: &str) -> Acceptance {
    Acceptance::new(
        Acceptance::REMOVE_FROM_IMAGE,
        bounded(part, ACCEPTED_VALUE_MAX),
    )
}
