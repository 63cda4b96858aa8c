//! Builds the secrets bundle of a cluster with the CAs that the cluster uses after a CA rotation
//! [rotate-in-passes].
//!
//! `status.rotatedCAs` has only the certificates of these CAs. Their keys are looked up by
//! certificate, both in the bundle and in the Secrets of the rotations. It therefore does not
//! matter whether the stored bundle contains the old CA or the new CA.

use ichor_certs::bundle::{CaPair, Part};
use ichor_core::config::rotation::{Wanted, in_use};
use ichor_crds::{BUNDLE_KEY, ClusterCa, RotatedCas, RotationPass};
use k8s_openapi::api::core::v1::Secret;

/// The key under which the Secret of a rotation stores the old CAs. The first pass of the rotation
/// still issues from the old CAs, even if a user has replaced the bundle in the meantime.
pub const PREVIOUS_KEY: &str = "previous";

/// No Secret has the key of a CA that the cluster uses.
#[derive(Debug, thiserror::Error)]
#[error(
    "Secret {secret} no longer has the key of the {ca} that the cluster uses. Restore its content: a bundle with this CA, in the key \"bundle\""
)]
pub struct MissingCa {
    ca: ClusterCa,
    secret: String,
}

/// The secrets bundle of a cluster, and the files with the CAs of its rotations. The type has no
/// `Debug`, because it holds private keys.
pub struct Keychain {
    /// The name of the Secret with the bundle.
    name: String,
    bundle: Vec<u8>,
    /// The files from the Secrets of rotations, in the format of a bundle.
    rotation_files: Vec<Vec<u8>>,
}

impl Keychain {
    /// Creates a keychain that holds only `bundle`, which was read from the Secret `name`.
    pub fn new(name: &str, bundle: Vec<u8>) -> Self {
        Self {
            name: name.to_owned(),
            bundle,
            rotation_files: Vec::new(),
        }
    }

    /// Adds the CAs from the Secret of a rotation. Does nothing if the Secret does not exist.
    pub fn add(&mut self, secret: Option<&Secret>) {
        let data = secret.and_then(|secret| secret.data.as_ref());
        let files = [BUNDLE_KEY, PREVIOUS_KEY].map(|key| data?.get(key));
        self.rotation_files
            .extend(files.into_iter().flatten().map(|file| file.0.clone()));
    }

    /// Returns the contents of the rotations' files, and then of the bundle.
    pub fn files(&self) -> impl Iterator<Item = &[u8]> {
        self.rotation_files
            .iter()
            .chain([&self.bundle])
            .map(Vec::as_slice)
    }

    /// Returns the CA with this certificate.
    pub fn find(&self, ca: ClusterCa, certificate: &str) -> Option<CaPair> {
        self.files()
            .filter_map(|file| CaPair::read(file, part(ca)).ok())
            .find(|pair| pair.is(certificate))
    }

    /// Returns the CA that the bundle contains, regardless of any rotation.
    pub fn in_bundle(&self, ca: ClusterCa) -> Result<CaPair, ichor_certs::BundleError> {
        CaPair::read(&self.bundle, part(ca))
    }

    /// Returns the bundle with the CAs that the cluster uses according to `rotated`. A malformed
    /// bundle is returned unchanged, so that the caller's parser reports the defect.
    pub fn bundle(&self, rotated: &RotatedCas) -> Result<Vec<u8>, MissingCa> {
        let mut bundle = self.bundle.clone();
        for (ca, rotation) in rotated.all() {
            let (issuing, accepted) = in_use(rotation);
            let pair = self.find(ca, issuing).ok_or_else(|| {
                let secret = match rotation.pass {
                    Some(RotationPass::Accept) => {
                        rotation.previous_secret.as_ref().unwrap_or(&self.name)
                    }
                    _ => &rotation.secret,
                };
                let secret = secret.clone();
                MissingCa { ca, secret }
            })?;
            if let Ok(changed) = pair.put_into(&bundle, accepted) {
                bundle = changed.as_bytes().to_vec();
            }
        }
        Ok(bundle)
    }
}

/// Describes a rotation to the CA `new`, which is stored in the Secret `secret`. The rotation
/// starts from the CA of the last rotation, or from `in_bundle` if there was none.
pub fn wanted<'a>(
    ca: ClusterCa,
    (new, secret): (&'a CaPair, &'a str),
    in_bundle: &'a CaPair,
    rotated: &'a RotatedCas,
) -> Wanted<'a> {
    Wanted {
        ca,
        certificate: new.certificate(),
        secret,
        in_bundle: in_bundle.certificate(),
        last: rotated.get(ca),
    }
}

/// Returns the part of a bundle that holds a CA.
pub fn part(ca: ClusterCa) -> Part {
    match ca {
        ClusterCa::Talos => Part::TalosApi,
        ClusterCa::Kubernetes => Part::Kubernetes,
        ClusterCa::Etcd => Part::Etcd,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_certs::SecretsBundle;
    use ichor_crds::RotatedCa;
    use ichor_machineconfig::{Keys, Secrets};
    use k8s_openapi::ByteString;

    #[test]
    fn the_status_decides_about_a_ca_whatever_the_bundle_has() {
        let old = ichor_simulator::Bundle::generate()
            .and_then(|bundle| bundle.yaml())
            .expect("a bundle");
        // The bundle's CA is valid only from the second in which it was made.
        let now = crate::runtime::clock::now();
        let saved = format!("\u{feff}# keys\r\n{}", old.replace('\n', "\r\n"));
        let previous = CaPair::read(old.as_bytes(), Part::TalosApi).expect("a CA");
        let new = CaPair::create(Part::TalosApi, previous.kind(), now).expect("a CA");
        let file = |pair: &CaPair, into: &str| {
            pair.put_into(into.as_bytes(), None)
                .expect("a file")
                .to_string()
        };
        let secret = |files: &[(&str, &CaPair)]| Secret {
            data: Some(
                files
                    .iter()
                    .map(|(key, pair)| ((*key).to_owned(), ByteString(file(pair, "{}").into())))
                    .collect(),
            ),
            ..Secret::default()
        };
        let (supplied, made) = (
            secret(&[(BUNDLE_KEY, &new)]),
            secret(&[(BUNDLE_KEY, &new), (PREVIOUS_KEY, &previous)]),
        );
        let updated = file(&new, &saved);
        let (accept, issue) = (Some(RotationPass::Accept), Some(RotationPass::Issue));
        for (bundle, secret, pass, want) in [
            (&saved, Some(&supplied), accept, Ok(vec![&previous, &new])),
            (&saved, Some(&supplied), issue, Ok(vec![&new, &previous])),
            (&saved, Some(&supplied), None, Ok(vec![&new])),
            (&updated, None, None, Ok(vec![&new])),
            (&updated, Some(&made), accept, Ok(vec![&previous, &new])),
            (&updated, Some(&supplied), accept, Err("prod-bundle")),
            (&saved, None, None, Err("prod-ca")),
        ] {
            let mut keychain = Keychain::new("prod-bundle", bundle.clone().into());
            keychain.add(secret);
            let rotation = RotatedCa {
                pass,
                certificate: new.certificate().to_owned(),
                secret: "prod-ca".to_owned(),
                previous: previous.certificate().to_owned(),
                previous_secret: None,
            };
            let rotated = RotatedCas {
                talos: Some(rotation),
                ..RotatedCas::default()
            };
            let got = keychain
                .bundle(&rotated)
                .map_err(|missing| missing.secret)
                .map(|text| {
                    let keys =
                        |text: &str| Keys::of_bundle(&Secrets::parse(text).expect("secrets"));
                    let replaced = keys(&old).replaced_in(&keys(&String::from_utf8_lossy(&text)));
                    assert!(
                        replaced.iter().all(|path| path.starts_with("certs.os.")),
                        "{replaced:?}"
                    );
                    let bundle = SecretsBundle::parse(&text).expect("a bundle");
                    bundle.os_ca(now).expect("a CA").trusted_pem()
                });
            let trusted = |all: Vec<&CaPair>| {
                all.iter()
                    .map(|pair| pair.authority(now).expect("a CA").certificate_pem())
                    .collect()
            };
            assert_eq!(got, want.map(trusted).map_err(str::to_owned), "{pass:?}");
        }
    }
}
