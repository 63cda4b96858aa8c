//! Shows when the CAs of a cluster expire, and which were rotated.

use crate::actions::text::rows::{Row, visible};
use ichor_crds::TalosCluster;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::collections::BTreeMap;

/// Returns a row with one line for each day on which CAs expire, the earliest first. Returns `None`
/// if no expiry is known.
pub(super) fn expiry_row(authorities: &BTreeMap<String, Time>) -> Option<Row> {
    let mut days: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, Time(end)) in authorities {
        let day = end.strftime("%F").to_string();
        days.entry(day).or_default().push(visible(name));
    }
    let line = |(day, names): (String, Vec<String>)| format!("{day} ({})", names.join(", "));
    (!days.is_empty()).then(|| Row {
        label: "CAs expire",
        values: days.into_iter().map(line).collect(),
    })
}

/// Returns a row with one line for each rotated CA, or `None` if no CA was rotated.
pub(super) fn rotation_row(cluster: &TalosCluster) -> Option<Row> {
    let lines = cluster.rotated_cas().all().map(|(ca, rotation)| {
        let unfinished = rotation
            .pass
            .map(|pass| format!(", unfinished at pass {pass:?}"));
        visible(&format!(
            "{ca} in Secret {}{}",
            rotation.secret,
            unfinished.unwrap_or_default()
        ))
    });
    let lines: Vec<_> = lines.collect();
    (!lines.is_empty()).then(|| Row {
        label: "rotated",
        values: lines.into_iter().collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_first_day_is_shown_first() {
        let ends = json!({"etcd": "2035-03-01T10:00:00Z", "kubernetes": "2035-03-01T10:00:02Z", "talos": "2031-07-09T00:00:00Z"});
        let row = expiry_row(&serde_json::from_value(ends).expect("times")).expect("a row");
        let want = ["2031-07-09 (talos)", "2035-03-01 (etcd, kubernetes)"];
        assert_eq!(Vec::from_iter(row.values), want);
        assert_eq!(expiry_row(&BTreeMap::new()), None);
    }
}
