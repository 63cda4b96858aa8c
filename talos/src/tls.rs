//! The TLS client configuration: TLS 1.3 only, ALPN `h2`, and two ways to verify a node's certificate.

use crate::credential::Credential;
use crate::options::Clock;
use ichor_certs::crypto_provider;
use ichor_certs::pinned::Fingerprint;
use jiff::Timestamp;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::time_provider::TimeProvider;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The node's certificate, also if it was rejected.
pub(crate) type SeenLeaf = Arc<OnceLock<CertificateDer<'static>>>;

/// For a configured node: the credential's CA must have issued its certificate.
pub(crate) fn configured(
    credential: &Credential,
    clock: &Clock,
    seen: &SeenLeaf,
) -> Result<ClientConfig, Error> {
    let provider = Arc::new(crypto_provider());
    let verifier = webpki(Arc::clone(&credential.roots), &provider)?;
    let verifier = NodeVerifier {
        verifier: Verification::Authority(verifier),
        provider: Arc::clone(&provider),
        seen: Arc::clone(seen),
    };
    let resolver = SingleCertAndKey::from(CertifiedKey::clone(&credential.client));
    let mut config =
        ClientConfig::builder_with_details(provider, Arc::new(WallClock(clock.clone())))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(Arc::new(resolver));
    settle(&mut config);
    Ok(config)
}

/// For a machine in maintenance mode: accepts only the pinned certificate. Without a pin, any certificate is accepted,
/// because the machine may have a configuration.
pub(crate) fn maintenance(
    pin: Option<Fingerprint>,
    clock: &Clock,
    seen: &SeenLeaf,
) -> Result<ClientConfig, Error> {
    let provider = Arc::new(crypto_provider());
    let verifier = NodeVerifier {
        verifier: Verification::Pin(pin),
        provider: Arc::clone(&provider),
        seen: Arc::clone(seen),
    };
    let mut config =
        ClientConfig::builder_with_details(provider, Arc::new(WallClock(clock.clone())))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
    settle(&mut config);
    Ok(config)
}

fn settle(config: &mut ClientConfig) {
    config.alpn_protocols = vec![b"h2".to_vec()];
    // Talos does not use session tickets. A resumed session would skip the verification of the certificate.
    config.resumption = rustls::client::Resumption::disabled();
    // Talos ignores the server name, and an IP address is not sent [talos-tls].
    config.enable_sni = false;
}

fn webpki(
    roots: Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<WebPkiServerVerifier>, Error> {
    WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(provider))
        .build()
        .map_err(|fault| Error::General(fault.to_string()))
}

/// Whether one of `roots` issued `leaf` for `address`, and it is valid at `now`.
pub(crate) fn verifies(
    leaf: &CertificateDer<'_>,
    roots: RootCertStore,
    address: IpAddr,
    now: Timestamp,
) -> bool {
    webpki(Arc::new(roots), &Arc::new(crypto_provider())).is_ok_and(|verifier| {
        verifier
            .verify_server_cert(leaf, &[], &server_name(address), &[], unix(now))
            .is_ok()
    })
}

/// The name that the node's certificate must contain: its address.
pub(crate) fn server_name(address: IpAddr) -> ServerName<'static> {
    ServerName::IpAddress(address.to_canonical().into())
}

fn unix(time: Timestamp) -> UnixTime {
    let seconds = u64::try_from(time.as_second()).unwrap_or_default();
    UnixTime::since_unix_epoch(Duration::from_secs(seconds))
}

struct WallClock(Clock);

impl TimeProvider for WallClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(unix((self.0)()))
    }
}

impl fmt::Debug for WallClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WallClock")
    }
}

#[derive(Debug)]
enum Verification {
    Authority(Arc<WebPkiServerVerifier>),
    Pin(Option<Fingerprint>),
}

/// Verifies a node's certificate and stores it. The signature of the handshake is always checked, so the node must have
/// the private key.
#[derive(Debug)]
struct NodeVerifier {
    verifier: Verification,
    provider: Arc<CryptoProvider>,
    seen: SeenLeaf,
}

impl ServerCertVerifier for NodeVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.seen.get_or_init(|| end_entity.clone().into_owned());
        match &self.verifier {
            Verification::Authority(verifier) => verifier.verify_server_cert(
                end_entity,
                intermediates,
                server_name,
                ocsp_response,
                now,
            ),
            Verification::Pin(None) => Ok(ServerCertVerified::assertion()),
            Verification::Pin(Some(pin)) => {
                if Fingerprint::of_certificate(end_entity) == Some(*pin) {
                    Ok(ServerCertVerified::assertion())
                } else {
                    Err(CertificateError::ApplicationVerificationFailure.into())
                }
            }
        }
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // Never called, because only TLS 1.3 is enabled.
        Err(Error::General("TLS 1.2 is not offered".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, dss, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider
            .signature_verification_algorithms
            .supported_schemes()
    }
}
