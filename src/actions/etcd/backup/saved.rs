//! The secrets and objects of a cluster, from the file beside a snapshot or from the files of a user.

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
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use serde_json::Value;

/// The objects do not include the Secret with this name.
#[derive(Debug, thiserror::Error)]
#[error("the secrets bundle is in Secret {0}, which is not among the objects; add --bundle FILE")]
pub struct MissingBundle(pub String);

/// What is known about a cluster. There is no `Debug`.
pub struct Saved {
    /// Its secrets bundle.
    pub bundle: SecretsBundle,
    /// The text of that bundle.
    pub(super) text: Vec<u8>,
    /// The bundle among the objects, if the person has given another one.
    pub(super) older: Option<Vec<u8>>,
    /// The same, for configurations.
    pub secrets: Secrets,
    /// Its objects, if they were saved. Patches have the texts of their Secrets.
    pub objects: Option<ClusterObjects>,
}

impl Saved {
    /// Reads texts with objects. `bundle` is the text of the secrets bundle if they do not have it, and `cluster` chooses one of several.
    pub fn parse(texts: &[String], bundle: Option<&str>, cluster: Option<&str>) -> Result<Self> {
        let mut all = Vec::new();
        for text in texts {
            // The errors of both parsers may quote a Secret.
            let documents = serde_json::from_str(text)
                .map(|it| vec![it])
                .or_else(|_| serde_saphyr::from_multiple(text));
            all.extend(items(documents.map_err(|it| {
                anyhow!("the objects are not valid YAML{}", line(&it))
            })?));
        }
        Self::of((!texts.is_empty()).then_some(&all), bundle, cluster)
    }

    /// Does the same for parsed objects, if there are any.
    pub fn of(
        objects: Option<&[Value]>,
        bundle: Option<&str>,
        cluster: Option<&str>,
    ) -> Result<Self> {
        let all = objects.unwrap_or_default();
        let mut secrets: Vec<Secret> = of_kind(all, "Secret")?;
        secrets.iter_mut().for_each(merge_string_data);
        let secret = |name: &str| secrets.iter().find(|it| it.name_any() == name);
        let mut clusters: Vec<TalosCluster> = of_kind(all, "TalosCluster")?;
        let names: Vec<_> = clusters.iter().map(TalosCluster::name_any).collect();
        clusters.retain(|it| cluster.is_none_or(|name| it.name_any() == name));
        let cluster = match (clusters.pop(), clusters.is_empty()) {
            (None, _) if objects.is_none() => None,
            (Some(cluster), true) => Some(cluster),
            _ if names.is_empty() => bail!("the objects have no TalosCluster"),
            (None, _) => bail!(
                "the objects belong to another cluster: {}",
                names.join(", ")
            ),
            _ => bail!("choose a cluster with --cluster: {}", names.join(", ")),
        };
        let stored = cluster
            .as_ref()
            .and_then(|it| stored_bundle(it, &secrets).transpose());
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
            machines.retain(|it| {
                it.is_approved()
                    && it
                        .spec
                        .cluster_ref
                        .as_ref()
                        .is_some_and(|it| it.name == name)
            });
            let mut patches: Vec<TalosConfigPatch> = of_kind(all, "TalosConfigPatch")?;
            patches.retain(|it| it.spec.cluster_ref.name == name);
            for spec in patches.iter_mut().map(|it| &mut it.spec) {
                // A patch whose Secret is missing stays unread, and no configuration is rendered with it.
                let text = spec
                    .secret_ref
                    .as_ref()
                    .and_then(|it| patch_text(it, secret(&it.name)).ok());
                spec.patch = text.unwrap_or_else(|| spec.patch.clone());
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
            bundle: SecretsBundle::parse(&trusting(&bundle, older.as_deref())).context(unusable)?,
            text: bundle.as_bytes().to_vec(),
            secrets: Secrets::parse(&bundle).context(unusable)?,
            objects: objects.transpose()?,
            older,
        })
    }

    /// Returns the bundle without the trust in an older one.
    pub fn own_bundle(&self) -> Result<SecretsBundle> {
        Ok(SecretsBundle::parse(&self.text)?)
    }

    /// Goes back to these CAs of the older bundle.
    pub(super) fn keep_older(&mut self, cas: &[String]) -> Result<()> {
        let Some(older) = self.older.as_deref().filter(|_| !cas.is_empty()) else {
            return Ok(());
        };
        for ca in ClusterCa::ALL
            .into_iter()
            .filter(|ca| cas.iter().any(|it| it == ca.field()))
        {
            self.text = CaPair::read(older, part(ca))?
                .put_into(&self.text, None)?
                .as_bytes()
                .to_vec();
        }
        let text = std::str::from_utf8(&self.text)?;
        self.bundle = SecretsBundle::parse(&trusting(text, Some(older)))?;
        self.secrets = Secrets::parse(text)?;
        Ok(())
    }

    /// Gives new control planes the provider `identity`, unless the snapshot is known to have no unencrypted objects.
    pub(super) fn prepare_for(&mut self, snapshot: Option<&RecordedKeys>) {
        if snapshot.is_none_or(|recorded| recorded.identity) {
            self.secrets = self.secrets.with_identity();
        }
    }

    /// Returns what a snapshot of the cluster must show.
    pub fn owner(&self) -> Result<Owner> {
        owner(&self.bundle, &self.secrets)
    }
}

/// Returns the bundle among the objects, with the CAs that were rotated before they were saved.
fn stored_bundle(cluster: &TalosCluster, secrets: &[Secret]) -> Result<Option<Vec<u8>>> {
    let secret = |name: &str| secrets.iter().find(|it| it.name_any() == name);
    let name = &cluster.spec.secrets_bundle_ref.name;
    let Some(bundle) = secret(name).and_then(|it| it.data.as_ref()?.get(BUNDLE_KEY)) else {
        return Ok(None);
    };
    let mut keychain = Keychain::new(name, bundle.0.clone());
    for name in rotation::secret_names(cluster) {
        keychain.add(secret(name));
    }
    let bundle = keychain.bundle(cluster.rotated_cas());
    bundle
        .context("the objects lack a rotated CA; add --bundle FILE")
        .map(Some)
}

/// Returns a bundle that also trusts the CAs of an `older` one. A rotation may be unfinished, and the snapshot has the older Kubernetes CA.
fn trusting(bundle: &str, older: Option<&[u8]>) -> Vec<u8> {
    ClusterCa::ALL
        .into_iter()
        .fold(bundle.as_bytes().to_vec(), |text, ca| {
            let both = older.and_then(|older| {
                let (own, old) = (
                    CaPair::read(&text, part(ca)).ok()?,
                    CaPair::read(older, part(ca)).ok()?,
                );
                own.put_into(&text, Some(old.certificate())).ok()
            });
            both.map_or(text, |it| it.as_bytes().to_vec())
        })
}

fn line(error: &serde_saphyr::Error) -> String {
    error
        .location()
        .map(|it| format!(" at line {}", it.line()))
        .unwrap_or_default()
}
