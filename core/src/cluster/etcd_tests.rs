//! Tests how the answers of control planes are combined.

use super::*;
use crate::cluster::quorum;

const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 5, 0, 4));

fn member(id: u64, hostname: &str, address: [u8; 4]) -> Member {
    Member {
        id,
        hostname: hostname.to_owned(),
        addresses: vec![address.into()],
        learner: false,
    }
}

/// `cp-1` and `cp-2`, which are approved, and `cp-3`, which is the machine.
fn three() -> Vec<Member> {
    vec![
        member(1, "cp-1", [10, 5, 0, 2]),
        member(2, "cp-2", [10, 5, 0, 3]),
        member(3, "cp-3", [10, 5, 0, 4]),
    ]
}

/// The answers of `cp-1`.
fn other(members: &[Member], healthy: bool) -> Replies {
    Replies {
        members: members.to_vec(),
        member: Some(1),
        healthy,
    }
}

fn judge(
    own: &Replies,
    others: &[Replies],
    change: impl FnOnce(&mut Candidate),
) -> Result<Etcd, ReadFailure> {
    let mut machine = Candidate {
        address: HERE,
        hostname: Some("cp-3"),
        last: None,
        ungraceful: false,
    };
    change(&mut machine);
    let approved = [[10, 5, 0, 2], [10, 5, 0, 3]].map(IpAddr::from);
    conclude(own, others, &approved.into(), machine)
}

#[test]
fn only_a_healthy_member_can_show_that_the_machine_is_no_member() {
    use EtcdAnswer::{Answers, NoMember, Silent};
    let (all, two) = (three(), &three()[..2]);
    let moved = [two, &[member(3, "cp-3", [10, 5, 0, 9])]].concat();
    let namesake = [&two[..1], &[member(2, "cp-3", [10, 5, 0, 3])]].concat();
    let renamed = [two, &[member(3, "old", [10, 5, 0, 9])]].concat();
    let own = |members: &[Member], member, healthy| Replies {
        members: members.to_vec(),
        member,
        healthy,
    };
    for (what, own, others, want) in [
        (
            "a member",
            own(&all, Some(3), true),
            vec![other(&all, true)],
            (Answers, Some("3")),
        ),
        (
            "removed, and its own etcd does not answer",
            own(&[], None, false),
            vec![other(two, true)],
            (NoMember, None),
        ),
        (
            "removed, and it lists the others",
            own(two, None, false),
            vec![other(two, true)],
            (NoMember, None),
        ),
        (
            "removed, and its own etcd still lists it",
            own(&all, Some(3), false),
            vec![other(two, true)],
            (NoMember, None),
        ),
        (
            "another machine has its name now",
            own(&[], None, false),
            vec![other(&namesake, true)],
            (NoMember, None),
        ),
        (
            "removed, and another member is not known",
            own(&all, Some(9), false),
            vec![other(&renamed, true)],
            (NoMember, None),
        ),
        (
            "renamed, and its etcd uses another network",
            own(&[], None, false),
            vec![other(&renamed, true)],
            (Silent, None),
        ),
        (
            "a list without a leader",
            own(&[], None, false),
            vec![other(two, false)],
            (Silent, None),
        ),
        (
            "an empty list",
            own(&[], None, false),
            vec![other(&[], true)],
            (Silent, None),
        ),
        (
            "nobody answers",
            own(&[], None, false),
            vec![Replies::default()],
            (Silent, None),
        ),
        (
            "only its own list, without it",
            own(two, None, false),
            vec![],
            (Silent, None),
        ),
        (
            "its etcd is down: by address",
            own(&[], None, false),
            vec![other(&all, true)],
            (Silent, Some("3")),
        ),
        (
            "by name, at another address",
            own(&[], None, false),
            vec![other(&moved, true)],
            (Silent, Some("3")),
        ),
        (
            "by the member ID that it reports",
            own(&[], Some(3), false),
            vec![other(&renamed, true)],
            (Silent, Some("3")),
        ),
        (
            "quorum is lost",
            own(&[], Some(3), false),
            vec![other(&[], false)],
            (Silent, Some("3")),
        ),
    ] {
        let etcd = judge(&own, &others, |_| {}).expect(what);
        assert_eq!((etcd.answer, etcd.own.as_deref()), want, "{what}");
    }
    let last = judge(&Replies::default(), &[other(&renamed, true)], |machine| {
        machine.last = Some("3");
    });
    let last = last.expect("by the ID last known");
    assert_eq!((last.answer, last.own.as_deref()), (Silent, Some("3")));
}

/// The remaining members are shown with their last known health.
#[test]
fn the_members_of_the_others_are_shown() {
    let etcd = judge(&Replies::default(), &[other(&three()[..2], true)], |_| {}).expect("judged");
    let shown: Vec<_> = etcd
        .members
        .iter()
        .map(|one| (one.id.as_str(), one.healthy))
        .collect();
    assert_eq!(shown, [("1", true), ("2", false)]);
}

/// [unknown-is-unhealthy]: `cp-2` was not asked, for example because it is an orphan as well.
#[test]
fn quorum_does_not_rely_on_a_member_of_unknown_health() {
    let own = Replies {
        members: three(),
        member: Some(3),
        healthy: true,
    };
    let etcd = judge(&own, &[other(&three(), true)], |_| {}).expect("judged");
    let breaks = quorum::Effect::Breaks {
        healthy: 1,
        remaining: 2,
    };
    assert_eq!(quorum::effect(&etcd.members, "3", true), breaks);
}

/// The machine may only be busy, so the request waits. With `forceUngraceful`, the machine does not have to leave etcd, so there is no
/// wait.
#[test]
fn a_request_waits_for_the_member_id_unless_the_wipe_is_ungraceful() {
    let own = || Replies {
        members: three(),
        ..Replies::default()
    };
    for others in [vec![other(&three(), true)], vec![]] {
        let wait = judge(&own(), &others, |_| {}).expect_err("it waits");
        for word in ["which one it is", "--force-ungraceful"] {
            assert!(wait.message.contains(word), "{}", wait.message);
        }
        let etcd = judge(&own(), &others, |machine| machine.ungraceful = true).expect("judged");
        assert_eq!(etcd.answer, EtcdAnswer::Silent);
        assert_eq!(etcd.own.as_deref(), Some("3"));
    }
}
