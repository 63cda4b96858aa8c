//! Finds out which Pods a `PodDisruptionBudget` covers, and whether it would block a drain forever.

use super::volumes::objects::qualified;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::core::{Selector, SelectorExt as _};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;

/// The fields of a `PodDisruptionBudget` that Ichor reads.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Budget {
    metadata: Metadata,
    spec: Spec,
    status: Status,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    name: String,
    namespace: String,
    owner_references: Vec<IgnoredAny>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    selector: Option<LabelSelector>,
    min_available: Option<IntOrString>,
    max_unavailable: Option<IntOrString>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    expected_pods: u32,
}

impl Budget {
    /// Returns the name of the budget.
    pub fn name(&self) -> &str {
        &self.metadata.name
    }

    /// Returns `namespace/name`.
    pub(crate) fn qualified_name(&self) -> String {
        qualified(&self.metadata.namespace, &self.metadata.name)
    }

    /// Whether the budget's selector matches these Pod labels. The namespace is not checked.
    pub fn selects(&self, labels: &BTreeMap<String, String>) -> bool {
        covers(self.spec.selector.clone(), labels)
    }

    /// Whether the budget allows no eviction even when all its Pods are ready.
    ///
    /// A budget with an owner never counts as closed, because its operator is expected to relax it
    /// during a drain.
    pub fn is_closed(&self) -> bool {
        let expected = u64::from(self.status.expected_pods.max(1));
        let allows_none = match (&self.spec.max_unavailable, &self.spec.min_available) {
            (Some(unavailable), _) => {
                to_pod_count(unavailable, expected).is_none_or(|pods| pods == 0)
            }
            (None, Some(available)) => {
                to_pod_count(available, expected).is_none_or(|pods| pods >= expected)
            }
            (None, None) => false,
        };
        allows_none && self.metadata.owner_references.is_empty()
    }

    /// Whether the budget covers a Pod with this namespace and these labels.
    pub(crate) fn covers_pod(&self, namespace: &str, labels: &BTreeMap<String, String>) -> bool {
        namespace == self.metadata.namespace && self.selects(labels)
    }
}

/// Whether a `PodDisruptionBudget` with this selector covers a Pod with these labels. An empty
/// selector covers every Pod of the namespace, and a missing selector covers no Pod.
pub(crate) fn covers(selector: Option<LabelSelector>, labels: &BTreeMap<String, String>) -> bool {
    let selector = selector.map(Selector::try_from);
    selector.is_some_and(|selector| selector.is_ok_and(|selector| selector.matches(labels)))
}

/// Converts a count, or a percentage of the `expected` Pods, to a number of Pods. A percentage is
/// rounded up, as in Kubernetes. Returns `None` for an invalid value.
fn to_pod_count(value: &IntOrString, expected: u64) -> Option<u64> {
    match value {
        IntOrString::Int(pods) => u64::try_from(*pods).ok(),
        IntOrString::String(text) => {
            let percent: u32 = text.strip_suffix('%')?.parse().ok()?;
            Some((u64::from(percent) * expected).div_ceil(100))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn a_budget_is_closed_if_it_needs_every_pod_and_has_no_owner() {
        // Columns: the spec, `expectedPods`, the number of owners, and whether it is closed.
        for (spec, expected, owners, want) in [
            (json!({"minAvailable": 1}), 1, 0, true),
            (json!({"minAvailable": 1}), 2, 0, false),
            (json!({"minAvailable": 1}), 1, 1, false),
            (json!({"minAvailable": 0}), 1, 0, false),
            (json!({"minAvailable": "80%"}), 4, 0, true),
            (json!({"minAvailable": "80%"}), 5, 0, false),
            (json!({"minAvailable": "most"}), 5, 0, true),
            (json!({"maxUnavailable": 0}), 9, 0, true),
            (json!({"maxUnavailable": "0%"}), 9, 0, true),
            (json!({"maxUnavailable": "1%"}), 1, 0, false),
            (json!({"maxUnavailable": 1}), 0, 0, false),
            (json!({}), 1, 0, false),
        ] {
            let metadata = json!({"ownerReferences": vec![json!({}); owners]});
            let budget =
                json!({"metadata": metadata, "spec": spec, "status": {"expectedPods": expected}});
            let parsed: Budget = from_value(budget.clone()).expect("a budget");
            assert_eq!(parsed.is_closed(), want, "{budget}");
        }
    }
}
