//! Tests the way of a machine from maintenance mode to a member of a cluster.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

use crate::support::{Caller, Outcome, admin, call, eventually};

use ichor_simulator::proto::machine;
use ichor_simulator::{
    Action, ClusterSpec, DiskSpec, Fault, Fleet, FleetSpec, NodeHandle, NodeSpec, Role, Stage,
    Subnet, Timings,
};

/// Starts machines in maintenance mode, for a cluster that does not exist yet.
async fn machines(names: &[&str], adjust: fn(&mut NodeSpec), timings: Timings) -> Fleet {
    let subnet = Subnet::claim().unwrap();
    let machine = |(host, name): (u8, &&str)| {
        let mut spec = NodeSpec::maintenance(name, &subnet.address(host).to_string()).unwrap();
        adjust(&mut spec);
        spec
    };
    Fleet::start(FleetSpec {
        clusters: vec![ClusterSpec {
            name: "prod".into(),
            bootstrapped: Some(false),
            ..ClusterSpec::default()
        }],
        nodes: (1..).zip(names).map(machine).collect(),
        timings,
        ..FleetSpec::default()
    })
    .await
    .unwrap()
}

async fn configure(fleet: &Fleet, name: &str, role: Role) -> NodeHandle {
    let config = fleet.machine_config("prod", name, role).unwrap();
    apply(fleet, name, config).await
}

async fn apply(fleet: &Fleet, name: &str, config: String) -> NodeHandle {
    let node = fleet.node(name).unwrap();
    let request = machine::ApplyConfigurationRequest {
        data: config.into_bytes(),
        mode: 1,
        ..machine::ApplyConfigurationRequest::default()
    };
    let path = "/machine.MachineService/ApplyConfiguration";
    let answer = call(&node, &Caller::anonymous(), path, &request).await;
    assert_eq!((answer.code, answer.message.as_str()), (0, ""), "{name}");
    node
}

async fn bootstrap(fleet: &Fleet, node: &NodeHandle) -> Outcome {
    let path = "/machine.MachineService/Bootstrap";
    let request = machine::BootstrapRequest::default();
    call(node, &admin(fleet), path, &request).await
}

/// Configures a control plane, and waits until it accepts Bootstrap.
async fn control_plane(fleet: &Fleet, name: &str) -> NodeHandle {
    let node = configure(fleet, name, Role::ControlPlane).await;
    eventually("its container runtime", async || node.runtime_ready()).await;
    node
}

async fn runs(node: &NodeHandle) {
    eventually(&format!("{} to run", node.name()), async || {
        node.serving() && node.stage() == Stage::Running
    })
    .await;
}

#[tokio::test]
async fn a_new_cluster_is_bootstrapped_once_and_joined_one_after_the_other() {
    let names = ["cp-1", "cp-2", "cp-3", "worker"];
    let fleet = machines(&names, |_| {}, Timings::default()).await;
    let boots: Vec<_> = fleet.nodes().iter().map(NodeHandle::boot_id).collect();

    let temporary = fleet.node("worker").unwrap().fingerprint();
    let worker = configure(&fleet, "worker", Role::Worker).await;
    eventually("the worker to boot from its disk", async || {
        worker.boot_id() != boots[3] && worker.stage() == Stage::Booting
    })
    .await;
    assert_eq!(worker.fingerprint(), temporary, "no trustd has signed one");

    let first = control_plane(&fleet, "cp-1").await;
    assert_eq!(
        (first.stage(), first.etcd_member_id()),
        (Stage::Booting, None)
    );
    assert_eq!(bootstrap(&fleet, &first).await.code, 0);
    runs(&first).await;
    let again = bootstrap(&fleet, &first).await;
    assert_eq!(
        (again.code, again.message.as_str()),
        (6, "etcd data directory is not empty")
    );
    runs(&worker).await;

    fleet.node("cp-2").unwrap().hold_promotion(true);
    let second = control_plane(&fleet, "cp-2").await;
    runs(&second).await;
    let third = control_plane(&fleet, "cp-3").await;
    let learners = || {
        let members = fleet.etcd_members("prod").unwrap();
        let learners = members.iter().filter(|member| member.learner).count();
        (members.len(), learners)
    };
    assert_eq!(learners(), (2, 1), "etcd accepts one learner at a time");
    second.hold_promotion(false);
    runs(&third).await;
    assert_eq!(learners(), (3, 0));
    for (node, before) in fleet.nodes().iter().zip(&boots) {
        assert_ne!(node.boot_id(), *before, "{}", node.name());
        assert!(node.disks()[0].system, "{}", node.name());
    }
}

#[tokio::test]
async fn the_installation_is_reported_with_the_certificate_of_the_cluster() {
    let timings = Timings {
        install: 3_600_000,
        ..Timings::default()
    };
    let fleet = machines(&["cp-1"], |_| {}, timings).await;
    let node = configure(&fleet, "cp-1", Role::ControlPlane).await;
    eventually("the installation", async || {
        node.serving() && node.stage() == Stage::Installing
    })
    .await;
    let answer = bootstrap(&fleet, &node).await;
    assert_eq!(
        (answer.code, answer.message.as_str()),
        (9, "bootstrap is not available yet")
    );
}

#[tokio::test]
async fn without_its_disk_a_machine_returns_to_maintenance_mode() {
    let other_disk = |spec: &mut NodeSpec| {
        spec.disks = vec![DiskSpec {
            name: "vda".to_owned(),
            ..DiskSpec::default()
        }];
    };
    let fleet = machines(&["worker"], other_disk, Timings::default()).await;
    let node = fleet.node("worker").unwrap();
    let before = (node.boot_id(), node.fingerprint());
    configure(&fleet, "worker", Role::Worker).await;
    eventually("maintenance mode after a new boot", async || {
        node.boot_id() != before.0 && node.in_maintenance()
    })
    .await;
    assert_ne!(node.fingerprint(), before.1);
    assert!(!node.disks()[0].system);
}

/// Returns a configuration without `.machine.install`, and with these documents.
fn with_documents(fleet: &Fleet, name: &str, documents: &str) -> String {
    let config = fleet.machine_config("prod", name, Role::ControlPlane);
    let mut config: serde_json::Value = serde_saphyr::from_str(&config.unwrap()).unwrap();
    config["machine"].as_object_mut().unwrap().remove("install");
    format!("{config}\n---\napiVersion: v1alpha1\n{documents}")
}

#[tokio::test]
async fn a_machine_without_schematic_and_installer_is_neither_installed_nor_reset() {
    let fleet = machines(&["cp"], |it| it.image.schematic = None, Timings::default()).await;
    let install =
        "kind: UnattendedInstallConfig\nprovisioning: {diskSelector: {match: '!disk.cdrom'}}";
    let node = apply(&fleet, "cp", with_documents(&fleet, "cp", install)).await;
    eventually("its API", async || {
        node.serving() && node.stage() == Stage::Booting
    })
    .await;
    tokio::time::sleep(std::time::Duration::from_millis(
        2 * Timings::default().install,
    ))
    .await;
    let request = machine::ResetRequest {
        system_partitions_to_wipe: vec![machine::ResetPartitionSpec {
            label: "STATE".to_owned(),
            wipe: true,
        }],
        ..machine::ResetRequest::default()
    };
    let path = "/machine.MachineService/Reset";
    let answer = call(&node, &admin(&fleet), path, &request).await;
    assert!(
        answer.message.contains("is not located"),
        "{}",
        answer.message
    );
}

#[tokio::test]
async fn a_selector_by_permanent_mac_leaves_a_link_without_one_unreachable() {
    let fleet = machines(&["cp"], |it| it.permanent_macs = false, Timings::default()).await;
    let node = fleet.node("cp").unwrap();
    let alias = format!(
        "kind: LinkAliasConfig\nname: up\nselector: {{match: 'mac(link.permanent_addr) == \"{}\"'}}\n---\n\
         apiVersion: v1alpha1\nkind: LinkConfig\nname: up\naddresses: [{{address: {}/24}}]",
        node.macs()[0],
        node.address()
    );
    let config = fleet
        .machine_config("prod", "cp", Role::ControlPlane)
        .unwrap();
    apply(
        &fleet,
        "cp",
        format!("{config}\n---\napiVersion: v1alpha1\n{alias}"),
    )
    .await;
    eventually("its container runtime", async || node.runtime_ready()).await;
    assert!(!node.is_reachable());
}

#[tokio::test]
async fn a_machine_can_have_another_address_after_the_installation() {
    let fleet = machines(&["cp-1", "cp-2"], |_| {}, Timings::default()).await;
    let subnet = Subnet::claim().unwrap();
    let answers = async |node: &NodeHandle| {
        let path = "/machine.MachineService/Version";
        call(node, &admin(&fleet), path, &()).await.code == 0
    };

    fleet.node("cp-1").unwrap().move_at_boot(subnet.address(1));
    let first = control_plane(&fleet, "cp-1").await;
    assert_eq!(first.address(), subnet.address(1));
    assert!(answers(&first).await);

    let before = fleet.node("cp-2").unwrap().address();
    let config = fleet.machine_config("prod", "cp-2", Role::ControlPlane);
    let link = format!(
        "{}\n---\napiVersion: v1alpha1\nkind: LinkConfig\nname: eth0\naddresses:\n  - address: {}/24\n",
        config.unwrap(),
        subnet.address(2)
    );
    let second = apply(&fleet, "cp-2", link).await;
    eventually("its container runtime", async || second.runtime_ready()).await;
    assert_eq!(second.address(), subnet.address(2));
    assert!(answers(&second).await);

    second.lose_state();
    eventually("maintenance mode", async || second.in_maintenance()).await;
    assert_eq!(second.address(), before);
}

#[tokio::test]
async fn an_accepted_bootstrap_can_be_lost() {
    let fleet = machines(&["cp-1"], |_| {}, Timings::default()).await;
    let node = control_plane(&fleet, "cp-1").await;
    node.fault(Fault::on("Bootstrap", Action::Ignore).times(1));
    assert_eq!(bootstrap(&fleet, &node).await.code, 0);

    node.hold_etcd(true);
    assert_eq!(bootstrap(&fleet, &node).await.code, 0);
    let before = node.boot_id();
    node.power_off();
    node.power_on();
    eventually("the next boot", async || {
        node.boot_id() != before && node.runtime_ready()
    })
    .await;
    node.hold_etcd(false);
    assert_eq!(node.etcd_member_id(), None);
    assert_eq!(bootstrap(&fleet, &node).await.code, 0);
    runs(&node).await;
}

#[tokio::test]
async fn a_machine_that_lost_its_state_is_configured_without_an_installation() {
    let mut fleet = machines(&["cp-1"], |_| {}, Timings::default()).await;
    let node = control_plane(&fleet, "cp-1").await;
    assert_eq!(bootstrap(&fleet, &node).await.code, 0);
    runs(&node).await;

    let twin = node.twin("twin", Subnet::claim().unwrap().address(1));
    let twin = fleet.add(twin).await.unwrap();
    let identity = |node: &NodeHandle| {
        let (uuid, serial) = (node.uuid().to_owned(), node.serial().to_owned());
        (uuid, serial, node.macs())
    };
    assert_eq!(identity(&twin), identity(&node));

    let before = node.fingerprint();
    node.lose_state();
    eventually("maintenance mode", async || node.in_maintenance()).await;
    assert_ne!(node.fingerprint(), before);
    assert_ne!(node.fingerprint(), twin.fingerprint());
    let boot = node.boot_id();
    configure(&fleet, "cp-1", Role::ControlPlane).await;
    runs(&node).await;
    assert_eq!(node.boot_id(), boot, "Talos was installed already");
    assert!(twin.in_maintenance());
}
