//! Reads private keys from PEM with any of the common labels.

use pkcs8::der::asn1::{AnyRef, OctetStringRef};
use pkcs8::der::{self, Decode as _, Encode as _, ErrorKind};
use pkcs8::spki::AlgorithmIdentifierRef;
use pkcs8::{ObjectIdentifier, PrivateKeyInfoRef};
use sec1::EcPrivateKey;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use zeroize::Zeroizing;

/// `rsaEncryption` (RFC 8017).
const RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");

/// Why a text cannot be used as a private key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The text contains no PEM block.
    #[error("is not PEM text")]
    NotPem,
    /// The PEM block is a certificate instead of a key.
    #[error("is a certificate, not a private key")]
    Certificate,
    /// The PEM label is not that of a private key.
    #[error(
        "has the unsupported PEM label {0:?}; use ED25519 PRIVATE KEY, EC PRIVATE KEY, RSA PRIVATE KEY and PRIVATE KEY"
    )]
    UnknownType(String),
    /// The content does not match the label.
    #[error("is not a valid private key for its PEM label {0:?}")]
    Malformed(String),
}

/// Reads the first block of a PEM text as a private key and returns it as PKCS#8.
///
/// Talos writes Ed25519 keys as PKCS#8 with the label `ED25519 PRIVATE KEY`, ML-DSA keys as PKCS#8, ECDSA keys as SEC1,
/// and RSA keys as PKCS#1.
/// `public_key` is the raw public key of the matching certificate.
pub fn private_key(text: &[u8], public_key: &[u8]) -> Result<Zeroizing<Vec<u8>>, KeyError> {
    let block = pem::parse(text).map_err(|_| KeyError::NotPem)?;
    let label = block.tag().to_owned();
    let content = Zeroizing::new(block.into_contents());
    match label.as_str() {
        "ED25519 PRIVATE KEY" | "PRIVATE KEY" => Ok(content),
        "EC PRIVATE KEY" => {
            sec1_to_pkcs8(&content, public_key).map_err(|_| KeyError::Malformed(label))
        }
        "RSA PRIVATE KEY" => {
            to_pkcs8(RSA, Some(AnyRef::NULL), &content).map_err(|_| KeyError::Malformed(label))
        }
        "CERTIFICATE" => Err(KeyError::Certificate),
        _ => Err(KeyError::UnknownType(label)),
    }
}

/// The public key is optional in SEC1 but required by ring. If it is missing, the one of the certificate is used, and
/// the library checks that it belongs to the private key.
fn sec1_to_pkcs8(sec1: &[u8], public_key: &[u8]) -> der::Result<Zeroizing<Vec<u8>>> {
    let mut key = EcPrivateKey::from_der(sec1)?;
    let curve = key.parameters.take().ok_or(ErrorKind::Failed)?;
    key.public_key.get_or_insert(public_key);
    let key = Zeroizing::new(key.to_der()?);
    to_pkcs8(sec1::ALGORITHM_OID, Some(AnyRef::from(&curve)), &key)
}

/// Wraps the private key of an algorithm into PKCS#8.
pub(crate) fn to_pkcs8(
    oid: ObjectIdentifier,
    parameters: Option<AnyRef<'_>>,
    key: &[u8],
) -> der::Result<Zeroizing<Vec<u8>>> {
    let algorithm = AlgorithmIdentifierRef { oid, parameters };
    let info = PrivateKeyInfoRef::new(algorithm, OctetStringRef::new(key)?);
    info.to_der().map(Zeroizing::new)
}

/// The certificates of a PEM text, in order.
pub fn certificates(text: &[u8]) -> Vec<Vec<u8>> {
    pem::parse_many(text)
        .unwrap_or_default()
        .into_iter()
        .filter(|block| block.tag() == "CERTIFICATE")
        .map(pem::Pem::into_contents)
        .collect()
}

/// Returns the fingerprint by which Talos names the set of the certificates in these PEM texts
/// (`pemutils.Fingerprint`).
pub fn set_fingerprint<'a>(texts: impl IntoIterator<Item = &'a String>) -> String {
    let digests: BTreeSet<[u8; 32]> = texts
        .into_iter()
        .flat_map(|text| certificates(text.as_bytes()))
        .map(|der| Sha256::digest(der).into())
        .collect();
    hex::encode(Sha256::digest(Vec::from_iter(digests).concat()))
}

/// Encodes a certificate as PEM.
pub fn certificate_pem(der: &[u8]) -> String {
    encode("CERTIFICATE", der)
}

/// Encodes a PKCS#8 key as PEM.
pub(crate) fn key_pem(pkcs8: &[u8]) -> Zeroizing<String> {
    labelled_key_pem("PRIVATE KEY", pkcs8)
}

/// Encodes a key as PEM with the label of its format.
pub(crate) fn labelled_key_pem(label: &str, key: &[u8]) -> Zeroizing<String> {
    let block = pem::Pem::new(label, key);
    let text = Zeroizing::new(encode_block(&block));
    let _wiped = Zeroizing::new(block.into_contents());
    text
}

fn encode(label: &str, der: &[u8]) -> String {
    encode_block(&pem::Pem::new(label, der))
}

fn encode_block(block: &pem::Pem) -> String {
    let unix = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_config(block, unix)
}
