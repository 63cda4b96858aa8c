//! What a person should know about machines that are adopted as they are.

use super::{Described, Input, Member};
use crate::common::text::listed;
use crate::config::encryption::lacks_key;
use ichor_crds::TalosMachine;
use ichor_machineconfig::Config;
use std::collections::BTreeSet;

/// Returns the warnings about these members.
pub(super) fn about(input: &Input<'_>, members: &[&Member]) -> Vec<String> {
    let names = |is_meant: &dyn Fn(&Config) -> bool| {
        let meant = members.iter().filter(|member| is_meant(&member.config));
        let names: Vec<String> = meant.map(|member| member.name.clone()).collect();
        (!names.is_empty()).then(|| listed(&names))
    };
    let mut notes = unknown_settings(members);
    if input.secrets.has_entries() && input.fixed().is_none() {
        notes.push("the stored secrets bundle has encryption settings or token issuers that a file of talosctl gen secrets lacks. For a restore, keep a copy from ichor config bundle".to_owned());
    }
    let encryption = input.secrets.encryption();
    if let Some(lacking) = names(&|config| lacks_key(config, &encryption)) {
        notes.push(format!(
            "the control planes cannot read the same Secrets, because an encryption key of the bundle is missing on {lacking}. Add it there with \
             talosctl edit machineconfig, and remove its deletion from the patches"
        ));
    }
    if let Some(new) = names(&|config| has(config, "KubeletConfig"))
        && let Some(old) = names(&|config| !has(config, "KubeletConfig"))
    {
        notes.push(format!(
            "the machines have two formats: that of Talos 1.14 on {new}, and the older one on {old}. Later patches for Kubernetes need both forms, each \
             with its machines as the target"
        ));
    }
    if let Some(linked) = names(&|config| has(config, "SideroLinkConfig")) {
        notes.push(format!(
            "the SideroLinkConfig of {linked} becomes a patch, and new machines that get it would join Omni. If the cluster has left Omni, remove it \
             from that patch"
        ));
    }
    notes
}

/// Taints are part of a configuration, so those that a machine does not run would change it.
pub(super) fn dropped_taints(described: &Described<'_>, stored: &TalosMachine) -> Option<String> {
    (described.machine.spec.taints != stored.spec.taints).then(|| {
        format!("{} does not run the spec.taints of its TalosMachine, so they are removed. Set them again after the adoption", described.member.name)
    })
}

fn has(config: &Config, kind: &str) -> bool {
    config
        .documents()
        .iter()
        .any(|document| document.kind() == kind)
}

fn unknown_settings(members: &[&Member]) -> Vec<String> {
    let unknown = members
        .iter()
        .flat_map(|member| member.config.unknown_settings());
    let paths: BTreeSet<String> = unknown.map(|setting| setting.path).collect();
    let notes = paths.into_iter().map(|path| {
        format!("this version of Ichor does not know {path}. Machines keep it, but new machines do not get it")
    });
    notes.collect()
}
