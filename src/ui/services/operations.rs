//! Starts, pauses and resumes operations.

use super::fields;
use super::plan::plan_message;
use crate::actions::api::cluster::find_cluster;
use crate::actions::api::find::{find_machine, find_operation, machines_of};
use crate::actions::api::{creation, object};
use crate::actions::etcd::backup::find_backup;
use crate::actions::operation::{self, ClusterRequest, NodeRequest, State};
use crate::actions::text::rows::visible;
use crate::actions::view::overview;
use crate::actions::view::plan::{self, Plan, Question};
use crate::ui::dialog::{Dialog, Outcome};
use crate::ui::error::{failed, invalid, not_created};
use crate::ui::state::Ui;
use crate::ui::user::{Uninterruptible, User};
use connectrpc::{ConnectError, RequestContext, Response, ServiceRequest, ServiceResult};
use ichor_api as api;
use ichor_core::OperationExt as _;
use ichor_core::operations::steps::Step;
use ichor_core::operations::{Kind, Request};
use ichor_crds::{MachineTarget, OperationKind, OperationPhase, TalosOperation};
use kube::{Client, ResourceExt as _};

impl api::OperationService for Ui {
    async fn create_operation(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::CreateOperationRequest>,
    ) -> ServiceResult<api::CreateOperationResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let kind = serde_json::from_value(request.kind.clone().into())
            .map_err(|why| invalid("kind", why))?;
        let client = &user.client;
        let namespace = self.namespace.as_str();
        let mut plan = if request.machine.is_empty() {
            Box::pin(cluster_plan(client, namespace, kind, &request)).await?
        } else {
            Box::pin(machine_plan(client, namespace, kind, &request)).await?
        };
        // The digest of a review has the form `HASH.NAME`, where `NAME` is the random name of the
        // operation that the review showed. Reusing that name makes the call safe to repeat: if the
        // operation already exists, return it instead of creating another.
        if let Some((_, name)) = request.confirmation.digest.split_once('.') {
            let name = fields::name("digest", name)?;
            plan.operation.metadata.name = Some(name.clone());
            let found = object::find(client, &plan.operation)
                .await
                .map_err(failed)?;
            if let Some(existing) = found
                && existing.spec.kind == kind
                && existing.spec.cluster_ref == plan.operation.spec.cluster_ref
            {
                return Response::ok(api::CreateOperationResponse {
                    name,
                    ..Default::default()
                });
            }
        }
        // Another unfinished operation blocks this operation. If the other is paused, the user has
        // to act, so say where to find it in the web UI. Otherwise `refusal` below has the message.
        let blocker = operation::blocker(client, &plan.operation)
            .await
            .map_err(failed)?;
        if let Some(other) = blocker
            && other.phase() == Some(OperationPhase::Paused)
        {
            let text = format!(
                "{} is not finished. Wait for it, or open it under Operations to continue or cancel it.",
                operation::title(&other)
            );
            return Err(ConnectError::failed_precondition(text));
        }
        if let Some(why) = operation::refusal(client, &plan.operation)
            .await
            .map_err(failed)?
        {
            return Err(ConnectError::failed_precondition(why));
        }
        // A dry run, so that admission rejects an invalid operation before the user reviews it.
        object::create(client, &plan.operation, true)
            .await
            .map_err(failed)?;
        let confirmation = request.confirmation.as_option();
        let skips_review = confirmation.is_some_and(|it| it.digest.is_empty());
        let dialog = Box::pin(plan_dialog(
            client,
            &mut plan,
            skips_review,
            self.may_dial_local_addresses(),
        ))
        .await?;
        let outcome = dialog.check_confirmation(&user, confirmation)?;
        if !outcome.is_confirmed() {
            return Response::ok(api::CreateOperationResponse {
                review: outcome.into_review().into(),
                ..Default::default()
            });
        }
        // The name is random, so any operation with that name was created by this request.
        let created =
            creation::create(client, &plan.operation, |_| true, &mut Uninterruptible).await;
        let name = created.map_err(|failure| not_created(*failure))?.name_any();
        Response::ok(api::CreateOperationResponse {
            name,
            ..Default::default()
        })
    }

    async fn set_operation_paused(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::SetOperationPausedRequest>,
    ) -> ServiceResult<api::SetOperationPausedResponse> {
        let user = self.user(&context)?;
        let request = request.to_owned_message();
        let client = &user.client;
        let name = fields::name("name", &request.name)?;
        let found = find_operation(client, &self.namespace, &name)
            .await
            .map_err(failed)?;
        if State::of(&found) == State::Completed {
            return Err(ConnectError::failed_precondition(format!(
                "{name} is already completed"
            )));
        }
        if request.now || request.confirm_findings {
            return Response::ok(api::SetOperationPausedResponse {
                review: override_wait(&user, &found, &request)
                    .await?
                    .into_review()
                    .into(),
                ..Default::default()
            });
        }
        let failure = if request.paused {
            None
        } else {
            operation::failure(&found)
        };
        let mut dialog = Dialog::new(&(found.uid(), failure));
        let mut outcome = Outcome::Confirmed;
        // Resuming a failed operation runs the failed step again, so it needs a confirmation
        // (record 0095). A pause and a plain resume need none.
        if let Some(reason) = failure {
            dialog.say(format!(
                "Resuming re-runs the step that failed: {}",
                visible(reason)
            ));
            dialog.say("Fix the cause first. A retry cannot be undone.");
            dialog
                .review
                .warnings
                .extend(operation::resume_warning(&found));
            outcome = dialog.check_confirmation(&user, request.confirmation.as_option())?;
        }
        if request.paused {
            operation::pause(client, &found).await.map_err(failed)?;
        } else if outcome.is_confirmed() {
            operation::resume(client, &found).await.map_err(failed)?;
        }
        Response::ok(api::SetOperationPausedResponse {
            review: outcome.into_review().into(),
            ..Default::default()
        })
    }
}

/// Lets an operation continue outside the maintenance windows (`now`), or despite its failed
/// preflight checks (`confirm_findings`). Returns the review until the user confirms.
async fn override_wait(
    user: &User,
    found: &TalosOperation,
    request: &api::SetOperationPausedRequest,
) -> Result<Outcome, ConnectError> {
    if request.paused || (request.now && request.confirm_findings) {
        return Err(invalid(
            "paused",
            "only one of paused, now and confirm_findings can be set",
        ));
    }
    let findings = operation::unconfirmed_findings(found);
    let failure = operation::failure(found);
    let mut dialog = Dialog::new(&(found.uid(), &findings, failure));
    if request.now {
        dialog.say("The operation no longer waits for a maintenance window. Its machines may go down at once.");
        let retry =
            failure.map(|reason| format!("The step that failed runs again: {}", visible(reason)));
        dialog.review.warnings.extend(retry);
        // Show what the operation waits for. That may be an older operation, which it would
        // overtake.
        let current_wait =
            operation::message(found).map(|why| format!("Until now: {}", visible(why)));
        dialog.review.paragraphs.extend(current_wait);
    } else if findings.is_empty() {
        "The operation waits for no confirmation.".clone_into(&mut dialog.review.refusal);
    } else {
        dialog.say("The operation goes on although these preflight checks have failed.");
        dialog.review.warnings = findings.iter().map(|text| visible(text)).collect();
        dialog.ask_name(Question::name(&found.spec.cluster_ref.name, "go on anyway"));
    }
    dialog
        .review
        .warnings
        .extend(operation::resume_warning(found));
    let outcome = dialog.check_confirmation(user, request.confirmation.as_option())?;
    if !outcome.is_confirmed() {
        return Ok(outcome);
    }
    if request.now {
        operation::resume_now(&user.client, found)
            .await
            .map_err(failed)?;
    } else {
        operation::confirm(&user.client, found)
            .await
            .map_err(failed)?;
    }
    Ok(Outcome::Confirmed)
}

/// Builds the plan for an operation on one machine.
async fn machine_plan(
    client: &Client,
    namespace: &str,
    kind: OperationKind,
    request: &api::CreateOperationRequest,
) -> Result<Plan, ConnectError> {
    let name = fields::machine(&request.machine)?;
    let cluster = fields::cluster(&request.cluster)?;
    let machine = find_machine(client, namespace, cluster.as_deref(), &name)
        .await
        .map_err(failed)?;
    let cluster = machine
        .spec
        .cluster_ref
        .as_ref()
        .ok_or_else(|| invalid("machine", "has no cluster"))?;
    let node = NodeRequest {
        kind,
        name: &name,
        machine: &machine.name_any(),
        cluster: &cluster.name,
        force: request.force,
        unreachable: request.unreachable,
        no_drain: request.no_drain,
        power_cycle: request.power_cycle,
    };
    let operation = if kind == OperationKind::ReplaceControlPlane {
        let replacement_name = fields::machine(&request.replacement)?;
        let replacement = find_machine(client, namespace, Some(node.cluster), &replacement_name)
            .await
            .map_err(failed)?;
        node.replace(&replacement.name_any(), namespace)
    } else {
        node.build(namespace)
    };
    let inventory = overview::inventory_for_machine(client, &machine)
        .await
        .map_err(failed)?;
    Plan::node(&machine, &inventory, &node, operation)
        .ok_or_else(|| invalid("kind", "does not act on one machine"))
}

/// Builds the plan for an operation on a whole cluster.
async fn cluster_plan(
    client: &Client,
    namespace: &str,
    kind: OperationKind,
    request: &api::CreateOperationRequest,
) -> Result<Plan, ConnectError> {
    let name = fields::name("cluster", &request.cluster)?;
    let cluster = find_cluster(client, namespace, Some(&name))
        .await
        .map_err(failed)?;
    match kind {
        OperationKind::Shutdown => {
            let machines = machines_of(client, namespace, &name)
                .await
                .map_err(failed)?;
            return Ok(Plan::shutdown(&name, namespace, &machines, None));
        }
        OperationKind::EtcdRestore => {
            let backup = find_backup(client, namespace, &fields::name("backup", &request.backup)?)
                .await
                .map_err(failed)?;
            let secret = fields::non_empty(&request.identity_secret);
            let plan = Plan::restore_from(&backup, Some(&request.snapshot), secret.as_deref())
                .map_err(|why| invalid("snapshot", why))?;
            return if backup.spec.cluster_ref.name == name {
                Ok(plan)
            } else {
                Err(invalid("backup", "belongs to another cluster"))
            };
        }
        OperationKind::EtcdDefragment => return Ok(Plan::defragment(&cluster, false)),
        _ => {}
    }
    let target = fields::role(&request.role)?.map(|role| MachineTarget {
        role: Some(role),
        ..MachineTarget::default()
    });
    // An invalid version is only an error for the kinds that take one. That is checked below.
    let version = plan::parse_version(&request.version);
    let wanted = ClusterRequest {
        version: version.clone().unwrap_or_default(),
        image: fields::non_empty(&request.image),
        target,
        max_unavailable: Some(request.max_unavailable).filter(|count| *count != 0),
        prune: if request.prune {
            plan::obsolete_objects(&cluster)
        } else {
            Vec::new()
        },
        only_required: request.only_required,
        downgrade: false,
        no_drain: request.no_drain,
        power_cycle: request.power_cycle,
    };
    let operation = wanted.build(kind, &name, namespace);
    let parsed_request = Request::of(&operation.spec);
    if let Request::Incomplete(_) = parsed_request {
        return Err(invalid(
            "kind",
            "is not one for a whole cluster; name a machine",
        ));
    }
    if parsed_request.kind().version.is_some() {
        version.map_err(|why| invalid("version", why))?;
    }
    Ok(Plan::of_cluster(operation, &cluster))
}

/// Previews the operation of a plan, and builds the dialog in which the user confirms it.
async fn plan_dialog(
    client: &Client,
    plan: &mut Plan,
    skips_review: bool,
    allow_local_addresses: bool,
) -> Result<Dialog, ConnectError> {
    let preview = match Request::of(&plan.operation.spec) {
        Request::Shutdown(_) => operation::Preview::default(),
        _ => operation::preview(client, &plan.operation, allow_local_addresses)
            .await
            .map_err(failed)?,
    };
    // Write the findings of the preflight checks into the spec before the digest is taken. The user
    // then confirms only the findings that the review has shown. A caller that skips the review has
    // seen none, so the controller holds its operation. A restore is confirmed by typed answers.
    if !skips_review || Request::of(&plan.operation.spec).restore().is_some() {
        preview.confirm_in(&mut plan.operation.spec);
    }
    let spec = &plan.operation.spec;
    let batch = |machines: &[String], steps: Vec<&str>| api::Batch {
        machines: machines.iter().map(|name| visible(name)).collect(),
        steps: steps.into_iter().map(str::to_owned).collect(),
        ..api::Batch::default()
    };
    let stages = plan
        .stages
        .iter()
        .filter(|stage| !stage.is_empty())
        .map(|stage| batch(stage, vec!["powering off"]));
    let batches = preview
        .batches
        .iter()
        .map(|(machines, steps)| batch(machines, steps.iter().map(Step::label).collect()));
    let batches: Vec<_> = stages.chain(batches).collect();
    let mut dialog = Dialog::new(&(spec, &batches));
    // `create_operation` reads the name back from the digest of the confirmation.
    dialog.review.digest = format!("{}.{}", dialog.review.digest, plan.operation.name_any());
    if batches.is_empty() && Kind::of(spec).is_rollout() {
        "No selected machine needs this.".clone_into(&mut dialog.review.refusal);
    }
    dialog.show(&plan.rows);
    dialog.show_manifest(&plan.operation);
    let upgrades = preview.upgrades.iter().map(|upgrade| {
        let [machine, from, to, changes] = upgrade.cells();
        format!("{machine}: {from} to {to}, extensions: {changes}")
    });
    dialog.review.paragraphs = [plan.texts.clone(), upgrades.collect(), preview.changes()].concat();
    dialog.review.plan = plan_message(plan, &preview, &batches).into();
    dialog.review.batches = batches;
    dialog
        .review
        .warnings
        .extend(preview.warnings.iter().map(|warning| visible(warning)));
    for question in &plan.questions {
        dialog.ask_name(question.clone());
    }
    Ok(dialog)
}
