//! Reads the secrets that a log could quote, as far as the user may.

use crate::access::keychain::Keychain;
use crate::actions::api::object;
use crate::actions::config::{read_keychain, read_secrets};
use ichor_core::common::text::Redactor;
use ichor_crds::{TalosCluster, TalosConfigPatch};
use kube::api::ListParams;
use kube::{Client, ResourceExt as _};
use serde_json::Value;

/// Returns a redactor for the bundles and the patches. `problems` gets what it does not know.
pub(super) async fn known(
    client: &Client,
    namespace: &str,
    clusters: &[TalosCluster],
    problems: &mut Vec<String>,
) -> Redactor {
    let (mut redactor, mut unknown) = (Redactor::default(), Vec::new());
    for cluster in clusters {
        let keychain = read_keychain(client, cluster).await.ok();
        let files = keychain.iter().flat_map(Keychain::files);
        let texts: Vec<_> = files
            .filter_map(|it| ichor_certs::file::decode(it).ok())
            .collect();
        if texts.is_empty() {
            unknown.push(format!("the bundle of cluster {}", cluster.name_any()));
        }
        for document in texts.iter().flat_map(|it| documents(it)) {
            redactor.add_secret(&document);
        }
    }
    match patches(client, namespace).await {
        Ok(patches) => {
            for patch in patches {
                let documents = documents(&patch.spec.patch);
                match &patch.spec.secret_ref {
                    None => documents.iter().for_each(|it| redactor.add_credentials(it)),
                    Some(secret) if patch.spec.patch.is_empty() => {
                        unknown.push(format!("Secret {}", secret.name));
                    }
                    Some(_) => documents.iter().for_each(|it| redactor.add_secret(it)),
                }
            }
        }
        Err(_) => unknown.push("the patches".to_owned()),
    }
    if !unknown.is_empty() {
        problems.push(format!(
            "the values of {} could not be read, so they were removed only where they look like keys or tokens; the role ichor-admin can read them",
            unknown.join(", ")
        ));
    }
    redactor
}

async fn patches(client: &Client, namespace: &str) -> anyhow::Result<Vec<TalosConfigPatch>> {
    let stored =
        object::list::<TalosConfigPatch>(client, namespace, &ListParams::default()).await?;
    let patches: Result<Vec<_>, _> = stored
        .into_iter()
        .map(kube::api::DynamicObject::try_parse)
        .collect();
    let mut patches = patches?;
    read_secrets(client, namespace, &mut patches).await?;
    Ok(patches)
}

/// A text that is not valid YAML counts as one value, of which each line is a secret.
fn documents(text: &str) -> Vec<Value> {
    let options = serde_saphyr::options! {
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        underscored_numbers_as_strings: true,
    };
    serde_saphyr::from_multiple_with_options(text, options).unwrap_or_else(|_| vec![text.into()])
}
