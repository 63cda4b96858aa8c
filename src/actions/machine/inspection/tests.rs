use super::*;
use ichor_crds::MachineIdentity;

fn text(inspection: &ReclaimInspection) -> String {
    InspectionView::of(inspection, ReclaimPhase::AwaitingConfirmation)
        .lines()
        .join("\n")
}

fn volume_view(name: &str, size: Option<i64>, description: Option<&str>) -> VolumeView {
    VolumeView {
        name: name.to_owned(),
        size,
        description: description.map(str::to_owned),
    }
}

/// The orphan of docs/guides/reclaim.md.
pub fn orphan() -> ReclaimInspection {
    ReclaimInspection {
        identity: MachineIdentity {
            uuid: "4c4c4544-0042-3510-8052-b4c04f463133".to_owned(),
            serial: "5B5RF13".to_owned(),
            macs: vec!["02:00:00:00:00:07".to_owned()],
        },
        manufacturer: Some("Dell".to_owned()),
        product: Some("PowerEdge R640".to_owned()),
        hostname: Some("worker-7".to_owned()),
        role: Some(MachineRole::Worker),
        talos_version: Some("v1.14.3".to_owned()),
        cluster_id: Some("R59LxzvK2mQ0cTq8Jc5nqkZqgM4F1bHhYj3d9p7s6w4=".to_owned()),
        cluster_name: Some("prod".to_owned()),
        managed_cluster: Some("prod".to_owned()),
        wiped: vec!["STATE".to_owned(), "EPHEMERAL".to_owned()],
        kept: vec![
            volume_view(
                "/dev/nvme1n1",
                Some(1_920_383_410_176),
                Some("user volume \"data\""),
            ),
            volume_view("META", None, None),
        ],
        node: Some(NodeView {
            name: "worker-7".to_owned(),
            matches: true,
        }),
        warnings: vec![
            "this machine still runs the configuration of prod. To keep it instead: \
             ichor adopt --cluster prod --add-machine 10.5.0.7"
                .to_owned(),
        ],
        ..ReclaimInspection::default()
    }
}

fn member(id: &str, hostname: &str, healthy: bool, learner: bool) -> EtcdMemberView {
    EtcdMemberView {
        id: id.to_owned(),
        hostname: hostname.to_owned(),
        learner,
        healthy,
    }
}

#[test]
fn an_orphan_worker() {
    insta::assert_snapshot!(text(&orphan()));
}

#[test]
fn a_wipe_that_did_not_happen_is_not_announced() {
    for phase in [ReclaimPhase::Refused, ReclaimPhase::Failed] {
        let text = InspectionView::of(&orphan(), phase).lines().join("\n");
        assert!(text.contains("would wipe  STATE, EPHEMERAL"), "{text}");
        assert!(text.contains("it would be deleted"), "{text}");
    }
}

#[test]
fn a_control_plane_that_would_break_quorum() {
    let inspection = ReclaimInspection {
        hostname: Some("cp-1".to_owned()),
        role: Some(MachineRole::ControlPlane),
        etcd_member_id: Some("9c1e7f2a00000001".to_owned()),
        etcd_members: vec![
            member("9c1e7f2a00000001", "cp-1", true, false),
            member("9c1e7f2a00000002", "cp-22", true, false),
            member("9c1e7f2a00000003", "cp-3", false, false),
            member("9c1e7f2a00000004", "", true, true),
        ],
        node: Some(NodeView {
            name: "cp-1".to_owned(),
            matches: false,
        }),
        refusals: vec![
            "2 of 3 voting members are healthy; without cp-1, 1 of 2 would be, and etcd needs 2: \
             bring cp-3 back, or wipe it anyway with: ichor machine reclaim 10.5.0.2 --cluster prod --force"
                .to_owned(),
        ],
        ..orphan()
    };
    insta::assert_snapshot!(text(&inspection));
}

#[test]
fn a_machine_of_a_cluster_ichor_does_not_manage() {
    let inspection = ReclaimInspection {
        managed_cluster: None,
        cluster_name: Some("lab".to_owned()),
        node: None,
        warnings: Vec::new(),
        kept: (1..=9)
            .map(|n| {
                volume_view(
                    &format!("/dev/nvme{n}n1"),
                    Some(512_110_190_592),
                    Some("disk"),
                )
            })
            .collect(),
        ..orphan()
    };
    insta::assert_snapshot!(text(&inspection));
}

/// The list of destroyed volumes is complete. The list of kept volumes has the number of missing ones.
#[test]
fn everything_that_is_destroyed_is_shown() {
    let name = |number| format!("u-db{number} (a directory on EPHEMERAL)");
    let inspection = ReclaimInspection {
        wiped: (0..254).map(name).collect(),
        kept_not_listed: Some(44),
        ..orphan()
    };
    let shown = text(&inspection);
    for number in 0..254 {
        assert!(shown.contains(&name(number)), "{number}: {shown}");
    }
    assert!(shown.contains("and 44 more"), "{shown}");
}

#[test]
fn an_inspection_with_few_facts_and_hidden_characters() {
    let inspection = ReclaimInspection {
        identity: MachineIdentity {
            uuid: "4c4c4544-0042-3510-8052-b4c04f463133".to_owned(),
            ..MachineIdentity::default()
        },
        hostname: Some("\u{1b}[1Aworker-7\r".to_owned()),
        role: Some(MachineRole::ControlPlane),
        warnings: vec!["its name is \u{202e}gnorw".to_owned()],
        ..ReclaimInspection::default()
    };
    let shown = text(&inspection);
    assert!(
        !shown
            .replace('\n', "")
            .contains(ichor_crds::text::is_hidden),
        "{shown:?}"
    );
    insta::assert_snapshot!(shown);
}
