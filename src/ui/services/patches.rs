//! Stores patches, and accepts risky changes.

use super::{diff, fields};
use crate::actions::api::error::bounded;
use crate::actions::api::gitops;
use crate::actions::config::{self, ClusterObjects, Wanted};
use crate::actions::operation::acceptance;
use crate::actions::text::diff::DiffLine;
use crate::actions::text::rows::visible;
use crate::actions::view::plan::Question;
use crate::ui::dialog::{Dialog, digest};
use crate::ui::error::{failed, invalid};
use crate::ui::state::Ui;
use connectrpc::{ConnectError, RequestContext, Response, ServiceRequest, ServiceResult};
use ichor_api as api;
use ichor_core::common::text::listed;
use ichor_core::machines::patches::reach::reached_by_new_patch;
use ichor_core::overview;
use ichor_crds::Acceptance;
use ichor_crds::text::{escape, escape_lines};
use ichor_crds::{TalosConfigPatch, TalosMachine};
use kube::{Api, Client, ResourceExt as _};

impl api::PatchService for Ui {
    async fn save_patch(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::SavePatchRequest>,
    ) -> ServiceResult<api::SavePatchResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let client = &user.client;
        let name = fields::name("name", &request.name)?;
        let patches: Api<TalosConfigPatch> = Api::namespaced(client.clone(), &self.namespace);
        let stored = bounded("reading the patch", patches.get_opt(&name))
            .await
            .map_err(failed)?;
        // `request.base` is the digest of the spec that the user opened, or empty for a new patch.
        // The resource version would report false conflicts, because the controller writes the
        // status at any time.
        let stored_digest = stored.as_ref().map_or_default(|patch| digest(&patch.spec));
        if stored_digest != request.base {
            return Err(ConnectError::aborted(if request.base.is_empty() {
                format!("A patch named {name} exists. Choose another name.")
            } else {
                format!(
                    "Somebody changed or deleted {name} after you opened it, so nothing was saved. Copy your text, and reload the page."
                )
            }));
        }
        let cluster = fields::name("cluster", &request.cluster)?;
        let (objects, preview_gaps) =
            config::read_for_preview(client, &self.namespace, Some(&cluster))
                .await
                .map_err(failed)?;
        let target = objects
            .target(fields::role(&request.role)?, &request.machines)
            .map_err(failed)?;
        let text =
            ichor_certs::file::read(request.text.as_bytes()).map_err(|why| invalid("text", why))?;
        let wanted = Wanted {
            name,
            cluster,
            target,
            priority: request.priority,
            text: text.to_string(),
        };
        let mut patch = wanted.object(stored.as_ref()).map_err(failed)?;
        patch.metadata.namespace = Some(self.namespace.clone());
        config::test_patch(client, &patch).await.map_err(failed)?;
        let placed = Box::pin(config::place(
            client,
            patch,
            stored.as_ref(),
            &objects.cluster,
        ))
        .await
        .map_err(failed)?;
        let may_skip_name = preview_gaps.is_empty();
        let machines = objects.machines.clone();
        let mut dialog = preview_dialog(
            objects,
            machines,
            placed.with_text.clone(),
            "store the patch",
            may_skip_name,
        )
        .await?;
        dialog.show_manifest(&placed.object());
        dialog.review.paragraphs.extend(placed.remark());
        dialog.review.warnings.extend(preview_gaps);
        dialog
            .review
            .warnings
            .extend(stored.as_ref().and_then(gitops::warning));
        let outcome = dialog.check_confirmation(&user, request.confirmation.as_option())?;
        if outcome.is_confirmed() {
            Box::pin(config::store_patch(client, &placed, stored.as_ref()))
                .await
                .map_err(failed)?;
        }
        Response::ok(api::SavePatchResponse {
            review: outcome.into_review().into(),
            ..Default::default()
        })
    }

    async fn accept_changes(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::AcceptChangesRequest>,
    ) -> ServiceResult<api::AcceptChangesResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let name = fields::name("cluster", &request.cluster)?;
        let (cluster, pending) = acceptance::pending(&user.client, &self.namespace, &name)
            .await
            .map_err(failed)?;
        let try_again = (request.try_again == Some(true)).then_some(Acceptance::TRY_AGAIN);
        let only = request.only.as_deref().or(try_again);
        let pending = pending.select(&cluster, only);
        let (danger, action) = match only {
            Some(Acceptance::TRY_AGAIN) => (
                "If the change is the cause, this breaks more machines",
                "send the failed change again",
            ),
            Some(Acceptance::STAGE) => (
                "If the change is bad, a power cut breaks these machines",
                "stage the change",
            ),
            Some(_) | None => (
                "These changes could cut off machines",
                "accept these changes",
            ),
        };
        let mut dialog = Dialog::new(&pending.accept);
        // Only the review shows the warnings, so the confirming call skips their reads.
        if request.confirmation.as_option().is_none() {
            let warnings = acceptance::warnings(&user.client, &cluster, &pending).await;
            dialog.review.warnings = warnings.iter().map(|text| visible(text)).collect();
        }
        if pending.changes.is_empty() {
            let waiting = Vec::from_iter(pending.left_out.iter().cloned());
            dialog.review.refusal = if waiting.is_empty() {
                format!("No machine of cluster {name} is waiting for an acceptance.")
            } else {
                format!(
                    "Only {} can be accepted in cluster {name}, with the button that the overview offers.",
                    listed(&waiting)
                )
            };
        }
        dialog.say(format!("{danger} of cluster {name}:"));
        let changes = pending.changes.iter().map(|(change, machines)| {
            [
                acceptance::describe(change),
                DiffLine::Text(format!("  on {}", listed(machines))),
            ]
        });
        let dropped = pending
            .dropped
            .iter()
            .map(|entry| DiffLine::Text(format!("no longer accepted: {entry}")));
        for line in changes.flatten().chain(dropped) {
            dialog.review.diff += &(visible(&line.to_string()) + "\n");
            dialog.review.diff_lines.push(diff::line(&line, escape));
        }
        let mut accepted = cluster.clone();
        accepted.spec.accept = pending.accept.iter().cloned().collect();
        dialog.show_manifest(&accepted);
        dialog.ask_name(Question::name(&name, action));
        let outcome = dialog.check_confirmation(&user, request.confirmation.as_option())?;
        if outcome.is_confirmed() {
            acceptance::accept(&user.client, &cluster, &pending)
                .await
                .map_err(failed)?;
        }
        Response::ok(api::AcceptChangesResponse {
            review: outcome.into_review().into(),
            ..Default::default()
        })
    }
}

/// Builds the dialog for deleting a patch. It shows how the configurations change without the
/// patch.
pub async fn deletion_dialog(
    client: &Client,
    stored: &TalosConfigPatch,
) -> Result<Dialog, ConnectError> {
    let namespace = stored.namespace().unwrap_or_default();
    let cluster = &stored.spec.cluster_ref.name;
    let (objects, preview_gaps) =
        match config::read_for_preview(client, &namespace, Some(cluster)).await {
            Ok(read) => read,
            // The patch's cluster may be gone, and the patch must still be deletable.
            Err(error) => {
                let mut dialog = Dialog::new(&stored.spec);
                dialog
                    .review
                    .warnings
                    .push(visible(&format!("the effect is not known: {error}")));
                dialog.ask_name(Question::name(&stored.name_any(), "delete the patch"));
                return Ok(dialog);
            }
        };
    // A patch without a cluster applies to no machine, so its preview equals that of a deletion.
    let mut detached = stored.clone();
    detached.spec.cluster_ref.name.clear();
    // A deletion is the revert only of a patch that has never worked. A machine that waits may
    // still run an earlier version of any other patch.
    let machines =
        if let Some(overview::Dialog::DeletePatch(name)) = overview::revert(stored).dialog {
            reached_by_new_patch(&name, &objects.machines)
        } else {
            objects.machines.clone()
        };
    let may_skip_name = false;
    let mut dialog = preview_dialog(
        objects,
        machines,
        detached,
        "delete the patch",
        may_skip_name,
    )
    .await?;
    if let Some(secret) = &stored.spec.secret_ref {
        dialog.say(format!(
            "Secret {name} stays. If nothing else uses it: kubectl delete secret {name} -n {namespace}",
            name = secret.name
        ));
    }
    // A broken patch must not block the deletion of another patch.
    dialog.review.refusal.clear();
    dialog.review.warnings.extend(preview_gaps);
    Ok(dialog)
}

/// Builds a dialog that shows how `machines` change if `patch` replaces the stored patch.
/// The user must type the name of the patch, unless `may_skip_name` is set and the change is
/// harmless.
async fn preview_dialog(
    objects: ClusterObjects,
    machines: Vec<TalosMachine>,
    patch: TalosConfigPatch,
    action: &str,
    may_skip_name: bool,
) -> Result<Dialog, ConnectError> {
    let question = Question::name(&patch.name_any(), action);
    let spec = patch.spec.clone();
    // The preview renders each machine twice, which is too slow for an async worker thread.
    let previews = tokio::task::spawn_blocking(move || objects.preview(&machines, &[patch]))
        .await
        .map_err(failed)?;
    let diff: String = previews.iter().map(ToString::to_string).collect();
    let mut dialog = Dialog::new(&(spec, &diff));
    if previews.is_empty() {
        dialog.say("The patch applies to no approved machine.");
    }
    if previews.iter().any(|preview| preview.result.is_err()) {
        "Some machines would get no configuration.".clone_into(&mut dialog.review.refusal);
    }
    dialog.review.diff = escape_lines(&diff).into_owned();
    dialog.review.diff_lines = previews
        .iter()
        .flat_map(config::Preview::lines)
        .map(|line| diff::line(&line, escape_lines))
        .collect();
    if !(may_skip_name && previews.iter().all(config::Preview::is_harmless)) {
        dialog.ask_name(question);
    }
    Ok(dialog)
}
