//! Prepares a rotation with the rights of the user: the new CAs, their Secret, and the files that the user needs afterwards.

use crate::access::keychain::{Keychain, PREVIOUS_KEY, part, wanted};
use crate::actions::api::error::bounded;
use crate::actions::api::object;
use crate::actions::config::read_keychain;
use crate::actions::credentials::{ClientConfig, write_private};
use crate::actions::operation::new_operation;
use crate::runtime::clock;
use anyhow::{Context as _, Result, bail, ensure};
use http::{Request, StatusCode};
use ichor_certs::SecretsBundle;
use ichor_certs::bundle::CaPair;
use ichor_core::common::text::hash;
use ichor_core::config::rotation::in_use;
use ichor_crds::{
    BUNDLE_KEY, CaRotation, ClusterCa, LocalReference, OperationKind, RotatedCa, RotationPass,
    TalosCluster, TalosOperation,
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
const KUBECONFIG_LIFE: SignedDuration = SignedDuration::from_hours(30 * 24);

/// Where the new CAs come from.
pub enum Origin {
    /// They are those of an unfinished rotation, or else are created.
    New,
    /// A file with this name and content.
    File(String, String),
    /// The Secret with this name.
    Secret(String),
}

/// A rotation that has changed nothing yet. There is no `Debug`.
pub struct Rotation {
    /// The operation.
    pub operation: TalosOperation,
    /// The name of the Secret with the new CAs.
    pub secret: String,
    /// With a new Kubernetes CA, a kubeconfig that works from the second pass on.
    pub kubeconfig: Option<ClientConfig>,
    /// That Secret, unless the user has stored it.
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
        let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
        let keychain = read_keychain(client, cluster).await?;
        let (pairs, stored) = new_cas(client, cluster, cas, origin).await?;
        let digest = hash(
            &pairs
                .iter()
                .map(|it| it.1.certificate())
                .collect::<String>(),
        );
        let secret = stored
            .clone()
            .unwrap_or_else(|| format!("{name}-ca-{digest:.8}"));

        let (mut new, mut old, mut after) = (
            String::from("{}"),
            String::from("{}"),
            cluster.rotated_cas().clone(),
        );
        for (ca, pair) in &pairs {
            let in_bundle = keychain.in_bundle(*ca)?;
            let wanted = wanted(*ca, (pair, &secret), &in_bundle, cluster.rotated_cas());
            // During another rotation, this may be a takeover, which only the controller can check.
            let is_refused = wanted.last.is_none_or(|it| it.pass.is_none())
                && wanted.at(Some(RotationPass::Accept)).is_err();
            ensure!(
                !is_refused,
                "the new {ca} is one that the cluster uses or has retired, so there is nothing to rotate"
            );
            let mut record = wanted.both();
            if let Some(previous) = keychain.find(*ca, &record.previous) {
                old = previous.put_into(old.as_bytes(), None)?.to_string();
            }
            new = pair.put_into(new.as_bytes(), None)?.to_string();
            record.pass = None;
            after.set(*ca, record);
        }
        let to_store = secret_with(
            &secret,
            &namespace,
            [(BUNDLE_KEY, new), (PREVIOUS_KEY, old)],
        );
        let kubeconfig = pairs.iter().find(|it| it.0 == ClusterCa::Kubernetes);
        let kubeconfig = kubeconfig
            .map(|(_, pair)| kubeconfig_of(cluster, &keychain, pair))
            .transpose()?;

        let mut operation = new_operation(OperationKind::CaRotation, &name, &namespace, None);
        operation.spec.ca_rotation = Some(CaRotation {
            secret_ref: LocalReference::new(&secret),
            talos: cas.contains(&ClusterCa::Talos).then_some(true),
            kubernetes: cas.contains(&ClusterCa::Kubernetes).then_some(true),
            max_unavailable,
        });
        Ok(Self {
            operation,
            bundle: final_bundle(keychain, &to_store, after)?,
            to_store: stored.is_none().then_some(to_store),
            secret,
            kubeconfig,
        })
    }

    /// Writes the new bundle, and the kubeconfig if there is one. Returns their paths.
    pub fn write(&self, folder: &Path) -> Result<(PathBuf, Option<PathBuf>)> {
        let (bundle, kubeconfig) = (folder.join("secrets.yaml"), folder.join("kubeconfig"));
        let write = |path: &Path, text: &str| {
            write_private(path, text).with_context(|| format!("writing {}", path.display()))
        };
        let is_other =
            |path: &Path| std::fs::read(path).is_ok_and(|it| it != self.bundle.as_bytes());
        ensure!(
            !is_other(&bundle),
            "{} has other keys, and is not replaced; choose another folder with --out",
            bundle.display()
        );
        ensure!(
            bundle.exists() || !kubeconfig.exists() || self.kubeconfig.is_none(),
            "{} exists, and is not replaced; choose another folder with --out",
            kubeconfig.display()
        );
        // The folder may be in a Git repository.
        if !folder.exists() {
            write(&folder.join(".gitignore"), "*\n")?;
        }
        write(&bundle, &self.bundle)?;
        let Some(config) = &self.kubeconfig else {
            return Ok((bundle, None));
        };
        write(&kubeconfig, &config.text()?)?;
        Ok((bundle, Some(kubeconfig)))
    }

    /// Stores the Secret with the new CAs. Its name follows from them, so one that exists is from an earlier attempt.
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

/// Returns the new CAs, and the name of the Secret that has them all.
async fn new_cas(
    client: &Client,
    cluster: &TalosCluster,
    cas: &[ClusterCa],
    origin: Origin,
) -> Result<(Vec<(ClusterCa, CaPair)>, Option<String>)> {
    let secrets: Api<Secret> =
        Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let read = async |name: &str, chosen_by: ChosenBy| {
        let found = bounded("reading the Secret with the new CAs", secrets.get_opt(name)).await?;
        let file = found.and_then(|it| it.data?.remove(BUNDLE_KEY));
        let missing = || {
            format!(
                "there is no Secret {name} with the new CAs in its key {BUNDLE_KEY:?}. If you have them in a file, use --from"
            )
        };
        anyhow::Ok(Source {
            called: format!("Secret {name}"),
            file: file.with_context(missing)?.0,
            secret: Some(name.to_owned()),
            chosen_by,
        })
    };
    let rotated = cluster.rotated_cas();
    let unfinished = cas
        .iter()
        .find_map(|ca| rotated.get(*ca).filter(|it| it.pass.is_some()));
    let source = match (origin, unfinished) {
        (Origin::File(name, text), _) => Source {
            called: name,
            file: text.into_bytes(),
            secret: None,
            chosen_by: ChosenBy::Person,
        },
        (Origin::Secret(name), _) => read(&name, ChosenBy::Person).await?,
        (Origin::New, Some(last)) => read(&last.secret, ChosenBy::UnfinishedRotation).await?,
        (Origin::New, None) => {
            let mut pairs = Vec::new();
            for &ca in cas {
                pairs.push((ca, CaPair::create(part(ca), clock::now())?));
            }
            return Ok((pairs, None));
        }
    };
    refuse_foreign(client, cluster, &source.called, &source.file).await?;
    let now = clock::now();
    let mut pairs = Vec::new();
    let mut stored = source.secret.clone();
    for &ca in cas {
        let pair = if let Some(pair) = source.pair(ca, rotated.get(ca))? {
            pair
        } else {
            stored = None;
            CaPair::create(part(ca), now)?
        };
        pair.authority(now).with_context(|| source.called.clone())?;
        pairs.push((ca, pair));
    }
    Ok((pairs, stored))
}

/// A file or a Secret with new CAs.
struct Source {
    /// Its name in errors.
    called: String,
    file: Vec<u8>,
    secret: Option<String>,
    chosen_by: ChosenBy,
}

#[derive(Clone, Copy)]
enum ChosenBy {
    /// It must have each CA.
    Person,
    /// It must have each CA whose rotation is unfinished.
    UnfinishedRotation,
}

impl Source {
    /// Returns the pair to which a CA rotates, or `None` if one must be created. `last` is the latest rotation of that CA.
    fn pair(&self, ca: ClusterCa, last: Option<&RotatedCa>) -> Result<Option<CaPair>> {
        let found = match (CaPair::read(&self.file, part(ca)), self.chosen_by) {
            (Ok(pair), ChosenBy::Person) => return Ok(Some(pair)),
            (Err(defect), ChosenBy::Person) => bail!("{}: {defect}", self.called),
            (read, ChosenBy::UnfinishedRotation) => read.ok(),
        };
        match last {
            None => Ok(found),
            // The CA of a finished rotation is the one to replace.
            Some(finished @ RotatedCa { pass: None, .. }) => {
                Ok(found.filter(|pair| !pair.is(&finished.certificate)))
            }
            Some(unfinished @ RotatedCa { pass: Some(_), .. }) => {
                let same = found.filter(|pair| pair.is(&unfinished.certificate));
                same.map(Some).context(
                    "the unfinished rotations of the two CAs have different Secrets; continue one after the other",
                )
            }
        }
    }
}

/// Refuses the bundle of another cluster before anything is stored. The controller compares the CAs themselves [ca-decides].
async fn refuse_foreign(
    client: &Client,
    cluster: &TalosCluster,
    called: &str,
    file: &[u8],
) -> Result<()> {
    let Ok(bundle) = SecretsBundle::parse(file) else {
        return Ok(());
    };
    let namespace = cluster.namespace().unwrap_or_default();
    let all = object::list::<TalosCluster>(client, &namespace, &ListParams::default()).await?;
    let mut others = all.iter().filter(|it| it.uid() != cluster.uid());
    match others.find(|it| it.data["status"]["clusterID"] == bundle.cluster_id()) {
        Some(other) => bail!(
            "{called} is the secrets bundle of cluster {}, and two clusters cannot share a CA",
            other.name_any()
        ),
        None => Ok(()),
    }
}

fn secret_with(name: &str, namespace: &str, files: [(&str, String); 2]) -> Secret {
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

/// Returns the bundle with the new CAs. Another unfinished rotation counts as finished, because the file has no place for two CAs.
fn final_bundle(
    mut keychain: Keychain,
    new: &Secret,
    mut after: ichor_crds::RotatedCas,
) -> Result<String> {
    keychain.add(Some(new));
    for rotation in [&mut after.talos, &mut after.kubernetes]
        .into_iter()
        .flatten()
    {
        rotation.pass = None;
    }
    let bundle = keychain.bundle(&after)?;
    SecretsBundle::parse(&bundle).context("the secrets bundle of the cluster cannot be used")?;
    Ok(String::from_utf8(bundle)?)
}

/// Makes a kubeconfig from the new CA that also trusts the old one.
fn kubeconfig_of(
    cluster: &TalosCluster,
    keychain: &Keychain,
    new: &CaPair,
) -> Result<ClientConfig> {
    let (now, url) = (clock::now(), &cluster.spec.endpoint);
    let mut config = ClientConfig::kubernetes(
        new.authority(now)?,
        &cluster.name_any(),
        url,
        KUBECONFIG_LIFE,
        now,
    )?;
    let in_bundle = keychain.in_bundle(ClusterCa::Kubernetes)?;
    let old = match &cluster.rotated_cas().kubernetes {
        Some(last) if new.is(&last.certificate) => &last.previous,
        Some(last) => in_use(last).0,
        None => in_bundle.certificate(),
    };
    config.ca.push_str(old);
    Ok(config)
}

/// Returns a client that follows the rotation of the cluster that stores it: it turns to `new` when `old` no longer works.
pub fn across_rotation(old: Client, new: Client) -> Client {
    let namespace = old.default_namespace().to_owned();
    let service = tower::service_fn(move |request: Request<Body>| {
        let (old, new) = (old.clone(), new.clone());
        async move {
            let (head, body) = request.into_parts();
            let again = body
                .try_clone()
                .map(|it| Request::from_parts(head.clone(), it));
            let answer = old.send(Request::from_parts(head, body)).await;
            let is_refused = answer
                .as_ref()
                .map_or(true, |it| it.status() == StatusCode::UNAUTHORIZED);
            let Some(again) = again.filter(|_| is_refused) else {
                return answer;
            };
            // The first answer says more if the cluster does not accept the new CA yet, or does not store the operation.
            match new.send(again).await {
                Ok(second) if second.status().is_success() => Ok(second),
                _ => answer,
            }
        }
    });
    Client::new(service, namespace)
}
