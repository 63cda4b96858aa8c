//! Reconciles TalosMachines. A machine that a person has approved gets its first configuration, and joins its cluster. Then it is kept at what the
//! objects say: it gets changed configurations, at once or with its reboot.
//!
//! The reconciler is woken by a change of the spec of a TalosMachine, by what discovery has seen, and by changes of other objects that a machine
//! may wait for. Between two readings, [`readiness`] wakes it for a machine that has a fault. `ichor_core::machine_reconciler` has the order
//! of its steps. This module serves their reads ([`reader`]), and their writes and calls ([`writer`]).

mod args;
mod compare;
mod context;
mod metrics;
mod node;
mod process;
mod reader;
mod readiness;
mod report;
mod visit;
mod writer;

pub use args::MachineArgs as Args;
pub use metrics::MachineMetrics as Metrics;

use crate::controller::services::Services;
use crate::kit::status::Reported;
use crate::kit::{Key, Kind, Manager, Next, Reconciler, Store, spec_changed};
use context::Context;
use ichor_core::Notice;
use ichor_core::cluster::access::is_approved_control_plane;
use ichor_core::last_change::ChangeState;
use ichor_core::machine_reconciler::{self, SharedMemory, cluster_of, uid};
use ichor_core::machines::change::claims::affects_claim;
use ichor_core::machines::patches::secret_version;
use ichor_core::machines::{Stored, affects_others, is_waiting, notices};
use ichor_core::operations::acting::{affects_deliveries, awaited_deliveries};
use ichor_core::operations::reboot_policy::is_policy_reboot;
use ichor_core::operations::{Holds, Request};
use ichor_core::operations::{is_over, last_returned, machines_of, worked_on};
use ichor_crds::conditions::READY;
use ichor_crds::{
    ALLOW_UNKNOWN, LocalReference, MachineRole, RETRY, TalosCluster, TalosConfigPatch,
    TalosMachine, TalosMachineStatus, TalosOperation, TalosStorage,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;
use std::sync::Arc;
use tracing::Instrument as _;

/// Name of the controller in metrics.
pub const NAME: &str = TalosMachine::NAME;

/// Adds the reconciler.
pub fn add(args: &Args, metrics: &Metrics, manager: &mut Manager, services: &Arc<Services>) {
    let context = Arc::new(Context::new(args, manager, services));
    services.locks.register::<TalosMachine>(
        &manager.client,
        &manager.namespace,
        context.settings.overdue,
    );
    let machines = context.machines.clone();
    manager.metrics.on_scrape({
        let (metrics, machines) = (metrics.clone(), machines.clone());
        move || metrics.count(&machines)
    });
    let waker = manager.add(
        Arc::new(Machines(Arc::clone(&context))),
        args.machine_concurrency,
    );
    let next = waker.clone();
    context
        .wake
        .get_or_init(|| Box::new(move |name| next.wake(name)));
    let interval = args.machine_readiness_interval;
    if !interval.is_zero() {
        let check = readiness::run(Arc::clone(&context), interval, manager.stop());
        manager.spawn("readiness of machines", check);
    }
    let machines = Audience {
        machines,
        memory: Arc::clone(&context.memory),
    };
    let has_new_verdict =
        |before: &TalosMachine, now: &TalosMachine| ChangeState::of(before) != ChangeState::of(now);
    let all = machines.clone();
    manager.wake_on::<TalosMachine>(&waker, has_new_verdict, move |machine| {
        let cluster = machine.spec.cluster_ref.as_ref();
        let judged = cluster.filter(|_| ChangeState::of(machine).is_judged());
        judged.map_or_default(|cluster| waiting(&all, cluster))
    });
    let all = machines.clone();
    manager.wake_on::<TalosMachine>(&waker, affects_others, move |machine| {
        let cluster = machine.spec.cluster_ref.as_ref();
        let is_control_plane = machine.spec.role == Some(MachineRole::ControlPlane);
        let mut names = match cluster.filter(|_| is_control_plane) {
            Some(cluster) => waiting(&all, cluster),
            None => Vec::new(),
        };
        names.retain(|name| *name != machine.name_any());
        names
    });
    // A reboot skips a machine whose change is blocked, so its status must follow the claim at once.
    let all = machines.machines.clone();
    manager.wake_on::<TalosMachine>(&waker, affects_claim, move |machine| {
        let blocked = all.find(&Key::Blocked(cluster_of(machine).to_owned()));
        blocked.iter().map(|other| other.name_any()).collect()
    });
    manager.wake_on::<TalosOperation>(&waker, affects_deliveries, awaited_deliveries);
    // The message of a pending machine suggests a role, which depends on the control planes.
    let all = machines.clone();
    manager.wake_on::<TalosMachine>(&waker, spec_changed, move |machine| {
        match &machine.spec.cluster_ref {
            Some(cluster) if is_approved_control_plane(machine) => pending(&all, cluster),
            Some(_) | None => Vec::new(),
        }
    });
    let all = machines.clone();
    manager.wake_on::<TalosCluster>(&waker, cluster_changed, move |cluster| {
        of_cluster(&all, &LocalReference::new(cluster.name_any()))
    });
    // A machine does not change while an operation acts on it.
    let has_ended = |before: &TalosOperation, now: &TalosOperation| is_over(before) != is_over(now);
    let all = machines.clone();
    manager.wake_on::<TalosOperation>(&waker, has_ended, move |operation| {
        match Request::of(&operation.spec).kind().holds {
            Holds::Cluster => of_cluster(&all, &operation.spec.cluster_ref),
            Holds::OwnMachines | Holds::RestoredCluster => machines_of(operation),
        }
    });
    let has_new_return =
        |before: &TalosOperation, now: &TalosOperation| last_returned(before) != last_returned(now);
    manager.wake_on::<TalosOperation>(&waker, has_new_return, last_returned);
    // The machine that the reboot policy works on repeats its progress.
    let has_advanced = |before: &TalosOperation, now: &TalosOperation| {
        is_policy_reboot(now) && before.status != now.status
    };
    manager.wake_on::<TalosOperation>(&waker, has_advanced, |operation| {
        worked_on(operation)
            .filter(|_| is_policy_reboot(operation))
            .unwrap_or_default()
    });
    let all = machines.clone();
    manager.wake_on::<TalosConfigPatch>(&waker, patch_changed, move |patch| {
        of_cluster(&all, &patch.spec.cluster_ref)
    });
    manager.wake_on::<TalosStorage>(&waker, spec_changed, move |storage| {
        of_cluster(&machines, &storage.spec.cluster_ref)
    });
}

/// Finds the machines that an event concerns.
#[derive(Clone)]
struct Audience {
    machines: Store<TalosMachine>,
    memory: Arc<SharedMemory>,
}

impl Audience {
    /// Begins a new epoch, because the last decisions of these machines are outdated.
    fn after_event(&self, cluster: &LocalReference) -> Vec<Stored> {
        self.memory.begin_epoch();
        self.machines.find(&Key::Cluster(cluster.name.clone()))
    }
}

/// Returns the names of the machines of a cluster.
fn of_cluster(machines: &Audience, cluster: &LocalReference) -> Vec<String> {
    let all = machines.after_event(cluster);
    all.iter().map(|machine| machine.name_any()).collect()
}

/// Returns the names of the machines of a cluster that may wait for another object.
fn waiting(machines: &Audience, cluster: &LocalReference) -> Vec<String> {
    let all = machines.after_event(cluster);
    let all = all.iter().filter(|machine| is_waiting(machine));
    all.map(|machine| machine.name_any()).collect()
}

/// Returns the names of the machines of a cluster that wait for an approval.
fn pending(machines: &Audience, cluster: &LocalReference) -> Vec<String> {
    let all = machines.after_event(cluster);
    all.iter()
        .filter(|machine| machine.spec.approval == ichor_crds::Approval::Pending)
        .map(|machine| machine.name_any())
        .collect()
}

/// Whether the spec of a patch, its Secret, or the unknown settings that it may have changed.
fn patch_changed(before: &TalosConfigPatch, now: &TalosConfigPatch) -> bool {
    spec_changed(before, now)
        || secret_version(before) != secret_version(now)
        || before.annotations().get(ALLOW_UNKNOWN) != now.annotations().get(ALLOW_UNKNOWN)
}

/// Whether the spec of a cluster changed, its secrets became usable or unusable, or a person has requested another Bootstrap.
fn cluster_changed(before: &TalosCluster, now: &TalosCluster) -> bool {
    let retry = |cluster: &TalosCluster| cluster.annotations().get(RETRY).cloned();
    spec_changed(before, now) || readiness_changed(before, now) || retry(before) != retry(now)
}

/// Whether the secrets of a cluster became usable or unusable. Secrets are not watched, and the cluster reports them.
fn readiness_changed(before: &TalosCluster, now: &TalosCluster) -> bool {
    let ready = |cluster: &TalosCluster| {
        let conditions = cluster.status.iter().flat_map(|status| &status.conditions);
        let mut ready = conditions.filter(|one| one.type_ == READY);
        ready.next().map(|one| one.status.clone())
    };
    ready(before) != ready(now)
}

struct Machines(Arc<Context>);

impl Reconciler for Machines {
    type Kind = TalosMachine;

    /// Discovery writes where it found the machine. The labels decide which patches apply.
    fn wakes_on(before: &TalosMachine, now: &TalosMachine) -> bool {
        let has_moved = before.dial_endpoint() != now.dial_endpoint();
        spec_changed(before, now) || has_moved || before.labels() != now.labels()
    }

    async fn reconcile(&self, name: &str) -> anyhow::Result<Next> {
        let context = &*self.0;
        let stored = context.machines.get(name);
        let Some(machine) = stored.filter(|machine| machine.is_complete()) else {
            // It was deleted, or cannot be decoded.
            return Ok(Next::OnEvent);
        };
        if machine.status.is_none() && context.services.registrations.is_recent(name) {
            return Ok(Next::After(context.settings.watch));
        }
        let request_id = machine.request_id();
        let span = tracing::info_span!("machine", request_id, machine = name);
        machine_reconciler::reconcile(context, &machine)
            .instrument(span)
            .await
    }

    async fn deleted(&self, machine: &TalosMachine) {
        let context = &*self.0;
        machine_reconciler::forget(context, machine);
        context.services.verified.forget(uid(machine));
        context.services.lossless.forget(uid(machine));
        node::uncordon_deleted(context, machine).await;
    }
}

impl Reported for TalosMachine {
    fn conditions(status: &mut TalosMachineStatus) -> &mut Vec<Condition> {
        &mut status.conditions
    }

    fn notices(old: Option<&TalosMachineStatus>, new: &Self) -> Vec<Notice> {
        let new = new.status.as_ref();
        new.map_or_default(|new| notices(old, new))
    }
}
