//! Tests the sentences of record 0136 and the rules of docs/design.md that belong to them.

use super::*;
use crate::Parsed;
use crate::reclaim::approved::candidates;
use ichor_crds::{
    EtcdMemberView, LocalReference, MachineIdentity, ReclaimInspection, TalosMachine,
};

const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";
const SWAPPED: &str = "44454c4c-4200-1035-8052-b4c04f463133";

const WITHOUT_ICHOR: &str = "To wipe 10.5.0.7 without Ichor: talosctl reset -n 10.5.0.7 --reboot --system-labels-to-wipe STATE,EPHEMERAL";

fn identity() -> MachineIdentity {
    MachineIdentity {
        uuid: UUID.to_owned(),
        serial: "5B5RF13".to_owned(),
        macs: vec!["02:00:00:00:00:07".to_owned()],
    }
}

fn orphan() -> Facts {
    Facts {
        inspection: ReclaimInspection {
            identity: identity(),
            role: Some(MachineRole::Worker),
            managed_cluster: Some("prod".to_owned()),
            cluster_name: Some("prod".to_owned()),
            ..ReclaimInspection::default()
        },
        cluster_id_agrees: true,
        ..Facts::default()
    }
}

/// The first member is the machine itself.
fn control_plane(members: &[(&str, bool)]) -> Facts {
    let mut facts = orphan();
    facts.etcd = EtcdAnswer::Answers;
    facts.inspection.role = Some(MachineRole::ControlPlane);
    facts.inspection.etcd_member_id = members.first().map(|(id, _)| (*id).to_owned());
    facts.inspection.etcd_members = members
        .iter()
        .map(|(id, healthy)| EtcdMemberView {
            id: (*id).to_owned(),
            healthy: *healthy,
            ..EtcdMemberView::default()
        })
        .collect();
    facts
}

fn spec() -> MachineReclaimSpec {
    MachineReclaimSpec {
        address: "10.5.0.7".to_owned(),
        cluster_ref: Some(LocalReference::new("prod")),
        cluster_credentials: Some(true),
        ..MachineReclaimSpec::default()
    }
}

fn approved(uuid: &str, sign: Sign) -> ApprovedMachine {
    ApprovedMachine {
        uuid: uuid.parse().expect(uuid),
        name: "worker-3".to_owned(),
        cluster: "prod".to_owned(),
        sign,
        elsewhere: false,
    }
}

fn judge(spec: &MachineReclaimSpec, facts: &Facts, approved: &[ApprovedMachine]) -> Assessment {
    assess(&Case {
        spec,
        namespace: None,
        facts,
        approved,
    })
}

#[test]
fn record_0136_an_orphan_of_a_managed_cluster_warns_and_does_not_loop() {
    let said = judge(&spec(), &orphan(), &[]);
    assert_eq!(said.refusals, Vec::<String>::new());
    assert_eq!(
        said.warnings,
        [
            "this machine still runs the configuration of prod. To keep it instead: ichor adopt --cluster prod --add-machine 10.5.0.7",
        ]
    );
    assert!(said.graceful);
}

#[test]
fn record_0136_an_approved_machine_is_refused_with_remove_node_and_not_with_adopt() {
    for uuid in [UUID, SWAPPED] {
        let said = judge(&spec(), &orphan(), &[approved(uuid, Sign::Uuid)]);
        assert_eq!(
            said.refusals,
            [format!(
                "10.5.0.7 is the approved machine {uuid} (worker-3) of cluster prod, so check the address. Use Remove node only if you mean to wipe worker-3: ichor machine remove worker-3"
            )]
        );
        let all = format!("{:?}{:?}", said.refusals, said.warnings);
        assert!(!all.contains("adopt"), "{all}");
    }
}

#[test]
fn an_approved_machine_with_another_uuid_has_to_be_abandoned() {
    let said = judge(&spec(), &orphan(), &[approved(SWAPPED, Sign::Hardware)]);
    let text = said.refusals.concat();
    for words in [
        SWAPPED,
        "serial number and a MAC address match",
        "ichor.maesh.dev/abandon=true",
    ] {
        assert!(text.contains(words), "{words} is not in {text}");
    }
    assert!(!text.contains("Use Remove node"), "{text}");
    assert_eq!(said.warnings, Vec::<String>::new());
}

#[test]
fn another_machine_with_the_uuid_of_an_approved_one_is_refused_and_that_one_stays() {
    let said = judge(&spec(), &orphan(), &[approved(UUID, Sign::SharedUuid)]);
    assert_eq!((said.refusals.len(), said.warnings.len()), (1, 0));
    let text = said.refusals.concat();
    for words in [
        "has the same UUID as the approved machine",
        "Leave the TalosMachine of worker-3 as it is",
        WITHOUT_ICHOR,
    ] {
        assert!(text.contains(words), "{words} is not in {text}");
    }
}

/// Assesses the orphan while there is a TalosMachine with this approval and identity, at another address.
fn judge_with_machine(approval: &str, identity: &MachineIdentity) -> Assessment {
    let stored = serde_json::json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": identity.uuid},
        "spec": {"approval": approval, "clusterRef": {"name": "prod"}, "hostname": "worker-3", "endpoint": "10.5.0.3", "identity": identity},
    });
    let machines: [Parsed<TalosMachine>; 1] = [Parsed::read(&stored).expect("a machine")];
    let facts = orphan();
    let found = candidates(&machines, &facts.inspection, "10.5.0.7").expect("every field");
    let approved: Vec<ApprovedMachine> = found
        .into_iter()
        .filter_map(|(sign, machine)| ApprovedMachine::new(machine, sign, false))
        .collect();
    judge(&spec(), &facts, &approved)
}

#[test]
fn record_0136_a_pending_or_rejected_machine_is_an_orphan() {
    for (approval, refusals) in [("Pending", 0), ("Rejected", 0), ("Approved", 1)] {
        let said = judge_with_machine(approval, &identity());
        assert_eq!(said.refusals.len(), refusals, "{approval}: {said:?}");
    }
}

/// [accept-both-byte-orders] [same-uuid-is-conflict]
#[test]
fn a_machine_with_the_uuid_or_the_hardware_of_an_approved_one_is_refused() {
    let old_uuid = "5f1e0000-0042-3510-8052-b4c04f463133";
    let with_uuid = |uuid: &str| MachineIdentity {
        uuid: uuid.to_owned(),
        ..identity()
    };
    let other_hardware = MachineIdentity {
        serial: "7C6SG24".to_owned(),
        macs: vec!["02:00:00:00:00:09".to_owned()],
        ..identity()
    };
    for (what, stored, words, abandon) in [
        (
            "the other byte order",
            with_uuid(SWAPPED),
            vec![
                "Use Remove node only if you mean to wipe worker-3: ichor machine remove worker-3",
            ],
            false,
        ),
        (
            "a new UUID",
            with_uuid(old_uuid),
            vec![
                old_uuid,
                "the serial number and a MAC address match",
                "ichor machine remove worker-3",
            ],
            true,
        ),
        (
            "only the UUID",
            other_hardware,
            vec!["has the same UUID as"],
            false,
        ),
    ] {
        let text = judge_with_machine("Approved", &stored).refusals.concat();
        for word in words {
            assert!(text.contains(word), "{what}: {word} is not in {text}");
        }
        assert_eq!(text.contains("abandon"), abandon, "{what}: {text}");
    }
}

#[test]
fn the_place_of_an_approved_machine_is_refused_unless_that_one_answers_elsewhere() {
    let away = approved(SWAPPED, Sign::Place("has the host name of"));
    let there = ApprovedMachine {
        elsewhere: true,
        ..away.clone()
    };
    let said = judge(&spec(), &orphan(), &[there.clone(), away]);
    let text = said.refusals.concat();
    let words = "10.5.0.7 has the host name of the approved machine";
    assert!(text.starts_with(words), "{text}");
    for words in [
        "does not respond anywhere else with its own UUID",
        "ichor.maesh.dev/abandon=true",
    ] {
        assert!(text.contains(words), "{words} is not in {text}");
    }
    assert!(!format!("{said:?}").contains("adopt"), "{said:?}");
    let said = judge(&spec(), &orphan(), &[there]);
    assert_eq!((said.refusals.len(), said.grave.len()), (0, 1));
    assert!(said.grave[0].starts_with(words), "{said:?}");
}

/// Gives a machine the Node of an approved machine. Its own kubelet was the last to write the system UUID there.
fn namesake(mut facts: Facts) -> Facts {
    let name = "worker-3".to_owned();
    facts.node_name = Some(name.clone());
    facts.inspection.node = Some(ichor_crds::NodeView {
        name: name.clone(),
        matches: true,
    });
    facts.ready_node = Some(crate::reclaim::ReadyNode { name, pods: None });
    facts.mark_node_as_shared();
    facts
}

#[test]
fn a_clone_is_not_offered_for_adoption() {
    let original = ApprovedMachine {
        elsewhere: true,
        ..approved(SWAPPED, Sign::Place("has the host name of"))
    };
    let copied_member = Facts {
        has_copied_member: true,
        ..orphan()
    };
    for (facts, approved) in [
        (orphan(), vec![original]),
        (namesake(orphan()), vec![]),
        (copied_member, vec![]),
    ] {
        let said = judge(&spec(), &facts, &approved);
        assert_eq!(said.refusals, Vec::<String>::new());
        assert!(!said.warnings.concat().contains("adopt"), "{said:?}");
    }
}

/// [never-by-name-alone]
#[test]
fn the_clone_of_a_control_plane_leaves_the_member_of_its_original() {
    use crate::cluster::etcd::{Candidate, Member, Replies, conclude};
    let replies = |own| Replies {
        members: Vec::from([1, 2, 3, 4].map(|id| Member {
            id,
            ..Member::default()
        })),
        member: Some(own),
        healthy: true,
    };
    let silent = |own| Replies {
        member: Some(own),
        ..Replies::default()
    };
    let machine = Candidate {
        address: [10, 5, 0, 9].into(),
        hostname: None,
        last: None,
        ungraceful: false,
    };
    for (own, is_clone) in [(replies(2), true), (silent(2), true), (replies(4), false)] {
        let others = [1, 2, 3].map(replies);
        let etcd = conclude(&own, &others, &[].into(), machine).expect("the members");
        let mut facts = control_plane(&[]);
        facts.add_etcd(etcd);
        let said = judge(&spec(), &facts, &[]);
        assert_eq!(said.refusals, Vec::<String>::new(), "{own:?}");
        assert_eq!(said.graceful, !is_clone, "{own:?}");
        assert_eq!(facts.inspection.etcd_member_id.is_none(), is_clone);
        assert_eq!(said.grave.concat().contains("has a copy"), is_clone);
    }
}

/// [never-by-name-alone]
#[test]
fn the_node_of_an_approved_machine_is_drained_only_if_the_orphan_must_leave_etcd() {
    const SKIPS: &str = "reset without a drain, because Kubernetes node worker-3 belongs to";
    const DRAINS: &str = "Talos first drains Kubernetes node worker-3";
    let member = control_plane(&[("a", true), ("b", true), ("c", true), ("d", true)]);
    let mut removed = member.clone();
    removed.etcd = EtcdAnswer::NoMember;
    removed.inspection.etcd_member_id = None;
    for (what, facts, force_ungraceful, want) in [
        ("a worker", orphan(), None, SKIPS),
        ("no member of etcd", removed, None, SKIPS),
        ("a member", member.clone(), None, DRAINS),
        ("a member that stays", member, Some(true), SKIPS),
    ] {
        let spec = MachineReclaimSpec {
            force_ungraceful,
            ..spec()
        };
        let said = judge(&spec, &namesake(facts), &[]);
        assert_eq!(said.refusals, Vec::<String>::new(), "{what}");
        assert_eq!(said.graceful, want == DRAINS, "{what}");
        assert!(said.grave.concat().contains(want), "{what}: {said:?}");
        assert!(!said.warnings.concat().contains("wipe stops"), "{said:?}");
    }
}

#[test]
fn names_that_become_equal_after_the_consent_are_a_change() {
    let member = control_plane(&[("a", true), ("b", true), ("c", true), ("d", true)]);
    for (facts, want) in [
        (orphan(), "would be reset in another way"),
        (member, "has a warning that was not shown"),
    ] {
        let mut shown = facts.inspection.clone();
        let before = judge(&spec(), &facts, &[]);
        shown.graceful = Some(before.graceful);
        shown.warnings = before.warnings;
        let now = namesake(facts);
        let said = judge(&spec(), &now, &[]);
        let changes = crate::reclaim::consent::changes(&shown, &now, &said, true);
        assert!(changes.concat().contains(want), "{changes:?}");
    }
}

#[test]
fn record_0136_no_refusal_of_an_orphan_points_to_adopt() {
    let mut silent = control_plane(&[("a", true)]);
    silent.etcd = EtcdAnswer::Silent;
    for facts in [
        control_plane(&[("a", true)]),
        control_plane(&[("a", true), ("b", false)]),
        silent,
    ] {
        let said = judge(&spec(), &facts, &[]);
        assert!(!said.refusals.is_empty());
        assert!(!said.refusals.concat().contains("adopt"), "{said:?}");
    }
}

#[test]
fn record_0136_a_node_of_another_managed_cluster_is_refused() {
    let mut facts = orphan();
    facts.inspection.managed_cluster = Some("stage".to_owned());
    let said = judge(&spec(), &facts, &[]);
    assert_eq!(said.refusals.len(), 1);
    assert!(
        said.refusals[0].contains("is a machine of cluster stage, not of prod"),
        "{said:?}"
    );
}

#[test]
fn the_ca_decides_whatever_cluster_id_a_machine_claims() {
    let mut facts = orphan();
    facts.cluster_id_agrees = false;
    let said = judge(&spec(), &facts, &[]);
    let text = said.refusals.concat();
    assert!(
        text.contains("reports no cluster ID") && text.contains(WITHOUT_ICHOR),
        "{said:?}"
    );
    facts.inspection.cluster_id = Some("other".to_owned());
    let text = judge(&spec(), &facts, &[]).refusals.concat();
    assert!(
        text.contains("the ID of another cluster, other") && text.contains(WITHOUT_ICHOR),
        "{text}"
    );

    let mut facts = orphan();
    facts.inspection.managed_cluster = None;
    facts.claims_only = Some("prod".to_owned());
    let said = judge(&spec(), &facts, &[]);
    assert_eq!(said.refusals, Vec::<String>::new());
    assert!(
        said.warnings.concat().contains("claims to belong to prod"),
        "{said:?}"
    );
    assert!(
        !said.warnings.concat().contains("adopt"),
        "no orphan of a managed cluster"
    );
}

#[test]
fn record_0136_quorum_and_the_last_control_plane_need_force_and_the_typed_name() {
    for (what, facts, refused) in [
        (
            "three healthy",
            control_plane(&[("a", true), ("b", true), ("c", true)]),
            None,
        ),
        (
            "one of three is down",
            control_plane(&[("a", true), ("b", true), ("c", false)]),
            Some("would lose quorum: 1 of the 2"),
        ),
        (
            "one of two",
            control_plane(&[("a", true), ("b", true)]),
            Some("one of two voting members"),
        ),
        (
            "the last",
            control_plane(&[("a", true)]),
            Some("is the last control plane of prod"),
        ),
        ("no member", control_plane(&[]), None),
    ] {
        let said = judge(&spec(), &facts, &[]);
        let Some(text) = refused else {
            assert_eq!(said.refusals, Vec::<String>::new(), "{what}");
            continue;
        };
        for words in [text, "(--force)", "the name of the cluster: \"prod\""] {
            assert!(said.refusals.concat().contains(words), "{what}: {said:?}");
        }
        let mut forced = spec();
        forced.force = Some(true);
        let said = judge(&forced, &facts, &[]);
        assert_eq!(said.refusals, Vec::<String>::new(), "{what}");
        assert_eq!(said.cluster_name_needed.as_deref(), Some("prod"), "{what}");
        assert!(said.warnings.concat().contains(text), "{what}: {said:?}");
        // If quorum would be lost, etcd may not let the member leave. A warning then names the flag.
        let stuck = said.warnings.concat().contains("--force-ungraceful");
        assert_eq!(stuck, text.contains("quorum"), "{what}: {said:?}");
    }
}

/// The other control planes of a managed cluster are only asked if they have a TalosMachine.
#[test]
fn lost_quorum_of_a_managed_cluster_may_be_a_missing_machine() {
    let mut facts = control_plane(&[("a", true), ("b", false), ("c", false)]);
    for managed in [true, false] {
        let said = judge(&spec(), &facts, &[]).refusals.concat();
        assert_eq!(said.contains(MISSING_MACHINES), managed, "{said}");
        facts.inspection.managed_cluster = None;
    }
}

/// There is nothing to type, so the refusal names the command that works.
#[test]
fn force_needs_a_name_that_can_be_typed() {
    let mut facts = control_plane(&[("a", true)]);
    (
        facts.inspection.managed_cluster,
        facts.inspection.cluster_name,
    ) = (None, None);
    for force in [None, Some(true)] {
        let asked = MachineReclaimSpec {
            cluster_ref: None,
            force,
            ..spec()
        };
        let said = judge(&asked, &facts, &[]);
        // The last member cannot leave etcd.
        let command = format!("{WITHOUT_ICHOR} --graceful=false");
        assert!(said.refusals.concat().contains(&command), "{said:?}");
        assert_eq!(said.cluster_name_needed, None);
    }
}

#[test]
fn record_0136_the_reset_is_graceful_when_the_cluster_answers() {
    let three = [("a", true), ("b", true), ("c", true)];
    let mut silent = control_plane(&[]);
    silent.etcd = EtcdAnswer::Silent;
    let mut ungraceful = spec();
    ungraceful.force_ungraceful = Some(true);
    for (what, spec, facts, graceful) in [
        ("a worker", spec(), orphan(), true),
        ("a member", spec(), control_plane(&three), true),
        (
            "forceUngraceful",
            ungraceful.clone(),
            control_plane(&three),
            false,
        ),
        ("etcd is silent", ungraceful, silent, false),
        (
            "the last member cannot leave",
            spec(),
            control_plane(&[("a", true)]),
            false,
        ),
    ] {
        assert_eq!(judge(&spec, &facts, &[]).graceful, graceful, "{what}");
    }
}

#[test]
fn record_0136_a_control_plane_whose_cluster_does_not_answer_needs_force_ungraceful() {
    let mut facts = control_plane(&[]);
    facts.etcd = EtcdAnswer::Silent;
    let mut asked = spec();
    let said = judge(&asked, &facts, &[]);
    assert!(
        said.refusals.concat().contains("--force-ungraceful"),
        "{said:?}"
    );
    asked.force = Some(true);
    assert!(
        !judge(&asked, &facts, &[]).refusals.is_empty(),
        "force is something else"
    );
    asked.force = None;
    asked.force_ungraceful = Some(true);
    assert_eq!(judge(&asked, &facts, &[]).refusals, Vec::<String>::new());
}

/// [force-needs-cluster-name]: removing the last control plane requires force and the typed name of the cluster, even if its etcd is down.
#[test]
fn record_0136_a_silent_control_plane_without_others_is_the_last_one() {
    let mut facts = control_plane(&[]);
    facts.etcd = EtcdAnswer::Silent;
    facts.alone = true;
    let mut asked = spec();
    asked.force_ungraceful = Some(true);
    let said = judge(&asked, &facts, &[]).refusals.concat();
    assert!(said.contains("last control plane"), "{said}");
    assert!(said.contains(MISSING_MACHINES), "{said}");
    asked.force = Some(true);
    let said = judge(&asked, &facts, &[]);
    assert_eq!(said.refusals, Vec::<String>::new());
    assert_eq!(said.cluster_name_needed.as_deref(), Some("prod"));
    assert!(!said.graceful);
}

#[test]
fn an_ungraceful_reset_names_the_member_it_leaves() {
    let mut asked = spec();
    asked.force_ungraceful = Some(true);
    let facts = control_plane(&[("8e9e05c52164694d", true), ("b", true), ("c", true)]);
    let said = judge(&asked, &facts, &[]);
    assert!(
        said.warnings
            .concat()
            .contains("etcd member 8e9e05c52164694d"),
        "{said:?}"
    );
    // The member stays in the list, so two healthy members of four remain, which is no majority.
    let facts = control_plane(&[("a", true), ("b", true), ("c", true), ("d", false)]);
    assert!(
        judge(&asked, &facts, &[])
            .refusals
            .concat()
            .contains("lose quorum")
    );
    assert_eq!(judge(&spec(), &facts, &[]).refusals, Vec::<String>::new());
}

#[test]
fn a_machine_without_an_identity_of_its_own_is_refused() {
    for (what, identity) in [
        (
            "no UUID",
            MachineIdentity {
                uuid: String::new(),
                ..identity()
            },
        ),
        (
            "no MACs",
            MachineIdentity {
                macs: Vec::new(),
                ..identity()
            },
        ),
        (
            "a filler UUID and no serial",
            MachineIdentity {
                uuid: "00000000-0000-0000-0000-000000000000".to_owned(),
                serial: String::new(),
                ..identity()
            },
        ),
    ] {
        let mut facts = orphan();
        facts.inspection.identity = identity;
        let said = judge(&spec(), &facts, &[]);
        assert!(
            said.refusals
                .concat()
                .contains("cannot be distinguished from other machines"),
            "{what}: {said:?}"
        );
    }
}

#[test]
fn a_machine_without_hardware_links_is_told_which_links_it_has() {
    let link = |name: &str, why| OtherLink {
        name: name.to_owned(),
        why,
    };
    let mut facts = orphan();
    facts.inspection.identity.macs.clear();
    facts.other_links = vec![
        link("lo", LinkDefect::NotEthernet),
        link("eth0", LinkDefect::Virtual("veth".to_owned())),
        link("eth1\u{1b}[2J", LinkDefect::NoAddress),
    ];
    let text = judge(&spec(), &facts, &[]).refusals.concat();
    let links = r#"None of its network links has the MAC address of hardware: "lo" (no Ethernet link), "eth0" (virtual: veth), "eth1\u{1b}[2J" (without a MAC address)."#;
    assert!(text.contains(links), "{text}");
    assert!(text.ends_with(WITHOUT_ICHOR), "{text}");
}

/// Its etcd never runs again, and there is nothing to leave [ask-others-about-membership].
#[test]
fn a_control_plane_that_is_no_member_is_shown_so_and_not_refused() {
    let mut facts = control_plane(&[("a", true), ("b", true)]);
    facts.etcd = EtcdAnswer::NoMember;
    facts.inspection.etcd_member_id = None;
    for force_ungraceful in [None, Some(true)] {
        let asked = MachineReclaimSpec {
            force_ungraceful,
            ..spec()
        };
        let said = judge(&asked, &facts, &[]);
        assert_eq!(said.refusals, Vec::<String>::new());
        assert!(
            said.warnings.concat().contains("no member of etcd"),
            "{said:?}"
        );
        assert_eq!(said.graceful, force_ungraceful.is_none());
    }
}
/// Its graceful reset would fail after the drain [talos-etcd-controllers].
#[test]
fn a_control_plane_with_talos_1_15_that_is_no_member_is_reset_without_leaving() {
    let mut facts = control_plane(&[("a", true), ("b", true), ("c", true)]);
    facts.standing = Standing::HasRun;
    assert!(judge(&spec(), &facts, &[]).graceful);
    facts.inspection.etcd_member_id = None;
    facts.etcd = EtcdAnswer::NoMember;
    facts.standing = Standing::NeverRan;
    let said = judge(&spec(), &facts, &[]);
    assert!(said.refusals.is_empty() && !said.graceful, "{said:?}");
}

#[test]
fn the_disks_of_virtual_machines_are_a_part_of_the_consent() {
    let mut facts = orphan();
    facts.hosted = Some(Box::new(ichor_crds::Hosted {
        virtual_machines: vec!["web".to_owned()],
        containers: Vec::new(),
        lost_in_wipe: vec!["vm:web/root".to_owned()],
    }));
    let said = judge(&spec(), &facts, &[]);
    assert!(
        said.warnings
            .concat()
            .contains("its virtual machines (web)")
    );
    assert!(said.grave.concat().contains("vm:web/root"), "{said:?}");
}

/// Its etcd does not answer, and no address or name shows which member it is. Quorum is still judged.
#[test]
fn a_control_plane_whose_member_is_not_known_may_be_any_dead_one() {
    let mut asked = spec();
    asked.force_ungraceful = Some(true);
    for (members, refused) in [
        ([("a", true), ("b", true), ("c", false)], false),
        ([("a", true), ("b", false), ("c", false)], true),
    ] {
        let mut facts = control_plane(&members);
        facts.etcd = EtcdAnswer::Silent;
        facts.inspection.etcd_member_id = None;
        let said = judge(&asked, &facts, &[]).refusals.concat();
        assert_eq!(said.contains("lose quorum"), refused, "{members:?}: {said}");
    }
}

#[test]
fn a_proxy_that_is_not_used_is_a_hint() {
    let mut facts = orphan();
    facts.proxy_not_used = true;
    let said = judge(&spec(), &facts, &[]);
    assert!(said.warnings.concat().contains("proxy-url"), "{said:?}");
    assert_eq!((said.refusals.len(), said.grave.len()), (0, 0));
}

/// If the effect on a volume is uncertain, the warning about it is a part of the consent.
#[test]
fn a_volume_that_may_become_unreadable_is_a_grave_warning() {
    let mut facts = orphan();
    facts.may_be_unreadable = vec!["one".to_owned(), "two".to_owned()];
    assert_eq!(judge(&spec(), &facts, &[]).grave, ["one", "two"]);
}

#[test]
fn a_node_that_is_ready_is_named_with_its_pods() {
    let pod = |name: &str, controller| PodFacts {
        node: String::new(),
        has_claim: false,
        claims: Vec::new(),
        is_newcomer: false,
        is_ichor: false,
        namespace: "shop".to_owned(),
        name: name.to_owned(),
        uid: String::new(),
        controller,
        owner_kind: String::new(),
        has_empty_dir: false,
        is_terminating: false,
    };
    let agent = pod("agent", PodController::DaemonSet);
    let all = [
        pod("db", PodController::Other),
        agent.clone(),
        pod("job", PodController::None),
    ];
    for (pods, want) in [
        (
            Some(all.to_vec()),
            "runs these Pods, which the wipe stops: shop/db, shop/job",
        ),
        (
            Some(vec![agent]),
            "runs no Pods, apart from DaemonSets and static Pods",
        ),
        (None, "may run Pods"),
    ] {
        let name = "worker-7".to_owned();
        let facts = Facts {
            ready_node: Some(crate::reclaim::ReadyNode { name, pods }),
            ..orphan()
        };
        let assessment = judge(&spec(), &facts, &[]);
        let want = format!("Kubernetes node worker-7 is Ready and {want}");
        assert_eq!(assessment.warnings[0], want);
        assert!(assessment.grave.is_empty() && assessment.refusals.is_empty());
    }
}

#[test]
fn the_machine_at_the_endpoint_gets_a_warning() {
    for (endpoint, warns) in [
        ("https://10.5.0.7:6443", true),
        ("https://10.5.0.70:6443", false),
    ] {
        let mut facts = orphan();
        facts.endpoint = Some(endpoint.to_owned());
        let said = judge(&spec(), &facts, &[]);
        assert_eq!(
            said.warnings.concat().contains("spec.endpoint"),
            warns,
            "{said:?}"
        );
        assert!(said.refusals.is_empty(), "{said:?}");
    }
}
