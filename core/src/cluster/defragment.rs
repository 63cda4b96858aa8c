//! The rules of a defragmentation of etcd, which the controller and the command line share [disarm-only-nospace].

use super::database::{describe, is_nearly_full, percent_of_quota};
use crate::talos::halt::Halt;
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_crds::{EtcdAlarm, EtcdDatabase, TalosMachine};
use kube::ResourceExt as _;
use std::collections::BTreeSet;

/// What to do if a defragmentation releases too little. Deleting objects does not help a full etcd, because it is not compacted.
pub const RAISE_QUOTA: &str = "Raise cluster.etcd.extraArgs.quota-backend-bytes on the control planes, and reboot them one at a time";
/// What the alarm CORRUPT means, and its remedy.
pub const CORRUPT: &str = "etcd has the alarm CORRUPT: the data of its members differs. Replace the member that talosctl etcd alarm list names, \
    or restore a snapshot";

/// What one control plane says about its member.
#[derive(Clone, Debug, Default)]
pub struct Member {
    /// The [`name`] or the address of its machine.
    pub name: String,
    /// Its ID.
    pub id: u64,
    /// Whether it votes, and has a leader.
    pub is_healthy: bool,
    /// Number of members that it lists; 0 if it did not list them.
    pub listed: usize,
    /// Its database, with exact sizes.
    pub database: EtcdDatabase,
}

impl Member {
    /// Whether another member must lead before this one is defragmented. A leader that does not answer would stall all writes.
    pub fn must_hand_over(&self) -> bool {
        self.database.leader && self.listed > 1
    }
}

/// What all control planes of a cluster say.
#[derive(Clone, Debug, Default)]
pub struct Members {
    /// Those that have answered.
    pub answers: Vec<Member>,
    /// The names of the others, each with the cause.
    pub failures: Vec<String>,
}

/// Returns the name of a machine among [`Members`].
pub fn name(machine: &TalosMachine) -> String {
    let hostname = machine.spec.hostname.clone();
    hostname.unwrap_or_else(|| machine.name_any())
}

impl Members {
    /// Whether a member reports this alarm.
    pub fn has(&self, alarm: EtcdAlarm) -> bool {
        let mut all = self.answers.iter();
        all.any(|it| it.database.alarms.contains(&alarm))
    }

    /// Returns the member with this name if it may be defragmented now. It does not answer meanwhile, so all others must.
    pub fn ready(&self, name: &str) -> Result<&Member, Halt> {
        self.check()?;
        let member = self.answers.iter().find(|it| it.name == name);
        member.ok_or_else(|| self.wait(&format!("etcd on {name} does not respond")))
    }

    /// Whether the alarms are to be disarmed after the defragmentation. Fails if etcd would raise NOSPACE again at its next write.
    pub fn needs_disarming(&self) -> Result<bool, Halt> {
        self.check()?;
        let is_armed = self.has(EtcdAlarm::NoSpace);
        match self.fullest() {
            Some(it) if is_armed && percent_of_quota(&it.database) >= 100 => {
                Err(Halt::Fail(format!(
                    "too little was released, so the alarm NOSPACE stays: etcd on {} still has {}. {RAISE_QUOTA}. Then defragment it again",
                    it.name,
                    describe(&it.database)
                )))
            }
            _ => Ok(is_armed),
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

    /// Fails unless every member is known to be healthy [unknown-is-unhealthy], and none has the alarm CORRUPT.
    pub fn check(&self) -> Result<(), Halt> {
        if self.has(EtcdAlarm::Corrupt) {
            let text = format!("{CORRUPT}. Until then, Ichor defragments and disarms nothing");
            return Err(Halt::Fail(text));
        }
        let healthy = self.answers.iter().filter(|it| it.is_healthy);
        let healthy = healthy.map(|it| it.id).collect::<BTreeSet<_>>().len();
        match self.answers.iter().map(|it| it.listed).max() {
            None | Some(0) => Err(self.wait("no control plane lists the members of etcd")),
            Some(listed) if healthy < listed => Err(self.wait(&format!(
                "only {healthy} of the {listed} members of etcd are known to be healthy. Start the others, or remove them"
            ))),
            Some(_) => Ok(()),
        }
    }

    fn fullest(&self) -> Option<&Member> {
        let all = self.answers.iter();
        all.max_by_key(|it| (percent_of_quota(&it.database), it.database.size_bytes))
    }

    fn wait(&self, text: &str) -> Halt {
        match self.failures.as_slice() {
            [] => Halt::wait(NOT_READY, text),
            all => Halt::wait(NOT_READY, format!("{text} ({})", all.join("; "))),
        }
    }
}
