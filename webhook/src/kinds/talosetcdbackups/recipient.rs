//! Validates age public keys: nobody could decrypt a snapshot for a mistyped key. The keys are encoded in Bech32 (BIP
//! 173), whose checksum detects mistakes.

use crate::review::field::FieldError;
use bech32::Bech32;
use bech32::primitives::decode::CheckedHrpstring;
use ichor_crds::TalosEtcdBackup;

type Facts = crate::request::Facts<TalosEtcdBackup>;

pub(super) fn recipients(facts: &Facts) -> Vec<FieldError> {
    let spec = facts.spec();
    let encryption = spec.and_then(|spec| spec.encryption.as_ref());
    let recipients = encryption
        .iter()
        .flat_map(|encryption| &encryption.recipients);
    let broken = recipients.filter(|text| !is_recipient(text));
    let errors = broken.map(|text| {
        let why = if text.to_lowercase().starts_with("age-secret-key-") {
            // The message does not repeat the private key.
            return FieldError::forbidden("spec.encryption.recipients", "contains an identity (AGE-SECRET-KEY-...), which decrypts every snapshot; use its public key, age1...");
        } else {
            "is not a valid age public key; use the output of age-keygen -y IDENTITY (age1..., 62 characters; plugin keys are not supported)"
        };
        FieldError::invalid("spec.encryption.recipients", text, why)
    });
    errors.collect()
}

/// Whether the text is an X25519 key in Bech32 with a valid checksum. Plugin keys are not supported, because the
/// plugins are not installed.
fn is_recipient(text: &str) -> bool {
    let Ok(parsed) = CheckedHrpstring::new::<Bech32>(text) else {
        return false;
    };
    parsed.hrp().as_bytes() == b"age" && parsed.byte_iter().count() == 32
}
