//! The settings of etcd in a configuration.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::documents::{list, pem};
use super::inputs::digest;

/// The image that Talos 1.15 runs by default.
const DEFAULT_IMAGE: &str = "registry.k8s.io/etcd:v3.7.5";

/// What Talos gives to etcd.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub struct EtcdSettings {
    /// The image.
    pub image: String,
    /// The values of each of its `extraArgs`.
    pub arguments: BTreeMap<String, Vec<String>>,
    /// Changes with the subnets in which it listens.
    subnets: u64,
    /// The fingerprint of all CAs that it accepts.
    pub accepted_cas: String,
}

/// Returns the fingerprints of the issuing CA of etcd and of all accepted ones, from `cluster.etcd` or an
/// `EtcdCAConfig`.
pub(super) fn ca_fingerprints(legacy: &Value, document: Option<&Value>) -> (String, String) {
    let issuing = document.map_or(&legacy["ca"]["crt"], |it| &it["issuingCA"]["cert"]);
    let accepted = document.into_iter().flat_map(|it| list(&it["acceptedCAs"]));
    (
        fingerprint([issuing]),
        fingerprint(accepted.chain([issuing])),
    )
}

/// Hashes the sorted hashes of certificates, without repeats (`pemutils.Fingerprint` in Talos).
fn fingerprint<'a>(certificates: impl IntoIterator<Item = &'a Value>) -> String {
    let texts = certificates.into_iter().filter_map(pem);
    let blocks = texts.flat_map(|text| pem::parse_many(text).unwrap_or_default());
    let hashes: BTreeSet<_> = blocks
        .map(|block| Sha256::digest(block.contents()).to_vec())
        .collect();
    hex::encode(Sha256::digest(Vec::from_iter(hashes).concat()))
}

impl EtcdSettings {
    /// Reads `cluster.etcd`, or an `EtcdMemberConfig`.
    pub(super) fn read(settings: &Value, accepted_cas: String) -> Self {
        let values = |value: &Value| {
            let items = value
                .as_array()
                .map_or(std::slice::from_ref(value), Vec::as_slice);
            let text = |item: &Value| {
                item.as_str()
                    .map_or_else(|| item.to_string(), str::to_owned)
            };
            items.iter().map(text).collect()
        };
        let arguments = settings["extraArgs"].as_object().into_iter().flatten();
        let subnets = settings
            .get("listenSubnets")
            .unwrap_or(&settings["advertisedSubnets"]);
        Self {
            image: settings["image"]
                .as_str()
                .unwrap_or(DEFAULT_IMAGE)
                .to_owned(),
            arguments: arguments
                .map(|(name, value)| (name.clone(), values(value)))
                .collect(),
            subnets: digest(&subnets.to_string()),
            accepted_cas,
        }
    }

    /// Whether etcd exits because it does not know a flag. Only `no-such-flag` is such a flag here.
    pub fn has_unknown_flag(&self) -> bool {
        self.arguments.contains_key("no-such-flag")
    }

    /// Whether Talos reserves a flag. Only `listen-client-urls` is such a flag here.
    pub fn has_denied_flag(&self) -> bool {
        self.arguments.contains_key("listen-client-urls")
    }
}
