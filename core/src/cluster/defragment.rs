//! Decides when an etcd member may be defragmented, and when etcd's alarms may be disarmed
//! [disarm-only-nospace]. The controller and the command line share these rules.

use super::database::{describe, is_nearly_full, percent_of_quota};
use crate::talos::halt::Halt;
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_crds::{EtcdAlarm, EtcdDatabase, TalosMachine};
use kube::ResourceExt as _;
use std::collections::BTreeSet;

/// The remedy if a defragmentation releases too little space. Deleting objects does not help,
/// because a full etcd is no longer compacted.
pub const RAISE_QUOTA: &str = "Raise cluster.etcd.extraArgs.quota-backend-bytes on the control planes, and reboot them one at a time";
/// What the alarm CORRUPT means, and its remedy.
pub const CORRUPT: &str = "etcd has the alarm CORRUPT: the data of its members differs. Replace the member that talosctl etcd alarm list names, \
    or restore a snapshot";

/// What one control plane reports about its etcd member.
#[derive(Clone, Debug, Default)]
pub struct Member {
    /// The [`name`] or the address of the member's machine.
    pub name: String,
    /// The member's ID in etcd.
    pub id: u64,
    /// Whether the member votes and has a leader.
    pub is_healthy: bool,
    /// The length of the member list that this member returned, or 0 if it returned no list.
    pub listed: usize,
    /// The member's database, with exact sizes.
    pub database: EtcdDatabase,
}

impl Member {
    /// Whether this member must hand over etcd's leadership before it is defragmented. A member
    /// does not respond during its defragmentation, so a leader would stall all writes.
    pub fn must_hand_over(&self) -> bool {
        self.database.leader && self.listed > 1
    }
}

/// What the control planes of a cluster report about their etcd members.
#[derive(Clone, Debug, Default)]
pub struct Members {
    /// The members whose control planes have responded.
    pub answers: Vec<Member>,
    /// The name of each control plane that has not responded, with the cause.
    pub failures: Vec<String>,
}

/// Returns the name that identifies a machine in [`Members`]: its host name, or else the name of
/// its TalosMachine.
pub fn name(machine: &TalosMachine) -> String {
    let hostname = machine.spec.hostname.clone();
    hostname.unwrap_or_else(|| machine.name_any())
}

impl Members {
    /// Whether a member reports this alarm.
    pub fn has(&self, alarm: EtcdAlarm) -> bool {
        self.answers
            .iter()
            .any(|member| member.database.alarms.contains(&alarm))
    }

    /// Returns the member with this name if it may be defragmented now. All members must be
    /// healthy, because this member does not respond during its defragmentation.
    pub fn ready(&self, name: &str) -> Result<&Member, Halt> {
        self.check()?;
        let member = self.answers.iter().find(|member| member.name == name);
        member.ok_or_else(|| self.not_ready(&format!("etcd on {name} does not respond")))
    }

    /// Whether the alarm NOSPACE must be disarmed after the defragmentation. Fails if a member is
    /// still at its quota, because etcd would raise the alarm again at the next write.
    pub fn needs_disarming(&self) -> Result<bool, Halt> {
        self.check()?;
        let has_nospace_alarm = self.has(EtcdAlarm::NoSpace);
        match self.fullest() {
            Some(member) if has_nospace_alarm && percent_of_quota(&member.database) >= 100 => {
                Err(Halt::Fail(format!(
                    "too little was released, so the alarm NOSPACE stays: etcd on {} still has {}. {RAISE_QUOTA}. Then defragment it again",
                    member.name,
                    describe(&member.database)
                )))
            }
            _ => Ok(has_nospace_alarm),
        }
    }

    /// Says what a defragmentation has achieved.
    pub fn summary(&self, has_disarmed: bool) -> String {
        let mut sentences = vec!["etcd is defragmented".to_owned()];
        if has_disarmed {
            sentences.push("The alarm NOSPACE is disarmed".to_owned());
        }
        if let Some(Member { database, .. }) = self.fullest() {
            sentences.push(format!("Its database has {}", describe(database)));
            if is_nearly_full(database) {
                sentences.push(format!(
                    "That is still nearly full. {RAISE_QUOTA}, or delete objects now"
                ));
            }
        }
        sentences.join(". ")
    }

    /// Fails unless every member is known to be healthy [unknown-is-unhealthy], and no member has
    /// the alarm CORRUPT.
    pub fn check(&self) -> Result<(), Halt> {
        if self.has(EtcdAlarm::Corrupt) {
            let text = format!("{CORRUPT}. Until then, Ichor defragments and disarms nothing");
            return Err(Halt::Fail(text));
        }
        let healthy_ids: BTreeSet<u64> = self
            .answers
            .iter()
            .filter(|member| member.is_healthy)
            .map(|member| member.id)
            .collect();
        let healthy = healthy_ids.len();
        match self.answers.iter().map(|member| member.listed).max() {
            None | Some(0) => Err(self.not_ready("no control plane lists the members of etcd")),
            Some(listed) if healthy < listed => Err(self.not_ready(&format!(
                "only {healthy} of the {listed} members of etcd are known to be healthy. Start the others, or remove them"
            ))),
            Some(_) => Ok(()),
        }
    }

    fn fullest(&self) -> Option<&Member> {
        self.answers.iter().max_by_key(|member| {
            (
                percent_of_quota(&member.database),
                member.database.size_bytes,
            )
        })
    }

    /// Returns a [`Halt`] that makes the caller wait. Its message also names the control planes
    /// that have not responded.
    fn not_ready(&self, text: &str) -> Halt {
        match self.failures.as_slice() {
            [] => Halt::wait(NOT_READY, text),
            failures => Halt::wait(NOT_READY, format!("{text} ({})", failures.join("; "))),
        }
    }
}
