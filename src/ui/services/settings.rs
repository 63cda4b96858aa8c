//! Changes the system extensions, the maintenance windows and the policies of a cluster.

use super::edit::{concurrent_edit, merge_patch, save};
use super::fields;
use crate::access::Factory;
use crate::actions::api::cluster::{approved_machines, find_cluster};
use crate::actions::api::{gitops, object};
use crate::actions::text::rows::visible;
use crate::ui::dialog::{Dialog, digest};
use crate::ui::error::{failed, invalid};
use crate::ui::state::Ui;
use connectrpc::{ConnectError, RequestContext, Response, ServiceRequest, ServiceResult};
use ichor_api as api;
use ichor_core::config::image::{factory_url, shared_schematic};
use ichor_crds::{
    DefragmentPolicy, DriftPolicy, MaintenanceWindow, RebootPolicy, TalosCluster, TalosClusterSpec,
    UpgradePolicy,
};
use kube::Client;

impl api::SettingsService for Ui {
    async fn list_extensions(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::ListExtensionsRequest>,
    ) -> ServiceResult<api::ListExtensionsResponse> {
        let user = self.user(&context)?;
        let name = fields::name("cluster", request.cluster)?;
        let cluster = find_cluster(&user.client, &self.namespace, Some(&name))
            .await
            .map_err(failed)?;
        let spec = &cluster.spec;
        let factory =
            Factory::new(&factory_url(spec), self.may_dial_local_addresses()).map_err(failed)?;
        let offers = factory
            .offers("extensions", &spec.talos_version)
            .await
            .map_err(failed)?;
        let extensions = offers.into_iter().map(|offer| {
            let words: Vec<_> = offer.description.split_whitespace().collect();
            api::Extension {
                name: visible(&offer.name),
                description: visible(&words.join(" ")),
                ..Default::default()
            }
        });
        Response::ok(api::ListExtensionsResponse {
            extensions: extensions.collect(),
            ..Default::default()
        })
    }

    async fn save_cluster(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::SaveClusterRequest>,
    ) -> ServiceResult<api::SaveClusterResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let client = &user.client;
        let name = fields::name("cluster", &request.cluster)?;
        let stored = find_cluster(client, &self.namespace, Some(&name))
            .await
            .map_err(failed)?;
        // `request.base` is the digest of the spec that the user opened. Empty accepts any spec.
        if !request.base.is_empty() && request.base != digest(&stored.spec) {
            return Err(concurrent_edit(&stored));
        }
        let mut cluster = stored.clone();
        if let Some(extensions) = request.extensions.as_option() {
            cluster.spec.schematic =
                schematic_with_extensions(client, &stored, &extensions.names).await?;
        }
        if let Some(policies) = request.policies.as_option() {
            set_policies(&mut cluster.spec, policies);
        }
        if cluster.spec == stored.spec {
            return Err(ConnectError::failed_precondition("Nothing is changed."));
        }
        let patch = merge_patch(&stored.spec, &cluster.spec);
        // A dry run, so that admission rejects an invalid spec before the user reviews it.
        object::try_merge(client, &stored, &patch)
            .await
            .map_err(failed)?;
        let mut dialog = Dialog::new(&(&stored.spec, &cluster.spec));
        dialog.review.paragraphs = consequences(&stored.spec, &cluster.spec);
        dialog.review.diff = serde_saphyr::to_string(&patch).map_err(failed)?;
        dialog.review.yaml = gitops::yaml(&cluster);
        if let Some(tool) = gitops::tool(&stored.metadata) {
            tool.clone_into(&mut dialog.review.owner);
            dialog.review.refusal = format!(
                "{tool} manages this TalosCluster, and would revert the change. Commit its YAML instead."
            );
        }
        let outcome = dialog.check_confirmation(&user, request.confirmation.as_option())?;
        if outcome.is_confirmed() {
            save(client, &stored, patch).await?;
        }
        Response::ok(api::SaveClusterResponse {
            review: outcome.into_review().into(),
            ..Default::default()
        })
    }
}

/// Returns the value of `spec.schematic` that has the named extensions. If the extensions do not
/// change, the stored text is kept as the user wrote it.
async fn schematic_with_extensions(
    client: &Client,
    cluster: &TalosCluster,
    names: &[String],
) -> Result<Option<String>, ConnectError> {
    let approved = approved_machines(client, cluster).await.map_err(failed)?;
    let machines: Vec<_> = approved.iter().collect();
    let old =
        shared_schematic(&cluster.spec, &machines).map_err(|why| invalid("extensions", why))?;
    let new = old.clone().with_extensions(names);
    if new.extensions() == old.extensions() {
        return Ok(cluster.spec.schematic.clone());
    }
    Ok(Some(new.text()))
}

/// Reads the policies of a spec, with their defaults.
pub fn policies(spec: &TalosClusterSpec) -> api::Policies {
    let window = |window: &MaintenanceWindow| api::Window {
        schedule: visible(&window.schedule),
        duration: visible(&window.duration),
        time_zone: visible(window.time_zone.as_deref().unwrap_or_default()),
        ..Default::default()
    };
    api::Policies {
        upgrades: spec.upgrade_policy == Some(UpgradePolicy::Automatic),
        reboots: spec.reboot_policy == Some(RebootPolicy::Rolling),
        defragments: spec.defragment_policy == Some(DefragmentPolicy::Automatic),
        corrects_drift: spec.drift_policy != Some(DriftPolicy::WarnOnly),
        windows: spec.maintenance_windows.iter().map(window).collect(),
        ..Default::default()
    }
}

/// Writes the policies and the maintenance windows into the spec. An unchanged policy keeps its
/// stored form, so the YAML differs only in the fields that the user changed.
fn set_policies(spec: &mut TalosClusterSpec, new: &api::Policies) {
    let old = policies(spec);
    if new.upgrades != old.upgrades {
        spec.upgrade_policy = new.upgrades.then_some(UpgradePolicy::Automatic);
    }
    if new.reboots != old.reboots {
        spec.reboot_policy = new.reboots.then_some(RebootPolicy::Rolling);
    }
    if new.defragments != old.defragments {
        spec.defragment_policy = new.defragments.then_some(DefragmentPolicy::Automatic);
    }
    if new.corrects_drift != old.corrects_drift {
        spec.drift_policy = (!new.corrects_drift).then_some(DriftPolicy::WarnOnly);
    }
    let windows = new.windows.iter().map(|window| MaintenanceWindow {
        schedule: window.schedule.trim().to_owned(),
        duration: window.duration.trim().to_owned(),
        time_zone: fields::non_empty(&window.time_zone),
    });
    spec.maintenance_windows = windows.collect();
}

/// Describes the work that Ichor starts by itself once the new spec is saved.
fn consequences(old: &TalosClusterSpec, new: &TalosClusterSpec) -> Vec<String> {
    let before = policies(old);
    let after = policies(new);
    let when = if after.windows.is_empty() {
        "at once"
    } else {
        "in the next maintenance window"
    };
    let has_new_image = old.schematic != new.schematic;
    let texts = [
        (has_new_image && after.upgrades).then(|| {
            format!("Upgrades are automatic, so Ichor installs the new image {when}, and reboots each machine for it.")
        }),
        (has_new_image && !after.upgrades).then(|| {
            "No machine changes yet. They get the new image with their next upgrade, which may be to the version that they run.".to_owned()
        }),
        (after.upgrades && !before.upgrades).then(|| {
            format!("If the spec has newer versions or other images than the machines, Ichor upgrades them {when}.")
        }),
        (after.reboots && !before.reboots).then(|| format!("Ichor reboots the machines that wait for a reboot {when}.")),
        (after.corrects_drift && !before.corrects_drift).then(|| {
            "Ichor undoes changes of the configuration that were made with talosctl.".to_owned()
        }),
        (after.windows.is_empty() && !before.windows.is_empty()).then(|| {
            "Without a window, work that waits for one starts at once.".to_owned()
        }),
    ];
    texts.into_iter().flatten().collect()
}
