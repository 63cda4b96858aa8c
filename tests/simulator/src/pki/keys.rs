//! Private keys with Talos's PEM labels.

use anyhow::{Context, Result, bail};
use pkcs8::der::asn1::{AnyRef, OctetStringRef};
use pkcs8::der::{Decode as _, Encode as _};
use pkcs8::spki::AlgorithmIdentifierRef;
use pkcs8::{ObjectIdentifier, PrivateKeyInfoRef};
use rcgen::KeyPair;
use rustls_pki_types::PrivatePkcs8KeyDer;
use sec1::{EcParameters, EcPrivateKey};

const ED25519: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.101.112");
const P256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.3.1.7");
const P384: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.0.34");

const RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");

/// Algorithm of a CA key. Up to 1.14, Talos uses Ed25519 for its API, and P-256 for etcd and Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// The default of the Talos API.
    Ed25519,
    /// ECDSA on P-256.
    Ecdsa,
    /// ECDSA on P-384, the default of Talos 1.15.
    P384,
    /// ML-DSA-65, which `--with-pqc` gives the Talos API.
    MlDsa65,
    /// ML-DSA-87, the same in FIPS mode.
    MlDsa87,
    /// RSA, a fixed test key.
    Rsa,
}

/// Generates an Ed25519 key as PKCS#8 with the label `ED25519 PRIVATE KEY`. Like Go, it omits the public key.
pub fn ed25519() -> Result<String> {
    let seed: [u8; 32] = rand::random();
    let key = OctetStringRef::new(&seed)?.to_der()?;
    Ok(pem("ED25519 PRIVATE KEY", pkcs8(ED25519, None, &key)?))
}

/// Generates a P-256 key.
pub fn p256() -> Result<String> {
    ecdsa(&rcgen::PKCS_ECDSA_P256_SHA256, P256)
}

/// Generates a key as SEC1 with the label `EC PRIVATE KEY`.
fn ecdsa(algorithm: &'static rcgen::SignatureAlgorithm, curve: ObjectIdentifier) -> Result<String> {
    let pair = KeyPair::generate_for(algorithm)?;
    let pkcs8 = pair.serialize_der();
    let mut key =
        EcPrivateKey::from_der(PrivateKeyInfoRef::from_der(&pkcs8)?.private_key.as_bytes())?;
    // Go also writes the curve into the key itself.
    key.parameters = Some(EcParameters::NamedCurve(curve));
    Ok(pem("EC PRIVATE KEY", key.to_der()?))
}

/// Generates a key of this algorithm.
pub fn generate(algorithm: Algorithm) -> Result<String> {
    match algorithm {
        Algorithm::Ed25519 => ed25519(),
        Algorithm::Ecdsa => p256(),
        Algorithm::P384 => ecdsa(&rcgen::PKCS_ECDSA_P384_SHA384, P384),
        Algorithm::MlDsa65 => Ok(KeyPair::generate_for(&rcgen::PKCS_ML_DSA_65)?.serialize_pem()),
        Algorithm::MlDsa87 => Ok(KeyPair::generate_for(&rcgen::PKCS_ML_DSA_87)?.serialize_pem()),
        Algorithm::Rsa => Ok(include_str!("../../data/rsa-authority.key").to_owned()),
    }
}

/// Parses a private key in any encoding that Talos accepts.
pub fn read(text: &str) -> Result<KeyPair> {
    let block = pem::parse(text).context("private key is not PEM")?;
    let der = match block.tag() {
        "ED25519 PRIVATE KEY" | "PRIVATE KEY" => block.into_contents(),
        "EC PRIVATE KEY" => {
            let parameters = EcPrivateKey::from_der(block.contents())?.parameters;
            let curve = parameters
                .and_then(EcParameters::named_curve)
                .context("private key names no curve")?;
            pkcs8(
                sec1::ALGORITHM_OID,
                Some(AnyRef::from(&curve)),
                block.contents(),
            )?
        }
        "RSA PRIVATE KEY" => pkcs8(RSA, Some(AnyRef::NULL), block.contents())?,
        other => bail!("PEM label {other:?} is not that of a private key"),
    };
    KeyPair::try_from(&PrivatePkcs8KeyDer::from(der)).context("private key cannot be used")
}

fn pkcs8(oid: ObjectIdentifier, parameters: Option<AnyRef<'_>>, key: &[u8]) -> Result<Vec<u8>> {
    let algorithm = AlgorithmIdentifierRef { oid, parameters };
    Ok(PrivateKeyInfoRef::new(algorithm, OctetStringRef::new(key)?).to_der()?)
}

fn pem(label: &str, der: Vec<u8>) -> String {
    let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_config(&pem::Pem::new(label, der), config)
}
