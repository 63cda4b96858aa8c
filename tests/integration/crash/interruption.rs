//! Interrupts the leader at a point while it works.

use crate::crash::calls::{INSTALL, UPLOAD, changes_machine, plain};
use crate::crash::points::{Interruption, Point, Scenario, Site, describe};
use crate::crash::work::{End, Work};
use anyhow::{Result, bail};
use ichor_ground::interceptor::{Breakpoint, Interceptor};
use ichor_ground::{Replica, Replicas, eventually, proxy::When};
use ichor_simulator::{Action, Fault, NodeHandle, Stage};
use std::time::Duration;
use tokio::sync::Notify;

/// The result of a run.
pub struct Outcome {
    /// The new leader.
    pub leader: Replica,
    /// Whether the leader was interrupted at the point.
    pub reached: bool,
    /// How the run ended.
    pub end: End,
}

/// Where the leader was interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hit {
    /// At the point.
    AtPoint,
    /// The leader ended unexpectedly. The run continues with a new leader.
    Elsewhere,
    /// Not at all, because this run had fewer steps.
    Missed,
}

/// Runs the work and interrupts the leader at `point`.
pub async fn run(
    replicas: &Replicas,
    work: &dyn Work,
    leader: Replica,
    point: &Point,
) -> Result<Outcome> {
    let standby = match point.interruption {
        Interruption::StopBefore | Interruption::StopAfter => Some(replicas.replica().await?),
        Interruption::KillBefore | Interruption::KillAfter => None,
    };
    let trigger = Trigger::arm(work, &leader, point)?;
    let over = Notify::new();
    let working = async {
        let ended = work.run().await;
        over.notify_one();
        ended
    };
    let interrupting = async {
        let (mut leader, hit) = interrupt(replicas, &trigger, leader, standby, &over).await?;
        // On a busy machine, a replica may lose its lease and end. Like a Deployment, the test starts a new one.
        if hit == Hit::Missed {
            return anyhow::Ok((leader, hit));
        }
        loop {
            let ended = tokio::select! {
                ended = leader.controller.wait_without_timeout() => ended,
                () = over.notified() => return Ok((leader, hit)),
            };
            ended?;
            leader = replicas.replica().await?;
        }
    };
    let (interrupted, ended) = tokio::join!(interrupting, working);
    let (leader, hit) = interrupted?;
    let end = ended.map_err(|error| leader.controller.explain(&error))?;
    Ok(Outcome {
        leader,
        reached: hit == Hit::AtPoint,
        end,
    })
}

/// Waits for the end of `work`. If the leader ends because it lost its lease on a busy machine, a new one is started, as by a Deployment.
pub async fn with_leader<T>(
    replicas: &Replicas,
    mut leader: Replica,
    work: impl Future<Output = Result<T>>,
) -> Result<(Replica, T)> {
    let mut work = std::pin::pin!(work);
    loop {
        let ended = tokio::select! {
            result = &mut work => {
                let value = result.map_err(|error| leader.controller.explain(&error))?;
                return Ok((leader, value));
            }
            ended = leader.controller.wait_without_timeout() => ended,
        };
        let log = leader.controller.log();
        let last = log.lines().last().unwrap_or_default();
        println!("     a replica ended unexpectedly: {}: {last}", ended?);
        leader = replicas.replica().await?;
    }
}

/// Waits for the point and interrupts the leader. Returns the new leader.
async fn interrupt(
    replicas: &Replicas,
    trigger: &Trigger<'_>,
    mut leader: Replica,
    standby: Option<Replica>,
    over: &Notify,
) -> Result<(Replica, Hit)> {
    let reached = tokio::select! {
        reached = trigger.wait_until_reached(&leader.interceptor) => Some(reached),
        ended = leader.controller.wait_without_timeout() => {
            ended?;
            trigger.disarm();
            if let Some(standby) = standby {
                replicas.kill(standby).await?;
            }
            return Ok((replicas.replica().await?, Hit::Elsewhere));
        }
        () = over.notified() => None,
    };
    if let Some(reached) = reached {
        reached?;
        return Ok((
            trigger.execute(replicas, leader, standby).await?,
            Hit::AtPoint,
        ));
    }
    // This run had fewer steps. Later writes of the leader must not be interrupted.
    leader.interceptor.set(None);
    trigger.disarm();
    if let Some(standby) = standby {
        replicas.kill(standby).await?;
    }
    Ok((leader, Hit::Missed))
}

/// Holds the leader at a point.
struct Trigger<'a> {
    point: &'a Point,
    /// The node that gets the call at the point.
    called: Option<Called>,
}

/// A node that gets a call.
struct Called {
    node: NodeHandle,
    /// Its boot ID before the call.
    boot: String,
    /// Its configuration before the call.
    config: Option<String>,
}

impl Called {
    /// Whether the node shows the effect of the call.
    fn shows(&self, scenario: Scenario, method: &str) -> Result<bool> {
        let node = &self.node;
        let has_stopped = node.stage() != Stage::Running || node.boot_id() != self.boot;
        let has_stage = node.persistent_config() != node.config();
        Ok(match method {
            "ApplyConfiguration (staged)" => has_stage || has_stopped,
            // This is the withdrawal.
            "ApplyConfiguration" if scenario == Scenario::CancelledReboot => !has_stage,
            "Reset" | "Reboot" | "Shutdown" | "Upgrade" => has_stopped,
            // An earlier call of the same work may have changed the configuration.
            "ApplyConfiguration (try)" | "ApplyConfiguration" => {
                node.config() != self.config && !node.is_applying()
            }
            "Bootstrap" => node.etcd_member_id().is_some(),
            INSTALL => !node.installs().is_empty(),
            UPLOAD => node.uploaded_snapshot().is_some(),
            "EtcdDefragment" => {
                let database = node.database()?;
                database.size == database.size_in_use
            }
            "EtcdAlarmDisarm" => node.database()?.alarms.is_empty(),
            // This node does not show the removal of another member from etcd.
            "EtcdRemoveMemberByID" => true,
            read if !changes_machine(read) => true,
            other => bail!("nothing shows the effect of {other}"),
        })
    }
}

impl<'a> Trigger<'a> {
    fn arm(work: &dyn Work, leader: &Replica, point: &'a Point) -> Result<Self> {
        let called = match &point.site {
            Site::Write { label, earlier, .. } => {
                let when = match point.interruption {
                    Interruption::KillBefore | Interruption::StopBefore => When::Before,
                    Interruption::KillAfter | Interruption::StopAfter => When::After,
                };
                leader.interceptor.set(Some(Breakpoint {
                    describe,
                    label: label.clone(),
                    earlier: *earlier,
                    when,
                }));
                None
            }
            Site::Call {
                node,
                number,
                method,
            } => {
                let node = work.node(node)?;
                let action = action(point.interruption);
                let fault = if changes_machine(method) {
                    Fault::on(plain(method), action).except_dry_runs()
                } else {
                    Fault::always(action)
                };
                node.fault(fault.after(u32::try_from(*number)?).times(1));
                Some(Called {
                    boot: node.boot_id(),
                    config: node.config(),
                    node,
                })
            }
        };
        Ok(Self { point, called })
    }

    /// Waits until the leader reaches the point.
    async fn wait_until_reached(&self, interceptor: &Interceptor) -> Result<()> {
        let Some(called) = &self.called else {
            interceptor.wait_until_held().await;
            return Ok(());
        };
        // A fault that has occurred is removed, or has no occurrences left.
        let is_left = |fault: &Fault| fault.times != Some(0);
        while called.node.faults().iter().any(is_left) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        match self.point.interruption {
            Interruption::KillBefore | Interruption::StopBefore => Ok(()),
            Interruption::KillAfter | Interruption::StopAfter => self.wait_for_effect().await,
        }
    }

    /// Waits until the node carries out the call at the point.
    async fn wait_for_effect(&self) -> Result<()> {
        let (Some(called), Site::Call { method, .. }) = (&self.called, &self.point.site) else {
            return Ok(());
        };
        eventually("the effect of the call", async || {
            Ok(called.shows(self.point.scenario, method)?.then_some(()))
        })
        .await
    }

    /// Interrupts the leader and returns the new one.
    async fn execute(
        &self,
        replicas: &Replicas,
        mut leader: Replica,
        standby: Option<Replica>,
    ) -> Result<Replica> {
        let Some(standby) = standby else {
            replicas.kill(leader).await?;
            self.disarm();
            return replicas.replica().await;
        };
        replicas.pause(&leader).await?;
        standby.leads().await?;
        // The held request is processed after the takeover, and only then does the old leader continue.
        leader.interceptor.release();
        self.disarm();
        self.wait_for_effect().await?;
        leader.controller.resume().await?;
        // The old leader has lost its lease, so it must end.
        leader.controller.wait_for_exit().await?;
        Ok(standby)
    }

    fn disarm(&self) {
        if let Some(called) = &self.called {
            called.node.clear_faults();
        }
    }
}

/// The call of a killed process must not be processed later. The call of a stopped process is only delayed.
fn action(interruption: Interruption) -> Action {
    match interruption {
        Interruption::KillBefore => Action::Hang,
        Interruption::StopBefore => Action::Hold,
        Interruption::KillAfter | Interruption::StopAfter => Action::LoseAnswer,
    }
}
