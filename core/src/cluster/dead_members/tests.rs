use super::join::Obstacle;
use super::*;
use crate::cluster::etcd::Member;
use crate::cluster::nodes::ReadyNode;
use ichor_crds::{DeadMembers, MachineReclaim, TalosCluster, TalosMachine, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use serde_json::{from_value, json};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

fn address(host: u8) -> IpAddr {
    IpAddr::from([10, 5, 0, host])
}

/// Three members, of which cp-1 and cp-2 are approved and state their IDs.
struct Case {
    members: Vec<Member>,
    control_planes: Vec<(TalosMachine, Membership)>,
    ready_nodes: Vec<ReadyNode>,
    leaving: BTreeSet<String>,
}

impl Case {
    fn new() -> Self {
        let member = |host: u8| Member {
            id: host.into(),
            hostname: format!("cp-{host}"),
            addresses: vec![address(host)],
            learner: false,
        };
        let case = Self {
            members: [1, 2, 3].map(member).into(),
            control_planes: Vec::new(),
            ready_nodes: Vec::new(),
            leaving: BTreeSet::new(),
        };
        case.machine("cp-1", 1, Membership::Member(1))
            .machine("cp-2", 2, Membership::Member(2))
    }

    fn machine(mut self, name: &str, host: u8, membership: Membership) -> Self {
        let spec = json!({
            "approval": "Approved", "role": "controlplane", "identity": {"uuid": name},
            "hostname": (name != "unnamed").then_some(name), "endpoint": address(host),
        });
        let machine = TalosMachine::new(name, from_value(spec).expect("a spec"));
        self.control_planes.push((machine, membership));
        self
    }

    fn ready_node(mut self, name: &str, host: u8) -> Self {
        self.ready_nodes.push(ReadyNode {
            name: name.to_owned(),
            addresses: vec![address(host)],
        });
        self
    }

    /// Makes the third member a learner with this name.
    fn learner(mut self, name: &str) -> Self {
        self.members[2].learner = true;
        name.clone_into(&mut self.members[2].hostname);
        self
    }

    fn dead(&self) -> Option<DeadMembers> {
        self.dead_at(Instant::now(), &mut UnnamedLearners::default(), None)
    }

    fn dead_at(
        &self,
        at: Instant,
        learners: &mut UnnamedLearners,
        reported: Option<&DeadMembers>,
    ) -> Option<DeadMembers> {
        let machines: Vec<_> = self
            .control_planes
            .iter()
            .map(|(machine, _)| machine)
            .collect();
        let reading = Reading::Listed {
            members: self.members.clone(),
            at,
            listed_by: address(1),
            memberships: self
                .control_planes
                .iter()
                .map(|(machine, membership)| (machine.label(), membership.clone()))
                .collect(),
        };
        find(
            &reading,
            &Facts {
                machines: &machines,
                ready_nodes: &self.ready_nodes,
                leaving: &self.leaving,
                overdue_learners: &learners.record(&reading, reported),
            },
        )
    }
}

#[test]
#[rustfmt::skip]
fn a_member_is_dead_only_if_nothing_accounts_for_it() {
    use Membership::{Member, None as NoMember, Unknown};
    let new = Case::new;
    let learner = || new().learner("cp-3");
    let mut leaving = new();
    leaving.leaving.insert("3".to_owned());
    for (what, case, is_dead) in [
        ("abandoned", new(), true),
        ("healthy", new().machine("cp-3", 3, Member(3)), false),
        ("renamed and moved", new().machine("new", 9, Member(3)), false),
        ("off, known by name", new().machine("CP-3.lan", 9, Unknown), false),
        ("off, known by address", new().machine("new", 3, Unknown), false),
        ("off, and not identified", new().machine("new", 9, Unknown), false),
        ("wiped, and Talos will replace it", new().machine("cp-3", 3, NoMember), false),
        ("a spare machine waits", new().machine("new", 9, NoMember), true),
        ("a new machine has its address", new().machine("new", 3, NoMember), true),
        ("that machine has a Node", new().machine("new", 3, NoMember).ready_node("new", 3), true),
        ("its name is from DHCP", new().machine("unnamed", 3, NoMember).ready_node("dhcp", 3), true),
        ("another member has its name", new().machine("cp-3", 9, Member(9)).ready_node("cp-3", 9), true),
        ("a ready Node has its name", new().ready_node("cp-3.lan", 9), false),
        ("a ready Node has its address", new().ready_node("other", 3), false),
        ("an abandoned learner", learner(), true),
        ("a learner that catches up", learner().machine("new", 9, Member(3)), false),
        ("a learner that is off", learner().machine("new", 3, Unknown), false),
        ("a learner that Talos will replace", learner().machine("cp-3", 9, NoMember), false),
        ("a learner with a ready Node", learner().ready_node("cp-3", 9), false),
        ("a new machine has the address of a learner", learner().machine("new", 3, NoMember), true),
        ("being removed", leaving, false),
    ] {
        let names: Vec<_> = case.dead().into_iter().flat_map(|dead| dead.members).map(|member| member.name).collect();
        assert_eq!(names, Vec::from_iter(is_dead.then_some("cp-3")), "{what}");
    }
}

#[test]
#[rustfmt::skip]
fn a_learner_without_a_name_is_dead_unless_a_machine_may_have_added_it() {
    let unnamed = || Case::new().learner("");
    for (what, case, is_dead) in [
        ("abandoned", unnamed(), true),
        ("another machine waits", unnamed().machine("new", 9, Membership::None), true),
        ("just added", unnamed().machine("new", 3, Membership::None), false),
        ("added on another network", unnamed().machine("new", 9, Membership::None).ready_node("new", 3), false),
    ] {
        assert_eq!(case.dead().is_some(), is_dead, "{what}");
    }
}

#[test]
fn a_learner_that_does_not_start_is_reported_after_five_minutes_even_at_the_address_of_a_machine() {
    let mut case = Case::new()
        .learner("")
        .machine("new", 3, Membership::Waiting("new".to_owned()));
    let start = Instant::now();
    let minute = |number| start + Duration::from_mins(number);
    let mut learners = UnnamedLearners::default();
    assert_eq!(case.dead_at(minute(0), &mut learners, None), None);
    assert_eq!(case.dead_at(minute(4), &mut learners, None), None);
    let dead = case
        .dead_at(minute(5), &mut learners, None)
        .expect("a report");
    assert_eq!(
        paragraphs(&dead, &cluster())[1..],
        [
            "Get a talosconfig for the next command: ichor talosconfig --cluster prod --role os:admin -n lab",
            "Remove 0000000000000003 from etcd. It has no data: talosctl etcd remove-member 0000000000000003 -e 10.5.0.1 -n 10.5.0.1",
            "This report ends within a minute after that. Reboot a control plane that has waited to join for more than 30 minutes",
        ]
    );
    let of_new_leader = case.dead_at(minute(6), &mut UnnamedLearners::default(), Some(&dead));
    assert_eq!(of_new_leader.as_ref(), Some(&dead));

    for (version, is_blocked) in [("v1.13.9", true), ("v1.14.0", false)] {
        let machine = &mut case.control_planes[2].0;
        machine.status.get_or_insert_default().talos_version = Some(version.to_owned());
        let obstacle = obstacle_to(&dead, machine, Some("new"), &cluster());
        assert_eq!(obstacle.is_some(), is_blocked, "{version}");
    }

    // The learner was removed, and the machine has added another.
    case.members[2].id = 4;
    assert_eq!(case.dead_at(minute(7), &mut learners, Some(&dead)), None);
}

#[test]
#[rustfmt::skip]
fn talos_replaces_only_a_member_with_exactly_its_host_name() {
    let waiting = |hostname: &str| Membership::Waiting(hostname.to_owned());
    for (member, machine, membership, is_dead) in [
        ("cp-3", "cp-3.lan", Membership::None, false),
        ("CP-3", "cp-3", Membership::None, true),
        ("cp_3", "cp-3", Membership::None, true),
        ("CP-3", "unnamed", waiting("CP-3"), false),
        ("CP-3", "unnamed", waiting("cp-3"), true),
        ("cp-3", "unnamed", waiting("CP-3"), true),
    ] {
        let mut case = Case::new().machine(machine, 9, membership.clone());
        member.clone_into(&mut case.members[2].hostname);
        assert_eq!(case.dead().is_some(), is_dead, "{member} {machine} {membership:?}");
    }
    let mut case = Case::new().machine("cp-3", 9, waiting("cp-3"));
    "CP-3".clone_into(&mut case.members[2].hostname);
    let dead = case.dead().expect("a report");
    assert!(obstacle_to(&dead, &case.control_planes[2].0, Some("cp-3"), &cluster()).is_some());
}

#[test]
fn a_dead_learner_blocks_joins_and_does_not_count_in_the_quorum() {
    let case = Case::new().learner("");
    let dead = case.dead().expect("a report");
    assert_eq!((dead.voters, join::living_voters(&dead)), (2, 2));
    assert_eq!(
        describe(&dead),
        "etcd learner 0000000000000003 has never started. etcd allows only one learner, so no control plane can join"
    );
}

#[test]
fn a_join_is_blocked_unless_etcd_has_a_quorum_to_grow_or_talos_replaces_the_member() {
    // The last column says whether the obstacle is certain.
    for (voters, is_learner, name, host, want) in [
        (3, false, "new", 9, Some(true)),
        (3, false, "cp-3", 9, None),
        (3, false, "cp-3", 3, None),
        (4, false, "new", 9, Some(false)),
        (5, false, "new", 9, Some(false)),
        (5, false, "new", 3, Some(true)),
        (1, true, "new", 9, Some(true)),
        (3, true, "new", 9, Some(true)),
        (3, true, "cp-3", 9, None),
    ] {
        let mut dead = Case::new().dead().expect("a report");
        dead.voters = voters;
        dead.members[0].learner = is_learner;
        let case = Case::new().machine(name, host, Membership::None);
        let obstacle = obstacle_to(&dead, &case.control_planes[2].0, Some(name), &cluster());
        let is_certain = obstacle.as_ref().map(|obstacle| obstacle.is_certain);
        assert_eq!(is_certain, want, "{voters} {is_learner} {name} {host}");
        if let Some(Obstacle { text, .. }) = obstacle {
            assert!(text.contains("cp-3 (0000000000000003)"), "{text}");
            assert_eq!(text.contains("3.5.30"), want == Some(false), "{text}");
        }
    }
}

#[test]
fn only_an_unfinished_request_is_removing_a_member() {
    let operation = |id: &str, failure: Option<&str>| -> TalosOperation {
        let entry = json!({"name": "a", "phase": "InProgress", "etcdMemberID": id});
        from_value(json!({
            "metadata": {}, "spec": {"clusterRef": {"name": "prod"}, "kind": "remove"},
            "status": {"phase": "Paused", "failureReason": failure, "machines": [entry]},
        }))
        .expect("an operation")
    };
    let reclaim = |id: &str, phase| {
        let spec = from_value(json!({"address": "10.5.0.3"})).expect("a spec");
        let mut reclaim = MachineReclaim::new("x", spec);
        let status = reclaim.status.get_or_insert_default();
        status.phase = phase;
        status.inspection.get_or_insert_default().etcd_member_id = Some(id.to_owned());
        reclaim
    };
    let reclaims = [
        reclaim("c", ichor_crds::ReclaimPhase::default()),
        reclaim("d", ichor_crds::ReclaimPhase::Done),
    ];
    let operations = [&operation("a", None), &operation("b", Some("why"))];
    assert_eq!(
        Vec::from_iter(leaving_members(&operations, reclaims.iter())),
        ["a", "c"]
    );
}

fn cluster() -> TalosCluster {
    from_value(json!({
        "metadata": {"name": "prod", "namespace": "lab"},
        "spec": {
            "endpoint": "https://10.5.0.10:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.0",
            "secretsBundleRef": {"name": "bundle"}, "kubernetesAccess": "bundle", "bootstrap": true,
        },
    }))
    .expect("a cluster")
}

#[test]
fn the_advice_survives_the_status_and_has_the_adoption_first() {
    let mut cluster = cluster();
    let mut status = ichor_crds::TalosClusterStatus::default();
    let dead = Case::new().dead();
    report(&mut status, &cluster, dead.as_ref(), Timestamp::UNIX_EPOCH);
    cluster.status = Some(status.clone());
    let stored = of(&cluster).expect("a report");
    assert_eq!(among(&cluster, ["2", "3"].iter()), dead);
    assert_eq!(among(&cluster, ["2"].iter()), None);
    assert_eq!(
        paragraphs(stored, &cluster),
        [
            "etcd member cp-3 (0000000000000003) has no approved machine and no ready Node. The quorum needs 2 of 3 voting members, and 2 are left, so etcd survives no further failure. No control plane can join under a new host name",
            "If cp-3 still exists, power it on, and adopt it: ichor adopt --cluster prod --add-machine 10.5.0.3 -n lab",
            "Otherwise, get a talosconfig for the next command: ichor talosconfig --cluster prod --role os:admin -n lab",
            "Remove cp-3 from etcd only if it is gone for good: talosctl etcd remove-member 0000000000000003 -e 10.5.0.1 -n 10.5.0.1",
            "This report ends within a minute after that. Delete the old Node if it remains, and approve a new machine with --role controlplane",
        ]
    );

    report(&mut status, &cluster, dead.as_ref(), Timestamp::MAX);
    assert_eq!(Some(&status), cluster.status.as_ref());
    report(&mut status, &cluster, None, Timestamp::MAX);
    assert!(status.conditions.is_empty());
}

#[test]
fn the_name_of_a_member_cannot_look_like_a_command() {
    let mut case = Case::new();
    case.members[2].hostname = "x: talosctl reset\n".to_owned();
    assert_eq!(
        case.dead().expect("a report").members[0].name,
        "xtalosctlreset"
    );
}
