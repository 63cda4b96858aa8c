//! Access to configurations. A user needs either permission to get the cluster's secrets bundle, or a talosconfig.

use super::error::ConfigError;
use crate::access::keychain::Keychain;
use crate::actions::api::error::{ActionError, bounded};
use ichor_certs::bundle::ValueError;
use ichor_certs::{MintError, Role, SecretsBundle, file, mint};
use ichor_core::config::rotation;
use ichor_crds::{BUNDLE_KEY, TalosCluster};
use ichor_machineconfig::Secrets;
use ichor_talos::{Credential, Talosconfig};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client, ResourceExt};

/// The access of a user to the machines of a cluster.
pub struct Access {
    /// The credential for the Talos API.
    pub credential: Credential,
    /// The secrets of the cluster; `None` with a talosconfig.
    pub secrets: Option<Secrets>,
    /// Why no new machine may get these secrets.
    pub defect: Option<ValueError>,
}

impl Access {
    /// Reads the secrets bundle of the cluster, and makes an administrator's certificate from it. The certificate stays in memory, and is
    /// valid for one hour [short-lived-credentials].
    pub(crate) async fn with_bundle(
        client: &Client,
        cluster: &TalosCluster,
        now: Timestamp,
    ) -> Result<Self, ConfigError> {
        let text = read_bundle(client, cluster).await?;
        let bundle = SecretsBundle::parse(&text).map_err(|defect| match file::read(&text) {
            Ok(_) => ConfigError::Mint(defect.into()),
            Err(cause) => ValueError::File(cause).into(),
        })?;
        let text = file::decode(&text).map_err(ValueError::File)?;
        let ca = bundle.os_ca(now).map_err(MintError::from)?;
        let certificate = mint::mint_client(ca, Role::Admin, now)?;
        Ok(Self {
            credential: Credential::minted(ca, &certificate)?,
            secrets: Some(Secrets::parse(&text)?),
            defect: bundle.check_values().err(),
        })
    }

    /// Uses a context of a talosconfig, by default its current one.
    pub(crate) fn with_talosconfig(text: &str, context: Option<&str>) -> Result<Self, ConfigError> {
        Ok(Self {
            credential: Talosconfig::parse(text)?.context(context)?,
            secrets: None,
            defect: None,
        })
    }
}

/// Reads the secrets bundle with the rotated CAs of its cluster. It is empty if the Secret does not contain it.
pub async fn read_bundle(client: &Client, cluster: &TalosCluster) -> Result<Vec<u8>, ConfigError> {
    Ok(read_keychain(client, cluster)
        .await?
        .bundle(cluster.rotated_cas())?)
}

/// Reads the secrets bundle, and the Secrets of the rotations of its cluster.
pub async fn read_keychain(
    client: &Client,
    cluster: &TalosCluster,
) -> Result<Keychain, ConfigError> {
    let namespace = cluster.namespace().unwrap_or_default();
    let name = &cluster.spec.secrets_bundle_ref.name;
    let secrets: Api<Secret> = Api::namespaced(client.clone(), &namespace);
    let refused = |name: &str, error| match error {
        ActionError::Kube(kube::Error::Api(status)) if status.is_forbidden() => {
            ConfigError::NoAccess {
                secret: name.to_owned(),
                namespace: namespace.clone(),
                cluster: cluster.name_any(),
            }
        }
        error => error.into(),
    };
    let secret = bounded("reading the secrets bundle", secrets.get(name)).await;
    let bundle = secret
        .map_err(|it| refused(name, it))?
        .data
        .unwrap_or_default()
        .remove(BUNDLE_KEY);
    let mut keychain = Keychain::new(name, bundle.unwrap_or_default().0);
    for name in rotation::secret_names(cluster) {
        let secret = bounded("reading the rotated CAs", secrets.get_opt(name)).await;
        keychain.add(secret.map_err(|it| refused(name, it))?.as_ref());
    }
    Ok(keychain)
}
