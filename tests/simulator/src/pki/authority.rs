//! CAs and the certificates that they sign.

use std::net::IpAddr;

use anyhow::{Context, Result};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, SanType, SerialNumber,
};
use time::{Duration, OffsetDateTime};

use super::keys::{self, Algorithm};

/// A CA with its certificate and key.
#[derive(Clone, PartialEq, Eq)]
pub struct Authority {
    /// Certificate, PEM.
    pub certificate: String,
    /// Private key, PEM with Talos's label for its algorithm.
    pub key: String,
}

/// A signed certificate with its key.
#[derive(Clone)]
pub struct Leaf {
    /// Certificate, PEM.
    pub certificate: String,
    /// Private key, PEM.
    pub key: String,
}

/// Extended key usages that tests use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// `clientAuth`.
    Client,
    /// `serverAuth`.
    Server,
}

/// The properties of a certificate.
#[derive(Clone)]
pub struct LeafOptions {
    /// Common name. `None` omits it.
    pub common_name: Option<String>,
    /// Organizations, from which Talos reads the roles.
    pub organizations: Vec<String>,
    /// DNS names.
    pub dns_names: Vec<String>,
    /// IP addresses.
    pub addresses: Vec<IpAddr>,
    /// Extended key usages, in order.
    pub usages: Vec<Usage>,
    /// Start of validity.
    pub not_before: OffsetDateTime,
    /// End of validity.
    pub not_after: OffsetDateTime,
}

/// A client certificate. By default, it is valid for an hour and has the role `os:admin`.
#[derive(Clone)]
pub struct ClientOptions {
    /// Roles.
    pub organizations: Vec<String>,
    /// Extended key usages.
    pub usages: Vec<Usage>,
    /// Start of validity.
    pub not_before: OffsetDateTime,
    /// End of validity.
    pub not_after: OffsetDateTime,
}

impl ClientOptions {
    /// Returns options for a valid certificate with these roles.
    pub fn with_roles(roles: &[&str]) -> Self {
        let now = OffsetDateTime::now_utc();
        Self {
            organizations: roles.iter().map(ToString::to_string).collect(),
            usages: vec![Usage::Client],
            not_before: now - Duration::minutes(10),
            not_after: now + Duration::hours(1),
        }
    }
}

impl Authority {
    /// Creates a CA that is valid for ten years (without leap days).
    pub fn new(algorithm: Algorithm, organization: Option<&str>) -> Result<Self> {
        let now = OffsetDateTime::now_utc();
        Self::valid(algorithm, organization, now, now + Duration::hours(87_600))
    }

    /// Creates a CA with this validity.
    pub fn valid(
        algorithm: Algorithm,
        organization: Option<&str>,
        not_before: OffsetDateTime,
        not_after: OffsetDateTime,
    ) -> Result<Self> {
        let key = keys::generate(algorithm)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = name(None, organization.map(str::to_owned).as_slice());
        params.serial_number = Some(serial());
        params.not_before = not_before;
        params.not_after = not_after;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![
            KeyUsagePurpose::DigitalSignature,
            KeyUsagePurpose::KeyCertSign,
        ];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        // Talos uses random bytes here, not a hash of the key.
        params.key_identifier_method =
            KeyIdMethod::PreSpecified(rand::random::<[u8; 20]>().to_vec());
        let certificate = params
            .self_signed(&keys::read(&key)?)
            .context("signing a CA")?;
        Ok(Self {
            certificate: certificate.pem(),
            key,
        })
    }

    /// Returns the algorithm of the keys that the CA signs. It is the CA's own, except for P-256 with an RSA CA.
    pub(super) fn algorithm(&self) -> Result<Algorithm> {
        let key = keys::read(&self.key)?;
        Ok(if key.is_compatible(&rcgen::PKCS_ED25519) {
            Algorithm::Ed25519
        } else if key.is_compatible(&rcgen::PKCS_ECDSA_P384_SHA384) {
            Algorithm::P384
        } else if key.is_compatible(&rcgen::PKCS_ML_DSA_65) {
            Algorithm::MlDsa65
        } else if key.is_compatible(&rcgen::PKCS_ML_DSA_87) {
            Algorithm::MlDsa87
        } else {
            Algorithm::Ecdsa
        })
    }

    /// Signs a certificate with a new key.
    pub fn sign(&self, options: &LeafOptions) -> Result<Leaf> {
        let issuer_key = keys::read(&self.key)?;
        let key = keys::generate(self.algorithm()?)?;
        let certificate = self.certify(issuer_key, &keys::read(&key)?, options)?;
        Ok(Leaf { certificate, key })
    }

    /// Signs a client certificate.
    pub fn client(&self, options: &ClientOptions) -> Result<Leaf> {
        self.sign(&LeafOptions {
            common_name: None,
            organizations: options.organizations.clone(),
            dns_names: Vec::new(),
            addresses: Vec::new(),
            usages: options.usages.clone(),
            not_before: options.not_before,
            not_after: options.not_after,
        })
    }

    fn certify(&self, issuer_key: KeyPair, key: &KeyPair, options: &LeafOptions) -> Result<String> {
        let issuer = Issuer::from_ca_cert_pem(&self.certificate, issuer_key)
            .context("reading the CA certificate")?;
        let mut params = CertificateParams::default();
        params.distinguished_name = name(options.common_name.clone(), &options.organizations);
        params.serial_number = Some(serial());
        params.not_before = options.not_before;
        params.not_after = options.not_after;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = options.usages.iter().map(|usage| usage.purpose()).collect();
        params.use_authority_key_identifier_extension = true;
        for dns in &options.dns_names {
            params
                .subject_alt_names
                .push(SanType::DnsName(dns.as_str().try_into()?));
        }
        params
            .subject_alt_names
            .extend(options.addresses.iter().copied().map(SanType::IpAddress));
        Ok(params
            .signed_by(key, &issuer)
            .context("signing a leaf")?
            .pem())
    }
}

impl Usage {
    fn purpose(self) -> ExtendedKeyUsagePurpose {
        match self {
            Self::Client => ExtendedKeyUsagePurpose::ClientAuth,
            Self::Server => ExtendedKeyUsagePurpose::ServerAuth,
        }
    }
}

fn name(common_name: Option<String>, organizations: &[String]) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    // rcgen supports one value per attribute type, so the second organization uses the OID directly. More than two are not supported.
    for (index, organization) in organizations.iter().enumerate() {
        let kind = if index == 0 {
            DnType::OrganizationName
        } else {
            DnType::CustomDnType(vec![2, 5, 4, 10])
        };
        name.push(kind, organization.clone());
    }
    if let Some(common_name) = common_name {
        name.push(DnType::CommonName, common_name);
    }
    name
}

fn serial() -> SerialNumber {
    let mut bytes: [u8; 16] = rand::random();
    bytes[0] &= 0x7f;
    SerialNumber::from_slice(&bytes)
}
