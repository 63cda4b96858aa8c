//! Finds out whether Talos may create a volume on a disk. Only the usual conditions of a disk selector are evaluated. Any other one may match
//! every disk, so that no disk is missed.

use super::{Disk, fits, is_literal};
use ichor_machineconfig::size_in_bytes;

/// Maximum length of a selector in a TalosStorage.
const LENGTH_MAX: usize = 1024;
/// Escapes, choices, comments and long strings: a selector that contains one of them is not evaluated.
const UNSUPPORTED: [&str; 5] = ["\\", "?", "//", "'''", "\"\"\""];

/// Whether a disk selector of Talos, which is a CEL expression, may match a disk without Talos.
pub fn may_match(selector: &str, disk: &Disk) -> bool {
    let is_supported =
        selector.len() <= LENGTH_MAX && !UNSUPPORTED.iter().any(|it| selector.contains(it));
    !is_supported || evaluate(selector, disk) != Some(false)
}

/// Returns the value of an expression; `None` if it is not known.
fn evaluate(text: &str, disk: &Disk) -> Option<bool> {
    let text = text.trim();
    for (operator, decisive) in [("||", true), ("&&", false)] {
        let parts = split(text, operator);
        if parts.len() > 1 {
            let values: Vec<_> = parts.iter().map(|part| evaluate(part, disk)).collect();
            if values.contains(&Some(decisive)) {
                return Some(decisive);
            }
            return (!values.contains(&None)).then_some(!decisive);
        }
    }
    for sign in ["==", "!=", "<=", ">=", "<", ">"] {
        if let [left, right] = split(text, sign)[..] {
            return compare(left.trim(), sign, right.trim(), disk);
        }
    }
    if let Some(rest) = text.strip_prefix('!') {
        return evaluate(rest, disk).map(|value| !value);
    }
    if text.starts_with('(') && outside(text).len() == 1 {
        let inner = text.strip_prefix('(')?.strip_suffix(')')?;
        return evaluate(inner, disk);
    }
    match text {
        "true" => Some(true),
        // CD drives are left out when the disks are read.
        "false" | "system_disk" | "disk.cdrom" => Some(false),
        "disk.rotational" => disk.hardware.rotational,
        "disk.readonly" => disk.hardware.readonly,
        _ => glob(text, disk),
    }
}

fn compare(left: &str, sign: &str, right: &str, disk: &Disk) -> Option<bool> {
    let order = if left == "disk.size" {
        let size = u64::try_from(disk.hardware.size?).ok()?;
        size.cmp(&number(right)?)
    } else {
        property(left, disk)?.cmp(literal(right)?)
    };
    Some(match sign {
        "==" => order.is_eq(),
        "!=" => order.is_ne(),
        "<=" => order.is_le(),
        ">=" => order.is_ge(),
        "<" => order.is_lt(),
        _ => order.is_gt(),
    })
}

/// Evaluates a pattern such as `glob("WD*", disk.model)`.
fn glob(text: &str, disk: &Disk) -> Option<bool> {
    let arguments = text.strip_prefix("glob(")?.strip_suffix(')')?;
    let (pattern, name) = arguments.split_once(',')?;
    let text = property(name.trim(), disk)?;
    Some(fits(literal(pattern.trim())?, text))
}

/// Returns a text of the disk. Others, such as `disk.dev_path`, are not known or may change with the next boot.
fn property<'a>(name: &str, disk: &'a Disk) -> Option<&'a str> {
    let hardware = &disk.hardware;
    let text = match name {
        "disk.model" => &hardware.model,
        "disk.serial" => &hardware.serial,
        "disk.wwid" => &hardware.wwid,
        "disk.transport" => &hardware.transport,
        _ => return None,
    };
    let text = text.as_deref().unwrap_or_default();
    (text.is_empty() || is_literal(text)).then_some(text)
}

/// Returns the content of a string.
pub(super) fn literal(text: &str) -> Option<&str> {
    let quote = text.chars().next().filter(|it| ['"', '\''].contains(it))?;
    let content = text.strip_prefix(quote)?.strip_suffix(quote)?;
    (!content.contains(quote)).then_some(content)
}

/// Parses a number of bytes, such as `100u * GB`.
fn number(text: &str) -> Option<u64> {
    let (number, unit) = text.split_once('*').unwrap_or((text, ""));
    let number = number.trim().trim_end_matches('u');
    size_in_bytes(&format!("{number}{}", unit.trim()))
}

/// Splits an expression at an operator outside of brackets and strings.
fn split<'a>(text: &'a str, operator: &str) -> Vec<&'a str> {
    let (mut parts, mut start) = (Vec::new(), 0);
    for at in outside(text) {
        if at >= start && text[at..].starts_with(operator) {
            parts.push(&text[start..at]);
            start = at + operator.len();
        }
    }
    parts.push(&text[start..]);
    parts
}

/// Returns the positions of all characters outside of brackets and strings, and of those that open one.
fn outside(text: &str) -> Vec<usize> {
    let (mut positions, mut depth, mut quote) = (Vec::new(), 0_usize, None);
    for (at, character) in text.char_indices() {
        if depth == 0 && quote.is_none() {
            positions.push(at);
        }
        match (quote, character) {
            (Some(open), _) => quote = Some(open).filter(|open| *open != character),
            (None, '"' | '\'') => quote = Some(character),
            (None, '(' | '[' | '{') => depth += 1,
            (None, ')' | ']' | '}') => depth = depth.saturating_sub(1),
            (None, _) => {}
        }
    }
    positions
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::HardwareDisk;
    use serde_json::json;

    fn disk() -> Disk {
        let hardware = json!({
            "path": "/dev/nvme1n1", "transport": "nvme", "size": 1_920_383_410_176_i64, "model": "PM1733",
            "serial": "S4", "rotational": false, "readonly": false,
        });
        let hardware: HardwareDisk = serde_json::from_value(hardware).expect("a disk");
        Disk::from(&hardware)
    }

    #[test]
    fn usual_selectors_are_evaluated() {
        for (selector, want) in [
            ("!system_disk", true),
            ("system_disk", false),
            ("disk.transport == \"nvme\" && !system_disk", true),
            ("disk.transport == 'sata' && !system_disk", false),
            ("disk.transport != 'nvme' || disk.rotational", false),
            ("!(disk.rotational || disk.cdrom)", true),
            (
                "!disk.rotational && (disk.model == 'A' || disk.model == 'PM1733')",
                true,
            ),
            ("disk.size > 100u * GB && disk.size <= 2u * TB", true),
            ("disk.size > 2u * TiB", false),
            ("disk.size == 1920383410176u", true),
            ("disk.wwid == ''", true),
            ("disk.model == 'a && b) || true'", false),
            ("glob('PM*', disk.model)", true),
            ("glob('S5*', disk.serial)", false),
        ] {
            assert_eq!(may_match(selector, &disk()), want, "{selector}");
        }
    }

    /// Talos may use the disk if this is not certainly wrong.
    #[test]
    fn a_condition_that_is_not_known_may_match_every_disk() {
        let choice = "false && true ? true : true";
        for (selector, want) in [
            ("disk.dev_path == '/dev/sda'", true),
            ("!(disk.dev_path == '/dev/sda')", true),
            ("'/dev/disk/by-id/x' in disk.symlinks", true),
            ("disk.symlinks.exists(it, it == 'x' && false)", true),
            ("disk.model.startsWith('WD') && !system_disk", true),
            ("disk.model.startsWith('WD') && system_disk", false),
            ("disk.bus_path != '' || disk.transport == 'sata'", true),
            ("disk.size > 2u * TB * 1u", true),
            ("disk.size > 1u * 2u", true),
            ("(disk.size > 2u * TB) == false", true),
            (choice, true),
            ("system_disk // false", true),
            (r"disk.model == 'P\x4d1733'", true),
            ("volume.partition_label == 'r-data'", true),
            ("", true),
            (")(", true),
            ("(", true),
            ("'", true),
        ] {
            assert_eq!(may_match(selector, &disk()), want, "{selector}");
        }
        let long = format!("{}true", "!".repeat(LENGTH_MAX + 1));
        assert!(may_match(&long, &disk()));
        let unknown = Disk::default();
        for selector in ["disk.size > 1u", "disk.rotational", "!disk.rotational"] {
            assert!(may_match(selector, &unknown), "{selector}");
        }
    }
}
