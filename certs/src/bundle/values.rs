//! Checks that the tokens and keys of a secrets bundle have the form that Talos and Kubernetes
//! need.
//!
//! Talos accepts most malformed values in a configuration, and fails only when it uses them.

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

/// The fields of a bundle that go into a machine configuration, each with its required form.
const FIELDS: [(&str, Form); 15] = [
    // Talos never decodes the ID. Before Talos 1.14, it was written in URL-safe base64.
    ("cluster.id", Form::Text),
    ("cluster.secret", Form::AesKey),
    ("secrets.bootstraptoken", Form::BootstrapToken),
    (SECRETBOX, Form::SecretboxKey),
    (AESCBC, Form::AesKey),
    // Talos only compares this token, so any text that a user has chosen works too.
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

/// Why a secrets bundle cannot be used to install machines. The messages name a field, but never
/// contain its value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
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
        /// A description of the form that the value must have.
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

/// Returns the first problem with the values of a bundle. SOPS encryption is checked first, because
/// encrypted values would otherwise be reported as malformed.
pub(super) fn check(layout: &Layout) -> Result<(), ValueError> {
    let present_values = || {
        FIELDS
            .into_iter()
            .filter_map(|(field, form)| Some((field, form, layout.value(field)?)))
    };
    if present_values().any(|(.., value)| value.starts_with(ENCRYPTED)) {
        return Err(ValueError::File(FileError::Encrypted));
    }
    if let Some((field, form, _)) = present_values().find(|(_, form, value)| !form.accepts(value)) {
        let form = form.description();
        return Err(ValueError::Malformed { field, form });
    }
    let is_missing = |field: &&str| match *field {
        // Any one of these fields is enough to encrypt the Secrets in etcd.
        SECRETBOX | AESCBC => [SECRETBOX, AESCBC, "secrets.encryptionconfig"]
            .iter()
            .all(|key| layout.value(key).is_none()),
        _ => layout.value(field).is_none(),
    };
    let missing = FIELDS.into_iter().map(|(field, _)| field).find(is_missing);
    missing.map_or(Ok(()), |field| Err(ValueError::Missing { field }))
}

/// The form that a value of the bundle must have.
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

    /// Whether a value has this form. The rules for the bootstrap token and for the keys that
    /// encrypt etcd come from the Kubernetes API server.
    fn accepts(self, value: &str) -> bool {
        let key_size = || decode(value, &['\n']).map(|key| key.len());
        match self {
            Self::Text => !is_placeholder(value),
            Self::BootstrapToken => {
                // The token has an ID of 6 characters, a dot, and a secret of 16 characters.
                let is_allowed =
                    |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
                value
                    .split('.')
                    .map(|part| part.chars().all(is_allowed).then_some(part.len()))
                    .eq([Some(6), Some(16)])
            }
            Self::AesKey => matches!(key_size(), Some(16 | 24 | 32)),
            Self::SecretboxKey => key_size() == Some(32),
            Self::Certificate => has_pem_block(value, "CERTIFICATE"),
            Self::PrivateKey => has_pem_block(value, "PRIVATE KEY"),
        }
    }
}

/// Whether a value is a placeholder: an unexpanded variable of a template, a reference to a secret
/// store, or the asterisks with which Talos redacts a secret.
fn is_placeholder(value: &str) -> bool {
    let is_variable_name = |name: &str| {
        name.chars()
            .all(|letter| letter.is_ascii_uppercase() || letter.is_ascii_digit() || letter == '_')
    };
    let enclosed = [("$(", ")"), ("<", ">")];
    let is_enclosed = enclosed
        .iter()
        .any(|(start, end)| value.starts_with(start) && value.ends_with(end));
    let is_shell_variable = value.strip_prefix('$').is_some_and(is_variable_name);
    let has_template_or_url = ["${", "{{", "://"]
        .iter()
        .any(|marker| value.contains(marker));
    let is_redacted = value.chars().all(|letter| letter == '*');
    is_enclosed || is_shell_variable || has_template_or_url || is_redacted
}

/// Whether a value is PEM in base64, with a block that has valid DER and a label ending in `label`.
fn has_pem_block(value: &str, label: &str) -> bool {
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
    const GO_BASE64: GeneralPurpose = GeneralPurpose::new(
        &base64::alphabet::STANDARD,
        GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
    );
    let compact = Zeroizing::new(value.replace(ignored, ""));
    GO_BASE64
        .decode(compact.as_bytes())
        .map(Zeroizing::new)
        .ok()
}
