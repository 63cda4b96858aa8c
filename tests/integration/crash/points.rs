//! The points of the matrix: every write and every call of a recorded run, combined with every kind of interruption.

use crate::crash::calls::{self, INSTALL, UPLOAD, changes_machine, plain};
use crate::crash::cancelled::CANCELLED;
use anyhow::{Context, Result, ensure};
use ichor_crds::OperationKind;
use ichor_crds::conditions::READY;
use ichor_ground::interceptor::Interceptor;
use ichor_ground::proxy::Seen;
use sha2::{Digest as _, Sha256};
use std::fmt;

/// On average, the sample contains one of this many points.
const SAMPLE: u32 = 307;

/// The field in which an operation asks for the pending change of a machine.
const DELIVERY_REQUEST: &str = "deliveryRequest";

/// What the controller does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// It reclaims an orphaned worker.
    Worker,
    /// It reclaims an orphaned control plane, under the disruption lock.
    ControlPlane,
    /// It reclaims an orphaned worker that rejects the first reset as busy. The record is removed and written again
    /// [keep-uncertain-records].
    Busy,
    /// It discovers a machine in maintenance mode.
    Discovery,
    /// It makes an approved machine the first control plane of a new cluster.
    FirstControlPlane,
    /// It adds an approved machine to a cluster with one control plane.
    SecondControlPlane,
    /// It corrects the configuration of a control plane that somebody has changed by hand.
    Drift,
    /// Its reboot policy starts an operation, which has a pending patch staged on a control plane, and reboots it.
    Reboot,
    /// It stages a patch for a reboot that a person then cancels. It withdraws the patch, and reboots both machines into it.
    CancelledReboot,
    /// It tries a firewall rule on a control plane, and confirms it.
    Try,
    /// It carries out an operation of this kind: on a whole cluster, on a worker, or on a control plane. A worker rejects the first `Reboot`,
    /// so a person requests a retry.
    Operation(OperationKind),
    /// It upgrades a version of Talos that installs and reboots in one call.
    OlderUpgrade,
    /// It removes a control plane whose etcd does not answer, so another one removes the member.
    SilentMember,
    /// It shuts a cluster down with a deadline, while one worker installs an upgrade, and another one hangs and has a Pod whose budget is closed.
    Deadline,
    /// It rotates the CA of etcd on three control planes.
    EtcdCa,
}

/// Where the process is interrupted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Site {
    /// At a write to the API server.
    Write {
        /// Number of the write, from zero.
        step: usize,
        /// Description of the write.
        label: String,
        /// Number of earlier writes with the same description.
        earlier: usize,
        /// Whether the next leader has to continue from this write: it stores or removes the record of a call, removes the request for a retry,
        /// or creates a machine.
        records: bool,
    },
    /// At a call to a node.
    Call {
        /// The node, such as `orphan-1`.
        node: String,
        /// Number of the call to this node, from zero. If it changes the machine, only the calls of its method that are no dry
        /// runs are counted, because its position among the others may vary.
        number: usize,
        /// Method of the call, as in [`describe`](crate::crash::work::describe).
        method: String,
    },
}

/// A kind of interruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interruption {
    /// Killed before the request is processed.
    KillBefore,
    /// Killed after the request is processed.
    KillAfter,
    /// Stopped until another replica has the lease, then continued. The request is processed last.
    StopBefore,
    /// The same, but the request is processed first.
    StopAfter,
}

const ALL: [Interruption; 4] = [
    Interruption::KillBefore,
    Interruption::KillAfter,
    Interruption::StopBefore,
    Interruption::StopAfter,
];

/// A point of the matrix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Point {
    /// The scenario.
    pub scenario: Scenario,
    /// The location.
    pub site: Site,
    /// The interruption.
    pub interruption: Interruption,
}

impl Point {
    /// Returns whether the point is around a record or a call that changes a machine. These points always run. For scenarios other than
    /// `Worker`, only the points that differ from it are important.
    pub fn is_important(&self) -> bool {
        use Interruption::{KillAfter, KillBefore, StopAfter, StopBefore};
        let (records, calls): (&[Interruption], &[Interruption]) = match self.scenario {
            Scenario::Worker => (&ALL, &ALL),
            Scenario::ControlPlane => (&[], &[KillAfter, StopAfter]),
            Scenario::Busy => (&[KillBefore, StopBefore], &[]),
            Scenario::Discovery
            | Scenario::Operation(
                OperationKind::Shutdown | OperationKind::Reset | OperationKind::PowerOff,
            ) => (&[KillAfter], &[]),
            Scenario::FirstControlPlane => (&[KillAfter, StopAfter], &[KillAfter, StopBefore]),
            Scenario::SecondControlPlane
            | Scenario::Reboot
            | Scenario::Operation(OperationKind::Remove) => (&[], &[KillAfter]),
            Scenario::Drift => (&[], &[StopBefore]),
            Scenario::CancelledReboot | Scenario::EtcdCa => (&[], &[]),
            Scenario::Try => (&[KillAfter], &[KillAfter]),
            Scenario::Operation(OperationKind::Reboot) => (&[StopBefore], &[]),
            Scenario::Operation(_)
            | Scenario::OlderUpgrade
            | Scenario::SilentMember
            | Scenario::Deadline => {
                return self.interruption == KillAfter && self.is_at_main_call();
            }
        };
        let interruptions = match &self.site {
            Site::Write { records: true, .. } => records,
            Site::Call { method, .. } if changes_machine(method) => calls,
            _ => &[],
        };
        interruptions.contains(&self.interruption)
    }

    /// Returns whether the point is in the sample. Each run of a version of Ichor picks the same points, and the next version picks others.
    pub fn is_sampled(&self) -> bool {
        let Self {
            scenario,
            site,
            interruption,
        } = self;
        // The position of a write among all writes varies between runs, so it is left out.
        let label = match site {
            Site::Write { label, earlier, .. } => format!("{label} {earlier}"),
            Site::Call {
                node,
                number,
                method,
            } => format!("{node} {method} {number}"),
        };
        let version = env!("CARGO_PKG_VERSION");
        let hash = Sha256::digest(format!("{version} {scenario:?} {interruption:?} {label}"));
        u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]).is_multiple_of(SAMPLE)
    }

    /// Returns whether a call is kept from its machine while the leader changes.
    pub fn withholds_call(&self) -> bool {
        use Interruption::{KillBefore, StopBefore};
        matches!(self.site, Site::Call { .. })
            && [KillBefore, StopBefore].contains(&self.interruption)
    }

    fn is_at_main_call(&self) -> bool {
        let main = calls::recorded().find(|(scenario, _)| *scenario == self.scenario);
        let is_main = |method: &str| main.is_some_and(|(_, main)| main == method);
        matches!(&self.site, Site::Call { number: 0, method, .. } if is_main(method))
    }

    /// Returns whether every run has this point: it is at a call that changes a machine, or at the write that records one. The number of reads
    /// and of other writes varies.
    pub fn must_be_reached(&self) -> bool {
        match &self.site {
            Site::Call { method, .. } => changes_machine(method),
            Site::Write { records: true, .. } => true,
            Site::Write { label, earlier, .. } => {
                let state = label.rsplit(['(', ')']).nth(1);
                // The upgrade beside the shutdown has recorded its call before the run. Its next write may come after the run.
                let is_old_record = self.scenario == Scenario::Deadline && state == Some(INSTALL);
                *earlier == 0 && state.is_some_and(changes_machine) && !is_old_record
            }
        }
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scenario, interruption) = (self.scenario, self.interruption);
        match &self.site {
            Site::Write { step, label, .. } => {
                write!(f, "{scenario:?}, {interruption:?} write {step}, {label}")
            }
            Site::Call {
                node,
                number,
                method,
            } => write!(
                f,
                "{scenario:?}, {interruption:?} call {number} of {node}, {method}"
            ),
        }
    }
}

/// Describes the writes that matter for the matrix, in their order.
pub fn writes(interceptor: &Interceptor) -> Vec<String> {
    let writes = interceptor.writes();
    let steps = writes.iter().filter(|write| write.is_step());
    steps.map(describe).collect()
}

/// Describes a write by its request and the state that it stores: the phase of a reclaim or an operation, the progress of a Bootstrap, the state
/// of a staged change, the reason of the condition `Ready`, or the stage of an operation and the last request that is recorded in it.
pub fn describe(write: &Seen) -> String {
    let object = write.json();
    let status = &object["status"];
    let progress = ["completedAt", "acceptedAt", "recordedAt"].into_iter();
    let mut progress = progress.filter(|time| status["bootstrap"][time].is_string());
    let conditions = status["conditions"].as_array();
    let mut conditions = conditions.into_iter().flatten();
    let ready = conditions.find(|one| one["type"] == READY);
    let machines = || status["machines"].as_array().into_iter().flatten();
    // The API server refuses the record of the cancelled reboot, so the number of these writes varies.
    let recorded = machines()
        .rfind(|machine| machine["recordedAt"].is_string() && !write.path.contains(CANCELLED));
    let asks = machines().any(|machine| machine[DELIVERY_REQUEST].is_object());
    let tries = status["networkTry"].is_object().then_some("networkTry");
    let installs = status["installation"].is_object().then_some("installation");
    let staged = status["staged"]["state"].as_str();
    let rotation = &status["rotatedCAs"]["etcd"];
    let pass = rotation
        .is_object()
        .then(|| rotation["pass"].as_str().unwrap_or("rotated"));
    let state = pass.or(progress.next()).or(tries).or(installs).or(staged);
    let state = state.or(asks.then_some(DELIVERY_REQUEST));
    let state = state.or_else(|| ready?["reason"].as_str());
    let state = state.or_else(|| recorded?["recordedRequest"].as_str());
    let state = state.map(|state| format!(" ({state})"));
    let is_operation = write.path.contains("talosoperations");
    let place = status["stage"].as_str().filter(|_| is_operation);
    // Each control plane has its own record in each pass for the CA of etcd.
    let place = place.map(
        |name| match recorded.filter(|_| name.starts_with("etcd-")) {
            Some(machine) => format!(" at {name}, batch {}", machine["batch"]),
            None => format!(" at {name}"),
        },
    );
    [Some(write.label()), place, state]
        .into_iter()
        .flatten()
        .collect()
}

/// Returns the points of a recorded run.
pub fn of(
    scenario: Scenario,
    writes: &[String],
    calls: &[(String, Vec<String>)],
) -> Result<Vec<Point>> {
    // For a read, it makes no difference whether it is interrupted before or after the response.
    const FOR_READS: [Interruption; 2] = [Interruption::KillBefore, Interruption::StopBefore];
    let is_sent = |method: &str| {
        calls
            .iter()
            .flat_map(|node| &node.1)
            .any(|call| call == method)
    };
    for (_, method) in calls::recorded().filter(|row| row.0 == scenario) {
        let record = format!("({method})");
        ensure!(
            is_sent(method) && writes.iter().any(|write| write.ends_with(&record)),
            "{scenario:?} does not record and send {method}: {writes:#?}"
        );
    }
    let restores = scenario == Scenario::Operation(OperationKind::EtcdRestore);
    ensure!(!restores || is_sent(UPLOAD), "no snapshot was uploaded");
    let first = |text: &str, from: usize| {
        let mut rest = writes.iter().enumerate().skip(from);
        let found = rest.find(|(_, label)| label.contains(text));
        let found = found.map(|(step, _)| step);
        found.with_context(|| format!("{scenario:?}: no write {text} in {writes:#?}"))
    };
    // The request, the record of the stage, and the response.
    let delivery = || -> Result<Vec<usize>> {
        let states = ["(deliveryRequest)", "(Recorded)", "(Saved)"];
        states.into_iter().map(|state| first(state, 0)).collect()
    };
    let records = match scenario {
        Scenario::Worker | Scenario::ControlPlane => vec![first("(Resetting)", 0)?],
        Scenario::Busy => vec![first("(AwaitingConfirmation)", first("(Resetting)", 0)?)?],
        Scenario::Discovery => vec![first("POST talosmachines", 0)?],
        Scenario::FirstControlPlane => vec![first("(Installing)", 0)?, first("(recordedAt)", 0)?],
        Scenario::SecondControlPlane => vec![first("(Installing)", 0)?],
        Scenario::Drift | Scenario::SilentMember => Vec::new(),
        Scenario::OlderUpgrade => vec![first("(installation)", 0)?],
        Scenario::Reboot => {
            let others = vec![first("POST talosoperations", 0)?, first("(Reboot)", 0)?];
            [delivery()?, others].concat()
        }
        Scenario::CancelledReboot => {
            let withdrawal = first("(Withdrawing)", 0)?;
            let others = vec![withdrawal, first("(Recorded)", withdrawal)?];
            [delivery()?, others].concat()
        }
        Scenario::Deadline => vec![first("(ShutDown)", 0)?],
        Scenario::EtcdCa => {
            let passes = ["(Accept)", "(Issue)", "(Drop)", "(rotated)"].into_iter();
            passes.map(|pass| first(pass, 0)).collect::<Result<_>>()?
        }
        Scenario::Try => vec![first("(networkTry)", 0)?],
        Scenario::Operation(kind) => match kind {
            OperationKind::Reboot => vec![first("PATCH talosoperations", 0)?],
            OperationKind::Reset | OperationKind::Remove => vec![first("(Reset)", 0)?],
            // The machines of the last stage.
            OperationKind::Shutdown => vec![first("(ShutDown)", 0)?],
            OperationKind::PowerOff => vec![first("(Shutdown)", 0)?],
            OperationKind::TalosUpgrade => vec![first("(installation)", 0)?],
            // They have no other records than those of their calls.
            OperationKind::KubernetesUpgrade
            | OperationKind::CaRotation
            | OperationKind::EtcdRestore
            | OperationKind::EtcdDefragment
            | OperationKind::ReplaceControlPlane
            | OperationKind::ApplyManifests
            | OperationKind::CiliumUpgrade => Vec::new(),
        },
    };
    // Writes after the end of an operation are about the machine.
    let last = writes.iter().rposition(|it| it.contains("talosoperations"));
    let number = last.map_or(writes.len(), |last| last + 1);
    let steps = writes.iter().take(number).enumerate();
    let writes = steps.map(|(step, label)| Site::Write {
        step,
        label: label.clone(),
        earlier: writes[..step].iter().filter(|it| *it == label).count(),
        records: records.contains(&step),
    });
    // The calls are similar to those of `Worker` and `Reboot`. Only the writes differ.
    let known = [Scenario::Busy, Scenario::Operation(OperationKind::Reboot)];
    let calls = calls.iter().filter(|_| !known.contains(&scenario));
    // For an operation, an interruption at a read has the same effect as one before the next write.
    let is_operation = matches!(
        scenario,
        Scenario::Operation(_)
            | Scenario::OlderUpgrade
            | Scenario::SilentMember
            | Scenario::Deadline
            | Scenario::CancelledReboot
            | Scenario::EtcdCa
    );
    let calls = calls.flat_map(|(node, methods)| {
        let numbered = methods.iter().enumerate();
        let numbered = numbered.filter(move |(_, method)| !is_operation || changes_machine(method));
        numbered.map(move |(position, method)| {
            let same =
                |earlier: &&String| plain(earlier) == plain(method) && changes_machine(earlier);
            Site::Call {
                node: node.clone(),
                number: if changes_machine(method) {
                    methods[..position].iter().filter(same).count()
                } else {
                    position
                },
                method: method.clone(),
            }
        })
    });
    let point = |site: Site| {
        let reads = matches!(&site, Site::Call { method, .. } if !changes_machine(method));
        let interruptions = if reads { FOR_READS.as_slice() } else { &ALL };
        interruptions.iter().map(move |&interruption| Point {
            scenario,
            site: site.clone(),
            interruption,
        })
    };
    Ok(writes.chain(calls).flat_map(point).collect())
}
