//! Decides the next steps of `ichor init`. The control planes get their configuration one at a
//! time, the first of them bootstraps etcd, and then the workers follow. There is no Kubernetes API
//! yet, so each call is recorded in a file instead of a status [at-most-once].

#[cfg(test)]
mod tests;

use crate::common::version::{Minor, numbers};
use crate::config::claims::{Claim, Usage};
use crate::config::disks::{self, Disk};
use crate::config::image::{Source, first_installer};
use crate::machines::is_same;
use crate::talos::health::Etcd;
use ichor_crds::{Hardware, MachineIdentity, MachineRole, TalosClusterSpec, TalosMachine};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// How long a machine may take to leave maintenance mode after its configuration was sent.
const LEAVE_MAINTENANCE_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);
/// How long etcd may take to start after the Bootstrap call.
const BOOTSTRAP_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

/// The state that a later run of `ichor init` needs, besides the secrets bundle. It contains no
/// secrets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct State {
    /// The machines that a person has confirmed, by UUID.
    pub machines: BTreeMap<String, Member>,
    /// The record of the Bootstrap call, if one was sent.
    pub bootstrap: Option<Sent>,
    /// Whether Ichor manages the cluster.
    pub finished: bool,
    /// The version of Talos that the first run has taken from the machines, instead of the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub talos_version: Option<String>,
}

/// A machine whose fingerprint and disk a person has confirmed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Member {
    /// The approved machine.
    pub machine: TalosMachine,
    /// The record of the call that sent its configuration, if there was such a call.
    pub configuration: Option<Sent>,
}

/// The record of a call to a machine. It is stored before the call is sent, so that a later run
/// does not repeat the call by accident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sent {
    /// UUID of the machine.
    pub machine: String,
    /// The boot ID of the machine, if it reports one.
    pub boot: Option<String>,
    /// Hash of the machine's configuration.
    pub hash: String,
    /// When the call was recorded.
    pub at: Time,
}

impl State {
    /// Returns the records of all calls.
    pub fn records(&self) -> impl Iterator<Item = &Sent> {
        self.machines
            .values()
            .filter_map(|member| member.configuration.as_ref())
            .chain(&self.bootstrap)
    }
}

impl Member {
    /// Returns the address of the machine, which names it in messages.
    pub fn address(&self) -> &str {
        self.machine.spec.endpoint.as_deref().unwrap_or_default()
    }

    /// Whether the machine is a control plane.
    pub fn is_control_plane(&self) -> bool {
        self.machine.spec.role == Some(MachineRole::ControlPlane)
    }
}

/// What responds at the address of a machine.
#[derive(Clone, Debug)]
pub enum Seen {
    /// A machine in maintenance mode with the confirmed certificate.
    Maintenance {
        /// UUID, serial number and MAC addresses.
        identity: MachineIdentity,
        /// The disks of the machine.
        disks: Vec<Disk>,
    },
    /// A machine in maintenance mode with another certificate.
    OtherCertificate,
    /// A machine with a certificate of the cluster.
    Configured(Configured),
    /// The machine could not be read. The value is the reason.
    Silent(String),
}

/// A machine with a certificate of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Configured {
    /// UUID, serial number and MAC addresses.
    pub identity: MachineIdentity,
    /// The boot ID of the machine.
    pub boot: Option<String>,
    /// Whether the machine is at stage `running`.
    pub is_running: bool,
    /// The state of the machine's etcd member.
    pub etcd: Etcd,
    /// Whether the data directory of etcd was read and is empty.
    pub is_etcd_empty: bool,
    /// Why the machine's first installation is stuck or has failed.
    pub installation_error: Option<String>,
}

/// The input of [`decide`].
#[derive(Debug)]
pub struct Facts<'a> {
    /// The machines that the user has listed.
    pub machines: Vec<(&'a Member, Seen)>,
    /// The record of the Bootstrap call, if one was sent.
    pub bootstrap: Option<&'a Sent>,
    /// The calls that the user allows to be repeated with `--retry`, if they had no effect.
    pub retry: &'a [Sent],
    /// The current time.
    pub now: Timestamp,
}

/// What `ichor init` does next. A number is an index into [`Facts::machines`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Record the configuration of the machine, and send it.
    Configure(usize),
    /// Record the Bootstrap, and send it to the machine.
    Bootstrap(usize),
    /// Wait and read the machines again. The value says what is pending.
    Wait(String),
    /// The user has to act. The value says how.
    Ask(String),
}

/// Returns the next steps, or no steps if all machines are running. Control planes proceed one at a
/// time, because etcd accepts only one new member at a time. Workers proceed together afterwards,
/// because they need a control plane to sign their certificates.
pub fn decide(facts: &Facts<'_>) -> Vec<Step> {
    let steps = |control_plane: bool| {
        facts
            .machines
            .iter()
            .enumerate()
            .filter(move |(_, (member, _))| member.is_control_plane() == control_plane)
            .filter_map(|(index, (member, seen))| next_step(facts, index, member, seen))
    };
    match steps(true).next() {
        Some(step) => vec![step],
        None => steps(false).collect(),
    }
}

/// Returns the value for `spec.install.image` of a machine, so that the machine installs the image
/// that it has booted [install-what-was-booted]. Returns `None` if the field can stay empty,
/// because the machine needs no installer of its own or `spec.installImage` of the cluster is the
/// same.
pub fn install_image(
    hardware: &Hardware,
    booted: &str,
    cluster: &TalosClusterSpec,
) -> Result<Option<String>, String> {
    let source = Source::of_cluster(cluster)?;
    let remedy = if source.is_some() {
        ""
    } else {
        "; add --install-image"
    };
    let image = first_installer(source.as_ref(), hardware, booted, cluster, None)
        .map_err(|why| format!("{why}{remedy}"))?;
    Ok(image.filter(|image| cluster.install_image.as_ref() != Some(image)))
}

/// Returns the static address at which a machine responds once it has its configuration. Returns
/// `None` if the machine stays at its current `address`. `claims` are the addresses that the
/// configuration assigns.
pub fn moves_to(address: IpAddr, claims: &[Claim]) -> Option<IpAddr> {
    let mut dialled = claims
        .iter()
        .filter(|claim| claim.usage == Usage::Dialled)
        .map(|claim| claim.address);
    if dialled.clone().any(|other| other == address) {
        return None;
    }
    dialled.find(|other| other.is_ipv4() == address.is_ipv4())
}

/// Returns the next step for one machine, or `None` if the machine is running.
fn next_step(facts: &Facts<'_>, index: usize, member: &Member, seen: &Seen) -> Option<Step> {
    let name = member.address();
    let sent = member.configuration.as_ref();
    let is_recent =
        sent.is_some_and(|sent| !has_timed_out(sent, LEAVE_MAINTENANCE_TIMEOUT, facts.now));
    match seen {
        Seen::Silent(why) => Some(Step::Wait(format!("{name} does not respond yet: {why}"))),
        Seen::Maintenance { identity, .. } | Seen::Configured(Configured { identity, .. })
            if !is_same(&member.machine, identity) =>
        {
            let text = format!(
                "another machine responds at {name}. Run the command again with the current addresses"
            );
            Some(Step::Ask(text))
        }
        Seen::Maintenance { .. } | Seen::OtherCertificate if is_recent => Some(Step::Wait(
            format!("{name} has not left maintenance mode yet"),
        )),
        Seen::OtherCertificate => Some(Step::Ask(format!(
            "{name} is in maintenance mode with another certificate, for example after a restart. Run the command again, and compare the new fingerprint"
        ))),
        Seen::Maintenance { .. } if sent.is_some_and(|sent| !facts.retry.contains(sent)) => {
            Some(Step::Ask(format!(
                "{name} is still in maintenance mode, so its configuration may not have arrived. To send it again, add --retry"
            )))
        }
        Seen::Maintenance { disks, .. } => Some(configure_step(index, member, disks)),
        Seen::Configured(Configured {
            installation_error: Some(why),
            etcd,
            ..
        }) => Some(Step::Wait(format!(
            "{name}: {}, and run the command again",
            crate::machines::describe_failed_installation(why, *etcd != Etcd::NotRead)
        ))),
        Seen::Configured(seen) => match seen.etcd {
            Etcd::Absent => Some(bootstrap_step(facts, index, name)),
            Etcd::Learner | Etcd::Unhealthy => Some(wait_for_join(name)),
            Etcd::Member | Etcd::NotRead if seen.is_running => None,
            _ => Some(Step::Wait(format!("{name} is starting its services"))),
        },
    }
}

/// Returns the step that configures a machine, if its confirmed install disk can still be selected.
/// The disks may have changed since the user confirmed the machine [one-certain-disk].
fn configure_step(index: usize, member: &Member, current_disks: &[Disk]) -> Step {
    let install = member
        .machine
        .spec
        .install
        .as_ref()
        .ok_or_else(|| "none was confirmed".to_owned());
    match install.and_then(|install| disks::select(install, current_disks)) {
        Ok(_) => Step::Configure(index),
        Err(why) => Step::Ask(format!(
            "the disk of {} cannot be used any more: {why}",
            member.address()
        )),
    }
}

/// Returns the step for a control plane that does not run etcd. If another control plane runs etcd,
/// this machine waits to join. A Bootstrap is sent only if no control plane can have etcd data,
/// because a second etcd cluster could destroy the data of the first.
fn bootstrap_step(facts: &Facts<'_>, index: usize, name: &str) -> Step {
    let mut control_planes = facts
        .machines
        .iter()
        .filter(|(member, _)| member.is_control_plane());
    if control_planes.clone().any(|(_, seen)| runs_etcd(seen)) {
        return wait_for_join(name);
    }
    let target = facts
        .bootstrap
        .map_or(Ok(index), |sent| retry_target(facts, sent, index));
    let may_have_data = control_planes.find(|(member, seen)| !has_no_etcd(member, seen));
    match (target, may_have_data) {
        (Ok(_), Some((member, _))) => Step::Wait(format!(
            "{} may have etcd data, so etcd is not bootstrapped",
            member.address()
        )),
        (Ok(target), None) => Step::Bootstrap(target),
        (Err(step), _) => step,
    }
}

/// Returns the index of the machine that may get another Bootstrap, or else the step to take
/// instead. The Bootstrap is repeated on the machine that got the first call. If that machine was
/// wiped, the machine at `index` gets the call.
fn retry_target(facts: &Facts<'_>, sent: &Sent, index: usize) -> Result<usize, Step> {
    let found = facts
        .machines
        .iter()
        .enumerate()
        .find(|(_, (member, _))| member.machine.name_any() == sent.machine);
    let Some((bootstrapped, (member, seen))) = found else {
        return Err(Step::Ask(format!(
            "etcd was bootstrapped on machine {}. Add its address to --control-planes",
            sent.machine
        )));
    };
    let is_wiped = member.configuration.is_none() || !member.is_control_plane();
    let has_rebooted = is_wiped || matches!(seen, Seen::Configured(seen) if seen.boot != sent.boot);
    let name = member.address();
    // If the data directory is not empty, the Bootstrap has worked. etcd is then only absent
    // because it needs some seconds to start after a boot.
    let has_data = !is_wiped && matches!(seen, Seen::Configured(seen) if !seen.is_etcd_empty);
    if has_data || (!has_rebooted && !has_timed_out(sent, BOOTSTRAP_TIMEOUT, facts.now)) {
        return Err(Step::Wait(format!("etcd is starting on {name}")));
    }
    if !facts.retry.contains(sent) {
        return Err(Step::Ask(format!(
            "etcd did not start after its bootstrap on {name}. To request it again, add --retry"
        )));
    }
    Ok(if is_wiped { index } else { bootstrapped })
}

fn runs_etcd(seen: &Seen) -> bool {
    let running = [Etcd::Member, Etcd::Learner, Etcd::Unhealthy];
    matches!(seen, Seen::Configured(seen) if running.contains(&seen.etcd))
}

/// Whether a control plane certainly has no etcd data: its data directory was read and is empty, or
/// no configuration was ever sent to it.
fn has_no_etcd(member: &Member, seen: &Seen) -> bool {
    match seen {
        Seen::Configured(seen) => {
            is_same(&member.machine, &seen.identity)
                && seen.etcd == Etcd::Absent
                && seen.is_etcd_empty
        }
        _ => member.configuration.is_none(),
    }
}

fn wait_for_join(name: &str) -> Step {
    Step::Wait(format!(
        "{name} is joining etcd, which requires the endpoint of the cluster"
    ))
}

fn has_timed_out(sent: &Sent, timeout: SignedDuration, now: Timestamp) -> bool {
    sent.at.0.duration_until(now) >= timeout
}

/// Returns the oldest of the versions that machines have booted, if it is of a later release than the
/// cluster's. Without an installer image, they install what they have booted.
pub fn newer_talos<'a>(booted: &[&'a str], cluster: &TalosClusterSpec) -> Option<&'a str> {
    let oldest = booted.iter().min_by_key(|version| numbers(version))?;
    let release = Minor::of(oldest).filter(|release| release.is_known_talos())?;
    let is_newer = Some(release) > Minor::of(&cluster.talos_version);
    (is_newer && cluster.install_image.is_none()).then_some(oldest)
}
