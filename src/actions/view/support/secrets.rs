//! Collects the secrets that a log could quote, so that they can be removed from the support
//! archive. It only finds those that the user may read.

use crate::access::keychain::Keychain;
use crate::actions::api::object;
use crate::actions::config::{read_keychain, read_secrets};
use ichor_core::common::text::Redactor;
use ichor_crds::{TalosCluster, TalosConfigPatch};
use kube::api::ListParams;
use kube::{Client, ResourceExt as _};
use serde_json::Value;

/// Returns a redactor that knows the values in the secrets bundles and the patches. Sources that
/// cannot be read are noted in `problems`.
pub(super) async fn redactor(
    client: &Client,
    namespace: &str,
    clusters: &[TalosCluster],
    problems: &mut Vec<String>,
) -> Redactor {
    let mut redactor = Redactor::default();
    let mut unreadable = Vec::new();
    for cluster in clusters {
        let keychain = read_keychain(client, cluster).await.ok();
        let files = keychain.iter().flat_map(Keychain::files);
        let texts: Vec<_> = files
            .filter_map(|file| ichor_certs::file::decode(file).ok())
            .collect();
        if texts.is_empty() {
            unreadable.push(format!("the bundle of cluster {}", cluster.name_any()));
        }
        for document in texts.iter().flat_map(|text| parse_documents(text)) {
            redactor.add_secret(&document);
        }
    }
    match read_patches(client, namespace).await {
        Ok(patches) => {
            for patch in patches {
                let documents = parse_documents(&patch.spec.patch);
                match &patch.spec.secret_ref {
                    None => documents
                        .iter()
                        .for_each(|document| redactor.add_credentials(document)),
                    // The text is still empty if the patch's Secret could not be read.
                    Some(secret) if patch.spec.patch.is_empty() => {
                        unreadable.push(format!("Secret {}", secret.name));
                    }
                    Some(_) => documents
                        .iter()
                        .for_each(|document| redactor.add_secret(document)),
                }
            }
        }
        Err(_) => unreadable.push("the patches".to_owned()),
    }
    if !unreadable.is_empty() {
        problems.push(format!(
            "the values of {} could not be read, so they were removed only where they look like keys or tokens; the role ichor-admin can read them",
            unreadable.join(", ")
        ));
    }
    redactor
}

/// Lists the patches, and fills in the text of those that are stored in a Secret.
async fn read_patches(client: &Client, namespace: &str) -> anyhow::Result<Vec<TalosConfigPatch>> {
    let stored =
        object::list::<TalosConfigPatch>(client, namespace, &ListParams::default()).await?;
    let mut patches = stored
        .into_iter()
        .map(kube::api::DynamicObject::try_parse)
        .collect::<Result<Vec<TalosConfigPatch>, _>>()?;
    read_secrets(client, namespace, &mut patches).await?;
    Ok(patches)
}

/// Parses the YAML documents of a text. Invalid YAML is returned as a single string, and the
/// redactor then treats each of its lines as a secret.
fn parse_documents(text: &str) -> Vec<Value> {
    let options = serde_saphyr::options! {
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        underscored_numbers_as_strings: true,
    };
    serde_saphyr::from_multiple_with_options(text, options).unwrap_or_else(|_| vec![text.into()])
}
