//! The secrets and objects of a cluster, from the file beside a snapshot or from the files of a
//! user.

use crate::access::keychain::{Keychain, part};
use crate::access::owner;
use crate::actions::api::bundle::merge_string_data;
use crate::actions::api::object::of_kind;
use crate::actions::config::{ClusterObjects, items};
use anyhow::{Context as _, Result, anyhow, bail};
use ichor_certs::bundle::{CaPair, SecretsBundle};
use ichor_core::backup::{Owner, RecordedKeys};
use ichor_core::config::rotation;
use ichor_crds::{
    BUNDLE_KEY, ClusterCa, TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage,
};
use ichor_machineconfig::Secrets;
use ichor_webhook::patch_text;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use serde_json::Value;

/// The error if the objects lack the Secret with the secrets bundle. It holds the name of that
/// Secret.
#[derive(Debug, thiserror::Error)]
#[error("the secrets bundle is in Secret {0}, which is not among the objects; add --bundle FILE")]
pub struct MissingBundle(pub String);

/// The saved secrets and objects of a cluster. The type has no `Debug`, because it holds keys.
pub struct Saved {
    /// The secrets bundle. It also trusts the CAs of the `older` bundle.
    pub bundle: SecretsBundle,
    /// The text of the secrets bundle, without the added trust in the `older` bundle.
    pub(super) text: Vec<u8>,
    /// The bundle among the objects, if the user has given another bundle that replaces it.
    pub(super) older: Option<Vec<u8>>,
    /// The secrets bundle in the form that is used to render configurations.
    pub secrets: Secrets,
    /// The cluster's objects, if they were saved. A patch that refers to a Secret contains the text
    /// from that Secret.
    pub objects: Option<ClusterObjects>,
}

impl Saved {
    /// Parses JSON or YAML texts with objects. `bundle` is the text of a secrets bundle that
    /// replaces the bundle among the objects. `cluster` selects one of several clusters.
    pub fn parse(texts: &[String], bundle: Option<&str>, cluster: Option<&str>) -> Result<Self> {
        let mut all = Vec::new();
        for text in texts {
            // A parser's error may quote a Secret, so only its line number is reported.
            let documents = serde_json::from_str(text)
                .map(|document| vec![document])
                .or_else(|_| serde_saphyr::from_multiple(text))
                .map_err(|error| {
                    anyhow!("the objects are not valid YAML{}", line_suffix(&error))
                })?;
            all.extend(items(documents));
        }
        Self::of((!texts.is_empty()).then_some(&all), bundle, cluster)
    }

    /// Like [`Self::parse`], for objects that are already parsed. `objects` is `None` if no objects
    /// were saved.
    pub fn of(
        objects: Option<&[Value]>,
        bundle: Option<&str>,
        cluster: Option<&str>,
    ) -> Result<Self> {
        let all = objects.unwrap_or_default();
        let mut secrets: Vec<Secret> = of_kind(all, "Secret")?;
        secrets.iter_mut().for_each(merge_string_data);
        let secret = |name: &str| secrets.iter().find(|secret| secret.name_any() == name);
        let cluster = if objects.is_some() {
            Some(select_cluster(all, cluster)?)
        } else {
            None
        };
        let stored = cluster
            .as_ref()
            .and_then(|cluster| stored_bundle(cluster, &secrets).transpose());
        let (bundle, older) = match (bundle, stored) {
            (Some(given), stored) => (given.as_bytes().to_vec(), stored.and_then(Result::ok)),
            (None, Some(stored)) => (stored?, None),
            (None, None) if let Some(cluster) = &cluster => {
                bail!(MissingBundle(cluster.spec.secrets_bundle_ref.name.clone()))
            }
            (None, None) => bail!(
                "the secrets bundle of the cluster is not stored with this snapshot; add --bundle FILE"
            ),
        };
        let bundle = ichor_certs::file::read(&bundle)?;
        let objects = cluster.map(|cluster| {
            let name = cluster.name_any();
            let mut machines: Vec<TalosMachine> = of_kind(all, "TalosMachine")?;
            machines.retain(|machine| {
                let cluster_ref = machine.spec.cluster_ref.as_ref();
                machine.is_approved() && cluster_ref.is_some_and(|reference| reference.name == name)
            });
            let mut patches: Vec<TalosConfigPatch> = of_kind(all, "TalosConfigPatch")?;
            patches.retain(|patch| patch.spec.cluster_ref.name == name);
            for spec in patches.iter_mut().map(|patch| &mut patch.spec) {
                // If the Secret of a patch is missing, the patch stays without its text, and no
                // configuration is rendered with it.
                if let Some(reference) = &spec.secret_ref
                    && let Ok(text) = patch_text(reference, secret(&reference.name))
                {
                    spec.patch = text;
                }
            }
            anyhow::Ok(ClusterObjects {
                cluster,
                machines,
                patches,
                storages: of_kind::<TalosStorage>(all, "TalosStorage")?,
            })
        });
        let unusable = "the secrets bundle cannot be used";
        Ok(Self {
            bundle: SecretsBundle::parse(&with_trust_in_older(&bundle, older.as_deref()))
                .context(unusable)?,
            text: bundle.as_bytes().to_vec(),
            secrets: Secrets::parse(&bundle).context(unusable)?,
            objects: objects.transpose()?,
            older,
        })
    }

    /// Returns the secrets bundle without the added trust in the older bundle's CAs.
    pub fn own_bundle(&self) -> Result<SecretsBundle> {
        Ok(SecretsBundle::parse(&self.text)?)
    }

    /// Replaces the CAs that `cas` names with those of the older bundle.
    pub(super) fn use_older_cas(&mut self, cas: &[String]) -> Result<()> {
        if cas.is_empty() {
            return Ok(());
        }
        let Some(older) = self.older.as_deref() else {
            return Ok(());
        };
        for ca in ClusterCa::ALL
            .into_iter()
            .filter(|ca| cas.iter().any(|field| field == ca.field()))
        {
            self.text = CaPair::read(older, part(ca))?
                .put_into(&self.text, None)?
                .as_bytes()
                .to_vec();
        }
        let text = std::str::from_utf8(&self.text)?;
        self.bundle = SecretsBundle::parse(&with_trust_in_older(text, Some(older)))?;
        self.secrets = Secrets::parse(text)?;
        Ok(())
    }

    /// Adds the encryption provider `identity` to the secrets for new control planes, so that they
    /// can read unencrypted objects. This is skipped only if the keys that were recorded with the
    /// snapshot show that the cluster did not have this provider.
    pub(super) fn allow_unencrypted_objects(&mut self, snapshot: Option<&RecordedKeys>) {
        if snapshot.is_none_or(|recorded| recorded.identity) {
            self.secrets = self.secrets.with_identity();
        }
    }

    /// Returns the facts by which a snapshot is verified to belong to this cluster.
    pub fn owner(&self) -> Result<Owner> {
        owner(&self.bundle, &self.secrets)
    }
}

/// Returns the TalosCluster with the `wanted` name, or the only one if no name is given.
fn select_cluster(objects: &[Value], wanted: Option<&str>) -> Result<TalosCluster> {
    let mut clusters: Vec<TalosCluster> = of_kind(objects, "TalosCluster")?;
    if clusters.is_empty() {
        bail!("the objects have no TalosCluster");
    }
    let names: Vec<_> = clusters.iter().map(TalosCluster::name_any).collect();
    clusters.retain(|candidate| wanted.is_none_or(|name| candidate.name_any() == name));
    match clusters.pop() {
        Some(cluster) if clusters.is_empty() => Ok(cluster),
        Some(_) => bail!("choose a cluster with --cluster: {}", names.join(", ")),
        None => bail!(
            "the objects belong to another cluster: {}",
            names.join(", ")
        ),
    }
}

/// Returns the secrets bundle among the objects, updated with the CAs of all rotations that the
/// saved TalosCluster records. Returns `None` if the objects lack the bundle.
fn stored_bundle(cluster: &TalosCluster, secrets: &[Secret]) -> Result<Option<Vec<u8>>> {
    let secret = |name: &str| secrets.iter().find(|secret| secret.name_any() == name);
    let name = &cluster.spec.secrets_bundle_ref.name;
    let Some(bundle) = secret(name).and_then(|secret| secret.data.as_ref()?.get(BUNDLE_KEY)) else {
        return Ok(None);
    };
    let mut keychain = Keychain::new(name, bundle.0.clone());
    for name in rotation::secret_names(cluster) {
        keychain.add(secret(name));
    }
    keychain
        .bundle(cluster.rotated_cas())
        .context("the objects lack a rotated CA; add --bundle FILE")
        .map(Some)
}

/// Gives the secrets bundle in the `List` of a snapshot the CAs that the cluster used. The status that
/// records a rotation is lost when the objects are created again.
pub fn put_current_cas_into_bundle(list: &mut Value) -> Result<()> {
    let Some(Value::Array(objects)) = list.get_mut("items") else {
        return Ok(());
    };
    let cluster = select_cluster(objects, None)?;
    let Some(bundle) = stored_bundle(&cluster, &of_kind(objects.iter(), "Secret")?)? else {
        return Ok(());
    };
    let name = &cluster.spec.secrets_bundle_ref.name;
    for object in objects {
        if object["kind"] == "Secret" && object["metadata"]["name"] == *name {
            object["data"][BUNDLE_KEY] = serde_json::to_value(ByteString(bundle.clone()))?;
        }
    }
    Ok(())
}

/// Returns `bundle` with added trust in the CAs of the `older` bundle. Machines may still use the
/// older CAs if a rotation is unfinished, and the snapshot contains the older Kubernetes CA.
fn with_trust_in_older(bundle: &str, older: Option<&[u8]>) -> Vec<u8> {
    ClusterCa::ALL
        .into_iter()
        .fold(bundle.as_bytes().to_vec(), |text, ca| {
            let both = older.and_then(|older| {
                let own = CaPair::read(&text, part(ca)).ok()?;
                let old = CaPair::read(older, part(ca)).ok()?;
                own.put_into(&text, Some(old.certificate())).ok()
            });
            both.map_or(text, |changed| changed.as_bytes().to_vec())
        })
}

/// Returns " at line N" for a message, or nothing if the error has no location.
fn line_suffix(error: &serde_saphyr::Error) -> String {
    error
        .location()
        .map_or_default(|location| format!(" at line {}", location.line()))
}
