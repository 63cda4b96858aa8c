//! Determines whether a control plane is a member of etcd, and which one, from its own answers and those of the other control planes.

use crate::cluster::quorum::majority;
use crate::common::text::namespace_flag;
use crate::talos::calls::{Cause, EtcdAnswer, ReadFailure};
use ichor_crds::EtcdMemberView;
use ichor_crds::text::bounded;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Maximum number of members that an inspection can show.
pub const MEMBERS_MAX: usize = 32;

/// A member of etcd, as a control plane lists it.
#[derive(Clone, Debug, Default)]
pub struct Member {
    /// Its ID.
    pub id: u64,
    /// Its host name; empty while it joins.
    pub hostname: String,
    /// The addresses in its peer URLs.
    pub addresses: Vec<IpAddr>,
    /// Whether it is a learner, which does not vote.
    pub learner: bool,
}

/// The replies of etcd on one control plane.
#[derive(Clone, Debug, Default)]
pub struct Replies {
    /// The members; empty if it did not list them.
    pub members: Vec<Member>,
    /// The ID of its own member, if it reports one.
    pub member: Option<u64>,
    /// Whether its own member has a leader and no errors.
    pub healthy: bool,
}

/// The properties by which a machine is found in a list of members if its own etcd does not answer.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// Its address.
    pub address: IpAddr,
    /// Its host name.
    pub hostname: Option<&'a str>,
    /// Its member ID in the last inspection, as lower-case hex.
    pub last: Option<&'a str>,
    /// Whether the machine does not have to leave etcd itself (`forceUngraceful`).
    pub ungraceful: bool,
}

/// What a control plane says about its own place in etcd [talos-etcd-controllers].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    /// Talos does not say, as before 1.15.
    #[default]
    Unreported,
    /// Its etcd has not been healthy on this boot, whatever its stage.
    NeverRan,
    /// It is a learner, which joins again unless it leaves by itself.
    Learner,
    /// Its etcd has been healthy on this boot.
    HasRun,
}

/// The members of etcd, as seen from one machine.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Etcd {
    /// Whether etcd answers on the machine.
    pub answer: EtcdAnswer,
    /// Whether no other control plane of the managed cluster is known. The caller sets it.
    pub alone: bool,
    /// What the machine says about itself. The caller sets it.
    pub standing: Standing,
    /// The machine's own member, as lower-case hex.
    pub own: Option<String>,
    /// Whether another control plane reports the same member as its own. A cloned disk has the member ID of its original.
    pub is_own_member_shared: bool,
    /// The members, with their health.
    pub members: Vec<EtcdMemberView>,
    /// Why `members` is incomplete, in Ichor's words. If this is set, no decision can be based on the members.
    pub omitted: Option<String>,
    /// Another control plane that may be joining, so that its member has no name yet. The caller sets it.
    pub joining: Option<String>,
    /// The control plane on which the leader runs, if the leader cannot reach it. The caller sets it.
    pub locked_out: Option<String>,
    /// The advice about the dead members, if one of them votes and is not healthy. The caller sets it.
    pub dead_advice: Option<String>,
}

impl Etcd {
    /// Explains why a control plane may not reboot: another member is not healthy, or its health is not known [unknown-is-unhealthy].
    pub(crate) fn unhealthy_other(&self, namespace: Option<&str>) -> Option<String> {
        if self.members.is_empty() && !self.alone {
            return Some("the health of the other members of etcd is not known".to_owned());
        }
        let mut others = self.members.iter();
        let ill = others.find(|it| !it.learner && !it.healthy && Some(&it.id) != self.own.as_ref());
        ill.map(|it| {
            if let Some(own) = &self.locked_out {
                return format!("the health of etcd is not known, because Ichor cannot reach its own machine: ichor machine show {own}{}", namespace_flag(namespace));
            }
            if let Some(advice) = &self.dead_advice {
                return advice.clone();
            }
            format!(
                "etcd member {} ({}) is not healthy, or its health is not known. To see why: ichor status{}",
                it.id,
                it.hostname,
                namespace_flag(namespace)
            )
        })
    }

    /// Returns how many voting members would run without the machine, and how many there are, if etcd would lose its quorum [keep-quorum].
    pub(crate) fn loses_quorum(&self) -> Option<(usize, usize)> {
        let is_other = |it: &&EtcdMemberView| !it.learner && Some(&it.id) != self.own.as_ref();
        let others = || self.members.iter().filter(is_other);
        let (healthy, voters) = (
            others().filter(|it| it.healthy).count(),
            others().count() + 1,
        );
        let is_member = self.answer != EtcdAnswer::NoMember;
        (is_member && healthy < majority(voters)).then_some((healthy, voters))
    }

    /// Explains why Ichor may not reboot a control plane without a person. One that is alone stops its cluster in any case.
    pub(crate) fn forbids_reboot(&self, namespace: Option<&str>) -> Option<String> {
        self.unhealthy_other(namespace).or_else(|| {
            let (healthy, voters) = self.loses_quorum().filter(|(_, voters)| *voters > 1)?;
            Some(format!(
                "etcd would lose its quorum: only {healthy} of its {voters} voting members would run"
            ))
        })
    }
}

/// Combines the answers of the machine with those of the other control planes, which are at `addresses`. Only another member whose etcd has
/// a leader and no errors can show that the machine is no longer a member [talos-removed-member]. Without one, the machine's own answers
/// decide.
pub fn conclude(
    own: &Replies,
    others: &[Replies],
    addresses: &BTreeSet<IpAddr>,
    machine: Candidate,
) -> Result<Etcd, ReadFailure> {
    let of_others: BTreeSet<u64> = others.iter().filter_map(|other| other.member).collect();
    let is_own = |member: &Member| {
        let may_be = || may_be(member, machine, addresses);
        Some(member.id) == own.member || (!of_others.contains(&member.id) && may_be())
    };
    let is_of_others = |member: &Member| {
        let mut at = member.addresses.iter();
        of_others.contains(&member.id) || at.any(|at| addresses.contains(at))
    };
    // If the machine does not report its member ID, any member that belongs to no other control plane may be the machine: its host name may
    // have changed, and its etcd may use another network.
    let is_another =
        |member: &Member| !is_own(member) && (own.member.is_some() || is_of_others(member));
    let answers = !own.members.is_empty();
    let mut working = others.iter().filter(|other| other.healthy);
    let theirs = working.find(|other| !other.members.is_empty());
    if let Some(theirs) = theirs.filter(|_| !(answers && own.healthy))
        && theirs.members.iter().all(is_another)
    {
        return Ok(Etcd {
            answer: EtcdAnswer::NoMember,
            ..shown(&theirs.members, None, own, others)
        });
    }
    let mut lists = std::iter::once(own).chain(others).map(|one| &one.members);
    let listed = lists.find(|list| !list.is_empty());
    let listed = listed.map_or_default(Vec::as_slice);
    let found = || listed.iter().find(|member| is_own(member));
    let id = own.member.or_else(|| found().map(|member| member.id));
    if answers && own.member.is_none() && id.is_some() && !machine.ungraceful {
        return Err(ReadFailure::new(
            Cause::NotReady,
            format!(
                "{} lists the members of etcd but does not say which one it is, so the effect on quorum is not known. \
                 If this does not change, create a new request with forceUngraceful (--force-ungraceful)",
                machine.address
            ),
        ));
    }
    Ok(Etcd {
        answer: if answers && own.member.is_some() {
            EtcdAnswer::Answers
        } else {
            EtcdAnswer::Silent
        },
        ..shown(listed, id, own, others)
    })
}

/// Converts the members to the form of an inspection.
fn shown(listed: &[Member], id: Option<u64>, own: &Replies, others: &[Replies]) -> Etcd {
    let working = others.iter().chain([own]).filter(|one| one.healthy);
    let healthy: BTreeSet<u64> = working.filter_map(|one| one.member).collect();
    let view = |member: &Member| EtcdMemberView {
        id: hex(member.id),
        hostname: bounded(&member.hostname, 253),
        learner: member.learner,
        healthy: healthy.contains(&member.id),
    };
    Etcd {
        own: id.map(hex),
        is_own_member_shared: id.is_some() && others.iter().any(|other| other.member == id),
        members: listed.iter().take(MEMBERS_MAX).map(view).collect(),
        omitted: (listed.len() > MEMBERS_MAX).then(|| {
            format!(
                "{} members of etcd, more than the {MEMBERS_MAX} that Ichor can check",
                listed.len()
            )
        }),
        ..Etcd::default()
    }
}

/// Whether a member may be the machine, by its last known ID, its peer address, or its name. The name proves nothing if the member has the
/// address of another control plane [never-by-name-alone].
fn may_be(member: &Member, machine: Candidate, others: &BTreeSet<IpAddr>) -> bool {
    let name = machine.hostname.unwrap_or_default();
    Some(hex(member.id).as_str()) == machine.last
        || member.addresses.contains(&machine.address)
        || (!name.is_empty()
            && member.hostname.eq_ignore_ascii_case(name)
            && !member.addresses.iter().any(|at| others.contains(at)))
}

/// Formats a member ID like etcd and Talos.
pub fn hex(id: u64) -> String {
    format!("{id:x}")
}

#[cfg(test)]
#[path = "etcd_tests.rs"]
mod tests;
