//! Talos's rules for labels, for sizes of volumes, and for files.

use std::path::Path;

use serde_json::Value;

use super::containerd::CUSTOMIZATION;
use super::documents::list;
use super::validate::bullets;

/// Returns the errors of a map of labels: pkg/machinery/labels/validate.go.
pub fn label_errors(labels: &Value) -> Option<String> {
    let labels = labels.as_object().into_iter().flatten();
    let errors =
        labels.flat_map(|(key, value)| [key_error(key), value.as_str().and_then(value_error)]);
    let errors: Vec<String> = errors.flatten().collect();
    (!errors.is_empty()).then(|| bullets(&errors))
}

fn key_error(key: &str) -> Option<String> {
    let name = match key.split('/').collect::<Vec<_>>()[..] {
        [name] => name,
        ["", _] => return Some(format!("prefix cannot be empty: {key:?}")),
        [prefix, name] if is_domain(prefix) => name,
        [prefix, _] => {
            return Some(format!(
                "prefix {prefix:?} is invalid: domain doesn't match required format: {prefix:?}"
            ));
        }
        _ => return Some(format!("invalid format: too many slashes: {key:?}")),
    };
    match name.len() {
        0 => Some(format!("name cannot be empty: {key:?}")),
        64.. => Some(format!("name is too long: {key:?} (limit is 63)")),
        _ => (!is_name(name)).then(|| format!("name {name:?} is invalid")),
    }
}

fn value_error(value: &str) -> Option<String> {
    match value.len() {
        0 => None,
        64.. => Some(format!("label value length exceeds limit of 63: {value:?}")),
        _ => (!is_name(value)).then(|| format!("label value {value:?} is invalid")),
    }
}

fn is_name(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric();
    text.starts_with(is_plain)
        && text.ends_with(is_plain)
        && text.chars().all(|c| is_plain(c) || "-_.".contains(c))
}

fn is_domain(text: &str) -> bool {
    let is_forbidden = |c: char| c == '_' || c.is_ascii_uppercase();
    text.len() <= 253 && !text.contains(is_forbidden) && text.split('.').all(is_name)
}

/// The sizes of a volume in bytes: pkg/machinery/config/types/block. A percentage is `None`.
pub struct Sizes {
    min: Option<f64>,
    max: Option<f64>,
}

impl Sizes {
    /// Decodes the sizes of a document. Other kinds than volumes have none.
    pub fn decode(document: &Value) -> Result<Self, String> {
        let kinds = [
            "VolumeConfig",
            "UserVolumeConfig",
            "RawVolumeConfig",
            "SwapVolumeConfig",
        ];
        let is_volume = kinds.iter().any(|kind| document["kind"] == *kind);
        let text = |key: &str| match &document["provisioning"][key] {
            Value::String(text) if is_volume && !text.is_empty() => Some(text.clone()),
            Value::Number(number) if is_volume => Some(number.to_string()),
            _ => None,
        };
        let max = match text("maxSize") {
            Some(text) if text.contains('%') => percentage(&text).map(|()| None)?,
            text => text.as_deref().map(bytes).transpose()?,
        };
        let min = text("minSize").as_deref().map(bytes).transpose()?;
        Ok(Self { min, max })
    }

    /// Returns the error of `ProvisioningSpec.Validate`. A negative maximum is the space to leave free.
    pub fn error(&self) -> Option<&'static str> {
        match (self.min?, self.max) {
            (min, _) if min < 0.0 => Some("min size cannot be negative"),
            (min, Some(max)) if (0.0..min).contains(&max) => {
                Some("min size is greater than max size")
            }
            _ => None,
        }
    }
}

fn percentage(text: &str) -> Result<(), String> {
    let number = text
        .strip_suffix('%')
        .ok_or("percentage must end with '%'")?;
    match number.strip_prefix('-').unwrap_or(number).parse::<f64>() {
        Ok(0.0..=100.0) => Ok(()),
        Ok(value) => Err(format!("percentage must be between 0 and 100, got {value}")),
        Err(_) => Err(format!("invalid percentage value: {number:?}")),
    }
}

/// Parses a size such as `1.5 GiB`, `10G` or `-512`.
fn bytes(text: &str) -> Result<f64, String> {
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit() || "-.,".contains(c));
    let number = text[..text.len() - unit.len()].replace(',', "");
    let number: f64 = number
        .parse()
        .map_err(|_| format!("invalid size: {text:?}"))?;
    let unit = unit.trim().to_lowercase();
    let prefix = unit.strip_suffix('b').unwrap_or(&unit);
    let (letter, base) = match prefix.strip_suffix('i') {
        Some(letter) if !letter.is_empty() => (letter, 1024.0_f64),
        _ => (prefix, 1000.0),
    };
    let mut powers = (0..).zip(["", "k", "m", "g", "t", "p", "e"]);
    match powers.find(|(_, known)| *known == letter) {
        Some((power, _)) => Ok(number * base.powi(power)),
        None => Err(format!("unhandled size name: {unit}")),
    }
}

/// Returns whether a boot can write `machine.files`, which no validation checks: `WriteUserFiles` in
/// internal/app/machined/pkg/runtime/v1alpha1/v1alpha1_sequencer_tasks.go. Files that are changed are assumed to exist.
pub fn can_write(files: &Value) -> bool {
    let can_create = |path: &str| {
        path.trim_start_matches('/').split('/').next() == Some("var")
            || Path::new(path).parent() == Some(Path::new("/etc/kubernetes/manifests"))
            || path == CUSTOMIZATION
    };
    list(files).all(|file| match file["op"].as_str() {
        Some("create") => file["path"].as_str().is_some_and(can_create),
        // The file must exist. Only this one is missing here.
        Some("overwrite" | "append") => file["path"] != "/etc/no-such-file",
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn assert_error(found: Option<&str>, want: &str) {
        let is_expected = found.map_or(want.is_empty(), |it| !want.is_empty() && it.contains(want));
        assert!(is_expected, "{found:?} instead of {want:?}");
    }

    #[test]
    fn labels_follow_the_rules_of_kubernetes() {
        let long = "a".repeat(64);
        for (key, value, want) in [
            ("example.com/Row_1", "a.b-c", ""),
            ("row", "", ""),
            ("a row", "b", "name \"a row\" is invalid"),
            ("row-", "b", "is invalid"),
            ("/row", "b", "prefix cannot be empty"),
            ("Example.com/row", "b", "prefix \"Example.com\" is invalid"),
            ("a/b/c", "b", "too many slashes"),
            ("a/", "b", "name cannot be empty"),
            (long.as_str(), "b", "name is too long"),
            ("row", "b c", "label value \"b c\" is invalid"),
            ("row", long.as_str(), "exceeds limit of 63"),
        ] {
            assert_error(label_errors(&json!({key: value})).as_deref(), want);
        }
    }

    #[test]
    fn sizes_are_decoded_and_compared() {
        for (min, max, want) in [
            ("1GB", "1 GiB", ""),
            ("1,024", "1ki", ""),
            ("2TiB", "100%", ""),
            ("2TiB", "-1GB", ""),
            ("", "-12.5%", ""),
            ("1GiB", "1GB", "min size is greater than max size"),
            ("-1GB", "", "min size cannot be negative"),
            ("", "101%", "between 0 and 100, got 101"),
            ("", "%5", "must end with"),
            ("10%", "", "unhandled size name: %"),
            ("", "5 gigs", "unhandled size name: gigs"),
            ("", "large", "invalid size"),
        ] {
            let volume = json!({"kind": "UserVolumeConfig", "provisioning": {"minSize": min, "maxSize": max}});
            let sizes = Sizes::decode(&volume);
            let error = match &sizes {
                Ok(sizes) => sizes.error(),
                Err(error) => Some(error.as_str()),
            };
            assert_error(error, want);
        }
    }

    #[test]
    fn files_are_created_only_in_some_places() {
        for (op, path, want) in [
            ("create", "/var/lib/a", true),
            ("create", "/etc/kubernetes/manifests/a.yaml", true),
            ("create", "/etc/cri/conf.d/20-customization.part", true),
            ("append", "/etc/hosts", true),
            ("create", "/etc/kubernetes/manifests/a/b.yaml", false),
            ("create", "/etc/cri/conf.d/30-other.part", false),
            ("create", "/various/a", false),
            ("write", "/var/a", false),
        ] {
            assert_eq!(
                can_write(&json!([{"op": op, "path": path}])),
                want,
                "{op} {path}"
            );
        }
    }
}
