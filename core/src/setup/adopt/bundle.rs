//! Extracts the secrets bundle from the configurations of the control planes, and says what to do
//! if their encryption does not match the bundle. Ichor never generates a new bundle for a running
//! cluster.

use super::{Input, Member};
use crate::common::text::listed;
use crate::config::encryption::COMPLETE_BUNDLE;
use ichor_crds::MachineRole;
use ichor_crds::text::bounded;
use ichor_machineconfig::{Config, Encryption, Issuers, Keys};
use std::cmp::Reverse;

/// The remedy for a cluster that does not encrypt its Secrets. It recommends the older field
/// `cluster.secretboxEncryptionSecret`, because with that field the API server can still read the
/// unencrypted Secrets (see `k8stemplates/apiserver.go` in Talos).
const UNENCRYPTED: &str = "No control plane encrypts its Secrets, and Ichor requires a key. Give all control planes the same \
    cluster.secretboxEncryptionSecret in one talosctl patch machineconfig, which also deletes any KubeEtcdEncryptionConfig. Use the key of your \
    secrets bundle, or if you have none, the output of: head -c 32 /dev/urandom | base64. Existing Secrets stay readable";

/// Why no bundle can be extracted from the control planes.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoBundle {
    /// There is no control plane.
    #[error(
        "no control plane was read. Name one with --nodes, or give the file of talosctl gen secrets with --bundle"
    )]
    NoControlPlane,
    /// No control plane has an encryption key.
    #[error("{UNENCRYPTED}")]
    Unencrypted,
    /// A control plane lacks a secret other than the encryption key.
    #[error(
        "the configuration of {member} has no {field}. Name another control plane with --nodes, or give the file of talosctl gen secrets with --bundle"
    )]
    Incomplete {
        /// The name of the control plane.
        member: String,
        /// The field of the bundle that is missing.
        field: &'static str,
    },
}

/// Returns the bundle of the control plane with the most encryption keys. On a tie, the keys that
/// most control planes share win. If that control plane lacks a secret, the next complete bundle is
/// returned.
pub fn bundle_of<'a>(members: impl IntoIterator<Item = &'a Member>) -> Result<String, NoBundle> {
    let mut control_planes = control_planes(members);
    let all_keys: Vec<_> = control_planes
        .iter()
        .map(|member| Keys::of_config(&member.config))
        .collect();
    control_planes.sort_by_cached_key(|member| {
        let own = Keys::of_config(&member.config);
        let shared_by = all_keys.iter().filter(|keys| **keys == own).count();
        let key_count = Encryption::of(&member.config).key_names().len();
        Reverse((key_count, shared_by))
    });
    let first = control_planes.first().ok_or(NoBundle::NoControlPlane)?;
    if !has_encryption_key(&first.config) {
        return Err(NoBundle::Unencrypted);
    }
    let bundle = Keys::bundle_in(&first.config).or_else(|field| {
        control_planes
            .iter()
            .find_map(|member| Keys::bundle_in(&member.config).ok())
            .ok_or(field)
    });
    bundle.map_err(|field| NoBundle::Incomplete {
        member: first.name.clone(),
        field,
    })
}

/// Returns the remedy for a control plane whose encryption or token issuers differ from the bundle.
pub(super) fn remedy(input: &Input<'_>) -> String {
    let control_planes = control_planes(input.members);
    let is_stored = input.stored.cluster.is_some();
    if !is_stored
        && !control_planes
            .iter()
            .any(|member| has_encryption_key(&member.config))
    {
        return UNENCRYPTED.to_owned();
    }
    let groups = describe_key_groups(&control_planes);
    let choice = match (is_stored, groups.len()) {
        (true, _) => format!("Replace the stored bundle: {COMPLETE_BUNDLE}"),
        // All control planes agree, so a bundle extracted from them would match. The wrong bundle
        // must therefore come from `--bundle`.
        (false, 1) => format!("Leave out --bundle, or give a complete bundle: {COMPLETE_BUNDLE}"),
        (false, _) => {
            format!("To choose a control plane, give its bundle with --bundle: {COMPLETE_BUNDLE}")
        }
    };
    format!(
        "The secrets bundle must have the encryption keys and the token issuers as the control planes run them. The bundle has {}; {}. {choice}. \
         If the control planes differ, first add to each what it lacks, and rename or remove no key",
        key_names(&input.secrets.encryption()),
        groups.join("; ")
    )
}

fn control_planes<'a>(members: impl IntoIterator<Item = &'a Member>) -> Vec<&'a Member> {
    members
        .into_iter()
        .filter(|member| member.role() == MachineRole::ControlPlane)
        .collect()
}

fn has_encryption_key(config: &Config) -> bool {
    !Encryption::of(config).key_names().is_empty()
}

/// Describes each group of control planes with the same keys and issuers.
fn describe_key_groups(control_planes: &[&Member]) -> Vec<String> {
    let mut groups: Vec<(&Config, Vec<String>)> = Vec::new();
    for Member { name, config, .. } in control_planes {
        let existing = groups.iter_mut().find(|(other, _)| {
            Encryption::of(other).has_same_keys(&Encryption::of(config))
                && Issuers::of(other) == Issuers::of(config)
        });
        match existing {
            Some((_, names)) => names.push(name.clone()),
            None => groups.push((config, vec![name.clone()])),
        }
    }
    let describe = |(config, names): (&Config, Vec<String>)| {
        let verb = if names.len() == 1 { "has" } else { "have" };
        format!(
            "{} {verb} {}",
            listed(&names),
            key_names(&Encryption::of(config))
        )
    };
    groups.into_iter().map(describe).collect()
}

/// Lists the encryption keys for a message. Each name has a short digest, which distinguishes keys
/// with the same name.
fn key_names(encryption: &Encryption) -> String {
    let names: Vec<_> = encryption
        .key_names()
        .into_iter()
        .zip(encryption.key_digests())
        .map(|(name, digest)| format!("{} (digest {digest:.6})", bounded(&name, 64)))
        .collect();
    if names.is_empty() {
        return "no key".to_owned();
    }
    listed(&names)
}
