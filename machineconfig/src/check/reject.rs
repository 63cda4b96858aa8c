//! Finds reasons why Talos would reject a whole configuration, or could not boot or use it [check-the-render]. The
//! modules have the rules for values. This file has those for documents: a setting in both the main document and a
//! separate one, or a control plane document on a worker.

mod addresses;
mod authentication;
mod combinations;
mod containerd;
mod exemptions;
mod files;
mod kubelet;
mod labels;
mod machine;
mod mirrors;
mod reach;
mod subnets;
mod types;
mod values;
mod volumes;

pub use files::static_pod_files;
pub use labels::{is_label_key, is_label_value};
pub use subnets::subnet_problems;
pub use values::DENIED_API_SERVER_ARGUMENTS;
pub use volumes::{size_in_bytes, size_problem};

use crate::Allowed;
use crate::config::{Config, Document};
use crate::merge::normalize;
use crate::settings::network::items;
use crate::talos::replaced::When::{self, NotEmpty, True, Written};
use crate::talos::replaced::{BOTH, RESOLVER_HOST_DNS, VOLUME_EPHEMERAL, VOLUME_STATE};
use crate::talos::schema;
use ichor_crds::text::quoted;
use serde_json::Value;
use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::fmt;

/// The start of a variable, which Flux replaces after a file was validated. If one stays, Talos's log shows that.
const VARIABLE: &str = "${";

/// A problem of a whole configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The setting, its problem and the remedy, without secrets. Two configurations with the same problem have the same
    /// text.
    pub text: String,
    /// How certain the problem is.
    pub weight: Weight,
}

/// How certain a problem is, in ascending order. Objects arrive in any order, so a later one may solve it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// Probably a mistake, but Talos may be able to use the configuration.
    Advice,
    /// Talos rejects the configuration, unless another patch adds a required field. Its dry run protects the machine.
    Lacking,
    /// Talos rejects a value, or a combination of values. Its dry run protects the machine.
    Rejected,
    /// The setting requires another one that each machine usually gets separately, such as its address. Or it requires the deletion
    /// of a renamed patch.
    Dependent,
    /// Talos rejects the configuration, unless another patch completes it or the contract is another one.
    Incomplete,
    /// A value is wrong.
    Invalid,
}

impl Finding {
    fn invalid(text: String) -> Self {
        let weight = Weight::Invalid;
        Self { text, weight }
    }

    /// Creates a warning that Talos rejects the configuration. It refuses no change: Talos's own dry
    /// run protects the machine, and has the rules of the release that the machine runs.
    fn rejected(problem: &str) -> Self {
        Self {
            text: format!("Talos will reject this: {problem}"),
            weight: Weight::Rejected,
        }
    }
}

/// Returns the problems of a configuration. It covers common mistakes, not everything that Talos validates.
pub fn findings(config: &Config) -> Vec<Finding> {
    findings_allowing(config, &Allowed::default())
}

/// Does the same, without the rules that a newer Talos drops for the `allowed` fields.
pub fn findings_allowing(config: &Config, allowed: &Allowed) -> Vec<Finding> {
    let parts = Parts::of(config);
    let rejections = parts.rejections(&parts).into_iter();
    let rejections = rejections.map(|rejection| Finding {
        text: rejection.to_string(),
        weight: Weight::Incomplete,
    });
    let mut found: Vec<_> = rejections.collect();
    let is_worker = parts.is_worker();
    if let Some(main) = parts.main {
        files::check(main, allowed, &mut found);
        found.extend(kernel_arguments(main));
    }
    for document in config.documents().iter().filter(|it| it.is_known()) {
        authentication::check(document, &mut found);
        containerd::check(document, &mut found);
        exemptions::check(document, &mut found);
        kubelet::check(document, allowed, &mut found);
        labels::check(document, &mut found);
        machine::check(document, is_worker, &mut found);
        subnets::check(document, &mut found);
        volumes::check(document, &mut found);
        addresses::check(document, is_worker, &mut found);
        types::check(document, allowed, &mut found);
        values::check(document, allowed, &mut found);
    }
    combinations::check(config, is_worker, &mut found);
    mirrors::check(config, &mut found);
    reach::check(config, is_worker, &mut found);
    found
}

/// Returns those findings that are about an item which two equal patches have appended, as during a rename.
pub fn repeated_items(config: &Config) -> Vec<Finding> {
    let mut found = Vec::new();
    for document in config
        .documents()
        .iter()
        .filter(|document| document.is_known())
    {
        containerd::check(document, &mut found);
        exemptions::check(document, &mut found);
        volumes::check(document, &mut found);
    }
    found.retain(|finding| finding.weight == Weight::Dependent);
    found
}

/// Returns the finding about a configuration that has [`CRI_FILE`](crate::CRI_FILE) twice.
pub fn repeated_customization(config: &Config) -> Option<Finding> {
    containerd::repeated_file(&containerd::customizations(Parts::of(config).main?))
}

/// Talos rejects this before the installation, and ignores the arguments after it (`v1alpha1_validation.go`).
fn kernel_arguments(main: &Document) -> Option<Finding> {
    let install = at(main.value(), "machine.install")?;
    let has_arguments = !items(&install["extraKernelArgs"]).is_empty();
    (has_arguments && install["grubUseUKICmdline"] == true).then(|| Finding {
        text: "Talos rejects machine.install.extraKernelArgs with grubUseUKICmdline, the default since v1.12; put the arguments into the installer image, or set machine.install.grubUseUKICmdline to false".to_owned(),
        weight: Weight::Incomplete,
    })
}

/// Quotes a name from a configuration for a finding.
fn shown(name: &str) -> String {
    quoted(name, 128)
}

/// Returns a key for use in a finding, or `(hidden)` if the key looks unusual. After a typo such as
/// a missing space, a key may contain a password.
fn printable(key: &str) -> &str {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte);
    if key.len() <= 64 && key.bytes().all(is_plain) {
        key
    } else {
        "(hidden)"
    }
}

/// Returns the fields of the main document that Talos rejects beside a document.
pub(crate) fn fields_replaced_by(document: &str) -> impl Iterator<Item = &'static str> {
    let rows = BOTH.iter().filter(move |(kind, ..)| *kind == document);
    rows.flat_map(|(.., fields)| fields.iter().copied())
}

/// Why Talos would reject a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The main document and a separate one configure the same setting.
    Both {
        /// The field of the main document, such as `machine.kubelet`.
        field: &'static str,
        /// The kind of the document.
        document: &'static str,
        /// Whether the configuration had the document before the patch.
        documented: bool,
    },
    /// A worker has a document that is only for control planes.
    ControlPlaneOnly {
        /// The kind of the document.
        document: &'static str,
    },
}

/// The reasons to reject `after` that do not apply to `before`.
pub(crate) fn rejections(before: &Config, after: &Config) -> Vec<Rejection> {
    let known = Parts::of(before);
    let mut new = Parts::of(after).rejections(&known);
    let old = known.rejections(&known);
    new.retain(|it| !old.contains(it));
    new
}

/// The parts of a configuration that the tables refer to.
struct Parts<'a> {
    documents: BTreeSet<&'static str>,
    main: Option<&'a Document>,
    /// The main document without empty fields. Computed only if a field exists.
    normalized: OnceCell<Value>,
}

impl<'a> Parts<'a> {
    fn of(config: &'a Config) -> Self {
        let main = config.documents().iter().find(|it| it.id.is_main());
        let kinds: BTreeSet<&str> = config.documents().iter().map(Document::kind).collect();
        let tables = BOTH.iter().map(|(kind, ..)| *kind);
        let tables = tables.chain(schema::control_plane_kinds());
        let mut documents: BTreeSet<&'static str> =
            tables.filter(|it| kinds.contains(it)).collect();
        documents.extend(config.documents().iter().filter_map(in_part));
        Self {
            documents,
            main,
            normalized: OnceCell::new(),
        }
    }

    fn rejections(&self, before: &Self) -> Vec<Rejection> {
        let documents = BOTH.iter().filter(|(it, ..)| self.documents.contains(it));
        let both = documents.flat_map(|(document, when, fields)| {
            let fields = fields.iter().filter(|field| self.has(field, *when));
            fields.map(|field| Rejection::Both {
                field,
                document,
                documented: before.documents.contains(document),
            })
        });
        let worker = self.is_worker();
        let only = schema::control_plane_kinds()
            .filter(|document| worker && self.documents.contains(document));
        both.chain(only.map(|document| Rejection::ControlPlaneOnly { document }))
            .collect()
    }

    fn is_worker(&self) -> bool {
        self.written("machine.type")
            .is_some_and(|it| it == "worker")
    }

    fn written(&self, field: &str) -> Option<&Value> {
        at(self.main?.value(), field)
    }

    fn has(&self, field: &str, when: When) -> bool {
        let (Some(main), Some(written)) = (self.main, self.written(field)) else {
            return false;
        };
        match when {
            Written => true,
            NotEmpty => at(self.normalized.get_or_init(|| normalize::of(main)), field).is_some(),
            True => written == &Value::Bool(true),
        }
    }
}

/// The table name of a document that conflicts only if it has certain fields.
fn in_part(document: &Document) -> Option<&'static str> {
    let (name, field) = match (document.kind(), document.name()) {
        ("ResolverConfig", _) => (RESOLVER_HOST_DNS, "hostDNS"),
        ("VolumeConfig", Some("STATE")) => (VOLUME_STATE, "encryption.provider"),
        ("VolumeConfig", Some("EPHEMERAL")) => (VOLUME_EPHEMERAL, "encryption.provider"),
        _ => return None,
    };
    let normalized = normalize::of(document);
    let part = at(&normalized, field)?;
    part.as_object()
        .is_none_or(|it| !it.is_empty())
        .then_some(name)
}

fn at<'a>(value: &'a Value, path: &str) -> Option<&'a Value> {
    let found = path
        .split('.')
        .try_fold(value, |value, part| value.get(part));
    found.filter(|value| !value.is_null())
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Both {
                field: field @ "machine.network.nameservers",
                document,
                ..
            } => write!(
                f,
                "Talos rejects a configuration with both {field} and the document {document}; remove one of them. Before contract v1.12, \
                 spec.network.nameservers of a TalosMachine sets the field"
            ),
            Self::Both {
                field,
                document: "EtcdCAConfig",
                ..
            } => write!(
                f,
                "Talos rejects a configuration with both {field} and the document EtcdCAConfig; use the document EtcdMemberConfig"
            ),
            Self::Both {
                field,
                document,
                documented: true,
            } => write!(
                f,
                "Talos rejects a configuration with both {field} and the document {document}; use only the document {document}"
            ),
            Self::Both {
                field, document, ..
            } => write!(
                f,
                "Talos rejects a configuration with both the document {document} and {field}; remove one of them"
            ),
            Self::ControlPlaneOnly { document } => write!(
                f,
                "Talos rejects the document {document} on a worker; set spec.target.role to controlplane"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::talos::schema::{self, MAIN, Type};

    /// A misspelled name would never match.
    #[test]
    fn every_kind_and_field_of_the_tables_exists() {
        for (document, _, fields) in BOTH {
            let kind = document.split(' ').next().and_then(schema::kind);
            assert!(kind.is_some(), "{document}");
            for field in *fields {
                let mut ty = schema::kind(MAIN).map(|it| &it.ty);
                for part in field.split('.') {
                    while let Some(Type::Pointer(inner)) = ty {
                        ty = Some(inner);
                    }
                    ty = match ty {
                        Some(Type::Struct(name)) => schema::fields(name).get(part).map(|it| &it.ty),
                        _ => None,
                    };
                }
                assert!(ty.is_some(), "{field}");
            }
        }
    }
}
