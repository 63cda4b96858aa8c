//! Creates the secrets of a new cluster: the same keys, formats and lifetimes as `talosctl gen secrets`.

use super::Part;
use crate::x509::{datetime, serial};
use crate::{KeyKind, keys};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::{SignedDuration, Timestamp};
use pkcs8::der::asn1::OctetStringRef;
use pkcs8::der::{Decode as _, Encode as _};
use pkcs8::{ObjectIdentifier, PrivateKeyInfoRef};
use rand::RngExt as _;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, RsaKeySize, SignatureAlgorithm,
};
use rustls_pki_types::PrivatePkcs8KeyDer;
use sec1::{EcParameters, EcPrivateKey};
use std::error::Error;
use zeroize::{Zeroize, Zeroizing};

/// How far the start of a new CA is in the past, for nodes whose clocks are slow [tolerate-clock-skew].
const BACKDATE: jiff::SignedDuration = jiff::SignedDuration::from_mins(10);

/// Validity of the CAs.
const LIFE: SignedDuration = SignedDuration::from_hours(87_600);

const ED25519: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.101.112");
const P256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.3.1.7");
const P384: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.0.34");

/// The keys of the CAs in a new bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CaKeys {
    /// Ed25519 for the Talos API and P-256 for the others, as up to Talos 1.14.
    Ed25519AndP256,
    /// P-384 for all.
    P384,
    /// ML-DSA-65 for the Talos API and P-384 for the others, as with `--with-pqc`.
    MlDsaAndP384,
}

/// A key or a certificate could not be created.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the secrets of the cluster could not be created: {0}")]
pub struct CreateError(pub(super) String);

type Created<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Creates a bundle, as YAML. This can take a second, because of the RSA key.
pub fn create(keys: CaKeys, now: Timestamp) -> Result<Zeroizing<String>, CreateError> {
    bundle(keys, now).map_err(|cause| CreateError(cause.to_string()))
}

/// Creates a file with only one CA. It is valid at once on a machine whose clock is slow [tolerate-clock-skew].
pub(super) fn ca_file(
    part: Part,
    kind: KeyKind,
    now: Timestamp,
) -> Result<Zeroizing<String>, CreateError> {
    let file = || -> Created<Zeroizing<String>> {
        let (field, organization) = match part {
            Part::TalosApi => ("os", "talos"),
            Part::Kubernetes => ("k8s", "kubernetes"),
            Part::Etcd => ("etcd", "etcd"),
        };
        let lines = authority(Some(organization), kind, now.checked_sub(BACKDATE)?)?;
        Ok(Zeroizing::new(format!(
            "certs:\n    {field}:{}\n",
            lines.as_str()
        )))
    };
    file().map_err(|cause| CreateError(cause.to_string()))
}

fn bundle(keys: CaKeys, now: Timestamp) -> Created<Zeroizing<String>> {
    let (talos_kind, kind) = match keys {
        CaKeys::Ed25519AndP256 => (KeyKind::Ed25519, KeyKind::P256),
        CaKeys::P384 => (KeyKind::P384, KeyKind::P384),
        CaKeys::MlDsaAndP384 => (KeyKind::MlDsa65, KeyKind::P384),
    };
    let etcd = authority(Some("etcd"), kind, now)?;
    let kubernetes = authority(Some("kubernetes"), kind, now)?;
    // Talos gives this CA no name.
    let aggregator = authority(None, kind, now)?;
    let talos = authority(Some("talos"), talos_kind, now)?;
    let service_accounts = Zeroizing::new(STANDARD.encode(rsa_key()?.as_str()));
    // A token can look like a number, so it is quoted.
    Ok(Zeroizing::new(format!(
        "cluster:\n    id: {}\n    secret: {}\n\
         secrets:\n    bootstraptoken: \"{}\"\n    secretboxencryptionsecret: {}\n\
         trustdinfo:\n    token: \"{}\"\n\
         certs:\n    etcd:{}\n    k8s:{}\n    k8saggregator:{}\n    k8sserviceaccount:\n        key: {}\n    os:{}\n",
        random_bytes().as_str(),
        random_bytes().as_str(),
        token().as_str(),
        random_bytes().as_str(),
        token().as_str(),
        etcd.as_str(),
        kubernetes.as_str(),
        aggregator.as_str(),
        service_accounts.as_str(),
        talos.as_str(),
    )))
}

/// Creates a CA. Returns its certificate and its key as lines of the bundle.
fn authority(
    organization: Option<&str>,
    kind: KeyKind,
    now: Timestamp,
) -> Created<Zeroizing<String>> {
    let key = match kind {
        KeyKind::Ed25519 => ed25519_key(),
        KeyKind::P256 => p256_key(),
        KeyKind::P384 => ecdsa_key(kind.algorithm(), P384),
        KeyKind::Rsa(_) => rsa_key(),
        KeyKind::MlDsa44 | KeyKind::MlDsa65 | KeyKind::MlDsa87 => ml_dsa_key(kind.algorithm()),
    }?;
    let pkcs8 = keys::private_key(key.as_bytes(), &[])?;
    let mut pair = KeyPair::try_from(&PrivatePkcs8KeyDer::from(pkcs8.as_slice()))?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    if let Some(organization) = organization {
        let name = &mut params.distinguished_name;
        name.push(DnType::OrganizationName, organization);
    }
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::DigitalSignature,
        KeyUsagePurpose::KeyCertSign,
    ];
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    params.not_before = datetime(now);
    params.not_after = datetime(now.checked_add(LIFE)?);
    params.serial_number = Some(serial());
    let signed = params.self_signed(&pair);
    pair.zeroize();
    let certificate = STANDARD.encode(keys::certificate_pem(signed?.der()));
    let key = Zeroizing::new(STANDARD.encode(key.as_str()));
    Ok(Zeroizing::new(format!(
        "\n        crt: {certificate}\n        key: {}",
        key.as_str()
    )))
}

/// An Ed25519 key as PKCS#8, without the public key.
pub(crate) fn ed25519_key() -> Created<Zeroizing<String>> {
    let seed = Zeroizing::new(rand::random::<[u8; 32]>());
    let inner = Zeroizing::new(OctetStringRef::new(seed.as_slice())?.to_der()?);
    let pkcs8 = keys::to_pkcs8(ED25519, None, &inner)?;
    Ok(keys::labelled_key_pem("ED25519 PRIVATE KEY", &pkcs8))
}

pub(crate) fn p256_key() -> Created<Zeroizing<String>> {
    ecdsa_key(&rcgen::PKCS_ECDSA_P256_SHA256, P256)
}

/// An ECDSA key as SEC1, with its curve, which Go requires.
fn ecdsa_key(
    algorithm: &'static SignatureAlgorithm,
    curve: ObjectIdentifier,
) -> Created<Zeroizing<String>> {
    let pkcs8 = into_pkcs8(KeyPair::generate_for(algorithm)?);
    let info = PrivateKeyInfoRef::from_der(&pkcs8)?;
    let mut key = EcPrivateKey::from_der(info.private_key.as_bytes())?;
    key.parameters = Some(EcParameters::NamedCurve(curve));
    let sec1 = Zeroizing::new(key.to_der()?);
    Ok(keys::labelled_key_pem("EC PRIVATE KEY", &sec1))
}

/// An RSA key of 4096 bits as PKCS#1.
fn rsa_key() -> Created<Zeroizing<String>> {
    let pair = KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, RsaKeySize::_4096)?;
    let pkcs8 = into_pkcs8(pair);
    let pkcs1 = PrivateKeyInfoRef::from_der(&pkcs8)?.private_key;
    Ok(keys::labelled_key_pem("RSA PRIVATE KEY", pkcs1.as_bytes()))
}

/// An ML-DSA key as PKCS#8, with only its seed, which is the one form that Go reads.
fn ml_dsa_key(algorithm: &'static SignatureAlgorithm) -> Created<Zeroizing<String>> {
    Ok(keys::key_pem(&into_pkcs8(KeyPair::generate_for(
        algorithm,
    )?)))
}

fn into_pkcs8(mut pair: KeyPair) -> Zeroizing<Vec<u8>> {
    let pkcs8 = Zeroizing::new(pair.serialize_der());
    pair.zeroize();
    pkcs8
}

/// 32 random bytes in base64.
fn random_bytes() -> Zeroizing<String> {
    let bytes = Zeroizing::new(rand::random::<[u8; 32]>());
    Zeroizing::new(STANDARD.encode(bytes.as_slice()))
}

/// A random token in the format of kubeadm: 6 and 16 letters or digits.
fn token() -> Zeroizing<String> {
    const LETTERS: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let mut random = rand::rng();
    let mut letters = |count: usize| -> String {
        let drawn = (0..count).map(|_| LETTERS[random.random_range(0..LETTERS.len())]);
        drawn.map(char::from).collect()
    };
    Zeroizing::new(format!("{}.{}", letters(6), letters(16)))
}
