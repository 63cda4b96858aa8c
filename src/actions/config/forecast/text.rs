//! Formats the report of a forecast for a terminal, or for a comment on a pull request.

use super::Report;
use ichor_core::forecast::{Change, Forecast, Group, Membership, Reboot, Setting, Upgrade};
use ichor_crds::text::{bounded_bytes, escape};
use ichor_machineconfig::Concealed;
use std::collections::BTreeSet;

/// Maximum size of a pull request comment in bytes. GitHub allows 65,536 characters, and the
/// workflow that posts the comment may add text of its own.
const COMMENT_MAX: usize = 60_000;
/// Maximum size in bytes of each part of a truncated comment. The list of machines gets the
/// remaining space instead.
const PART_MAX: usize = 5_000;
/// Maximum size in bytes of a line in a truncated comment.
const LINE_MAX: usize = 1_000;
const TRUNCATION_NOTICE: &str =
    "\nThis comment is cut. For the rest, run the command without `-o markdown`.\n";

/// Returns the report for a terminal.
pub fn text(report: &Report) -> String {
    let parts = [
        summaries(report),
        machine_lines(report),
        acceptance_lines(report),
        remark_lines(report),
        assumption_lines(report),
    ];
    paragraphs(&parts)
}

/// Returns the report as Markdown, truncated to fit into a pull request comment.
///
/// Text from the files stays inside a code block, where it cannot become a link, a mention or HTML.
/// Such text never fills a whole line, so it cannot close the code block either.
pub fn markdown(report: &Report) -> String {
    let mut headings: Vec<String> = summaries(report)
        .iter()
        .map(|line| format!("### {}", line.replace('.', "&#46;")))
        .collect();
    let mut parts = [
        machine_lines(report),
        acceptance_lines(report),
        remark_lines(report),
        assumption_lines(report),
    ];
    let write = |headings: &[String], parts: &[Vec<String>]| {
        format!(
            "{}\n\n```text\n{}```\n",
            headings.join("\n"),
            paragraphs(parts)
        )
    };
    let whole = write(&headings, &parts);
    if whole.len() <= COMMENT_MAX {
        return whole;
    }
    let [machines, others @ ..] = &mut parts;
    // Reserve `PART_MAX` for the headings, for each of the three other parts, and for the frame.
    truncate(machines, COMMENT_MAX - 5 * PART_MAX);
    others
        .iter_mut()
        .chain([&mut headings])
        .for_each(|part| truncate(part, PART_MAX));
    write(&headings, &parts) + TRUNCATION_NOTICE
}

/// Keeps the first lines that fit into `max` bytes, and adds a line that counts the dropped lines.
fn truncate(lines: &mut Vec<String>, max: usize) {
    let count = lines.len();
    let mut size = 0;
    lines.retain_mut(|line| {
        *line = bounded_bytes(line, LINE_MAX);
        size += line.len() + 1;
        size <= max
    });
    if lines.len() < count {
        lines.push(format!("({} more lines)", count - lines.len()));
    }
}

/// Joins the parts that are not empty with blank lines, and escapes each line.
fn paragraphs(parts: &[Vec<String>]) -> String {
    let paragraph = |lines: &Vec<String>| {
        lines
            .iter()
            .map(|line| escape(line) + "\n")
            .collect::<String>()
    };
    parts
        .iter()
        .filter(|lines| !lines.is_empty())
        .map(paragraph)
        .collect::<Vec<_>>()
        .join("\n")
}

/// Returns a summary line for each cluster, or a single line if the commit would be rejected.
fn summaries(report: &Report) -> Vec<String> {
    if !report.refused.is_empty() {
        return vec!["This commit would be refused".to_owned()];
    }
    report
        .clusters
        .iter()
        .map(|cluster| summary(cluster, report))
        .collect()
}

fn summary(cluster: &Forecast, report: &Report) -> String {
    let count = |test: fn(&Change) -> bool| {
        let groups = cluster.groups.iter().filter(|group| test(&group.change));
        groups.map(|group| group.machines.len()).sum()
    };
    let count_with_words = |count: usize, singular: &str, plural: &str| match count {
        0 => None,
        1 => Some(format!("1 {singular}")),
        _ => Some(format!("{count} {plural}")),
    };
    let of_all_machines = format!(
        "of {} machine{}",
        cluster.machines,
        if cluster.machines == 1 { "" } else { "s" }
    );
    let is_unknown = !report.unknown.is_empty()
        || !cluster.unknown.is_empty()
        || count(|change| !change.unknown.is_empty()) > 0;
    let parts = [
        count_with_words(
            count(Change::is_certain),
            &format!("{of_all_machines} changes"),
            &format!("{of_all_machines} change"),
        ),
        count_with_words(count(Change::reboots), "reboots", "reboot"),
        count_with_words(
            count(|change| !change.waits.is_empty()),
            "is held",
            "are held",
        ),
        count_with_words(
            missing_acceptances(cluster).len(),
            "acceptance is missing",
            "acceptances are missing",
        ),
        count_with_words(
            count(|change| change.error.is_some()),
            "machine cannot be compared",
            "machines cannot be compared",
        ),
        is_unknown.then(|| "some effects are unknown".to_owned()),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    match (parts.is_empty(), report.notes.is_empty()) {
        (true, true) => format!("{}: No machine changes", cluster.name),
        (true, false) => format!("{}: No machine changes, but see the notes", cluster.name),
        (false, _) => format!("{}: {}", cluster.name, parts.join(", ")),
    }
}

/// Returns the rejected updates, and then the changes of each group of machines.
fn machine_lines(report: &Report) -> Vec<String> {
    let mut lines: Vec<String> = report
        .refused
        .iter()
        .map(|text| format!("error: {text}"))
        .collect();
    for cluster in &report.clusters {
        let place = if report.clusters.len() > 1 {
            format!(" in {}", cluster.name)
        } else {
            String::new()
        };
        for group in &cluster.groups {
            let change = &group.change;
            let mut names: Vec<&str> = group
                .machines
                .iter()
                .map(|name| cluster.hostnames.get(name).unwrap_or(name).as_str())
                .collect();
            names.sort_unstable();
            lines.push(format!(
                "{}{place}: {}",
                names.join(", "),
                group_heading(group, cluster)
            ));
            lines.extend(change.error.iter().map(|why| format!("  error: {why}")));
            lines.extend(change.settings.iter().map(setting_line));
            lines.extend(
                change
                    .upgrades
                    .iter()
                    .flat_map(|planned| upgrade_lines(planned, change, cluster)),
            );
            lines.extend(change.timing.iter().map(|text| format!("  when: {text}")));
            lines.extend(change.warnings.iter().map(|text| format!("  ! {text}")));
            lines.extend(change.waits.iter().map(|why| format!("  held: {why}")));
            lines.extend(
                change
                    .unknown
                    .iter()
                    .map(|what| format!("  unknown: {what}")),
            );
        }
    }
    lines
}

/// Summarizes a group's change: whether its machines join or leave, reboot, or need an acceptance.
fn group_heading(group: &Group, cluster: &Forecast) -> String {
    let change = &group.change;
    let membership = match change.membership {
        Membership::Stays => None,
        Membership::Installed => {
            Some("new; Ichor wipes the disk of spec.install, and installs Talos")
        }
        Membership::Adopted => Some("new, and running already"),
        Membership::Unlisted => {
            Some("removed from the files, but still managed until ichor machine remove")
        }
        Membership::Abandoned => Some("no longer managed, and left running"),
    };
    let mut rebooting = cluster.groups.iter().filter(|other| other.change.reboots());
    let several_groups_reboot = rebooting.nth(1).is_some();
    let order = if group.machines.len() > 1 || several_groups_reboot {
        ", one at a time"
    } else {
        ""
    };
    let effect = match change.reboot {
        _ if change.error.is_some() => Some("no configuration".to_owned()),
        Reboot::Automatic => Some(format!("reboot{order}{}", start_time_clause(cluster))),
        Reboot::Manual => Some("needs a reboot, which you must start".to_owned()),
        Reboot::Reinstall => Some("takes effect only after a wipe".to_owned()),
        Reboot::None if change.reboots() => Some(format!("reboot for the upgrade{order}")),
        Reboot::None if !change.unknown.is_empty() => Some("may change or reboot".to_owned()),
        Reboot::None => membership.is_none().then(|| "no reboot".to_owned()),
    };
    let waits = !change.accept.is_empty() || !change.accept_later.is_empty();
    let parts = [
        membership,
        effect.as_deref(),
        waits.then_some("waits for an acceptance"),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

/// Returns the end of a sentence that says when automatic reboots and upgrades start.
fn start_time_clause(cluster: &Forecast) -> String {
    match cluster.windows.as_slice() {
        [] => ", right after the merge".to_owned(),
        windows => format!(", in the window {}", windows.join(" or ")),
    }
}

/// Returns the lines about an upgrade: its versions and start, image changes, warnings and release
/// notes.
fn upgrade_lines(upgrade: &Upgrade, change: &Change, cluster: &Forecast) -> Vec<String> {
    let Upgrade {
        product, old, new, ..
    } = upgrade;
    let start = if upgrade.automatic {
        format!("starts by itself{}", start_time_clause(cluster))
    } else if !change.waits.is_empty() {
        "does not start".to_owned()
    } else {
        format!(
            "does not start by itself without upgradePolicy: automatic; run ichor upgrade {}",
            product.to_lowercase()
        )
    };
    let versions = if old == new {
        format!("{new} with another image")
    } else {
        format!("{old} -> {new}")
    };
    let parts = upgrade
        .image
        .iter()
        .map(|part| match part.split_at_checked(1) {
            Some((sign @ ("+" | "-"), name)) => format!("  {sign} {name}   (image)"),
            Some(_) | None => format!("  ~ {part}"),
        });
    std::iter::once(format!("  ~ {product}: {versions}   ({start})"))
        .chain(parts)
        .chain(upgrade.warnings.iter().map(|text| format!("  ! {text}")))
        .chain(
            upgrade
                .notes
                .iter()
                .map(|url| format!("    release notes: {url}")),
        )
        .collect()
}

/// Returns the line about a setting that is added (`+`), removed (`-`) or changed (`~`).
fn setting_line(setting: &Setting) -> String {
    let value = |text: &str| match text {
        "" | "(present)" | Concealed::HIDDEN => String::new(),
        _ => format!(": {text}"),
    };
    let (sign, values) = match (&setting.old, &setting.new) {
        (Some(old), Some(new)) => ('~', format!(": {old} -> {new}")),
        (None, Some(new)) => ('+', value(new)),
        (old, None) => ('-', value(old.as_deref().unwrap_or_default())),
    };
    let path = match &setting.note {
        Some(note) => format!("{} ({note})", setting.path),
        None => setting.path.clone(),
    };
    match setting.sources.as_slice() {
        [] => format!("  {sign} {path}{values}"),
        sources => format!("  {sign} {path}{values}   ({})", sources.join(", ")),
    }
}

/// Returns a line of YAML for each missing acceptance.
fn missing_acceptances(cluster: &Forecast) -> BTreeSet<String> {
    let changes = cluster.groups.iter().map(|group| &group.change);
    let entries = changes
        .clone()
        .flat_map(|change| &change.accept)
        .map(|entry| format!("  - {entry}"));
    let later = changes.flat_map(|change| &change.accept_later);
    entries
        .chain(later.map(|setting| {
            format!("  # {setting}: after the merge, ichor cluster accept shows this entry")
        }))
        .collect()
}

fn acceptance_lines(report: &Report) -> Vec<String> {
    let mut lines = Vec::new();
    for cluster in &report.clusters {
        let entries = missing_acceptances(cluster);
        if !entries.is_empty() {
            lines.push(format!(
                "If you want this, add to spec.accept of TalosCluster {}:",
                cluster.name
            ));
            lines.extend(entries);
        }
    }
    lines
}

/// Returns the lines about unknown effects, warnings and notes.
fn remark_lines(report: &Report) -> Vec<String> {
    let mut lines: Vec<String> = report
        .unknown
        .iter()
        .map(|what| format!("unknown: {what}"))
        .collect();
    for cluster in &report.clusters {
        lines.extend(
            cluster
                .unknown
                .iter()
                .map(|what| format!("unknown in {}: {what}", cluster.name)),
        );
    }
    lines.extend(
        report
            .warnings
            .difference(&report.redundant_warnings)
            .map(|text| format!("warning: {text}")),
    );
    lines.extend(report.notes.iter().map(|text| format!("note: {text}")));
    lines
}

fn assumption_lines(report: &Report) -> Vec<String> {
    report
        .assumptions
        .iter()
        .map(|text| format!("assumed: {text}"))
        .collect()
}
