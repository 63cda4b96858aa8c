//! Chooses the Talos API credential with which an adoption reads the machines.

use super::AdoptError;
use ichor_certs::{Role, SecretsBundle, mint};
use ichor_talos::Credential;
use jiff::Timestamp;

/// Returns the credential of a talosconfig while it is valid. If the credential has expired,
/// creates a new one from the secrets bundle, and fails if no bundle is given.
pub fn renew_if_expired(
    credential: Credential,
    bundle: Option<&str>,
    now: Timestamp,
) -> Result<Credential, AdoptError> {
    let expires_at = credential.expires_at();
    if now <= expires_at {
        return Ok(credential);
    }
    let bundle = bundle.ok_or(AdoptError::Expired(expires_at))?;
    credential_from_bundle(bundle, now)
}

/// Creates an `os:admin` credential from the text of a secrets bundle. Its key stays in memory
/// [short-lived-credentials].
pub fn credential_from_bundle(text: &str, now: Timestamp) -> Result<Credential, AdoptError> {
    let bundle = SecretsBundle::parse(text.as_bytes()).map_err(AdoptError::unusable_bundle)?;
    let ca = bundle.os_ca(now).map_err(AdoptError::unusable_bundle)?;
    let certificate =
        mint::mint_client(ca, Role::Admin, now).map_err(AdoptError::unusable_bundle)?;
    Credential::minted(ca, &certificate).map_err(AdoptError::unusable_bundle)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::clock;
    use std::time::Duration;

    #[test]
    fn an_expired_talosconfig_is_named_or_replaced_by_the_bundle() {
        let now = clock::now();
        let created =
            ichor_certs::bundle::create(ichor_certs::bundle::CaKeys::P384, now).expect("a bundle");
        let bundle = created.as_str();
        let own = credential_from_bundle(bundle, now).expect("a credential");
        for given in [None, Some(bundle)] {
            let kept = renew_if_expired(own.clone(), given, now + Duration::from_mins(5));
            assert_eq!(kept.expect("valid").expires_at(), own.expires_at());
        }
        let later = now + Duration::from_hours(30 * 24);
        let error = renew_if_expired(own.clone(), None, later).expect_err("expired");
        let text = error.to_string();
        assert!(text.starts_with("the talosconfig expired at 2"), "{text}");
        assert!(text.contains("--bundle"), "{text}");
        let renewed = renew_if_expired(own, Some(bundle), later).expect("renewed");
        assert!(renewed.expires_at() > later);
    }
}
