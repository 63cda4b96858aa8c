//! Membership of a simulated etcd cluster, which its nodes share [talos-etcd].
//!
//! The rules are those of etcd's strict reconfiguration checks. A change requires a leader and enough started voters. An active member can
//! only be removed if the other members still have a connected majority.

use std::net::IpAddr;
use std::time::{Duration, Instant};

/// One member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// ID, never reused.
    pub id: u64,
    /// Name of the node in the fleet.
    pub node: String,
    /// Hostname it started with; empty until a learner has started.
    pub hostname: String,
    /// Address in its URLs.
    pub address: IpAddr,
    /// Whether it is a learner, which does not vote yet.
    pub learner: bool,
    /// Whether its process runs.
    pub running: bool,
    /// How often its process has started.
    pub starts: u32,
}

/// The reason why a member cannot be removed. `Display` returns etcd's message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RemoveError {
    /// Fewer started voters would remain than a majority.
    #[error("etcdserver: re-configuration failed due to not enough started members")]
    NotEnoughStarted,
    /// Fewer connected voters would remain than a majority.
    #[error("etcdserver: unhealthy cluster")]
    Unhealthy,
    /// There is no quorum.
    #[error("etcdserver: no leader")]
    NoLeader,
    /// The ID is unknown.
    #[error("etcdserver: member not found")]
    NotFound,
}

/// Etcd of one cluster.
#[derive(Clone, Debug, Default)]
pub struct Etcd {
    /// Whether the Kubernetes API is still starting. No member joins meanwhile.
    pub awaits_kubernetes: bool,
    /// The IDs of the members that were defragmented.
    pub defragmented: std::collections::BTreeSet<u64>,
    /// How often it has lost its quorum.
    pub outages: u32,
    members: Vec<Member>,
    leader: Option<u64>,
    last_leader: Option<u64>,
    term: u64,
    index: u64,
    lost: Option<Instant>,
}

impl Etcd {
    /// Returns all members in the order in which they joined.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns the ID of the leader if there is quorum.
    pub fn leader(&self) -> Option<u64> {
        self.leader
    }

    /// Returns the ID of the last leader, even if it is no longer the leader.
    pub fn last_leader(&self) -> Option<u64> {
        self.last_leader
    }

    /// Returns the Raft term and index.
    pub fn raft(&self) -> (u64, u64) {
        (self.term, self.index)
    }

    /// Returns the time since quorum was lost.
    pub fn lost_for(&self) -> Option<Duration> {
        self.lost.map(|since| since.elapsed())
    }

    /// Returns the member with this ID.
    pub fn member(&self, id: u64) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Adds a member. The first member of a new cluster votes at once. Any other starts as a learner with an empty hostname.
    ///
    /// Talos first removes an old member with the same hostname (read in `services/etcd.go`).
    /// Returns `None` if etcd refuses the removal, has no quorum to grow, or has a learner or a member at the address.
    pub fn join(&mut self, node: &str, hostname: &str, address: IpAddr) -> Option<u64> {
        while let Some(old) = self
            .members
            .iter()
            .find(|member| member.hostname == hostname)
        {
            self.remove(old.id).ok()?;
        }
        if !self.may_grow() {
            return None;
        }
        let blocks = |member: &Member| member.learner || member.address == address;
        if self.members.iter().any(blocks) {
            return None;
        }
        let id = rand::random::<u64>() | 1;
        let learner = !self.members.is_empty();
        let hostname = String::new();
        self.members.push(Member {
            id,
            node: node.to_owned(),
            hostname,
            address,
            learner,
            running: false,
            starts: 0,
        });
        self.index += 1;
        Some(id)
    }

    /// Returns the learner at this address that has never started. Only Talos 1.14 and later take it over.
    pub fn unnamed_learner_at(&self, address: IpAddr) -> Option<u64> {
        self.members
            .iter()
            .find(|member| {
                member.learner && member.hostname.is_empty() && member.address == address
            })
            .map(|member| member.id)
    }

    /// Records that the member's process started with this hostname.
    pub fn start(&mut self, id: u64, hostname: &str) {
        if let Some(member) = self.find(id) {
            hostname.clone_into(&mut member.hostname);
            member.running = true;
            member.starts += 1;
        }
        self.elect();
    }

    /// Records that the member's process ended.
    pub fn stop(&mut self, id: u64) {
        if let Some(member) = self.find(id) {
            member.running = false;
        }
        self.elect();
    }

    /// Promotes a learner to a voter.
    pub fn promote(&mut self, id: u64) {
        if let Some(member) = self.find(id) {
            member.learner = false;
        }
        self.index += 1;
        self.elect();
    }

    /// Removes a member after etcd's checks.
    pub fn remove(&mut self, id: u64) -> Result<(), RemoveError> {
        self.may_remove(id)?;
        self.members.retain(|member| member.id != id);
        self.index += 1;
        self.elect();
        Ok(())
    }

    /// Transfers the leadership if `id` is the leader. Returns the hostname of the new leader.
    pub fn forfeit(&mut self, id: u64) -> Option<String> {
        if self.leader != Some(id) {
            return None;
        }
        let next = self
            .voters()
            .find(|member| member.running && member.id != id)?;
        let (next, hostname) = (next.id, next.hostname.clone());
        self.leader = Some(next);
        self.last_leader = self.leader;
        self.term += 1;
        Some(hostname)
    }

    /// Whether the running voters are a quorum of the enlarged cluster, or there is at most one voter (read in `mayAddMember` of etcd
    /// 3.7.0).
    fn may_grow(&self) -> bool {
        let voters = self.voters().count();
        let enlarged = voters + 1;
        let running = self.voters().filter(|voter| voter.running).count();
        voters <= 1 || running > enlarged / 2
    }

    fn may_remove(&self, id: u64) -> Result<(), RemoveError> {
        if self.leader.is_none() {
            return Err(RemoveError::NoLeader);
        }
        let member = self.member(id).ok_or(RemoveError::NotFound)?;
        if member.learner {
            return Ok(());
        }
        let rest: Vec<&Member> = self.voters().filter(|voter| voter.id != id).collect();
        let started = rest
            .iter()
            .filter(|voter| !voter.hostname.is_empty())
            .count();
        if started < rest.len() / 2 + 1 {
            return Err(RemoveError::NotEnoughStarted);
        }
        let connected = rest.iter().filter(|voter| voter.running).count();
        if member.running && connected < rest.len() / 2 + 1 {
            return Err(RemoveError::Unhealthy);
        }
        Ok(())
    }

    fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| !member.learner)
    }

    fn find(&mut self, id: u64) -> Option<&mut Member> {
        self.members.iter_mut().find(|member| member.id == id)
    }

    fn elect(&mut self) {
        let running: Vec<u64> = self
            .voters()
            .filter(|member| member.running)
            .map(|member| member.id)
            .collect();
        let quorum = running.len() > self.voters().count() / 2;
        if !quorum {
            self.outages += u32::from(self.leader.take().is_some());
            self.lost.get_or_insert_with(Instant::now);
            return;
        }
        self.lost = None;
        if self.leader.is_none_or(|leader| !running.contains(&leader)) {
            self.leader = running.first().copied();
            self.last_leader = self.leader;
            self.term += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: usize) -> IpAddr {
        IpAddr::from([127, 0, 0, u8::try_from(number).unwrap()])
    }

    fn cluster(voters: usize, running: usize) -> (Etcd, Vec<u64>) {
        let mut etcd = Etcd::default();
        let mut ids = Vec::new();
        for number in 0..voters {
            let name = format!("cp-{number}");
            let id = etcd.join(&name, &name, address(number)).unwrap();
            etcd.start(id, &name);
            etcd.promote(id);
            ids.push(id);
        }
        for id in &ids[running..] {
            etcd.stop(*id);
        }
        (etcd, ids)
    }

    #[test]
    fn a_learner_that_has_not_started_blocks_a_second_join_of_its_machine() {
        let (mut etcd, _) = cluster(3, 3);
        let learner = etcd.join("new", "cp-9", address(9)).unwrap();
        assert_eq!(etcd.join("new", "cp-9", address(9)), None);
        assert_eq!(etcd.unnamed_learner_at(address(9)), Some(learner));
        etcd.start(learner, "cp-9");
        assert_eq!(etcd.unnamed_learner_at(address(9)), None);
    }

    #[test]
    fn members_are_removed_after_the_checks_of_etcd() {
        // (voters, running, index removed, outcome)
        let table = [
            (3, 3, 0, Ok(())),
            (3, 2, 2, Ok(())),
            (3, 2, 0, Err(RemoveError::Unhealthy)),
            (3, 1, 0, Err(RemoveError::NoLeader)),
            (2, 2, 1, Ok(())),
            (1, 1, 0, Err(RemoveError::NotEnoughStarted)),
            (5, 4, 0, Ok(())),
        ];
        for (voters, running, index, expected) in table {
            let (mut etcd, ids) = cluster(voters, running);
            assert_eq!(
                etcd.remove(ids[index]),
                expected,
                "{running} of {voters} run, {index} is removed"
            );
        }
        assert_eq!(cluster(3, 3).0.remove(1 << 40), Err(RemoveError::NotFound));
    }

    #[test]
    fn there_is_a_leader_only_with_quorum() {
        let (mut etcd, ids) = cluster(3, 3);
        assert_eq!(etcd.leader(), Some(ids[0]));
        assert_eq!(etcd.forfeit(ids[0]).as_deref(), Some("cp-1"));
        assert_eq!(etcd.forfeit(ids[0]), None);
        etcd.stop(ids[1]);
        assert_eq!(etcd.leader(), Some(ids[0]));
        etcd.stop(ids[0]);
        assert_eq!(etcd.leader(), None);
        assert!(etcd.lost_for().is_some());
        etcd.start(ids[1], "cp-1");
        assert_eq!(etcd.leader(), Some(ids[1]));
    }

    #[test]
    fn a_new_member_replaces_one_with_its_hostname_and_waits_for_one_with_its_address() {
        assert_eq!(cluster(5, 4).0.join("rebuilt", "cp-9", address(4)), None);
        let (mut etcd, ids) = cluster(3, 2);
        let new = etcd.join("rebuilt", "cp-2", address(2)).unwrap();
        assert_ne!(new, ids[2]);
        assert_eq!(etcd.members().len(), 3);
        assert!(
            etcd.member(new)
                .is_some_and(|member| member.learner && member.hostname.is_empty())
        );
    }

    #[test]
    fn a_join_needs_a_quorum_of_the_enlarged_cluster() {
        // (voters, running, hostname, joins)
        for (voters, running, hostname, joins) in [
            (1, 1, "new", true),
            (2, 2, "new", true),
            (3, 3, "new", true),
            (3, 2, "new", false),
            (3, 2, "cp-2", true),
            (3, 2, "cp-0", false),
            (4, 3, "new", true),
            (5, 4, "new", true),
            (5, 3, "new", false),
        ] {
            let (mut etcd, _) = cluster(voters, running);
            let joined = etcd.join("new", hostname, address(9)).is_some();
            assert_eq!(joined, joins, "{hostname} joins {running} of {voters}");
            assert!(joins || etcd.members().len() == voters);
        }
    }

    #[test]
    fn members_join_one_after_the_other() {
        let (mut etcd, _) = cluster(1, 1);
        let first = etcd.join("cp-1", "cp-1", address(1)).unwrap();
        assert_eq!(etcd.join("cp-2", "cp-2", address(2)), None);
        assert_eq!(etcd.members().len(), 2);
        etcd.start(first, "cp-1");
        etcd.promote(first);
        assert!(etcd.join("cp-2", "cp-2", address(2)).is_some());
    }
}
