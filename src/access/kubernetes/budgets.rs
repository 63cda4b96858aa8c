//! Finds the PodDisruptionBudgets that would delay a shutdown.

use super::{AccessRefused, Nodes};
use ichor_crds::text::bounded;
use kube::api::ListParams;
use serde::Deserialize;

/// Maximum number of budgets that are returned.
const BUDGETS_MAX: usize = 64;

/// The fields of a PodDisruptionBudget that this module reads.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Budget {
    metadata: Metadata,
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    namespace: String,
    name: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Status {
    disruptions_allowed: i32,
    expected_pods: i32,
}

impl Nodes {
    /// Returns the PodDisruptionBudgets that currently allow no disruption, as `NAMESPACE/NAME`.
    pub async fn exhausted_budgets(&self) -> Result<Vec<String>, AccessRefused> {
        let path = "/apis/policy/v1/poddisruptionbudgets";
        let name_if_exhausted = |budget: Budget| {
            let Budget { metadata, status } = budget;
            let is_exhausted = status.expected_pods > 0 && status.disruptions_allowed == 0;
            let name = format!("{}/{}", metadata.namespace, metadata.name);
            is_exhausted.then(|| bounded(&name, 256))
        };
        self.list(path, ListParams::default(), BUDGETS_MAX, name_if_exhausted)
            .await
    }
}
