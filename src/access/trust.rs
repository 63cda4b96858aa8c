//! Verifies the certificate of a service whose URL is in a spec.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::sync::Arc;

/// A verifier that accepts certificates signed by the trusted CAs, and also the configured CA
/// certificates themselves. `openssl req -x509` creates a certificate that is both CA and server
/// certificate, and curl accepts such a server, too.
#[derive(Debug)]
pub(super) struct Trust {
    /// The configured CAs. Empty if the public CAs are trusted.
    own_cas: Vec<CertificateDer<'static>>,
    /// Verifies ordinary certificate chains.
    chain_verifier: Arc<WebPkiServerVerifier>,
}

impl Trust {
    /// Trusts the CAs in `own_cas`. With `None`, trusts the public CAs that browsers trust.
    pub(super) fn new(own_cas: Option<Vec<CertificateDer<'static>>>) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        match &own_cas {
            Some(own_cas) => drop(roots.add_parsable_certificates(own_cas.iter().cloned())),
            None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
        }
        let provider = Arc::new(ichor_certs::crypto_provider());
        let chain_verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build();
        Ok(Self {
            own_cas: own_cas.unwrap_or_default(),
            chain_verifier: chain_verifier
                .map_err(|_| "the CA of the store has no certificate in PEM")?,
        })
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.own_cas.iter().any(|ca| ca == leaf) {
            return self
                .chain_verifier
                .verify_server_cert(leaf, chain, name, ocsp, now);
        }
        // The server presents a configured certificate itself, so only its name and dates are left
        // to check.
        verify_server_name(&ParsedCertificate::try_from(leaf)?, name)?;
        let (_, parsed) =
            x509_parser::parse_x509_certificate(leaf).map_err(|_| CertificateError::BadEncoding)?;
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        if now < parsed.validity().not_before.timestamp() {
            return Err(CertificateError::NotValidYet.into());
        }
        if now > parsed.validity().not_after.timestamp() {
            return Err(CertificateError::Expired.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain_verifier
            .verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain_verifier
            .verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain_verifier.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
    use std::time::Duration;

    #[test]
    fn exactly_the_given_certificate_is_accepted_with_its_name_and_dates() {
        let [given, other] = [(); 2].map(|()| {
            let mut params = CertificateParams::new(["nas.example".to_owned()]).expect("a name");
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params.not_before = date_time_ymd(2020, 1, 1);
            params.not_after = date_time_ymd(2030, 1, 1);
            params
                .self_signed(&KeyPair::generate().expect("a key"))
                .expect("a certificate")
                .der()
                .clone()
        });
        let trust = Trust::new(Some(vec![given.clone()])).expect("a CA");
        for (served, name, year, want) in [
            (&given, "nas.example", 2026, true),
            (&other, "nas.example", 2026, false),
            (&given, "other.example", 2026, false),
            (&given, "nas.example", 2019, false),
            (&given, "nas.example", 2031, false),
        ] {
            let now = UnixTime::since_unix_epoch(Duration::from_hours((year - 1970) * 8766));
            let verdict =
                trust.verify_server_cert(served, &[], &name.try_into().expect("a name"), &[], now);
            assert_eq!(verdict.is_ok(), want, "{name} {year}");
        }
    }
}
