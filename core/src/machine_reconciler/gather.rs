//! Reads everything that the decision about a machine needs: the related objects, the machine
//! itself, and, before etcd is bootstrapped, the other control planes.

use super::compare::add_upkeep;
use super::memory::Timer;
use super::others;
use super::process::{Process, cluster_of, uid};
use super::reader::{ReadOn, Reader};
use super::turns::with_rollout;
use super::{servers, stored, timers};
use crate::MachineExt as _;
use crate::last_change::{Content, ServerKind, is_trying, unproven_content};
use crate::machines::{
    Connection, Facts, Fetched, FirstRender, Reading, Servers, add_defects, add_restarting_kubelet,
    has_unready_volumes, lacks_configuration, may_have_moved, needs_comparison,
    needs_controller_log, needs_etcd_members, needs_evidence, needs_failed_patches,
    needs_kubelet_exits, needs_links, needs_node, needs_render, needs_server_baseline,
    needs_server_check, needs_servers, needs_subnets, needs_volumes, responds_unhealthy,
    tried_address,
};
use ichor_crds::TalosMachine;
use std::time::Duration;

/// Reads the facts about a machine, and returns them with the connection to it. Ichor does not
/// connect to a machine that is not approved.
pub async fn facts<R: Reader>(
    process: &R,
    machine: &TalosMachine,
) -> anyhow::Result<(Facts, ReadOn<R>)> {
    let read_at = process.instant();
    let mut facts = stored::facts(process, machine);
    if machine.spec.cluster_ref.is_none() || !machine.is_approved() {
        return Ok((facts, Connection::Nothing));
    }
    let cluster_name = cluster_of(machine);
    let mut cluster = match process.open_cluster(cluster_name).await {
        Ok(cluster) => cluster,
        Err(error) => {
            facts.cluster = Err(error.into_fact()?);
            return Ok((facts, Connection::Nothing));
        }
    };
    facts.cluster = Ok(R::cluster_object(&cluster).clone());
    facts.leader = process.leader_in(&cluster).unwrap_or_default();
    facts.objects.count = process.declared(cluster_name);
    facts.ages.bootstrap = process.bootstrap_age(R::cluster_object(&cluster));
    let connection = add_reading(process, &mut facts, &mut cluster).await?;
    if let Connection::Running(running) = &connection {
        add_health(process, &mut facts, &cluster, running).await;
    }
    // A process that has lost its Lease cannot reach any machine, so its reading would make this
    // machine look dead. Retry the reconcile instead.
    if let Err(error) = process.require_lease() {
        error.into_fact()?;
    }
    add_trial_and_ages(process, &mut facts);
    if lacks_configuration(machine, &facts.reading) {
        others::refresh(process, &mut facts);
        match process.render_first(&cluster, &facts).await {
            Ok(first) => {
                facts.objects.keys = Some(first.keys);
                facts.objects.first = first.rendered;
            }
            Err(error) => facts.cluster = Err(error.into_fact()?),
        }
        if let Err(why) = process.register_schematic(&facts).await {
            facts.objects.first = FirstRender::Failed(why);
        }
        let objects = process.objects_state(&cluster);
        others::refresh_with_renders(process, &mut facts, &cluster, &objects).await;
    }
    if let Connection::Running(running) = &connection
        && needs_comparison(&facts, process.settings())
    {
        let compared = Box::pin(add_upkeep(process, &mut facts, &cluster, running)).await;
        if let Err(error) = compared {
            facts.reading = Reading::Failed(error.into_fact()?);
        }
    }
    add_change_checks(process, &mut facts, &cluster, &connection).await;
    match &connection {
        Connection::Running(running) if needs_evidence(&facts, process.settings()) => {
            let evidence = process.evidence(&cluster, machine, running).await?;
            facts.checks.evidence = Fetched::from_attempt(evidence);
        }
        _ => timers::stop(process, machine, Timer::Discovery),
    }
    // Count again: Flux or Argo CD may have pruned the patches between the first count and the
    // render.
    facts.objects.count = process.declared(cluster_name);
    let edits_end_in = process.edits_end_in(cluster_name, read_at);
    // Keep a wait that `add_upkeep` has set, even if the edits have stopped since. It may have
    // skipped the dry run because of that wait.
    facts.objects.edits_end_in = edits_end_in.or(facts.objects.edits_end_in);
    facts.now = process.now();
    Ok((facts, connection))
}

/// Reads the machine at its address. If it may have moved, searches for it at other addresses.
async fn add_reading<R: Reader>(
    process: &R,
    facts: &mut Facts,
    cluster: &mut R::Cluster,
) -> anyhow::Result<ReadOn<R>> {
    let tried = tried_address(&facts.machine);
    // A change that moves the machine is confirmed only at the new address [try-network-changes].
    if is_trying(&facts.machine) {
        facts.moved_to = tried;
    }
    let mut connection = Connection::Nothing;
    match process.visit(cluster, &facts.machine, facts.moved_to).await {
        Ok(read) => (facts.reading, connection) = read,
        Err(error) => facts.reading = Reading::Failed(error.into_fact()?),
    }
    if facts.moved_to.is_none()
        && may_have_moved(facts)
        && let Some((address, read)) = process.search(cluster, &facts.machine, tried).await
    {
        facts.moved_to = Some(address);
        (facts.reading, connection) = read;
    }
    Ok(connection)
}

/// Completes the health of a running machine with its Node, its volumes, the restarts of its kubelet,
/// and the defects that its last change may have caused although Talos reports it as ready.
async fn add_health<R: Reader>(
    process: &R,
    facts: &mut Facts,
    cluster: &R::Cluster,
    running: &R::Running,
) {
    if needs_node(facts)
        && let Reading::Running(seen) = &mut facts.reading
    {
        process.add_node(cluster, running, &mut seen.health).await;
    }
    if needs_controller_log(facts) {
        facts.checks.controller_log = process.controller_log(running).await;
    }
    for kind in ServerKind::ALL {
        if needs_server_check(facts, kind) {
            servers::add_check(process, facts, running, kind).await;
        }
    }
    if needs_volumes(facts) {
        facts.checks.volumes = Some(process.volumes(running).await);
    }
    if needs_kubelet_exits(facts) {
        facts.checks.kubelet_exits = process.kubelet_exits(running).await.unwrap_or_default();
        add_restarting_kubelet(facts);
    }
    add_defects(facts);
}

/// Adds the facts that need several readings: the state of the machine's trial, and for how long
/// the machine or its volumes have been unhealthy.
fn add_trial_and_ages(process: &impl Process, facts: &mut Facts) {
    if facts.requests.actor.is_some() {
        // Have the Node read again later: if the request is deleted, it may leave its cordon
        // behind.
        process
            .memory()
            .machines
            .with_existing(uid(&facts.machine), |known| known.node = None);
    }
    others::resume_trial(process, &facts.machine);
    let now = process.instant();
    let settings = process.settings();
    facts.trial = with_rollout(process, &facts.machine, |rollout| {
        rollout.observe(facts, now, settings)
    });
    facts.ages.unhealthy = if responds_unhealthy(facts, settings) {
        timers::age(process, &facts.machine, Timer::Unhealthy, None)
    } else {
        timers::stop(process, &facts.machine, Timer::Unhealthy);
        Duration::ZERO
    };
    if has_unready_volumes(facts) {
        facts.ages.volumes_unready = timers::age(
            process,
            &facts.machine,
            Timer::Volumes,
            facts.machine.applied_at(),
        );
    } else {
        timers::stop(process, &facts.machine, Timer::Volumes);
    }
}

/// Adds the renders and checks that are needed to judge the machine's last change and to warn about
/// it.
async fn add_change_checks<R: Reader>(
    process: &R,
    facts: &mut Facts,
    cluster: &R::Cluster,
    connection: &ReadOn<R>,
) {
    if needs_render(facts) {
        // If this render fails, the failed change does not count as corrected.
        let declared = process.render_declared(cluster, &facts.machine).await;
        facts.objects.uncompared = Fetched::from_attempt(declared);
    }
    if needs_failed_patches(facts, process.settings()) {
        let change = unproven_content(&facts.machine).unwrap_or(Content::NOTHING);
        let patches = process
            .patches_of_change(cluster, &facts.machine, &change)
            .await;
        facts.objects.failed_patches = Fetched::from_attempt(patches);
    }
    if let Some(change) = facts.refused_change() {
        let patches = process
            .patches_of_change(cluster, &facts.machine, &change)
            .await;
        facts.objects.refused_patches = Fetched::from_attempt(patches);
    }
    let Connection::Running(running) = connection else {
        return;
    };
    for kind in ServerKind::ALL {
        if facts.checks.servers(kind) == Servers::NotNeeded
            && (needs_server_baseline(facts, kind) || needs_servers(facts))
        {
            servers::add_check(process, facts, running, kind).await;
        }
    }
    if needs_etcd_members(facts, process.settings()) {
        let members = process.etcd_members(cluster, running).await;
        facts.checks.etcd_members = Fetched::from_attempt(members.ok());
    }
    if needs_links(facts) {
        facts.checks.links = Fetched::from_attempt(process.links(running).await.ok().flatten());
    }
    if needs_subnets(facts) {
        facts.checks.subnets = Some(process.subnets(running, &facts.machine).await);
    }
}
