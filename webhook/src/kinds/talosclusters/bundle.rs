//! Validates the secrets bundle of a new cluster: no other cluster may use the same bundle or cluster ID, and the
//! bundle must be valid if it exists [one-bundle-per-cluster]. A cluster may be declared before its Secret; the
//! controller then reports a missing bundle and compares the cluster IDs.

use super::shared_secrets::ClusterSecrets;
use super::{Findings, Snapshot};
use crate::lookups::{Lookups, Secret};
use crate::ports::{BundleLookup, LookupError, Selector};
use crate::review::denial::FailedLookup;
use crate::review::field::FieldError;
use crate::review::object_names::named;
use crate::rules::common::{caller_may_read_secret, missing_secret_warning};
use ichor_certs::bundle::ValueError;
use ichor_core::Parsed;
use ichor_core::common::warning::Warning;
use ichor_crds::{ADOPTED, BUNDLE_KEY, TalosCluster, TalosClusterSpec};
use kube::ResourceExt;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::try_join;

const PATH: &str = "spec.secretsBundleRef.name";
/// Maximum number of bundles to read for one review.
const READ_BUNDLES: usize = 16;

/// Looks up the findings for a new cluster.
pub(super) async fn gather(
    spec: &TalosClusterSpec,
    lookups: &Lookups<'_>,
) -> Result<Findings, FailedLookup> {
    let (bundle, clusters) = try_join!(
        lookups.bundle(Some(&spec.secrets_bundle_ref)),
        lookups.list(
            "whether another TalosCluster uses the same secrets",
            vec![Selector::All]
        )
    )?;
    let (bundle, bundle_defect) = match bundle {
        Some(Secret { name, content }) => {
            let (content, defect) = content.unzip();
            (Some(Secret { name, content }), defect.flatten())
        }
        None => (None, None),
    };
    let content = bundle.as_ref().and_then(|bundle| bundle.content.as_ref());
    let cluster_ids = match content {
        Some(BundleLookup::Sound { .. }) => ids(lookups, &clusters)
            .await
            .map_err(|error| error.about("whether another TalosCluster has the same cluster ID"))?,
        _ => HashMap::new(),
    };
    Ok(Findings {
        bundle,
        bundle_defect,
        clusters,
        cluster_ids,
        ..Findings::default()
    })
}

/// The cluster IDs by cluster name, from the status of the clusters. If a status has none yet, the bundle is read, but
/// at most [`READ_BUNDLES`] for one review. The controller compares all IDs before it uses the secrets of a cluster.
async fn ids(
    lookups: &Lookups<'_>,
    clusters: &[Arc<Parsed<TalosCluster>>],
) -> Result<HashMap<String, String>, LookupError> {
    let (mut ids, mut left) = (HashMap::new(), READ_BUNDLES);
    for cluster in clusters {
        let status = cluster.status.as_ref();
        let seen = status.and_then(|status| status.cluster_id.clone());
        let id = match (seen, named(Some(&cluster.spec.secrets_bundle_ref))) {
            (None, Some(secret)) if left > 0 => {
                left -= 1;
                match lookups.read_bundle(secret).await? {
                    BundleLookup::Sound { cluster_id } => Some(cluster_id),
                    _ => None,
                }
            }
            (seen, _) => seen,
        };
        ids.extend(id.map(|id| (cluster.name_any(), id)));
    }
    Ok(ids)
}

/// The controller reads the bundle with its own permissions and issues certificates from it, so the caller must be
/// allowed to `get` it. Other callers learn neither its content nor whether it exists.
pub(super) fn caller_may_read(snapshot: &Snapshot) -> Vec<FieldError> {
    let bundle = snapshot.findings.bundle.as_ref();
    let error = caller_may_read_secret(&snapshot.facts, PATH, bundle);
    error.into_iter().collect()
}

pub(super) fn is_valid(snapshot: &Snapshot) -> Vec<FieldError> {
    let Some((name, content)) = known(snapshot) else {
        return Vec::new();
    };
    let is_new = snapshot.facts.created().is_some_and(|spec| spec.bootstrap);
    // The texts name the defect and contain no secret.
    let why = match (content, &snapshot.findings.bundle_defect) {
        (BundleLookup::NoKey, _) => format!(
            "the Secret has no key {BUNDLE_KEY:?}; create it from the output of talosctl gen secrets: kubectl create secret generic NAME -n {} --from-file={BUNDLE_KEY}=secrets.yaml",
            snapshot.facts.namespace
        ),
        (_, Some(defect @ ValueError::File(_))) => defect.to_string(),
        (BundleLookup::Defect(defect), _) => defect.to_string(),
        (_, Some(defect)) if is_new => format!(
            "{defect}. To restore a cluster that already runs with this bundle, create the Secret after the TalosCluster"
        ),
        _ => return Vec::new(),
    };
    vec![FieldError::invalid(PATH, name, why)]
}

/// An existing cluster is only dialled, which requires none of its tokens.
pub(super) fn malformed(snapshot: &Snapshot) -> Option<String> {
    let defect = snapshot.findings.bundle_defect.as_ref()?;
    let is_existing = !snapshot.facts.created()?.bootstrap;
    (is_existing && matches!(defect, ValueError::Malformed { .. }))
        .then(|| format!("{PATH}: {defect}"))
}

/// Warns about a cluster that is declared before its Secret.
pub(super) fn missing(snapshot: &Snapshot) -> Option<Warning> {
    let (name, content) = known(snapshot)?;
    let keys = if snapshot.facts.labels.contains_key(ADOPTED) {
        "the keys of the cluster. Apply the file secrets/secrets.yaml that ichor adopt wrote"
            .to_owned()
    } else {
        format!("the output of talosctl gen secrets as key {BUNDLE_KEY}")
    };
    (*content == BundleLookup::NoSecret).then(|| missing_secret_warning(PATH, name, &keys))
}

/// Two clusters with the same bundle would trust each other's administrators.
pub(super) fn is_not_shared(snapshot: &Snapshot) -> Vec<FieldError> {
    let findings = &snapshot.findings;
    let Some(Secret { name, .. }) = &findings.bundle else {
        return Vec::new();
    };
    let cluster_id = match known(snapshot) {
        Some((_, BundleLookup::Sound { cluster_id })) => Some(cluster_id.as_str()),
        _ => None,
    };
    let own = ClusterSecrets {
        secret: name,
        cluster_id,
    };
    let others = findings.clusters.iter();
    let mut others = others.filter(|other| other.name_any() != snapshot.facts.name);
    let why = others.find_map(|other| {
        let called = other.name_any();
        let theirs = ClusterSecrets {
            secret: &other.spec.secrets_bundle_ref.name,
            cluster_id: findings.cluster_ids.get(&called).map(String::as_str),
        };
        if let Some(shared) = own.shared_with(&theirs) {
            return Some(format!("TalosCluster {called:?} {shared}"));
        }
        let unknown = theirs.cluster_id.is_none() && !other.is_complete();
        (unknown && named(Some(&other.spec.secrets_bundle_ref)).is_none()).then(|| {
            format!(
                "TalosCluster {called:?} may use this bundle{}",
                other.note()
            )
        })
    });
    let error = why.map(|why| FieldError::duplicate(PATH, name, why));
    error.into_iter().collect()
}

/// The name and the state of the bundle, if the caller may `get` it.
fn known(snapshot: &Snapshot) -> Option<(&str, &BundleLookup)> {
    let Secret { name, content } = snapshot.findings.bundle.as_ref()?;
    Some((name, content.as_ref()?))
}
