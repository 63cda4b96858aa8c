//! The machines that an object targets: validates label selectors, and compares two targets.

use crate::review::field::FieldError;
use ichor_crds::{MachineRole, MachineSelector, MachineTarget};
use ichor_machineconfig::{is_label_key, is_label_value};
use std::collections::HashSet;

/// Whether two targets have a machine in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Overlap {
    No,
    /// It depends on the machines of the cluster.
    Perhaps,
    /// They overlap as soon as one of them matches any machine.
    Yes,
}

/// Validates the labels in a selector.
pub(crate) fn labels(target: Option<&MachineTarget>) -> Vec<FieldError> {
    let Some(selector) = target.and_then(|target| target.selector.as_ref()) else {
        return Vec::new();
    };
    let at = "spec.target.selector";
    let mut errors = Vec::new();
    for (name, text) in &selector.match_labels {
        errors.extend(label_key(format!("{at}.matchLabels"), name));
        errors.extend(label_value(format!("{at}.matchLabels[{name}]"), text));
    }
    for (number, it) in selector.match_expressions.iter().enumerate() {
        let path = format!("{at}.matchExpressions[{number}]");
        errors.extend(label_key(format!("{path}.key"), &it.key));
        let values = it.values.iter();
        errors.extend(values.filter_map(|text| label_value(format!("{path}.values"), text)));
    }
    errors
}

/// Validates the key of a label or taint.
pub(crate) fn label_key(path: String, key: &str) -> Option<FieldError> {
    let why = "is not a valid label key: at most 63 letters, digits, \"-\", \"_\" and \".\", optionally after a DNS name and \"/\"";
    (!is_label_key(key)).then(|| FieldError::invalid(path, key, why))
}

/// Validates the value of a label or taint.
pub(crate) fn label_value(path: String, value: &str) -> Option<FieldError> {
    let why = "is not a valid label value: at most 63 letters, digits, \"-\", \"_\" and \".\", starting and ending with a letter or digit";
    (!is_label_value(value)).then(|| FieldError::invalid(path, value, why))
}

/// A target in a comparison.
pub(crate) struct Target<'a> {
    role: Option<MachineRole>,
    machines: HashSet<&'a str>,
    selector: Option<&'a MachineSelector>,
}

impl<'a> Target<'a> {
    /// An empty target matches every machine.
    pub(crate) fn of(target: Option<&'a MachineTarget>) -> Self {
        let machines = target.iter().flat_map(|target| &target.machines);
        Self {
            role: target.and_then(|target| target.role),
            machines: machines.map(String::as_str).collect(),
            selector: target.and_then(selector),
        }
    }

    /// Limits it to the machines of a role.
    pub(crate) fn of_role(self, role: MachineRole) -> Self {
        let role = Some(role);
        Self { role, ..self }
    }

    /// Compares this target with another one in the same cluster.
    pub(crate) fn overlap(&self, other: Option<&MachineTarget>) -> Overlap {
        let other = Target::of(other);
        let apart = matches!((self.role, other.role), (Some(one), Some(other)) if one != other);
        let listed = !self.machines.is_empty() && !other.machines.is_empty();
        let shared = !self.machines.is_disjoint(&other.machines);
        if apart || (listed && !shared) || contradict(self.selector, other.selector) {
            return Overlap::No;
        }
        let all_labels = self.selector.is_none() && other.selector.is_none();
        if (shared && all_labels) || self.includes(&other) || other.includes(self) {
            return Overlap::Yes;
        }
        Overlap::Perhaps
    }

    /// Whether it matches every machine that `other` matches.
    pub(crate) fn includes(&self, other: &Target<'_>) -> bool {
        let role = self.role.is_none() || self.role == other.role;
        let named = !other.machines.is_empty() && other.machines.is_subset(&self.machines);
        let labelled = self.selector.is_none() || self.selector == other.selector;
        role && (self.machines.is_empty() || named) && labelled
    }
}

/// The selector, unless it is empty.
fn selector(target: &MachineTarget) -> Option<&MachineSelector> {
    let selector = target.selector.as_ref();
    selector.filter(|it| !(it.match_labels.is_empty() && it.match_expressions.is_empty()))
}

/// Whether both require different values of the same label.
fn contradict(one: Option<&MachineSelector>, other: Option<&MachineSelector>) -> bool {
    let (Some(one), Some(other)) = (one, other) else {
        return false;
    };
    let other = &other.match_labels;
    let mut wanted = one.match_labels.iter();
    wanted.any(|(key, value)| other.get(key).is_some_and(|it| it != value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn target(value: Value) -> MachineTarget {
        serde_json::from_value(value).expect("a target")
    }

    #[test]
    fn targets_overlap_if_both_may_match_a_machine() {
        let rack = |name: &str| json!({"selector": {"matchLabels": {"rack": name}}});
        for (one, other, want) in [
            (json!({}), json!({}), Overlap::Yes),
            (json!({}), json!({"role": "worker"}), Overlap::Yes),
            (
                json!({"role": "controlplane"}),
                json!({"role": "worker"}),
                Overlap::No,
            ),
            (
                json!({"machines": ["a", "b"]}),
                json!({"machines": ["b", "c"]}),
                Overlap::Yes,
            ),
            (
                json!({"machines": ["a"]}),
                json!({"machines": ["c"]}),
                Overlap::No,
            ),
            (
                json!({"machines": ["a"]}),
                json!({"role": "worker"}),
                Overlap::Perhaps,
            ),
            (json!({"machines": ["a"]}), json!({}), Overlap::Yes),
            (rack("a"), rack("b"), Overlap::No),
            (rack("a"), rack("a"), Overlap::Yes),
            (
                rack("a"),
                json!({"selector": {"matchLabels": {"row": "b"}}}),
                Overlap::Perhaps,
            ),
            (rack("a"), json!({"selector": {}}), Overlap::Yes),
            (rack("a"), json!({"role": "worker"}), Overlap::Perhaps),
        ] {
            let (a, b) = (target(one.clone()), target(other.clone()));
            let overlap = |one, other| Target::of(Some(one)).overlap(Some(other));
            assert_eq!(overlap(&a, &b), want, "{one} {other}");
            assert_eq!(overlap(&b, &a), want, "{other} {one}");
        }
        assert_eq!(Target::of(None).overlap(None), Overlap::Yes);
    }

    #[test]
    fn selector_labels_are_valid() {
        let expression = |key: &str, value: &str| json!({"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]});
        for (selector, want) in [
            (
                json!({"matchLabels": {"a": "", "example.com/b_c": "1.x"}}),
                "",
            ),
            (
                json!({"matchLabels": {"a b": "x"}}),
                "spec.target.selector.matchLabels: Invalid value: \"a b\": is not a valid label key",
            ),
            (
                json!({"matchLabels": {"Ex/a": "x"}}),
                "is not a valid label key",
            ),
            (
                json!({"matchLabels": {"a": "-x"}}),
                "spec.target.selector.matchLabels[a]: Invalid value: \"-x\": is not a valid label value",
            ),
            (expression("a", "x"), ""),
            (
                expression("/a", "x"),
                "spec.target.selector.matchExpressions[0].key: Invalid value",
            ),
            (
                expression("a", "x!"),
                "spec.target.selector.matchExpressions[0].values: Invalid value",
            ),
        ] {
            let target = target(json!({"selector": selector}));
            let errors = labels(Some(&target));
            let message = errors.first().map_or_default(ToString::to_string);
            assert!(
                message.starts_with(want) || (!want.is_empty() && message.contains(want)),
                "{message}"
            );
            assert_eq!(message.is_empty(), want.is_empty(), "{message}");
        }
    }
}
