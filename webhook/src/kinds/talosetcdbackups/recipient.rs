//! Validates age public keys: nobody could decrypt a snapshot for a mistyped key. The keys are encoded in Bech32 (BIP
//! 173), whose checksum detects mistakes.

use crate::review::field::FieldError;
use bech32::primitives::decode::CheckedHrpstring;
use bech32::{Bech32, Checksum};
use ichor_crds::{TalosEtcdBackup, TalosEtcdBackupSpec};
use std::ops::RangeInclusive;

type Facts = crate::request::Facts<TalosEtcdBackup>;
type Snapshot = crate::request::Snapshot<TalosEtcdBackup>;

/// The kinds of keys that `age-keygen` makes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyKind {
    X25519,
    /// ML-KEM-768 with X25519, from `age-keygen -pq`.
    PostQuantum,
}

/// Bech32 without its limit of 1,023 characters, which a post-quantum key exceeds (<https://c2sp.org/age>).
enum UnlimitedBech32 {}

impl Checksum for UnlimitedBech32 {
    type MidstateRepr = <Bech32 as Checksum>::MidstateRepr;
    type CorrectionField = <Bech32 as Checksum>::CorrectionField;

    const CODE_LENGTH: usize = usize::MAX;
    const CHECKSUM_LENGTH: usize = Bech32::CHECKSUM_LENGTH;
    const GENERATOR_SH: [Self::MidstateRepr; 5] = Bech32::GENERATOR_SH;
    const TARGET_RESIDUE: Self::MidstateRepr = Bech32::TARGET_RESIDUE;
    const ROOT_GENERATOR: Self::CorrectionField = Bech32::ROOT_GENERATOR;
    const ROOT_EXPONENTS: RangeInclusive<usize> = Bech32::ROOT_EXPONENTS;
}

pub(super) fn recipients(facts: &Facts) -> Vec<FieldError> {
    let spec = facts.spec();
    let encryption = spec.and_then(|spec| spec.encryption.as_ref());
    let recipients = encryption
        .iter()
        .flat_map(|encryption| &encryption.recipients);
    let has = |kind| recipients.clone().any(|text| kind_of(text) == Some(kind));
    // age refuses to encrypt for both kinds, because the other key would undo the protection.
    let mixed = (has(KeyKind::X25519) && has(KeyKind::PostQuantum)).then(|| {
        FieldError::forbidden("spec.encryption.recipients", "mixes post-quantum keys (age1pq1...) with others, which age refuses; use keys of one kind")
    });
    let broken = recipients.filter(|text| kind_of(text).is_none());
    let errors = broken.map(|text| {
        let why = if text.to_lowercase().starts_with("age-secret-key-") {
            // The message does not repeat the private key.
            return FieldError::forbidden("spec.encryption.recipients", "contains an identity (AGE-SECRET-KEY-...), which decrypts every snapshot; use its public key, age1...");
        } else {
            "is not a valid age public key; use the output of age-keygen -y IDENTITY (age1... with 62 characters, or age1pq1...; plugin keys are not supported)"
        };
        FieldError::invalid("spec.encryption.recipients", text, why)
    });
    let is_stored = facts.is_exported || facts.old().is_some_and(has_example_key);
    let example = (spec.is_some_and(has_example_key) && !is_stored)
        .then(|| FieldError::forbidden("spec.encryption.recipients", EXAMPLE_ADVICE));
    errors.chain(mixed).chain(example).collect()
}

/// The recipient in the documentation of age, which people copy. Its identity is not theirs.
const EXAMPLE_KEY: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
const EXAMPLE_ADVICE: &str = "has the key of an example, with which you cannot restore a snapshot; replace it with the output of age-keygen -y IDENTITY";

fn has_example_key(spec: &TalosEtcdBackupSpec) -> bool {
    let mut recipients = spec.encryption.iter().flat_map(|it| &it.recipients);
    recipients.any(|text| text == EXAMPLE_KEY)
}

/// Warns about the key of an example in a stored or restored backup [old-defects-may-stay].
pub(super) fn example_key(snapshot: &Snapshot) -> Option<String> {
    has_example_key(snapshot.facts.spec()?)
        .then(|| format!("spec.encryption.recipients {EXAMPLE_ADVICE}"))
}

/// Returns the kind of a key with a valid checksum and length. Plugin keys are not supported, because the plugins are
/// not installed.
fn kind_of(text: &str) -> Option<KeyKind> {
    let parsed = CheckedHrpstring::new::<UnlimitedBech32>(text).ok()?;
    match (parsed.hrp().as_bytes(), parsed.byte_iter().count()) {
        (b"age", 32) => Some(KeyKind::X25519),
        (b"age1pq", 1216) => Some(KeyKind::PostQuantum),
        _ => None,
    }
}
