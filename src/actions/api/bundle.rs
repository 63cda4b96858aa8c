//! Builds the Secret with the secrets bundle of a new cluster.

use crate::actions::api::object::random_name;
use crate::runtime::clock;
use ichor_certs::bundle::{self, CaKeys};
use ichor_core::common::version::Feature;
use ichor_crds::BUNDLE_KEY;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use std::collections::BTreeMap;
use zeroize::Zeroizing;

/// What the Secret contains, for messages.
pub const CONTENT: &str = "secrets bundle";

/// Builds the Secret. Its name is random, because the Secret of a deleted cluster may be the only copy of its keys.
pub fn bundle_secret(cluster: &str, namespace: &str, bundle: &str) -> Secret {
    let bundle = ByteString(bundle.as_bytes().to_vec());
    let mut secret = Secret {
        data: Some(BTreeMap::from([(BUNDLE_KEY.to_owned(), bundle)])),
        ..Secret::default()
    };
    secret.metadata.name = Some(random_name(&format!("{cluster}-bundle-")));
    secret.metadata.namespace = Some(namespace.to_owned());
    secret
}

/// Does what the API server does with a Secret from a file.
pub fn merge_string_data(secret: &mut Secret) {
    for (key, text) in secret.string_data.take().into_iter().flatten() {
        secret
            .data
            .get_or_insert_default()
            .insert(key, ByteString(text.into_bytes()));
    }
}

/// Creates the secrets of a new cluster with the keys that this version of talosctl would choose.
pub fn new_bundle(talos_version: &str, with_pqc: bool) -> anyhow::Result<Zeroizing<String>> {
    let keys = if with_pqc {
        CaKeys::MlDsaAndP384
    } else if Feature::P384Keys.is_in(talos_version) {
        CaKeys::P384
    } else {
        CaKeys::Ed25519AndP256
    };
    Ok(bundle::create(keys, clock::now())?)
}
