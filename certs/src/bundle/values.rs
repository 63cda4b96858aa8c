//! Checks that the tokens and keys of a bundle have the form that Talos and Kubernetes need. Talos accepts most wrong
//! values in a configuration, and fails only when it uses them.

use super::layout::Layout;
use crate::file::{ENCRYPTED, FileError};
use base64::Engine;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use pkcs8::der::Decode as _;
use pkcs8::der::asn1::AnyRef;
use zeroize::Zeroizing;

const SECRETBOX: &str = "secrets.secretboxencryptionsecret";
/// Talos 1.2 and older create this key instead of [`SECRETBOX`].
const AESCBC: &str = "secrets.aescbcencryptionsecret";

/// The values that a configuration contains.
const FIELDS: [(&str, Form); 15] = [
    // Talos never decodes the ID. Before Talos 1.14, it was written in the base64 of URLs.
    ("cluster.id", Form::Text),
    ("cluster.secret", Form::AesKey),
    ("secrets.bootstraptoken", Form::BootstrapToken),
    (SECRETBOX, Form::SecretboxKey),
    (AESCBC, Form::AesKey),
    // Talos only compares this token, so one that a person has chosen works too.
    ("trustdinfo.token", Form::Text),
    ("certs.etcd.crt", Form::Certificate),
    ("certs.etcd.key", Form::PrivateKey),
    ("certs.k8s.crt", Form::Certificate),
    ("certs.k8s.key", Form::PrivateKey),
    ("certs.k8saggregator.crt", Form::Certificate),
    ("certs.k8saggregator.key", Form::PrivateKey),
    ("certs.k8sserviceaccount.key", Form::PrivateKey),
    ("certs.os.crt", Form::Certificate),
    ("certs.os.key", Form::PrivateKey),
];

/// Why no machine may be installed with a bundle. The texts name a field, and never its value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ValueError {
    /// The file cannot be read, or it is encrypted.
    #[error("the secrets bundle cannot be used: {0}")]
    File(FileError),
    /// A value has the wrong form.
    #[error(
        "{field} of the secrets bundle is not {form}; check that it is complete, and that no variable or placeholder is left in it"
    )]
    Malformed {
        /// The field, such as `secrets.bootstraptoken`.
        field: &'static str,
        /// The form that it needs.
        form: &'static str,
    },
    /// A value is missing or empty.
    #[error(
        "the secrets bundle has no {field}; use a bundle of talosctl gen secrets, or create one from a control plane with ichor config bundle"
    )]
    Missing {
        /// The field.
        field: &'static str,
    },
}

/// Returns the first defect. Encryption comes first, because it explains the others.
pub(super) fn check(layout: &Layout) -> Result<(), ValueError> {
    let present = || {
        let fields = FIELDS.into_iter();
        fields.filter_map(|(field, form)| Some((field, form, layout.value(field)?)))
    };
    if present().any(|(.., value)| value.starts_with(ENCRYPTED)) {
        return Err(ValueError::File(FileError::Encrypted));
    }
    if let Some((field, form, _)) = present().find(|(_, form, value)| !form.fits(value)) {
        let form = form.description();
        return Err(ValueError::Malformed { field, form });
    }
    let is_missing = |field: &&str| match *field {
        SECRETBOX | AESCBC => [SECRETBOX, AESCBC, "secrets.encryptionconfig"]
            .iter()
            .all(|key| layout.value(key).is_none()),
        _ => layout.value(field).is_none(),
    };
    let missing = FIELDS.into_iter().map(|(field, _)| field).find(is_missing);
    missing.map_or(Ok(()), |field| Err(ValueError::Missing { field }))
}

#[derive(Clone, Copy)]
enum Form {
    Text,
    BootstrapToken,
    AesKey,
    SecretboxKey,
    Certificate,
    PrivateKey,
}

impl Form {
    fn description(self) -> &'static str {
        match self {
            Self::Text => "a value of its own",
            Self::BootstrapToken => {
                "a token of 6 and 16 lower-case letters or digits with a dot between them"
            }
            Self::AesKey => "a key of 16, 24 or 32 bytes in base64",
            Self::SecretboxKey => "a key of 32 bytes in base64",
            Self::Certificate => "a certificate as PEM in base64",
            Self::PrivateKey => "a private key as PEM in base64",
        }
    }

    /// The forms of the bootstrap token and of the keys for etcd are those that the API server of Kubernetes requires.
    fn fits(self, value: &str) -> bool {
        let size = || decode(value, &['\n']).map(|key| key.len());
        match self {
            Self::Text => !is_placeholder(value),
            Self::BootstrapToken => {
                let is_allowed = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit();
                let parts = value.split('.');
                let sizes = parts.map(|it| it.chars().all(is_allowed).then_some(it.len()));
                sizes.eq([Some(6), Some(16)])
            }
            Self::AesKey => matches!(size(), Some(16 | 24 | 32)),
            Self::SecretboxKey => size() == Some(32),
            Self::Certificate => has_block(value, "CERTIFICATE"),
            Self::PrivateKey => has_block(value, "PRIVATE KEY"),
        }
    }
}

/// Whether a value is what a template, a reference to a secret store, or Talos's redaction leaves behind.
fn is_placeholder(value: &str) -> bool {
    let is_name = |name: &str| {
        name.chars()
            .all(|it| it.is_ascii_uppercase() || it.is_ascii_digit() || it == '_')
    };
    let enclosed = [("$(", ")"), ("<", ">")];
    enclosed
        .iter()
        .any(|(start, end)| value.starts_with(start) && value.ends_with(end))
        || value.strip_prefix('$').is_some_and(is_name)
        || ["${", "{{", "://"].iter().any(|it| value.contains(it))
        || value.chars().all(|it| it == '*')
}

fn has_block(value: &str, label: &str) -> bool {
    let text = decode(value, &['\n', ' ', '\t']).unwrap_or_default();
    let blocks = pem::parse_many(text.as_slice()).unwrap_or_default();
    blocks.into_iter().any(|block| {
        let is_labelled = block.tag().ends_with(label);
        let content = Zeroizing::new(block.into_contents());
        is_labelled && AnyRef::from_der(&content).is_ok()
    })
}

/// Decodes base64 like Go, which ignores unused bits, after removing the `ignored` characters.
fn decode(value: &str, ignored: &[char]) -> Option<Zeroizing<Vec<u8>>> {
    const GO: GeneralPurpose = GeneralPurpose::new(
        &base64::alphabet::STANDARD,
        GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
    );
    let compact = Zeroizing::new(value.replace(ignored, ""));
    GO.decode(compact.as_bytes()).map(Zeroizing::new).ok()
}
