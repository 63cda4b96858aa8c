//! Prepares a CA rotation with the user's permissions: the new CAs, their Secret, and the files
//! that the user needs afterwards.
//!
//! The controller rotates a CA in several passes over the machines. `status` has an entry for each
//! rotated CA, whose `pass` is the current pass, or `None` once the rotation is finished.

use crate::access::keychain::{Keychain, PREVIOUS_KEY, part, wanted};
use crate::actions::api::cluster::approved_machines;
use crate::actions::api::error::bounded;
use crate::actions::api::object;
use crate::actions::config::read_keychain;
use crate::actions::credentials::{ClientConfig, write_private};
use crate::actions::operation::new_operation;
use crate::runtime::clock;
use crate::runtime::git;
use anyhow::{Context as _, Result, bail, ensure};
use http::{Request, StatusCode};
use ichor_certs::bundle::CaPair;
use ichor_certs::{KeyKind, SecretsBundle};
use ichor_core::MachineExt as _;
use ichor_core::cluster::authorities::rotation_refusal;
use ichor_core::common::text::hash;
use ichor_core::common::version::Feature;
use ichor_core::config::rotation::in_use;
use ichor_crds::{
    BUNDLE_KEY, CaRotation, ClusterCa, LocalReference, OperationKind, RotatedCa, RotationPass,
    TalosCluster, TalosMachine, TalosOperation,
};
use jiff::SignedDuration;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::ListParams;
use kube::client::Body;
use kube::{Api, Client, ResourceExt as _};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Validity of the kubeconfig for the time after the rotation. A rotation may be paused for days.
const KUBECONFIG_VALIDITY: SignedDuration = SignedDuration::from_hours(30 * 24);

/// Where the new CAs come from.
pub enum Origin {
    /// The CAs of an unfinished rotation if there is one, and otherwise newly created CAs.
    New {
        /// Whether the Talos CA gets an ML-DSA key. By default, it keeps its kind.
        with_pqc: Option<bool>,
    },
    /// A file with this name and content.
    File(String, String),
    /// The Secret with this name.
    Secret(String),
}

/// A prepared rotation, which has changed nothing yet. The type has no `Debug`, because it holds
/// private keys.
pub struct Rotation {
    /// The operation that carries out the rotation. The caller creates it.
    pub operation: TalosOperation,
    /// The name of the Secret with the new CAs.
    pub secret: String,
    /// A kubeconfig from the new Kubernetes CA, if that CA is rotated. It works from the second
    /// pass on.
    pub kubeconfig: Option<ClientConfig>,
    /// For each CA, a sentence with the kinds of the old and the new key.
    pub kinds: Vec<String>,
    /// The Secret with the new CAs, or `None` if they were all read from an existing Secret.
    to_store: Option<Secret>,
    /// The secrets bundle of the cluster after the rotation.
    bundle: String,
}

impl Rotation {
    /// Reads or creates the new CAs, and refuses those that the controller would refuse.
    pub async fn prepare(
        client: &Client,
        cluster: &TalosCluster,
        cas: &[ClusterCa],
        origin: Origin,
        max_unavailable: Option<i32>,
    ) -> Result<Self> {
        let name = cluster.name_any();
        let namespace = cluster.namespace().unwrap_or_default();
        let keychain = read_keychain(client, cluster).await?;
        let machines = approved_machines(client, cluster).await?;
        let NewCas { pairs, stored_in } =
            new_cas(client, (cluster, &machines), &keychain, cas, origin).await?;
        let certificates: String = pairs.iter().map(|(_, pair)| pair.certificate()).collect();
        let digest = hash(&certificates);
        let secret = stored_in
            .clone()
            .unwrap_or_else(|| format!("{name}-ca-{digest:.8}"));

        // The Secret holds two partial bundles: the new CAs, and the CAs that they replace.
        let mut new_cas_file = String::from("{}");
        let mut previous_cas_file = String::from("{}");
        let mut rotated_after = cluster.rotated_cas().clone();
        let mut kinds = Vec::new();
        let mut is_weaker = false;
        for (ca, pair) in &pairs {
            let in_bundle = keychain.in_bundle(*ca)?;
            let wanted = wanted(*ca, (pair, &secret), &in_bundle, cluster.rotated_cas());
            // While another rotation is unfinished, the machines may already have the new CA. Only
            // the controller can check that, so nothing is refused here in that case.
            let is_refused = wanted.last.is_none_or(|last| last.pass.is_none())
                && wanted.at(Some(RotationPass::Accept)).is_err();
            ensure!(
                !is_refused,
                "the new {ca} is one that the cluster uses or has retired, so there is nothing to rotate"
            );
            let mut status_entry = wanted.trusting_both_cas();
            if let Some(previous) = keychain.find(*ca, &status_entry.previous) {
                kinds.push(describe_kinds(*ca, previous.kind(), pair.kind()));
                is_weaker |= pair.kind().is_weaker_than(previous.kind());
                previous_cas_file = previous
                    .put_into(previous_cas_file.as_bytes(), None)?
                    .to_string();
            }
            new_cas_file = pair.put_into(new_cas_file.as_bytes(), None)?.to_string();
            status_entry.pass = None;
            rotated_after.set(*ca, status_entry);
        }
        let to_store = immutable_secret(
            &secret,
            &namespace,
            [
                (BUNDLE_KEY, new_cas_file),
                (PREVIOUS_KEY, previous_cas_file),
            ],
        );
        let kubeconfig = pairs
            .iter()
            .find(|(ca, _)| *ca == ClusterCa::Kubernetes)
            .map(|(_, pair)| transitional_kubeconfig(cluster, &keychain, pair))
            .transpose()?;

        let mut operation = new_operation(OperationKind::CaRotation, &name, &namespace, None);
        operation.spec.ca_rotation = Some(CaRotation {
            secret_ref: LocalReference::new(&secret),
            talos: cas.contains(&ClusterCa::Talos).then_some(true),
            kubernetes: cas.contains(&ClusterCa::Kubernetes).then_some(true),
            etcd: cas.contains(&ClusterCa::Etcd).then_some(true),
            // Only a flag or a file of the user gives a weaker key, and the plan says so.
            allow_weaker: is_weaker.then_some(true),
            max_unavailable,
        });
        Ok(Self {
            operation,
            bundle: final_bundle(keychain, &to_store, rotated_after)?,
            to_store: stored_in.is_none().then_some(to_store),
            secret,
            kubeconfig,
            kinds,
        })
    }

    /// Writes the new bundle, and the kubeconfig if there is one. Returns their paths.
    pub fn write(&self, folder: &Path) -> Result<(PathBuf, Option<PathBuf>)> {
        let bundle = folder.join("secrets.yaml");
        let kubeconfig = folder.join("kubeconfig");
        let write = |path: &Path, text: &str| {
            write_private(path, text).with_context(|| format!("writing {}", path.display()))
        };
        let has_other_bundle =
            std::fs::read(&bundle).is_ok_and(|existing| existing != self.bundle.as_bytes());
        ensure!(
            !has_other_bundle,
            "{} is a secrets bundle with other keys, perhaps from before another rotation, and is not replaced; choose another folder with --out",
            bundle.display()
        );
        ensure!(
            bundle.exists() || !kubeconfig.exists() || self.kubeconfig.is_none(),
            "{} exists, and is not replaced; choose another folder with --out",
            kubeconfig.display()
        );
        // The folder may be inside a Git repository, and the keys must not be committed.
        let gitignore = folder.join(".gitignore");
        if folder.exists() {
            git::add_to_gitignore(&gitignore, &["secrets.yaml", "kubeconfig"])
                .with_context(|| format!("writing {}", gitignore.display()))?;
        } else {
            write(&gitignore, "*\n")?;
        }
        write(&bundle, &self.bundle)?;
        let Some(config) = &self.kubeconfig else {
            return Ok((bundle, None));
        };
        write(&kubeconfig, &config.text()?)?;
        Ok((bundle, Some(kubeconfig)))
    }

    /// Creates the Secret with the new CAs. An existing Secret is no error: the name contains a
    /// hash of the CAs, so that Secret is from an earlier attempt.
    pub async fn store(&self, client: &Client) -> Result<()> {
        let Some(secret) = &self.to_store else {
            return Ok(());
        };
        match object::create(client, secret, false).await {
            Err(error) if !error.is_already_exists() => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// The CAs to which a cluster rotates.
struct NewCas {
    pairs: Vec<(ClusterCa, CaPair)>,
    /// The name of the existing Secret that has all of these CAs, if there is one.
    stored_in: Option<String>,
}

/// Reads the new CAs from their origin, or creates them.
async fn new_cas(
    client: &Client,
    (cluster, machines): (&TalosCluster, &[TalosMachine]),
    keychain: &Keychain,
    cas: &[ClusterCa],
    origin: Origin,
) -> Result<NewCas> {
    let with_pqc = match origin {
        Origin::New { with_pqc } => with_pqc,
        Origin::File(..) | Origin::Secret(_) => None,
    };
    let create = |ca| create_ca((cluster, machines), keychain, ca, with_pqc);
    let secrets: Api<Secret> =
        Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let read_secret = async |name: &str, chosen_by: ChosenBy| {
        let found = bounded("reading the Secret with the new CAs", secrets.get_opt(name)).await?;
        let file = found.and_then(|secret| secret.data?.remove(BUNDLE_KEY));
        let missing = || {
            format!(
                "there is no Secret {name} with the new CAs in its key {BUNDLE_KEY:?}. If you have them in a file, use --from"
            )
        };
        anyhow::Ok(Source {
            description: format!("Secret {name}"),
            file: file.with_context(missing)?.0,
            secret: Some(name.to_owned()),
            chosen_by,
        })
    };
    let rotated = cluster.rotated_cas();
    let unfinished = cas
        .iter()
        .find_map(|ca| rotated.get(*ca).filter(|rotation| rotation.pass.is_some()));
    let source = match (origin, unfinished) {
        (Origin::File(name, text), _) => Source {
            description: name,
            file: text.into_bytes(),
            secret: None,
            chosen_by: ChosenBy::Person,
        },
        (Origin::Secret(name), _) => read_secret(&name, ChosenBy::Person).await?,
        (Origin::New { .. }, Some(last)) => {
            read_secret(&last.secret, ChosenBy::UnfinishedRotation).await?
        }
        (Origin::New { .. }, None) => {
            let mut pairs = Vec::new();
            for &ca in cas {
                pairs.push((ca, create(ca)?));
            }
            return Ok(NewCas {
                pairs,
                stored_in: None,
            });
        }
    };
    refuse_bundle_of_other_cluster(client, cluster, &source.description, &source.file).await?;
    let now = clock::now();
    let mut pairs = Vec::new();
    let mut stored_in = source.secret.clone();
    for &ca in cas {
        let current = CaPair::read(&keychain.bundle(rotated).unwrap_or_default(), part(ca));
        let current = current.ok().map(|current| current.kind());
        let pair = if let Some(pair) = source.pair(ca, rotated.get(ca), current)? {
            pair
        } else {
            stored_in = None;
            create(ca)?
        };
        pair.authority(now)
            .with_context(|| source.description.clone())?;
        let is_post_quantum = pair.kind().is_post_quantum();
        ensure!(
            ca != ClusterCa::Talos || with_pqc.is_none_or(|wanted| wanted == is_post_quantum),
            "an unfinished rotation gives the {ca} a key of the kind {}, which contradicts --with-pqc={}. Finish it without that flag, and then rotate again",
            pair.kind(),
            !is_post_quantum
        );
        // The version of a machine is unknown while it has a CA that Ichor is about to take over.
        let mut known = machines.to_vec();
        known.retain(|machine| machine.talos_version().is_some());
        let is_begun = rotated
            .get(ca)
            .is_some_and(|last| pair.is(&last.certificate));
        if let Some(why) = rotation_refusal(ca, is_post_quantum, &known).filter(|_| !is_begun) {
            bail!("{}: {why}", source.description);
        }
        pairs.push((ca, pair));
    }
    Ok(NewCas { pairs, stored_in })
}

/// Creates the successor of the CA that the cluster uses, unless the Talos of a machine is too old for it.
fn create_ca(
    (cluster, machines): (&TalosCluster, &[TalosMachine]),
    keychain: &Keychain,
    ca: ClusterCa,
    with_pqc: Option<bool>,
) -> Result<CaPair> {
    let current = CaPair::read(&keychain.bundle(cluster.rotated_cas())?, part(ca))?;
    let prefers_p384 = machines.iter().all(|machine| {
        let version = machine.talos_version();
        version.is_some_and(|version| Feature::P384Keys.is_in(version))
    });
    let with_pqc = with_pqc.filter(|_| ca == ClusterCa::Talos);
    let kind = current.kind().successor(prefers_p384, with_pqc);
    if let Some(why) = rotation_refusal(ca, kind.is_post_quantum(), machines) {
        bail!(why);
    }
    Ok(CaPair::create(part(ca), kind, clock::now())?)
}

fn describe_kinds(ca: ClusterCa, old: KeyKind, new: KeyKind) -> String {
    let remark = if new.is_weaker_than(old) {
        ", which is WEAKER"
    } else {
        ""
    };
    let lost_clients = if new.is_post_quantum() && !old.is_post_quantum() {
        " Clients without ML-DSA then LOSE ACCESS to the machines, such as talosctl before 1.15, and Ichor 0.12."
    } else {
        ""
    };
    format!("The {ca} has {old}, and the new one has {new}{remark}.{lost_clients}")
}

/// A file or a Secret with new CAs.
struct Source {
    /// The name of the source in error messages.
    description: String,
    /// The CAs, in the format of a secrets bundle.
    file: Vec<u8>,
    /// The name of the Secret, or `None` for a file.
    secret: Option<String>,
    chosen_by: ChosenBy,
}

/// How a [`Source`] was chosen, which decides the CAs that it must contain.
#[derive(Clone, Copy)]
enum ChosenBy {
    /// The user named the source. It must contain every CA that is rotated.
    Person,
    /// The source is the Secret of an unfinished rotation. It must contain every CA whose rotation
    /// is unfinished. Other CAs are created if necessary.
    UnfinishedRotation,
}

impl Source {
    /// Returns the new certificate and key for a CA, or `None` if they must be created. `last` is
    /// the latest rotation of that CA, and `current` is the kind of its key.
    fn pair(
        &self,
        ca: ClusterCa,
        last: Option<&RotatedCa>,
        current: Option<KeyKind>,
    ) -> Result<Option<CaPair>> {
        let found = match (CaPair::read(&self.file, part(ca)), self.chosen_by) {
            (Ok(pair), ChosenBy::Person) => return Ok(Some(pair)),
            (Err(defect), ChosenBy::Person) => bail!("{}: {defect}", self.description),
            (read, ChosenBy::UnfinishedRotation) => read.ok(),
        };
        // Nobody has chosen the other CAs in that Secret [never-weaken-a-ca].
        let is_as_strong =
            |pair: &CaPair| current.is_none_or(|kind| !pair.kind().is_weaker_than(kind));
        match last {
            None => Ok(found.filter(is_as_strong)),
            // The cluster already uses the CA of a finished rotation, so that CA cannot be the new
            // CA.
            Some(finished @ RotatedCa { pass: None, .. }) => {
                Ok(found.filter(|pair| !pair.is(&finished.certificate) && is_as_strong(pair)))
            }
            Some(unfinished @ RotatedCa { pass: Some(_), .. }) => {
                let same = found.filter(|pair| pair.is(&unfinished.certificate));
                same.map(Some).context(
                    "the unfinished rotations of the CAs have different Secrets; continue one after the other",
                )
            }
        }
    }
}

/// Fails if `file` is the secrets bundle of another cluster, so that the mistake is caught before
/// anything is stored. This check compares only cluster IDs. The controller later compares the CAs
/// themselves [ca-decides].
async fn refuse_bundle_of_other_cluster(
    client: &Client,
    cluster: &TalosCluster,
    description: &str,
    file: &[u8],
) -> Result<()> {
    let Ok(bundle) = SecretsBundle::parse(file) else {
        return Ok(());
    };
    let namespace = cluster.namespace().unwrap_or_default();
    let all = object::list::<TalosCluster>(client, &namespace, &ListParams::default()).await?;
    let mut others = all.iter().filter(|other| other.uid() != cluster.uid());
    match others.find(|other| other.data["status"]["clusterID"] == bundle.cluster_id()) {
        Some(other) => bail!(
            "{description} is the secrets bundle of cluster {}, and two clusters cannot share a CA",
            other.name_any()
        ),
        None => Ok(()),
    }
}

/// Builds an immutable Secret from pairs of a key and a text.
fn immutable_secret(name: &str, namespace: &str, files: [(&str, String); 2]) -> Secret {
    let files = files.map(|(key, text)| (key.to_owned(), ByteString(text.into_bytes())));
    let mut secret = Secret {
        data: Some(BTreeMap::from(files)),
        immutable: Some(true),
        ..Secret::default()
    };
    secret.metadata.name = Some(name.to_owned());
    secret.metadata.namespace = Some(namespace.to_owned());
    secret
}

/// Returns the secrets bundle with the new CAs. An unfinished rotation of another CA is treated
/// as finished, because a bundle cannot hold both an old and a new CA.
fn final_bundle(
    mut keychain: Keychain,
    new: &Secret,
    mut after: ichor_crds::RotatedCas,
) -> Result<String> {
    keychain.add(Some(new));
    for rotation in [&mut after.talos, &mut after.kubernetes, &mut after.etcd]
        .into_iter()
        .flatten()
    {
        rotation.pass = None;
    }
    let bundle = keychain.bundle(&after)?;
    SecretsBundle::parse(&bundle).context("the secrets bundle of the cluster cannot be used")?;
    Ok(String::from_utf8(bundle)?)
}

/// Makes a kubeconfig whose certificate is signed by the new CA, and which trusts both the new and
/// the old CA.
fn transitional_kubeconfig(
    cluster: &TalosCluster,
    keychain: &Keychain,
    new: &CaPair,
) -> Result<ClientConfig> {
    let now = clock::now();
    let mut config = ClientConfig::kubernetes(
        new.authority(now)?,
        &cluster.name_any(),
        &cluster.spec.endpoint,
        KUBECONFIG_VALIDITY,
        now,
    )?;
    let in_bundle = keychain.in_bundle(ClusterCa::Kubernetes)?;
    let old = match &cluster.rotated_cas().kubernetes {
        Some(last) if new.is(&last.certificate) => &last.previous,
        Some(last) => {
            let (issuing_ca, _) = in_use(last);
            issuing_ca
        }
        None => in_bundle.certificate(),
    };
    config.ca.push_str(old);
    Ok(config)
}

/// Returns a client that keeps working while the Kubernetes CA of its own cluster is rotated. Each
/// request is sent with `old` first. If that fails or is unauthorized, the request is sent again
/// with `new`.
pub fn across_rotation(old: Client, new: Client) -> Client {
    let namespace = old.default_namespace().to_owned();
    let service = tower::service_fn(move |request: Request<Body>| {
        let old = old.clone();
        let new = new.clone();
        async move {
            let (head, body) = request.into_parts();
            let retry = body
                .try_clone()
                .map(|copy| Request::from_parts(head.clone(), copy));
            let first_result = old.send(Request::from_parts(head, body)).await;
            let is_refused = first_result.as_ref().map_or(true, |response| {
                response.status() == StatusCode::UNAUTHORIZED
            });
            if !is_refused {
                return first_result;
            }
            let Some(retry) = retry else {
                return first_result;
            };
            // If the retry fails too, return the first result. It explains more when the cluster
            // does not accept the new CA yet, or is not the cluster that stores the operation.
            match new.send(retry).await {
                Ok(second) if second.status().is_success() => Ok(second),
                _ => first_result,
            }
        }
    });
    Client::new(service, namespace)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_weaker_ca_is_taken_only_from_a_source_that_the_user_has_named() -> Result<()> {
        let pair = CaPair::create(part(ClusterCa::Etcd), KeyKind::P256, clock::now())?;
        for (chosen_by, current, is_taken) in [
            (ChosenBy::Person, KeyKind::P384, true),
            (ChosenBy::UnfinishedRotation, KeyKind::P384, false),
            (ChosenBy::UnfinishedRotation, KeyKind::P256, true),
        ] {
            let source = Source {
                description: String::new(),
                file: pair.put_into(b"{}", None)?.as_bytes().to_vec(),
                secret: None,
                chosen_by,
            };
            let taken = source.pair(ClusterCa::Etcd, None, Some(current))?;
            assert_eq!(taken.is_some(), is_taken, "{current}");
        }
        Ok(())
    }
}
