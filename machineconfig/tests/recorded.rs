//! Stored patches give the bytes that release 0.12.0 has rendered [same-input-same-bytes].
//!
//! Each line of `recorded/0.12.0.jsonl` has two documents of one kind with seeded values, and the
//! digest of that release's renders. The last lines are known traps, such as `interval: 0s`.

#![allow(
    clippy::unwrap_used,
    reason = "lints treat test helpers as product code"
)]

use crate::common::Objects;
use ichor_machineconfig::{Allowed, Input, Patch, RankedPatch, Running, render};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;

/// Returns the digest of the renders with the first document, and with both.
fn digest(clusters: &[Objects], documents: &[Value]) -> Option<String> {
    let patches: Vec<Patch> = documents
        .iter()
        .map(|document| Patch::parse_allowing(&document.to_string(), &Allowed::all()).ok())
        .collect::<Option<_>>()?;
    let ranked: Vec<_> = std::iter::zip(["one", "two"], &patches)
        .map(|(name, patch)| RankedPatch {
            priority: 0,
            name,
            patch,
        })
        .collect();
    let mut digest = Sha256::new();
    for objects in clusters {
        for patches in [&ranked[..1], &ranked] {
            let config = render(&Input {
                cluster: &objects.cluster,
                machine: &objects.machine,
                secrets: &objects.secrets,
                running: Running::default(),
                volumes: &[],
                patches,
            });
            digest.update(config.map_or_default(|config| config.to_yaml()));
        }
    }
    Some(hex::encode(&digest.finalize()[..6]))
}

#[test]
fn stored_patches_render_as_in_0_12_0() {
    let clusters = [
        Objects::new("v1.13", "worker"),
        Objects::new("v1.14", "controlplane"),
    ];
    let mut kinds = BTreeSet::new();
    for line in include_str!("recorded/0.12.0.jsonl").lines() {
        let case: Value = serde_json::from_str(line).unwrap();
        let documents = case["patches"].as_array().unwrap();
        let rendered = digest(&clusters, documents);
        assert_eq!(rendered.as_deref(), case["digest"].as_str(), "{line}");
        kinds.insert(documents[0]["kind"].to_string());
    }
    assert_eq!(kinds.len(), 107);
}
