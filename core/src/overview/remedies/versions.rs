//! The next steps for a cluster whose versions or images differ from its spec.

use super::wording::in_git;
use crate::common::version::{Minor, is_older};
use crate::overview::{ClusterDigest, Dialog, Inventory, Step, is_plain};
use ichor_crds::OperationKind;

impl Inventory {
    /// Returns the step for versions or images that differ from the spec.
    ///
    /// Usually that is the upgrade to the version in the spec. If a machine already runs a newer
    /// version, the step is to edit the spec instead. Talos is checked before Kubernetes, and a
    /// Talos upgrade also installs a changed image.
    pub(super) fn versions_row(&self, name: &str, cluster: &ClusterDigest) -> Vec<Step> {
        if !cluster.upcoming_upgrades.is_empty() {
            return Vec::new();
        }
        let Some(wanted) = &cluster.wanted_versions else {
            return Vec::new();
        };
        let members: Vec<_> = self
            .members(name)
            .map(|(_, member)| member)
            .filter(|member| member.is_member && !member.has_upgrade_hold)
            .collect();
        let products = [
            ("talos", OperationKind::TalosUpgrade),
            ("kubernetes", OperationKind::KubernetesUpgrade),
        ];
        for (index, (product, kind)) in products.into_iter().enumerate() {
            let mut running = members
                .iter()
                .filter_map(|member| member.versions[index].as_deref())
                .filter(|version| is_plain(version));
            let newest = running
                .clone()
                .fold(wanted[index].as_str(), |newest, version| {
                    if is_older(newest, version) {
                        version
                    } else {
                        newest
                    }
                });
            if newest != wanted[index] {
                let text = format!(
                    "Set spec.{product}Version of the TalosCluster to {newest}{}",
                    in_git(cluster.tool)
                );
                return vec![Step::say(text).opens(Dialog::SaveVersions)];
            }
            let skips_minor = |version: &str| {
                let both = Minor::of(version).zip(Minor::of(newest));
                both.is_some_and(|(from, to)| from.skips_minor(to))
            };
            if running.clone().any(skips_minor) {
                let text = "An upgrade cannot skip a minor release. To list the versions that fit";
                return vec![upgrade_step(text, kind, product, "", name)];
            }
            if running.any(|version| version != newest) {
                return vec![upgrade_step("To upgrade", kind, product, newest, name)];
            }
        }
        if members.iter().any(|member| member.has_other_image) {
            return vec![upgrade_step(
                "Unless upgrades keep the running image, review and install the other one",
                OperationKind::TalosUpgrade,
                "talos",
                &wanted[0],
                name,
            )];
        }
        Vec::new()
    }
}

/// Returns the steps for a Cilium that differs from the spec.
///
/// `ichor upgrade cilium` does not edit the spec. If a newer version runs, applying the spec would
/// undo that upgrade, so the first step is to update the spec.
pub(super) fn cilium_row(name: &str, cluster: &ClusterDigest) -> Vec<Step> {
    let wanted = &cluster.cilium_version;
    let apply = |text| upgrade_step(text, OperationKind::CiliumUpgrade, "cilium", wanted, name);
    match cluster.running_cilium.as_deref() {
        Some(running) if is_plain(running) && is_older(wanted, running) => {
            let mut steps = vec![Step::say(format!(
                "Set spec.cni.cilium.version of the TalosCluster to {running}{}",
                in_git(cluster.tool)
            ))];
            if crate::cilium::skipped_minor_error(running, wanted).is_none() {
                steps.push(apply("To go back to the older version instead"));
            }
            steps
        }
        Some(_) | None => vec![apply("When the spec is right, apply it")],
    }
}

pub(super) fn upgrade_step(
    text: &str,
    kind: OperationKind,
    product: &str,
    version: &str,
    cluster: &str,
) -> Step {
    let subject = format!("{product} {version}");
    Step::ichor(
        text,
        format!("upgrade {} --cluster {cluster}", subject.trim_end()),
    )
    .opens(Dialog::Upgrade(kind, version.to_owned()))
}
