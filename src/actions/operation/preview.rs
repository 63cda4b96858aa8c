//! Shows what an operation would do, with the planner of the controller and the rights of the user.

use super::access::{PODS, as_administrator};
use super::planned;
use super::volumes::{data_loss, storage_warnings};
use crate::access::{Factory, Nodes, drain_settings};
use crate::actions::conditions::if_true;
use crate::actions::config::{read_cluster, render};
use crate::actions::rows::visible;
use crate::runtime::clock;
use anyhow::Context as _;
use futures::future::join_all;
use ichor_core::cluster::versions;
use ichor_core::config::image::{Installer, Origin, factory_url};
use ichor_core::machines::node_of;
use ichor_core::operations::steps::{Step, always_drains, check, removed, window};
use ichor_core::operations::{Batch, Kind, Procedure, Request, Scope, Start};
use ichor_core::support::text::listed;
use ichor_core::support::version::{Minor, is_older};
use ichor_crds::conditions::{READY, machine::CURRENT_CONFIG_UNAVAILABLE};
use ichor_crds::{
    AccessMode, KubernetesUpgrade, MachineRole, ManifestObject, ManifestState, TalosCluster,
    TalosMachine, TalosOperation, TalosOperationSpec,
};
use ichor_machineconfig::{Component, at_version};
use kube::{Client, ResourceExt as _};
use std::collections::{BTreeMap, BTreeSet};

/// What an operation would do.
#[derive(Debug, Default)]
pub struct Preview {
    /// The names of the machines in each batch, and their steps.
    pub batches: Vec<(Vec<String>, Vec<Step>)>,
    /// The objects that differ from the bootstrap manifests, if the operation applies them.
    pub manifests: Vec<ManifestObject>,
    /// The images of an upgrade, each with the names of its machines. `None` stands for a running image that is not known yet.
    pub images: BTreeMap<Option<String>, Vec<String>>,
    /// What each machine gets in an upgrade of Talos.
    pub upgrades: Vec<MachineUpgrade>,
    /// The names of the machines that reboot through their firmware.
    pub power_cycled: Vec<String>,
    /// What would stop the operation or delay it, and what it risks.
    pub warnings: Vec<String>,
    /// The claims that the warnings name as lost. Whoever agrees to the plan confirms them.
    pub lost_claims: Vec<String>,
    /// Why the Pods that would block a drain are not known.
    pub unchecked: Option<String>,
}

/// One machine in an upgrade of Talos.
#[derive(Debug)]
pub struct MachineUpgrade {
    /// Its name for people.
    pub machine: String,
    /// The version that it runs.
    pub from: String,
    /// The version that it gets.
    pub to: String,
    /// What it gains and loses, such as `+iscsi-tools`.
    pub changes: Vec<String>,
}

impl MachineUpgrade {
    /// Returns the machine, both versions and the changes. Hidden characters are escaped.
    pub fn cells(&self) -> [String; 4] {
        let changes = match self.changes.as_slice() {
            [] => "unchanged".to_owned(),
            all => all.join(", "),
        };
        [&self.machine, &self.from, &self.to, &changes].map(|it| visible(it))
    }
}

impl Preview {
    /// Describes the images, the power cycles and the objects. Hidden characters are escaped.
    pub fn changes(&self) -> Vec<String> {
        let images = self.images.iter().map(|(image, machines)| {
            let image = image.as_deref().unwrap_or("the schematic that they run");
            format!("image for {}: {image}", listed(machines))
        });
        let objects = self.manifests.iter().map(|object| {
            let state = match object.state {
                ManifestState::Outdated => "outdated",
                ManifestState::Obsolete => "obsolete",
                ManifestState::Missing => "missing",
                ManifestState::TakenOver => "left to Helm, Flux or Argo CD",
            };
            format!("{state}: {}", object.name)
        });
        let cycles = (!self.power_cycled.is_empty()).then(|| {
            format!(
                "power cycle instead of kexec: {}",
                listed(&self.power_cycled)
            )
        });
        images
            .chain(cycles)
            .chain(objects)
            .map(|it| visible(&it))
            .collect()
    }
}

/// Plans an operation. Fails if the controller would refuse it. `allow_local_addresses` is for the Image Factory.
pub async fn preview(
    client: &Client,
    operation: &TalosOperation,
    allow_local_addresses: bool,
) -> anyhow::Result<Preview> {
    let spec = &operation.spec;
    let (request, is_rollout) = (Request::of(spec), Kind::of(spec).is_rollout());
    let (cluster, machines) = planned::read_cluster(client, operation).await?;
    let plan = planned::plan(operation, &cluster, &machines)?;
    let mut preview = Preview::default();
    if plan.batches.iter().any(Batch::applies_manifests) {
        let all = cluster.status.iter().flat_map(|it| &it.manifests).cloned();
        preview.manifests = all
            .filter(|it| !is_rollout || it.state == ManifestState::Outdated)
            .collect();
    }
    if let Request::KubernetesUpgrade(block) = request {
        Box::pin(add_kubernetes(
            &mut preview,
            client,
            &cluster,
            &block.version,
        ))
        .await;
    }
    preview.warnings.extend(plan.etcd.map(str::to_owned));
    preview
        .warnings
        .extend(surprises(spec, &cluster, &machines));
    if let Some(block) = request.rotation() {
        preview.warnings.extend(
            Box::pin(super::left_out::warnings(
                client, &cluster, &machines, block,
            ))
            .await,
        );
    }
    let left = super::left_patches::warning(client, operation).await;
    preview.warnings.extend(left);
    if request.kind().start == Start::Gated {
        let closed = window::closed(&cluster.spec.maintenance_windows, clock::now());
        preview.warnings.extend(closed.map(|wait| wait.message));
    }
    let stops_machines = plan.batches.iter().any(Batch::stops_machines);
    // Somebody who may not read the bundle learns the result from the operation.
    let checked = async {
        let check =
            (is_rollout || stops_machines).then(|| Box::pin(failed_check(client, &cluster)));
        tokio::time::timeout(PODS, check?).await.ok()?.ok()?
    };
    let storage = async {
        if !stops_machines {
            return Vec::new();
        }
        Box::pin(storage_warnings(client, &cluster, is_rollout)).await
    };
    let loss = Box::pin(data_loss(client, operation, &cluster, (&plan, &machines)));
    let (checked, storage, loss) = tokio::join!(checked, storage, loss);
    preview.warnings.extend(checked.into_iter().chain(storage));
    let drained = plan.batches.iter().filter(|batch| batch.drains());
    let drained = drained.flat_map(|it| &it.machines).filter(|it| has_run(it));
    let nodes: Vec<String> = drained.filter_map(|it| node_of(it)).collect();
    if !nodes.is_empty() {
        let reboots = plan.batches.iter().any(Batch::reboots);
        let pods =
            tokio::time::timeout(PODS, blocking_pods(client, &cluster, nodes, reboots)).await;
        match pods
            .context("the Kubernetes API of the cluster does not answer")
            .flatten()
        {
            Ok(pods) => preview
                .warnings
                .extend(pods.map(|it| format!("a drain would be blocked: {it}"))),
            Err(error) => preview.unchecked = Some(error.to_string()),
        }
    }
    for (machine, why) in &plan.held {
        preview
            .warnings
            .push(format!("{} is skipped: {why}", machine.label()));
    }
    add_talos(&mut preview, &plan, spec)?;
    preview
        .warnings
        .extend(Box::pin(missing_extensions(&plan, allow_local_addresses)).await);
    let missing = missing_version(&plan, &cluster, allow_local_addresses);
    preview.warnings.extend(Box::pin(missing).await);
    preview.warnings.extend(unready(&plan, spec));
    // They come last, next to the question.
    preview.warnings.extend(loss.warnings);
    preview.lost_claims = loss.confirmation;
    preview.power_cycled = power_cycled(&plan, spec);
    let batches = plan.batches.into_iter();
    preview.batches = batches
        .map(|it| {
            (
                it.machines
                    .iter()
                    .copied()
                    .map(TalosMachine::label)
                    .collect(),
                it.steps,
            )
        })
        .collect();
    Ok(preview)
}

/// Adds what each machine gets in an upgrade of Talos.
fn add_talos(
    preview: &mut Preview,
    plan: &Procedure<'_>,
    spec: &TalosOperationSpec,
) -> anyhow::Result<()> {
    let mut warnings: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let Request::TalosUpgrade(block) = Request::of(spec) else {
        return Ok(());
    };
    let skips_drain = block.no_drain == Some(true);
    for (machine, upgrade) in &plan.upgrades {
        let (name, status) = (machine.label(), machine.status.as_ref());
        let mut warn = |text: String| warnings.entry(text).or_default().push(name.clone());
        let version = status.and_then(|it| it.talos_version.as_deref());
        let version = version.unwrap_or("unknown");
        if is_older(&upgrade.version, version) {
            warn(format!("this is a downgrade from {version}"));
        }
        if skips_drain && always_drains(version) {
            warn("Talos before v1.13 drains the Node itself, even with --no-drain".to_owned());
        }
        let (mut image, mut changes) = (None, Vec::new());
        if let Some(runs) = status.and_then(|it| it.running_image.as_deref()) {
            let choice = upgrade.choose(runs);
            let choice =
                choice.map_err(|why| anyhow::anyhow!("{}", visible(&format!("{name}: {why}"))))?;
            if let Some(why) = &choice.kept {
                warn(format!("the running image is kept, because {why}"));
            }
            changes = upgrade.changes(&choice.image, runs);
            if changes.iter().any(|it| !it.starts_with('+')) {
                warn(
                    "another image can remove extensions, an overlay or kernel arguments"
                        .to_owned(),
                );
            }
            image = Some(choice.image);
        }
        let image = image.or_else(|| block.image.clone());
        preview.images.entry(image).or_default().push(name.clone());
        preview.upgrades.push(MachineUpgrade {
            machine: name,
            from: version.to_owned(),
            to: upgrade.version.clone(),
            changes,
        });
    }
    let warnings = warnings.into_iter();
    let warnings =
        warnings.map(|(text, machines)| visible(&format!("{}: {text}", listed(&machines))));
    preview.warnings.extend(warnings);
    Ok(())
}

/// Asks the Image Factory whether it has the parts of each schematic that machines get. One that does not answer causes no warning.
async fn missing_extensions(plan: &Procedure<'_>, allow_local_addresses: bool) -> Vec<String> {
    let mut schematics = Vec::new();
    for (machine, upgrade) in &plan.upgrades {
        let runs = machine
            .status
            .as_ref()
            .and_then(|it| it.running_image.as_deref());
        let own = runs
            .and_then(|it| upgrade.schematic_for(it))
            .map(|it| (it, &upgrade.version));
        schematics.extend(own.filter(|it| !schematics.contains(it)));
    }
    let checks = schematics
        .into_iter()
        .map(|(it, version)| Factory::look_ahead(it, version, allow_local_addresses));
    let errors = join_all(checks).await.into_iter().filter_map(Result::err);
    errors
        .map(|it| visible(&format!("the upgrade would pause: {it}")))
        .collect()
}

/// Asks the Image Factory whether it has the version, if the cluster names a factory or a schematic, and a machine pulls from there.
async fn missing_version(
    plan: &Procedure<'_>,
    cluster: &TalosCluster,
    allow_local_addresses: bool,
) -> Option<String> {
    cluster
        .spec
        .image_factory
        .as_ref()
        .or(cluster.spec.schematic.as_ref())?;
    let url = factory_url(&cluster.spec);
    let (_, host) = url.split_once("://")?;
    let version = plan.upgrades.iter().find_map(|(machine, upgrade)| {
        let runs = machine.status.as_ref()?.running_image.as_deref()?;
        let image = upgrade.choose(runs).ok()?.image;
        let origin = Installer::parse(&image).origin();
        matches!(origin, Origin::Factory { registry, .. } if registry == host)
            .then_some(&upgrade.version)
    })?;
    let missing = Factory::look_for_version(&url, version, allow_local_addresses).await;
    Some(visible(&format!(
        "the upgrade would pause: {}",
        missing.err()?
    )))
}

/// Returns the names of the machines that reboot without kexec.
fn power_cycled(plan: &Procedure<'_>, spec: &TalosOperationSpec) -> Vec<String> {
    let reboots = plan.batches.iter().filter(|batch| batch.reboots());
    let machines = reboots.flat_map(|it| &it.machines);
    let cycled =
        machines.filter(|it| Kind::of(spec).cycles_power || it.spec.power_cycle == Some(true));
    cycled.map(|it| it.label()).collect()
}

/// Names the machines of an upgrade that did not answer at their last check.
fn unready(plan: &Procedure<'_>, spec: &TalosOperationSpec) -> Option<String> {
    let is_away = |machine: &&&TalosMachine| {
        let mut conditions = machine.status.iter().flat_map(|it| &it.conditions);
        conditions.any(|it| it.type_ == READY && it.reason == CURRENT_CONFIG_UNAVAILABLE)
    };
    let machines = plan.batches.iter().flat_map(|it| &it.machines);
    let away: BTreeSet<_> = machines.filter(is_away).map(|it| it.label()).collect();
    (Kind::of(spec).skips_held && !away.is_empty()).then(|| {
        format!(
            "the upgrade would wait for machines that do not answer: {}. To skip one, set spec.upgradeHold of its TalosMachine",
            listed(&Vec::from_iter(away))
        )
    })
}

/// Describes what a person who asks for the operation may have overlooked.
fn surprises(
    spec: &TalosOperationSpec,
    cluster: &TalosCluster,
    machines: &[TalosMachine],
) -> Vec<String> {
    let (request, kind) = (Request::of(spec), Kind::of(spec));
    let mut all = Vec::new();
    let named = |name: &String| machines.iter().find(|it| it.name_any() == *name);
    if let Some(block) = kind.replacement() {
        let members = machines
            .iter()
            .filter(|it| it.spec.role == Some(MachineRole::ControlPlane) && has_run(it))
            .count();
        all.extend(named(&block.replacement).filter(|it| has_run(it)).map(|new| {
            format!("{} has joined already, so this only removes a control plane: {} of {members} will remain", new.label(), members - 1)
        }));
    }
    let gone = match kind.scope {
        Scope::Node(node) if node.unreachable == Some(true) => node.machine.as_ref(),
        Scope::Replacement(block) if block.unreachable == Some(true) => Some(&block.machine),
        _ => None,
    };
    let gone = gone.and_then(named);
    let answers = gone.filter(|it| {
        it.status
            .as_ref()
            .is_some_and(|it| if_true(&it.conditions, READY).is_some())
    });
    all.extend(answers.map(|it| {
        format!(
            "{} was ready at its last check; the operation pauses unless it is gone",
            it.label()
        )
    }));
    if let Request::KubernetesUpgrade(KubernetesUpgrade { version, .. }) = request {
        let running: Vec<_> = machines.iter().filter_map(|it| versions(it)[1]).collect();
        all.extend(
            running
                .iter()
                .find(|it| is_older(version, it))
                .map(|it| format!("this is a downgrade from {it}")),
        );
        let is_reached = !running.is_empty() && running.iter().all(|it| it == version);
        all.extend(is_reached.then(|| format!("all kubelets already run {version}")));
    }
    let differs = cluster.status.iter().any(|it| !it.manifests.is_empty());
    if matches!(request, Request::ApplyManifests(_)) && cluster.is_managed() && !differs {
        all.push("no object differed at the last comparison".to_owned());
    }
    if kind.is_rollout() && cluster.spec.paused == Some(true) {
        all.push("the operation waits while the cluster is paused".to_owned());
    }
    all
}

/// Adds the images of Kubernetes, and what the version removes, as far as the user may read that. The operation checks it again.
async fn add_kubernetes(
    preview: &mut Preview,
    client: &Client,
    cluster: &TalosCluster,
    version: &str,
) {
    let Some(target) = Minor::of(version) else {
        return;
    };
    let apis = async {
        anyhow::Ok(
            as_administrator(client, cluster)
                .await?
                .removed_apis(target)
                .await?,
        )
    };
    if let Ok(Ok(apis)) = tokio::time::timeout(PODS, apis).await {
        preview.warnings.extend((!apis.is_empty()).then(|| {
            format!(
                "Kubernetes {target} removes APIs that are in use: {}",
                listed(&apis)
            )
        }));
    }
    let Some(mut objects) = read_cluster(client, cluster.clone())
        .await
        .ok()
        .filter(|_| cluster.is_managed())
    else {
        return;
    };
    objects.patches.retain(|it| it.spec.secret_ref.is_none());
    let mut blockers = BTreeSet::new();
    for machine in objects
        .machines
        .iter()
        .filter(|it| it.spec.upgrade_hold.as_ref().is_none_or(String::is_empty))
    {
        let Ok(config) = render(&objects.objects(machine), None, None) else {
            continue;
        };
        let is_worker = machine.spec.role == Some(MachineRole::Worker);
        let runs =
            |it: &Component| *it == Component::Kubelet || !(is_worker || it.is_disabled(&config));
        for component in Component::ALL.into_iter().filter(runs) {
            let name = component.name();
            match component.image(&config).map(|it| at_version(it, version)) {
                Some(None) => drop(blockers.insert(format!(
                    "the image of {name}, {}, has a digest, or a tag that is no version",
                    component.image(&config).unwrap_or_default()
                ))),
                Some(image) => preview
                    .images
                    .entry(image)
                    .or_default()
                    .push(machine.label()),
                None => {}
            }
            let removed = removed::settings(component, &config, target).into_iter();
            blockers.extend(removed.map(|it| format!("{name} {target} would not start with {it}")));
        }
    }
    preview.warnings.extend(
        blockers
            .into_iter()
            .map(|it| format!("the upgrade would pause: {it}")),
    );
}

/// Whether Ichor has seen the machine run, so that it may have Pods.
fn has_run(machine: &TalosMachine) -> bool {
    machine
        .status
        .as_ref()
        .is_some_and(|it| it.node_name.is_some() || it.stage.as_deref() == Some("running"))
}

async fn blocking_pods(
    client: &Client,
    cluster: &TalosCluster,
    mut nodes: Vec<String>,
    reboots: bool,
) -> anyhow::Result<Option<String>> {
    let name = cluster.name_any();
    let access = if cluster.spec.kubernetes_access == AccessMode::OwnCluster {
        Nodes::new(client.clone(), &name, Vec::new())
    } else {
        as_administrator(client, cluster).await?
    };
    // If the Nodes cannot be read, each counts as drained.
    if reboots && let Ok(drained) = access.with_another_schedulable(nodes.clone()).await {
        nodes = drained;
    }
    Ok(access
        .blocking_pods(&nodes, &drain_settings(Some(cluster)))
        .await?)
}

/// Returns why the first health check of the cluster that does not pass fails.
async fn failed_check(client: &Client, cluster: &TalosCluster) -> anyhow::Result<Option<String>> {
    for (index, spec) in cluster.spec.health_checks.iter().enumerate() {
        let why = match check::Check::new(spec) {
            Ok(check) => {
                as_administrator(client, cluster)
                    .await?
                    .check(&check)
                    .await?
            }
            Err((field, why)) => Some(format!("{field} {why}")),
        };
        if let Some(why) = why {
            return Ok(Some(check::failed(index, &why).message));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn a_person_learns_what_they_may_have_overlooked() {
        let machine = |name: &str| {
            let ready = json!({"type": "Ready", "status": "True", "reason": "Converged", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
            json!({
                "metadata": {"name": name}, "spec": {"approval": "Approved", "role": "controlplane", "identity": {"uuid": name}},
                "status": {"nodeName": name, "kubernetesVersion": "v1.36.2", "conditions": [ready]},
            })
        };
        let machines: Vec<TalosMachine> =
            from_value(json!([machine("a"), machine("b"), machine("c")])).expect("machines");
        let cluster = json!({"endpoint": "https://prod:6443", "talosVersion": "v1.14.3", "kubernetesVersion": "v1.36.2", "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "self"});
        let cluster = TalosCluster::new("prod", from_value(cluster).expect("a spec"));
        for (kind, block, words) in [
            (
                "replaceControlPlane",
                json!({"machine": "a", "replacement": "b", "confirm": "a"}),
                "2 of 3 will remain",
            ),
            (
                "replaceControlPlane",
                json!({"machine": "a", "replacement": "d", "confirm": "a", "unreachable": true}),
                "a was ready",
            ),
            (
                "kubernetesUpgrade",
                json!({"version": "v1.36.1"}),
                "a downgrade from v1.36.2",
            ),
            (
                "kubernetesUpgrade",
                json!({"version": "v1.36.2"}),
                "already run v1.36.2",
            ),
        ] {
            let spec =
                from_value(json!({"clusterRef": {"name": "prod"}, "kind": kind, kind: block}))
                    .expect("a spec");
            let said = surprises(&spec, &cluster, &machines);
            assert!(
                said.len() == 1 && said[0].contains(words),
                "{words}: {said:?}"
            );
        }
    }

    #[test]
    fn the_plan_of_an_upgrade_names_what_is_kept_drained_and_away() {
        let away = json!({"type": "Ready", "status": "False", "reason": CURRENT_CONFIG_UNAVAILABLE, "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let image = json!({"schematic": "a".repeat(64), "platform": "metal", "secureBoot": false});
        let machines: Vec<TalosMachine> = from_value(json!([{
            "metadata": {"name": "a"},
            "spec": {"approval": "Approved", "role": "controlplane", "clusterRef": {"name": "prod"}, "identity": {"uuid": "a"}},
            "status": {"talosVersion": "v1.12.9", "kubernetesVersion": "v1.35.0", "runningImage": image, "conditions": [away]},
        }]))
        .expect("machines");
        let cluster = json!({
            "endpoint": "https://prod:6443", "talosVersion": "v1.12.9", "kubernetesVersion": "v1.35.0", "secretsBundleRef": {"name": "prod"},
            "kubernetesAccess": "self", "installImage": "ghcr.io/siderolabs/installer:v1.12.9",
        });
        let cluster = TalosCluster::new("prod", from_value(cluster).expect("a spec"));
        for (kind, block, want) in [
            (
                "talosUpgrade",
                json!({"version": "v1.13.9", "noDrain": true}),
                &["even with --no-drain", "image is kept", "upgradeHold"][..],
            ),
            (
                "kubernetesUpgrade",
                json!({"version": "v1.35.1"}),
                &["upgradeHold"],
            ),
        ] {
            let spec =
                from_value(json!({"clusterRef": {"name": "prod"}, "kind": kind, kind: block}))
                    .expect("a spec");
            let plan = Procedure::of(&spec, &cluster, &machines, None).expect("a plan");
            let mut preview = Preview::default();
            add_talos(&mut preview, &plan, &spec).expect("images");
            preview.warnings.extend(unready(&plan, &spec));
            assert_eq!(preview.warnings.len(), want.len(), "{preview:?}");
            assert!(
                preview
                    .warnings
                    .iter()
                    .zip(want)
                    .all(|(text, words)| text.contains(words)),
                "{preview:?}"
            );
        }
    }
}
