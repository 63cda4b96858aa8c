//! The rules that keep a machine from being ready, in the order in which they apply: approval, cluster, secrets, identity, versions, number
//! of control planes, configuration, connection, and then the machine's next step. The reasons are those of record 0060.

use crate::MachineExt as _;
use crate::cluster::roles::{Suggestion, max_control_planes};
use crate::cluster::{authorities, dead_members};
use crate::common::version::{Minor, too_old};
use crate::config::disks;
use crate::config::encryption::{COMPLETE_BUNDLE, lacking, reported};
use crate::config::rotation::is_switching;
use crate::machines::change::reboot::is_rebooting;
use crate::machines::change::{acceptance, commit, gate, tries};
use crate::machines::facts::Trial;
use crate::machines::facts::identity::{compare, describe_new_hardware, has_new_uuid};
use crate::machines::facts::{Facts, Reading, Stored, configures_machines};
use crate::machines::health::readiness::polling_interval;
use crate::machines::health::{member, readiness, volumes};
use crate::machines::hold::{Hold, approve};
use crate::machines::joining::hardware;
use crate::machines::joining::installation;
use crate::machines::joining::order::{etcd_reason, is_joining, is_next, precedes};
use crate::machines::joining::{bootstrap, lost, rivals};
use crate::machines::{FirstRender, Settings, keys_differ, power};
use crate::talos::calls::Cause;
use crate::talos::health::{API_SERVER_LOG, API_SERVER_UNSEEN, ApiServer, Etcd};
use crate::talos::membership::{has_joined, is_running, is_silent, node_of};
use ichor_crds::conditions::machine as reason;
use ichor_crds::{Approval, IdentityMatch, TalosCluster, TalosMachine};
use ichor_machineconfig::Config;
use kube::ResourceExt;

/// Returns the machine's hold; `None` if the rule does not apply.
type Rule = fn(&Facts, &Settings) -> Option<Hold>;

const RULES: [Rule; 31] = [
    approval,
    unique,
    cluster,
    power::hold,
    identity,
    existing_cluster,
    contract,
    authority,
    kubernetes,
    control_planes,
    keys,
    encryption,
    lost::lost_configuration_hold,
    unjudged_commit,
    configuration,
    tries::silent_after_try_hold,
    connection,
    certificate,
    once_per_boot,
    one_actor,
    disk,
    hardware::installer_image_hold,
    hardware::link_mac_hold,
    turn,
    version,
    |facts, settings| {
        commit::pruned_patches_hold(facts, settings).filter(|_| facts.waiting().is_some())
    },
    acceptance::first_configuration_hold,
    acceptance::missing_vip_hold,
    gate::first_configuration_hold,
    pause,
    |facts, _| commit::pending_edits_hold(facts).filter(|_| facts.waiting().is_some()),
];

/// Returns the machine's hold; `None` if it is running, or if nothing blocks its first configuration.
pub(super) fn hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    RULES.iter().find_map(|rule| rule(facts, settings))
}

/// Returns the reason why a configured machine is not running as part of its cluster.
pub(super) fn health(facts: &Facts, settings: &Settings) -> Option<Hold> {
    outage(facts, settings).or_else(|| failed_trial(facts, settings))
}

/// Does the same without the trial of the machine's last change.
pub(super) fn outage(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let seen = facts.running()?;
    if let Some(hold) = installation::failed_installation_hold(facts, settings) {
        return Some(hold);
    }
    let of_etcd = etcd(facts, settings);
    let advice = volumes::boot_blocker(facts).or_else(|| {
        of_etcd
            .as_ref()
            .filter(|hold| hold.reason == reason::NOT_RUNNING)
            .and_then(|_| member::repair_advice(facts, settings))
    });
    let hold = of_etcd.or_else(|| stage(facts, settings));
    let hold = hold.or_else(|| control_plane(facts, settings))?;
    let mut message = seen.health.with_unmet(&hold.message);
    // The advice may end with a command, so it comes last.
    if let Some(advice) = advice {
        message = format!("{message}. {advice}");
    }
    Some(Hold { message, ..hold })
}

/// Whether the machine answers, but is not healthy.
pub fn responds_unhealthy(facts: &Facts, settings: &Settings) -> bool {
    let is_unhealthy = readiness::unhealthy_hold(facts, settings).is_some();
    facts.running().is_some() && (is_unhealthy || health(facts, settings).is_some())
}

/// Whether a reason persists until a person changes an object or a disk. Ichor keeps retrying (record 0060), so the machine is not `Stalled`.
pub fn needs_edit(why: &str) -> bool {
    matches!(
        why,
        reason::CONTROL_PLANE_OVER_CAP | reason::RENDER_FAILED | reason::INSTALL_DISK_REFUSED
    )
}

fn approval(facts: &Facts, _: &Settings) -> Option<Hold> {
    match facts.machine.spec.approval {
        Approval::Approved => None,
        Approval::Pending => Some(pending(&facts.machine, facts.others.suggestion())),
        Approval::Rejected => {
            let text = "the machine was rejected";
            Some(Hold::person(reason::REJECTED, text))
        }
    }
}

/// Returns the hold for a pending machine.
pub(super) fn pending(machine: &TalosMachine, suggestion: Suggestion) -> Hold {
    const APPROVE: &str = "Approve it as controlplane or worker";
    let advice = match machine.spec.role {
        Some(_) => APPROVE.to_owned(),
        None => suggestion.explain(APPROVE),
    };
    let text = format!(
        "the machine is waiting for approval. {advice}: {}",
        approve(machine, suggestion)
    );
    Hold::person(reason::AWAITING_APPROVAL, text)
}

/// Two approvals at the same moment may both pass admission [unique-approved-machines].
fn unique(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let machine = &facts.machine;
    let mut others = facts.others.rivals.iter();
    let (other, shared) = others.find_map(|other| {
        let shared = rivals::shared(machine, other)?;
        precedes(other, machine).then_some((other, shared))
    })?;
    let text = format!(
        "TalosMachine {} is also approved and has the same {shared}, so Ichor sends nothing to this machine. Correct or delete one of them",
        other.name_any()
    );
    Some(Hold::person(reason::CONFLICT, text).with_recheck(settings.probe))
}

/// `ClusterNotFound` and `SecretsBundleUnavailable`: "TalosCluster created later", "Secret created or synced later" (record 0060).
fn cluster(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let failure = facts.cluster.as_ref().err()?;
    let reason = match failure.cause {
        Cause::ClusterNotFound => reason::CLUSTER_NOT_FOUND,
        _ => reason::SECRETS_BUNDLE_UNAVAILABLE,
    };
    Some(Hold::time(reason, &failure.message, settings.recheck))
}

/// The TalosCluster of a cluster that Ichor only watches may be incomplete, and a machine with such a configuration could harm the cluster.
fn existing_cluster(facts: &Facts, settings: &Settings) -> Option<Hold> {
    facts.waiting()?;
    let cluster = facts.cluster.as_ref().ok()?;
    let text = format!(
        "Ichor did not create cluster {}, so it does not configure its machines. Let it manage them with ichor adopt, or configure this machine \
         with talosctl apply-config",
        cluster.name_any()
    );
    let hold = Hold::person(reason::EXISTING_CLUSTER, text).with_recheck(settings.probe);
    (!configures_machines(cluster)).then_some(hold)
}

/// Admission checks this if it knows the cluster [declare-in-any-order].
fn contract(facts: &Facts, _: &Settings) -> Option<Hold> {
    let cluster = facts.cluster.as_ref().ok()?;
    let (booted, contract) = too_old(&facts.waiting()?.talos_version, &cluster.spec)?;
    let text = format!(
        "the machine was booted with Talos {booted}, which does not support contract {contract} of its cluster; boot a newer image"
    );
    Some(Hold::person(reason::UNSUPPORTED_TALOS_VERSION, text))
}

/// Both the booted Talos and the one that its installer may write must read the CA [cas-fit-talos].
fn authority(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let seen = facts.waiting()?;
    if !authorities::has_post_quantum_ca(facts.cluster.as_ref().ok()?) {
        return None;
    }
    let text = match authorities::post_quantum_problem(&seen.talos_version) {
        Some(why) => format!("{why}; boot a newer image"),
        None => authorities::installer_problem(facts.rendered()?, &seen.hardware)?,
    };
    Some(Hold::person(reason::UNSUPPORTED_TALOS_VERSION, text).with_recheck(settings.probe))
}

/// Talos rejects a configuration with a version of Kubernetes that it does not support.
fn kubernetes(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let booted = Minor::of(&facts.waiting()?.talos_version)?;
    let version = facts.kubernetes_version(facts.cluster.as_ref().ok()?);
    let version = Minor::of(version.ok()?)?;
    let text = format!(
        "the machine was booted with Talos {booted}, which does not support Kubernetes {version} of its cluster; boot another version of Talos"
    );
    let hold = Hold::person(reason::UNSUPPORTED_TALOS_VERSION, text);
    (!booted.runs(version)).then(|| hold.with_recheck(settings.probe))
}

/// `ControlPlaneOverCap`: an extra control plane may join only to replace another one.
fn control_planes(facts: &Facts, settings: &Settings) -> Option<Hold> {
    facts.waiting()?;
    if !facts.machine.is_control_plane() || facts.requests.replaces {
        return None;
    }
    let limit = max_control_planes(facts.cluster.as_ref().ok()?);
    let others = facts.others.control_planes.iter();
    let before = others.filter(|other| precedes(other, &facts.machine));
    if before.count() < limit {
        return None;
    }
    let text = format!(
        "the cluster already has {limit} other control planes, which is the maximum (spec.controlPlane.max of its TalosCluster). This machine joins when one of them is removed"
    );
    let hold = Hold::time(reason::CONTROL_PLANE_OVER_CAP, text, settings.probe);
    Some(hold)
}

/// `BundleDiffers`: a new machine must get the keys that its cluster uses [keys-never-change].
fn keys(facts: &Facts, settings: &Settings) -> Option<Hold> {
    facts.waiting()?;
    let cluster = facts.cluster.as_ref().ok().filter(|it| !is_switching(it))?;
    let text = format!(
        "Secret {} has other keys than the control planes of the cluster. Store the bundle that they use ({COMPLETE_BUNDLE})",
        cluster.spec.secrets_bundle_ref.name
    );
    let hold = Hold::person(reason::BUNDLE_DIFFERS, text).with_recheck(settings.recheck);
    let others = facts.others.control_planes.iter().map(|other| &***other);
    keys_differ(facts.objects.keys.as_deref(), others).then_some(hold)
}

/// `BundleDiffers`: a new control plane must read the Secrets and accept the tokens of each one that responds [keys-never-change].
fn encryption(facts: &Facts, settings: &Settings) -> Option<Hold> {
    if facts.waiting().is_none() || !facts.machine.is_control_plane() {
        return None;
    }
    let first = Config::parse(facts.rendered()?.text()).ok()?;
    let mut responding = facts
        .others
        .control_planes
        .iter()
        .filter(|other| other.is_approved() && !is_silent(other));
    let (other, lacks) =
        responding.find_map(|other| Some((other, lacking(&first, reported(other)?)?)))?;
    let text = format!(
        "Secret {} lacks what {} runs: {lacks}. Store a complete bundle ({COMPLETE_BUNDLE})",
        facts.cluster.as_ref().ok()?.spec.secrets_bundle_ref.name,
        other.label()
    );
    Some(Hold::person(reason::BUNDLE_DIFFERS, text).with_recheck(settings.recheck))
}

/// `ChangePending`: half of a commit may not render, so this comes before `RenderFailed`.
fn unjudged_commit(facts: &Facts, _: &Settings) -> Option<Hold> {
    facts.waiting()?;
    match facts.objects.first {
        FirstRender::Failed(_) | FirstRender::Rendered(_) => {
            commit::early_pending_edits_hold(facts)
        }
        FirstRender::NotNeeded | FirstRender::AwaitsVersion => None,
    }
}

/// `RenderFailed`: "patch, cluster or registry Secret edited" (record 0060).
fn configuration(facts: &Facts, settings: &Settings) -> Option<Hold> {
    facts.waiting()?;
    let FirstRender::Failed(why) = &facts.objects.first else {
        return None;
    };
    Some(Hold::time(reason::RENDER_FAILED, why, settings.recheck))
}

/// `CurrentConfigUnavailable` and `TalosConnectFailed`: "node down or booting", "node API not up yet" (record 0060).
fn connection(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let Reading::Failed(failure) = &facts.reading else {
        return None;
    };
    let text = &failure.message;
    let reason = match failure.cause {
        Cause::LocalAddress => {
            return Some(Hold::person(reason::TALOS_CLIENT_NOT_CONFIGURED, text));
        }
        Cause::Unreachable | Cause::NotReady
            if is_joining(&facts.machine, facts.now, settings.overdue) =>
        {
            let text = "the machine has received its configuration, and is installing Talos. If this takes more than some minutes, check its console";
            return Some(Hold::time(reason::INSTALLING, text, settings.watch));
        }
        Cause::Unreachable | Cause::NotReady if is_rebooting(facts, settings) => {
            let text = "the machine is rebooting to use its new configuration";
            return Some(Hold::time(reason::REBOOTING, text, settings.watch));
        }
        Cause::Unreachable
            if let Some(text) = installation::silent_machine_advice(facts, settings) =>
        {
            let reason = reason::CURRENT_CONFIG_UNAVAILABLE;
            return Some(Hold::time(reason, text, settings.recheck));
        }
        Cause::BundleUnavailable => reason::SECRETS_BUNDLE_UNAVAILABLE,
        Cause::WrongCa | Cause::Rejected => reason::TALOS_CONNECT_FAILED,
        _ => reason::CURRENT_CONFIG_UNAVAILABLE,
    };
    Some(Hold::time(reason, text, settings.recheck))
}

/// Another machine may have taken over the address [match-whole-identity].
fn identity(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let seen = facts.identity()?;
    let (reason, text) = match compare(&facts.machine.spec.identity, seen) {
        IdentityMatch::Same => return None,
        IdentityMatch::Conflict => (
            reason::CONFLICT,
            "the machine at this address has the same UUID, but a different serial number or different MAC addresses. If parts were replaced, \
             abandon and delete the TalosMachine, and discovery will create a new one",
        ),
        IdentityMatch::Different if has_new_uuid(&facts.machine, seen) => (
            reason::IDENTITY_MISMATCH,
            "the machine at this address has the same serial number and a MAC address in common, but its UUID has changed. If it is the same \
             machine, abandon and delete the TalosMachine, and discovery will create a new one",
        ),
        IdentityMatch::Different => (
            reason::IDENTITY_MISMATCH,
            "another machine responds at this address. Correct spec.endpoint if this machine has moved. If it was rebuilt or is gone, remove it (docs/guides/reboot-or-remove.md)",
        ),
    };
    let advice = facts
        .running()
        .and_then(|_| describe_new_hardware(&facts.machine, seen));
    let text = advice.unwrap_or_else(|| text.to_owned());
    Some(Hold::person(reason, text).with_recheck(settings.probe))
}

/// `MaintenanceCertificateChanged`: the configuration contains keys, and anybody can pretend to be this machine
/// [pin-maintenance-certificate].
fn certificate(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let machine = &facts.machine;
    let seen = &facts.waiting()?.fingerprint;
    if machine.spec.maintenance_fingerprint.as_ref() == Some(seen) {
        return None;
    }
    let cause = installation::back_in_maintenance_advice(facts).unwrap_or(
        "the machine is in maintenance mode with a certificate that is not approved. Talos issues a new one at each boot, and when the \
         machine gets another address or host name",
    );
    let text = format!(
        "{cause}. Compare the fingerprint with the last line \"server certificate issued\" on its console, and \
         approve it: {}",
        approve(&facts.machine, facts.others.suggestion())
    );
    let hold = Hold::person(reason::MAINTENANCE_CERTIFICATE_CHANGED, text);
    Some(hold.with_recheck(settings.probe))
}

/// A configuration is sent at most once per boot [at-most-once]. A machine that accepted it leaves maintenance mode.
fn once_per_boot(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let (machine, seen) = (&facts.machine, facts.waiting()?);
    let status = machine.status.as_ref()?;
    if status.applied_hash.is_none() || !seen.is_boot(status.boot_id.as_deref()) {
        return None;
    }
    if facts.ages.applied < settings.observe {
        let text = "Ichor sends the configuration only once, and is waiting for the machine to leave maintenance mode";
        return Some(Hold::time(reason::INSTALLING, text, settings.watch));
    }
    let text = format!(
        "the machine is still in maintenance mode. Its configuration may not have arrived, and Ichor sends it only once per boot. Restart the \
         machine, and approve its new certificate: {}",
        approve(&facts.machine, facts.others.suggestion())
    );
    let hold = Hold::person(reason::RECORDED_NOT_OBSERVED, text);
    Some(hold.with_recheck(settings.recheck))
}

/// `OperationInProgress`: nothing is sent while a request acts on the machine [one-actor-per-machine].
fn one_actor(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let request = facts.requests.actor.as_ref()?;
    // An etcd that keeps exiting is absent, too. The reboot of that member may await its repair.
    let may_need_repair =
        facts.requests.is_reboot && has_joined(&facts.machine) && etcd(facts, settings).is_some();
    let needs_bootstrap = !may_need_repair
        && facts
            .running()
            .is_some_and(|seen| seen.health.etcd == Etcd::Absent);
    let text = format!("{request} is in progress on the machine");
    (facts.waiting().is_some() || needs_bootstrap)
        .then(|| Hold::time(reason::OPERATION_IN_PROGRESS, text, settings.recheck))
}

/// Talos overwrites the disk [one-certain-disk].
fn disk(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let seen = facts.waiting()?;
    let install = facts.machine.spec.install.as_ref()?;
    let why = disks::select(install, &seen.disks).err()?;
    Some(Hold::time(
        reason::INSTALL_DISK_REFUSED,
        why,
        settings.recheck,
    ))
}

/// `ClusterTransitioning`: etcd accepts one new member at a time. Workers wait for trustd on a control plane, which signs their certificates.
fn turn(facts: &Facts, settings: &Settings) -> Option<Hold> {
    facts.waiting()?;
    let others = &facts.others.control_planes;
    if !facts.machine.is_control_plane() {
        let waits = !others.iter().any(|other| is_running(other));
        let text = "no approved control plane of the cluster is running yet";
        return waits.then(|| Hold::time(reason::AWAITING_CONTROL_PLANE, text, settings.recheck));
    }
    let joins = |other: &&Stored| is_joining(other, facts.now, settings.overdue);
    // After a failed installation, the others still wait for this machine, so it must not wait for them.
    let has_turn = is_joining(&facts.machine, facts.now, settings.overdue);
    let is_before =
        |other: &&Stored| !has_turn && is_next(other) && precedes(other, &facts.machine);
    let first = others.iter().find(joins);
    let first = first.or_else(|| others.iter().find(is_before))?;
    let text = format!(
        "{} must join the cluster first, because etcd accepts one new member at a time",
        first.label()
    );
    Some(Hold::time(
        reason::CLUSTER_TRANSITIONING,
        text,
        settings.recheck,
    ))
}

/// The machine gets the Kubernetes version of the control planes, which is not known yet after a restore.
fn version(facts: &Facts, settings: &Settings) -> Option<Hold> {
    facts.waiting()?;
    let version = facts.kubernetes_version(facts.cluster.as_ref().ok()?);
    let why = version.err()?;
    Some(Hold::time(
        reason::CLUSTER_TRANSITIONING,
        why,
        settings.watch,
    ))
}

/// The machine gets no configuration while it is paused.
fn pause(facts: &Facts, settings: &Settings) -> Option<Hold> {
    facts.waiting()?;
    let text = format!(
        "{}, so Ichor does not configure the machine",
        facts.paused()?
    );
    let hold = Hold::person(reason::PAUSED, text).with_recheck(settings.probe);
    Some(hold)
}

fn etcd(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let hold = match facts.running()?.health.etcd {
        Etcd::NotRead | Etcd::Starting | Etcd::Member => return None,
        Etcd::Learner => return control_plane(facts, settings),
        Etcd::Absent => {
            let cluster = facts.cluster.as_ref().ok()?;
            with_dead_members(bootstrap::wait(facts, cluster, settings)?, facts, cluster)
        }
        Etcd::Stopped | Etcd::Unhealthy => control_plane(facts, settings)?,
    };
    Some(hold)
}

/// Names the dead members that keep a new control plane out of etcd [report-dead-members]. The hold
/// keeps its interval, because nothing wakes the machine when a person removes the member.
fn with_dead_members(hold: Hold, facts: &Facts, cluster: &TalosCluster) -> Hold {
    if hold.reason != reason::JOINING {
        return hold;
    }
    let reported_name = facts.running().and_then(|seen| seen.node_name.clone());
    let name = reported_name.or_else(|| node_of(&facts.machine));
    let obstacle = dead_members::of(cluster)
        .and_then(|dead| dead_members::obstacle_to(dead, &facts.machine, name.as_deref(), cluster));
    match obstacle {
        Some(obstacle) => Hold {
            message: obstacle.text,
            needs_person: obstacle.is_certain,
            ..hold
        },
        None => hold,
    }
}

/// Promoting a learner may take minutes, so the delay is not a failure.
fn control_plane(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let health = &facts.running()?.health;
    // It starts after the Bootstrap.
    let outage = health.outage().filter(|_| health.etcd != Etcd::Absent);
    // For a machine that has joined, this is only a failed health check, so others do not wait for a silent kubelet.
    let is_new = !has_joined(&facts.machine);
    let is_unseen = is_new && health.is_api_server_unseen();
    let mut text = outage.or_else(|| is_unseen.then(|| API_SERVER_UNSEEN.to_owned()))?;
    let is_down = health.api_server == ApiServer::NotReady && !health.has_answered();
    if is_unseen || ((is_new || facts.trial == Trial::Failed) && is_down) {
        text = format!("{text}. {API_SERVER_LOG}");
    }
    let reason = etcd_reason(&facts.machine);
    Some(Hold::time(reason, text, polling_interval(facts, settings)))
}

fn stage(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let seen = facts.running()?;
    let stage = seen.stage.as_deref().unwrap_or("unknown");
    let text = match seen.health.etcd {
        // It starts after the Bootstrap.
        Etcd::Absent => return None,
        Etcd::Starting => format!("the machine's services are starting (stage {stage})"),
        _ if stage == "running" => return None,
        _ => format!("the machine is at stage {stage}"),
    };
    let reason = match stage {
        "installing" => reason::INSTALLING,
        _ => reason::NOT_RUNNING,
    };
    Some(Hold::time(reason, text, polling_interval(facts, settings)))
}

/// During a reboot, the machine is expected to be unready.
fn failed_trial(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let problem = facts.running().and_then(|seen| seen.health.problem());
    let problem = problem.map_or_default(|it| format!(": {it}"));
    let has_defect = facts
        .running()
        .is_some_and(|seen| seen.health.defect.is_some());
    let text = if has_defect {
        format!("the machine runs, but its last change has failed{problem}")
    } else {
        format!("the machine is not ready, although it was ready before its last change{problem}")
    };
    let hold = Hold::time(reason::NOT_RUNNING, text, polling_interval(facts, settings));
    (facts.trial == Trial::Failed && !is_rebooting(facts, settings)).then_some(hold)
}
