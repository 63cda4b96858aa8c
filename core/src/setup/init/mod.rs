//! Decides the next steps of `ichor init`: control planes get their configuration one at a time, the first one bootstraps etcd, and then the
//! workers follow. Calls are recorded in a file instead of a status [at-most-once].

#[cfg(test)]
mod tests;

use crate::config::claims::{Claim, Usage};
use crate::config::image::{Source, first_installer};
use crate::machines::is_same;
use crate::talos::disks::{self, Disk};
use crate::talos::health::Etcd;
use ichor_crds::{Hardware, MachineIdentity, MachineRole, TalosClusterSpec, TalosMachine};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Time in which a machine leaves maintenance mode after its configuration.
const OBSERVE: SignedDuration = SignedDuration::from_mins(2);
/// Time in which etcd starts after a Bootstrap.
const BOOTSTRAP: SignedDuration = SignedDuration::from_mins(10);

/// Everything that a later run needs besides the secrets bundle. It contains no secrets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct State {
    /// The machines that a person has confirmed, by UUID.
    pub machines: BTreeMap<String, Member>,
    /// The record of the Bootstrap.
    pub bootstrap: Option<Sent>,
    /// Whether Ichor manages the cluster.
    pub finished: bool,
}

/// A machine whose fingerprint and disk a person has confirmed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Member {
    /// The approved machine.
    pub machine: TalosMachine,
    /// The record of its configuration.
    pub configuration: Option<Sent>,
}

/// The record of a call. It is stored before the call is sent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sent {
    /// UUID of the machine.
    pub machine: String,
    /// Its boot ID, if it reports one.
    pub boot: Option<String>,
    /// Hash of its configuration.
    pub hash: String,
    /// Time of the record.
    pub at: Time,
}

impl State {
    /// Returns the records of all calls.
    pub fn records(&self) -> impl Iterator<Item = &Sent> {
        let members = self.machines.values();
        let configurations = members.filter_map(|member| member.configuration.as_ref());
        configurations.chain(&self.bootstrap)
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

/// What answers at the address of a machine.
#[derive(Clone, Debug)]
pub enum Seen {
    /// A machine in maintenance mode with the confirmed certificate.
    Maintenance {
        /// UUID, serial number and MAC addresses.
        identity: MachineIdentity,
        /// Its disks.
        disks: Vec<Disk>,
    },
    /// A machine in maintenance mode with another certificate.
    OtherCertificate,
    /// A machine with a certificate of the cluster.
    Configured(Configured),
    /// Nothing that can be read, for this reason.
    Silent(String),
}

/// A machine with a certificate of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Configured {
    /// UUID, serial number and MAC addresses.
    pub identity: MachineIdentity,
    /// Its boot ID.
    pub boot: Option<String>,
    /// Whether it is at stage `running`.
    pub is_running: bool,
    /// Its member of etcd.
    pub etcd: Etcd,
    /// Whether the data directory of etcd was read and is empty.
    pub is_etcd_empty: bool,
    /// Why its first installation does not end, or has failed.
    pub installation_error: Option<String>,
}

/// Everything that the decision needs.
#[derive(Debug)]
pub struct Facts<'a> {
    /// The machines that the user has listed.
    pub machines: Vec<(&'a Member, Seen)>,
    /// The record of the Bootstrap.
    pub bootstrap: Option<&'a Sent>,
    /// The calls that a person has asked to repeat if they had no effect.
    pub retry: &'a [Sent],
    /// The time.
    pub now: Timestamp,
}

/// A step. Numbers are positions in [`Facts::machines`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Record the configuration of the machine, and send it.
    Configure(usize),
    /// Record the Bootstrap, and send it to the machine.
    Bootstrap(usize),
    /// Time can fix this.
    Wait(String),
    /// A person has to act.
    Ask(String),
}

/// Returns the next steps; none if all machines run. etcd accepts one new member at a time, and workers need a control plane that signs their
/// certificates.
pub fn decide(facts: &Facts<'_>) -> Vec<Step> {
    let steps = |control_plane: bool| {
        let all = facts.machines.iter().enumerate();
        all.filter(move |(_, (member, _))| member.is_control_plane() == control_plane)
            .filter_map(|(index, (member, seen))| step(facts, index, member, seen))
    };
    match steps(true).next() {
        Some(step) => vec![step],
        None => steps(false).collect(),
    }
}

/// Returns the installer for the spec of a machine, if the cluster does not name that one [install-what-was-booted].
pub fn install_image(
    hardware: &Hardware,
    booted: &str,
    cluster: &TalosClusterSpec,
) -> Result<Option<String>, String> {
    let source = Source::of_cluster(cluster)?;
    let image = first_installer(source.as_ref(), hardware, booted, cluster, None);
    let remedy = source.map_or("; add --install-image", |_| "");
    let image = image.map_err(|why| format!("{why}{remedy}"))?;
    Ok(image.filter(|it| cluster.install_image.as_ref() != Some(it)))
}

/// Returns a static address that would replace the one at which a machine is dialled.
pub fn moves_to(address: IpAddr, claims: &[Claim]) -> Option<IpAddr> {
    let dialled = claims.iter().filter(|claim| claim.usage == Usage::Dialled);
    let mut dialled = dialled.map(|claim| claim.address);
    let stays = dialled.clone().any(|other| other == address);
    dialled.find(|other| !stays && other.is_ipv4() == address.is_ipv4())
}

fn step(facts: &Facts<'_>, index: usize, member: &Member, seen: &Seen) -> Option<Step> {
    let name = member.address();
    let sent = member.configuration.as_ref();
    let is_recent = sent.is_some_and(|sent| !is_late(sent, OBSERVE, facts.now));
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
        Seen::Maintenance { disks, .. } => Some(configure(index, member, disks)),
        Seen::Configured(Configured {
            installation_error: Some(why),
            etcd,
            ..
        }) => Some(Step::Wait(format!(
            "{name}: {}, and run the command again",
            crate::machines::describe_failed_installation(why, *etcd)
        ))),
        Seen::Configured(seen) => match seen.etcd {
            Etcd::Absent => Some(bootstrap(facts, index, name)),
            Etcd::Learner | Etcd::Unhealthy => Some(joining(name)),
            Etcd::Member | Etcd::NotRead if seen.is_running => None,
            _ => Some(Step::Wait(format!("{name} is starting its services"))),
        },
    }
}

/// The disks may have changed since the confirmation [one-certain-disk].
fn configure(index: usize, member: &Member, all: &[Disk]) -> Step {
    let install = member.machine.spec.install.as_ref();
    let install = install.ok_or_else(|| "none was confirmed".to_owned());
    match install.and_then(|install| disks::select(install, all)) {
        Ok(_) => Step::Configure(index),
        Err(why) => Step::Ask(format!(
            "the disk of {} cannot be used any more: {why}",
            member.address()
        )),
    }
}

/// Decides for a control plane without etcd. A second etcd could destroy the data of the first, so no control plane may have any.
fn bootstrap(facts: &Facts<'_>, index: usize, name: &str) -> Step {
    let all = facts.machines.iter();
    let mut control_planes = all.filter(|(member, _)| member.is_control_plane());
    if control_planes.clone().any(|(_, seen)| runs_etcd(seen)) {
        return joining(name);
    }
    let target = facts
        .bootstrap
        .map_or(Ok(index), |sent| repeat(facts, sent, index));
    let unsure = control_planes.find(|(member, seen)| !has_no_etcd(member, seen));
    match (target, unsure) {
        (Ok(_), Some((member, _))) => Step::Wait(format!(
            "{} may have etcd data, so etcd is not bootstrapped",
            member.address()
        )),
        (Ok(target), None) => Step::Bootstrap(target),
        (Err(step), _) => step,
    }
}

/// Returns the machine that may get another Bootstrap. It is the one that got the first, unless it was wiped.
fn repeat(facts: &Facts<'_>, sent: &Sent, index: usize) -> Result<usize, Step> {
    let mut all = facts.machines.iter().enumerate();
    let found = all.find(|(_, (member, _))| member.machine.name_any() == sent.machine);
    let Some((own, (member, seen))) = found else {
        return Err(Step::Ask(format!(
            "etcd was bootstrapped on machine {}. Add its address to --control-planes",
            sent.machine
        )));
    };
    let is_wiped = member.configuration.is_none() || !member.is_control_plane();
    let has_rebooted = is_wiped || matches!(seen, Seen::Configured(seen) if seen.boot != sent.boot);
    let name = member.address();
    // With data, the Bootstrap has worked, and etcd only needs some seconds after a boot.
    let has_data = !is_wiped && matches!(seen, Seen::Configured(seen) if !seen.is_etcd_empty);
    if has_data || (!has_rebooted && !is_late(sent, BOOTSTRAP, facts.now)) {
        return Err(Step::Wait(format!("etcd is starting on {name}")));
    }
    if !facts.retry.contains(sent) {
        return Err(Step::Ask(format!(
            "etcd did not start after its bootstrap on {name}. To request it again, add --retry"
        )));
    }
    Ok(if is_wiped { index } else { own })
}

fn runs_etcd(seen: &Seen) -> bool {
    let running = [Etcd::Member, Etcd::Learner, Etcd::Unhealthy];
    matches!(seen, Seen::Configured(seen) if running.contains(&seen.etcd))
}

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

fn joining(name: &str) -> Step {
    Step::Wait(format!(
        "{name} is joining etcd, which requires the endpoint of the cluster"
    ))
}

fn is_late(sent: &Sent, limit: SignedDuration, now: Timestamp) -> bool {
    sent.at.0.duration_until(now) >= limit
}
