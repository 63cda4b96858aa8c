//! The secrets bundle of a cluster in the format of `talosctl gen secrets`. Only the parts that Ichor signs with are
//! kept.

pub(crate) mod create;
mod layout;
mod pair;
mod values;

pub(crate) use create::CreateError;
pub use create::{CaKeys, create};
pub use pair::CaPair;
pub use values::ValueError;

use crate::authority::{AuthorityError, CertificateAuthority};
use crate::{file, keys, x509};
use base64::Engine;
use jiff::Timestamp;
use layout::Layout;
use sha2::{Digest, Sha256};
use std::fmt;
use zeroize::Zeroizing;

/// A part of the bundle, for errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The Talos API CA, `certs.os`.
    TalosApi,
    /// The Kubernetes CA, `certs.k8s`.
    Kubernetes,
    /// The CA of etcd, `certs.etcd`.
    Etcd,
}

impl Part {
    /// Returns the path of one of its fields, such as `crt`.
    fn field(self, name: &str) -> String {
        match self {
            Self::TalosApi => format!("certs.os.{name}"),
            Self::Kubernetes => format!("certs.k8s.{name}"),
            Self::Etcd => format!("certs.etcd.{name}"),
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TalosApi => "Talos API CA (certs.os)",
            Self::Kubernetes => "Kubernetes CA (certs.k8s)",
            Self::Etcd => "etcd CA (certs.etcd)",
        })
    }
}

/// A defect of a bundle. The texts contain no secrets, and no time but those of certificates: they are written to
/// conditions, which must not change with the clock.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BundleError {
    /// The text is not YAML with the structure of a bundle.
    #[error(
        "the secrets bundle is not a file of talosctl gen secrets{}; store the file unchanged. For a machine configuration, run ichor config bundle first",
        .line.map_or_default(|line| format!(" (invalid YAML near line {line})"))
    )]
    NotABundle {
        /// Line of the first error, if known.
        line: Option<u64>,
    },
    /// The text has more than one document that is not empty.
    #[error("the secrets bundle has several YAML documents; keep only the one of this cluster")]
    SeveralDocuments,
    /// The text is a machine configuration.
    #[error(
        "the secrets bundle is a machine configuration; create a bundle from it with ichor config bundle FILE --out secrets.yaml"
    )]
    MachineConfiguration,
    /// `cluster.id` is missing or empty.
    #[error(
        "the secrets bundle has no cluster ID (cluster.id), which old versions of talosctl omitted; get it from a running control plane with talosctl get info -n ADDRESS"
    )]
    NoClusterId,
    /// A CA is missing.
    #[error(
        "the secrets bundle has no {0}; Ichor cannot issue certificates without its crt and key"
    )]
    NoAuthority(Part),
    /// A CA has a certificate but no key.
    #[error(
        "the {0} of the secrets bundle has no key; use the secrets of a control plane, because those of a worker have none"
    )]
    NoKey(Part),
    /// A CA has a key but no certificate.
    #[error("the {0} of the secrets bundle has no certificate (crt)")]
    NoCertificate(Part),
    /// A value is not base64.
    #[error(
        "the {field} of the {part} is not base64; it must be PEM in base64, as in the output of talosctl gen secrets"
    )]
    NotBase64 {
        /// The CA.
        part: Part,
        /// `crt` or `key`.
        field: &'static str,
    },
    /// The certificate and key of a CA cannot be used.
    #[error("the {part} of the secrets bundle is invalid: its {defect}")]
    Authority {
        /// The CA.
        part: Part,
        /// The defect.
        defect: AuthorityError,
    },
    /// The CA has expired.
    #[error(
        "the {part} of the secrets bundle expired at {not_after}; rotate the CA with talosctl rotate-ca and store the new bundle"
    )]
    Expired {
        /// The CA.
        part: Part,
        /// End of the validity.
        not_after: Timestamp,
    },
    /// The validity of the CA has not started, so the clock is probably wrong.
    #[error("the {part} of the secrets bundle is valid only from {not_before}; check the clock")]
    NotYetValid {
        /// The CA.
        part: Part,
        /// Start of the validity.
        not_before: Timestamp,
    },
}

/// Identifies the content of a bundle without revealing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BundleFingerprint([u8; 32]);

/// A bundle with a valid Talos API CA. `Debug` shows no secrets.
pub struct SecretsBundle {
    cluster_id: String,
    fingerprint: BundleFingerprint,
    os: CertificateAuthority,
    kubernetes: Result<CertificateAuthority, BundleError>,
    etcd_certificate: Option<String>,
    values: Result<(), ValueError>,
    ca_expiry: Vec<(&'static str, Timestamp)>,
}

impl SecretsBundle {
    /// Parses a bundle. Defects of the Talos API CA are errors here; those of the Kubernetes CA are errors only when it
    /// is used.
    pub fn parse(text: &[u8]) -> Result<Self, BundleError> {
        let layout = Layout::read(text)?;
        let os = authority(Part::TalosApi, &layout)?;
        let kubernetes = authority(Part::Kubernetes, &layout);
        let cluster_id = cluster_id(&layout)?;
        Ok(Self {
            cluster_id,
            fingerprint: BundleFingerprint(Sha256::digest(text).into()),
            os,
            kubernetes,
            etcd_certificate: layout
                .value("certs.etcd.crt")
                .and_then(unwrapped)
                .map(|pem| String::from_utf8_lossy(&pem).into_owned()),
            values: values::check(&layout),
            ca_expiry: ca_expiry(&layout),
        })
    }

    /// Returns the cluster ID of a bundle, or the same error as [`Self::parse`]. It is faster, because it skips the
    /// Kubernetes CA, which is optional.
    pub fn validate(text: &[u8]) -> Result<String, BundleError> {
        let layout = Layout::read(text)?;
        authority(Part::TalosApi, &layout)?;
        cluster_id(&layout)
    }

    /// Checks the tokens and keys that a new machine would get. A cluster that already runs with wrong ones can still be
    /// dialled, so [`Self::parse`] accepts them.
    pub fn check_values(&self) -> Result<(), ValueError> {
        self.values.clone()
    }

    /// The cluster ID, as nodes report it.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The fingerprint of the content.
    pub fn fingerprint(&self) -> BundleFingerprint {
        self.fingerprint
    }

    /// When the CAs expire: `talos`, `kubernetes`, `etcd` and `aggregator`. Those that cannot be read are left out.
    pub fn ca_expiry(&self) -> &[(&'static str, Timestamp)] {
        &self.ca_expiry
    }

    /// The certificate of the CA of etcd as PEM, if the bundle has one.
    pub fn etcd_certificate(&self) -> Option<&str> {
        self.etcd_certificate.as_deref()
    }

    /// Whether machines need ML-DSA, for the Talos API CA or during a rotation for the other one.
    pub fn is_post_quantum(&self) -> bool {
        self.os.trusts_post_quantum()
    }

    /// The Talos API CA, if it is valid at `now`.
    pub fn os_ca(&self, now: Timestamp) -> Result<&CertificateAuthority, BundleError> {
        valid_at(Part::TalosApi, &self.os, now)
    }

    /// The Kubernetes CA, if it exists and is valid at `now`.
    pub fn kubernetes_ca(&self, now: Timestamp) -> Result<&CertificateAuthority, BundleError> {
        let ca = self.kubernetes.as_ref().map_err(Clone::clone)?;
        valid_at(Part::Kubernetes, ca, now)
    }
}

impl fmt::Debug for SecretsBundle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecretsBundle")
            .field("cluster_id", &self.cluster_id)
            .field("os", &self.os)
            .field("kubernetes", &self.kubernetes)
            .finish_non_exhaustive()
    }
}

/// Does the same as [`SecretsBundle::check_values`] for a file that may not be a valid bundle. A file without the structure
/// of a bundle passes: that is an error of [`SecretsBundle::parse`].
pub fn check_values(text: &[u8]) -> Result<(), ValueError> {
    match Layout::read(text) {
        Ok(layout) => values::check(&layout),
        Err(_) => file::read(text).map(drop).map_err(ValueError::File),
    }
}

fn cluster_id(layout: &Layout) -> Result<String, BundleError> {
    let id = layout.value("cluster.id").ok_or(BundleError::NoClusterId)?;
    Ok(id.to_owned())
}

fn ca_expiry(layout: &Layout) -> Vec<(&'static str, Timestamp)> {
    let fields = [
        ("talos", "certs.os.crt"),
        ("kubernetes", "certs.k8s.crt"),
        ("etcd", "certs.etcd.crt"),
        ("aggregator", "certs.k8saggregator.crt"),
    ];
    let end = |(name, field)| {
        let certificates = keys::certificates(&unwrapped(layout.value(field)?)?);
        let validity = x509::validity(&x509::parse(certificates.first()?)?)?;
        Some((name, validity.not_after))
    };
    fields.into_iter().filter_map(end).collect()
}

/// Reads a CA. The field `accepted` is Ichor's own: see [`CaPair::put_into`].
fn authority(part: Part, layout: &Layout) -> Result<CertificateAuthority, BundleError> {
    let [crt, key] = pem_pair(part, layout)?;
    let ca = CertificateAuthority::from_pem(&crt, &key);
    let ca = ca.map_err(|defect| BundleError::Authority { part, defect })?;
    if part != Part::TalosApi && ca.kind().is_post_quantum() {
        let defect = AuthorityError::PostQuantum;
        return Err(BundleError::Authority { part, defect });
    }
    match layout.value(&part.field("accepted")) {
        Some(value) => Ok(ca.accepting(&decode(part, "accepted", value)?)),
        None => Ok(ca),
    }
}

/// Reads the certificate and the key of a CA.
fn pem_pair(part: Part, layout: &Layout) -> Result<[Zeroizing<Vec<u8>>; 2], BundleError> {
    match ["crt", "key"].map(|name| layout.value(&part.field(name))) {
        [None, None] => Err(BundleError::NoAuthority(part)),
        [Some(_), None] => Err(BundleError::NoKey(part)),
        [None, Some(_)] => Err(BundleError::NoCertificate(part)),
        [Some(crt), Some(key)] => Ok([decode(part, "crt", crt)?, decode(part, "key", key)?]),
    }
}

fn decode(part: Part, field: &'static str, value: &str) -> Result<Zeroizing<Vec<u8>>, BundleError> {
    unwrapped(value).ok_or(BundleError::NotBase64 { part, field })
}

/// Decodes base64.
fn unwrapped(value: &str) -> Option<Zeroizing<Vec<u8>>> {
    // Block scalars and folded values contain line breaks.
    let compact: Zeroizing<String> =
        Zeroizing::new(value.split_ascii_whitespace().collect::<String>());
    base64::engine::general_purpose::STANDARD
        .decode(compact.as_bytes())
        .map(Zeroizing::new)
        .ok()
}

fn valid_at(
    part: Part,
    ca: &CertificateAuthority,
    now: Timestamp,
) -> Result<&CertificateAuthority, BundleError> {
    if now < ca.not_before() {
        return Err(BundleError::NotYetValid {
            part,
            not_before: ca.not_before(),
        });
    }
    if now > ca.not_after() {
        return Err(BundleError::Expired {
            part,
            not_after: ca.not_after(),
        });
    }
    Ok(ca)
}
