//! Keeps a tag that a patch has given to a Kubernetes image from counting as the version of its
//! machine, until the machine has been healthy with it [unproven-tags-go-back].
//!
//! A render keeps the versions that a machine runs, because only operations change them. A tag from
//! a patch would therefore outlive that patch, even if its image does not exist. So while the
//! machine's record has such a tag, the previous tag stands in for it: in each render, and in
//! `status.kubernetesVersion`, from which new machines get their version.

use crate::MachineExt as _;
use crate::last_change::{Content, unproven_content};
use ichor_crds::TalosMachine;
use ichor_machineconfig::{Component, Config, Part, without_variant};

/// Number of patch releases of one minor release among which a previous tag is searched.
const PATCH_RELEASES: u32 = 100;

/// Returns `running` with the previous tag in place of each unproven one. Returns `None` if the
/// machine runs no unproven tag. `declared` is the Kubernetes version in the spec of the cluster.
pub(super) fn with_proven_tags(
    running: &Config,
    machine: &TalosMachine,
    declared: &str,
) -> Option<Config> {
    let change = unproven_content(machine)?;
    let known: Vec<&str> = Component::ALL
        .into_iter()
        .filter_map(|component| component.tag(running))
        .chain(machine.kubernetes_version())
        .chain([declared])
        .collect();
    let mut proven = None;
    for component in Component::ALL {
        let tag = component.tag(running);
        if let Some(part) = find_part(&change, component, tag)
            && !is_from_upgrade(running, &change, tag)
            && let Some(previous) = previous_tag(component, part, &known)
        {
            component.set_tag(proven.get_or_insert_with(|| running.clone()), &previous);
        }
    }
    proven
}

/// Whether an unproven or failed change has given this tag to the kubelet.
pub(crate) fn is_unproven_kubelet_tag(change: &Content, tag: &str) -> bool {
    find_part(change, Component::Kubelet, Some(tag)).is_some()
}

/// Returns the part of a change that has given a component this tag. A tag of `None` is one that is
/// no version, such as `latest`.
fn find_part<'a>(change: &'a Content, component: Component, tag: Option<&str>) -> Option<&'a Part> {
    let digest = tag.map(|tag| component.tag_digest(tag));
    change
        .parts()
        .iter()
        .find(|part| part.tagged_component() == Some(component) && part.after == digest)
}

/// Whether an upgrade has since brought the machine to the very tag that its patch has set. An
/// upgrade changes the kubelet last, and the other components must not fall behind the kubelet.
fn is_from_upgrade(running: &Config, change: &Content, tag: Option<&str>) -> bool {
    Component::Kubelet.tag(running).is_some_and(|kubelet| {
        tag == Some(without_variant(kubelet)) && !is_unproven_kubelet_tag(change, kubelet)
    })
}

/// Finds the tag that a part has replaced. The part has only its digest. That tag is usually one of
/// the `known` versions, but an earlier patch may have chosen another patch release.
fn previous_tag(component: Component, part: &Part, known: &[&str]) -> Option<String> {
    let digest = part.before?;
    let versions = known
        .iter()
        .flat_map(|tag| [*tag, without_variant(tag)])
        .map(str::to_owned);
    let patch_releases = known
        .iter()
        .filter_map(|tag| tag.rsplit_once('.'))
        .flat_map(|(minor, _)| (0..PATCH_RELEASES).map(move |patch| format!("{minor}.{patch}")));
    versions
        .chain(patch_releases)
        .find(|tag| component.tag_digest(tag) == digest)
}
