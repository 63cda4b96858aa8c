//! Collects the warnings about machines that are adopted with their configuration unchanged.

use super::{Described, Input, Member};
use crate::common::text::listed;
use crate::config::encryption::lacks_key;
use ichor_crds::TalosMachine;
use ichor_machineconfig::Config;
use std::collections::BTreeSet;

/// Returns the warnings about these members.
pub(super) fn warnings(input: &Input<'_>, members: &[&Member]) -> Vec<String> {
    let names_where = |matches: &dyn Fn(&Config) -> bool| {
        let names: Vec<String> = members
            .iter()
            .filter(|member| matches(&member.config))
            .map(|member| member.name.clone())
            .collect();
        (!names.is_empty()).then(|| listed(&names))
    };
    let mut notes = unknown_settings(members);
    if input.secrets.has_entries() && input.fixed_cluster().is_none() {
        notes.push("the stored secrets bundle has encryption settings or token issuers that a file of talosctl gen secrets lacks. For a restore, keep a copy from ichor config bundle".to_owned());
    }
    let encryption = input.secrets.encryption();
    if let Some(lacking) = names_where(&|config| lacks_key(config, &encryption)) {
        notes.push(format!(
            "the control planes cannot read the same Secrets, because an encryption key of the bundle is missing on {lacking}. Add it there with \
             talosctl edit machineconfig, and remove its deletion from the patches"
        ));
    }
    if let Some(new) = names_where(&|config| has_document(config, "KubeletConfig"))
        && let Some(old) = names_where(&|config| !has_document(config, "KubeletConfig"))
    {
        notes.push(format!(
            "the machines have two formats: that of Talos 1.14 on {new}, and the older one on {old}. Later patches for Kubernetes need both forms, each \
             with its machines as the target"
        ));
    }
    if let Some(linked) = names_where(&|config| has_document(config, "SideroLinkConfig")) {
        notes.push(format!(
            "the SideroLinkConfig of {linked} becomes a patch, and new machines that get it would join Omni. If the cluster has left Omni, remove it \
             from that patch"
        ));
    }
    notes
}

/// Returns a warning if the adoption removes `spec.taints` from a stored TalosMachine. Taints are
/// rendered into the configuration, so keeping taints that the machine does not run would change
/// its configuration.
pub(super) fn dropped_taints(described: &Described<'_>, stored: &TalosMachine) -> Option<String> {
    (described.machine.spec.taints != stored.spec.taints).then(|| {
        format!("{} does not run the spec.taints of its TalosMachine, so they are removed. Set them again after the adoption", described.member.name)
    })
}

fn has_document(config: &Config, kind: &str) -> bool {
    config
        .documents()
        .iter()
        .any(|document| document.kind() == kind)
}

/// Returns a warning for each setting of the members that this version of Ichor does not know.
fn unknown_settings(members: &[&Member]) -> Vec<String> {
    let paths: BTreeSet<String> = members
        .iter()
        .flat_map(|member| member.config.unknown_settings())
        .map(|setting| setting.path)
        .collect();
    paths.into_iter().map(|path| {
        format!("this version of Ichor does not know {path}. Machines keep it, but new machines do not get it")
    }).collect()
}
