//! Calls on a connection: reads, destructive calls and limits.
#![allow(
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use crate::common;
use crate::common::{
    LIMIT, dialer, eventually, fleet, hanging, minted, options, send, skip, start,
};
use futures::FutureExt;
use ichor_certs::Role as ClientRole;
use ichor_simulator::{Action, DiskSpec, Fault, NodeSpec, Role, Subnet};
use ichor_talos::{
    ApplyMode, Class, Connection, Dialer, DialerOptions, Kind, LeaseLost, MachineType, Outcome,
    ResetRequest, Stage, Talosconfig,
};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

#[tokio::test]
async fn a_member_reports_its_identity() {
    let fleet = fleet().await;
    let node = fleet.node("cp-1").expect("node");
    let connection = dialer()
        .connect(node.address(), &minted(&fleet, ClientRole::Reader))
        .await
        .expect("connected");

    let identity = connection.identity().await.expect("identity");
    assert_eq!(identity.uuid, node.uuid());
    assert_eq!(identity.serial, node.serial());
    assert_eq!(identity.macs, node.macs());
    let info = connection
        .cluster_info()
        .await
        .expect("info")
        .expect("configured");
    assert_eq!(
        (info.id.as_str(), info.name.as_str()),
        (common::bundle(&fleet).cluster_id(), "prod")
    );
    assert_eq!(
        connection.machine_type().await.expect("type"),
        MachineType::ControlPlane
    );
    assert_eq!(connection.stage().await.expect("stage"), Stage::Running);
    assert_eq!(
        connection.boot_id().await.expect("boot ID"),
        Some(node.boot_id())
    );
    assert_eq!(
        connection.hostname().await.expect("hostname").as_deref(),
        Some("cp-1")
    );
    assert_eq!(
        connection.node_name().await.expect("node name").as_deref(),
        Some("cp-1")
    );
    assert!(
        connection
            .version()
            .await
            .expect("version")
            .tag
            .starts_with("v1.")
    );
    let volumes = connection.volumes().await.expect("volumes");
    for name in ["STATE", "EPHEMERAL"] {
        let volume = volumes
            .iter()
            .find(|volume| volume.name == name)
            .expect(name);
        assert_eq!(volume.phase, "ready", "{name}");
    }
    let disks = connection.disks().await.expect("disks");
    assert!(
        disks.iter().any(|disk| disk.system && disk.size > 0),
        "{disks:?}"
    );
    assert!(
        !connection
            .discovered_volumes()
            .await
            .expect("discovered")
            .is_empty()
    );

    let members = connection.cluster_members().await.expect("members");
    let roles = members.iter().map(|it| (&*it.hostname, it.control_plane));
    let want = [
        ("cp-1", true),
        ("cp-2", true),
        ("cp-3", true),
        ("worker-1", false),
    ];
    assert_eq!(roles.collect::<Vec<_>>(), want);
    assert_eq!(members[0].addresses, [node.address()]);
    let members = connection.etcd_members().await.expect("members");
    assert_eq!(members.len(), 3);
    let own = connection.etcd_local_member_id().await.expect("own member");
    assert_eq!(own, node.etcd_member_id());
    let status = connection.etcd_status().await.expect("status");
    assert!(status.is_healthy());
    assert_eq!(Some(status.member_id), own);

    let connections: std::collections::BTreeSet<u64> =
        node.calls().iter().map(|call| call.connection).collect();
    assert_eq!(connections.len(), 1, "all on one connection");
}

/// A configuration contains secrets, and can be much longer than other answers.
#[tokio::test]
async fn an_administrator_reads_the_whole_configuration() {
    let fleet = fleet().await;
    let admin = connected(&fleet, "cp-1", ClientRole::Admin).await;
    let text = admin.configuration().await.expect("read");
    let text = text.expect("a configuration");
    assert!(text.contains(common::bundle(&fleet).cluster_id()));
    let long = format!("{text}\n# {}\n", "x".repeat(200_000));
    let applied = admin.apply_configuration(long.as_bytes(), ApplyMode::NoReboot);
    applied.await.expect("applied");
    let read = admin.configuration().await.expect("read again");
    assert!(read == Some(long), "{:?}", read.map(|text| text.len()));

    let reader = connected(&fleet, "cp-1", ClientRole::Reader).await;
    let fault = reader.configuration().await.expect_err("not allowed");
    assert_eq!((fault.class(), fault.kind()), (Class::Refused, Kind::Role));
}

#[tokio::test]
async fn missing_resources_in_maintenance_mode_are_none() {
    let fleet = fleet().await;
    let node = fleet.node("new-1").expect("node");
    let connection = dialer()
        .connect_maintenance(node.address(), None)
        .await
        .expect("connected");
    assert_eq!(
        connection.identity().await.expect("identity").uuid,
        node.uuid()
    );
    assert_eq!(connection.cluster_info().await.expect("info"), None);
    assert_eq!(connection.node_name().await.expect("node name"), None);
    let members = connection.cluster_members().await.expect("members");
    assert!(members.is_empty(), "{members:?}");
    assert_eq!(
        connection.etcd_local_member_id().await.expect("member"),
        None
    );
    assert_eq!(
        connection.machine_type().await.expect("type"),
        MachineType::Unknown
    );
    assert_eq!(
        connection.boot_id().await.expect("boot ID"),
        Some(node.boot_id())
    );
    let fault = connection
        .etcd_members()
        .await
        .expect_err("no control plane");
    assert_eq!(
        (fault.class(), fault.kind()),
        (Class::Invalid, Kind::Unsupported)
    );
    let fault = connection
        .reset(ResetRequest { graceful: false }, &[])
        .await
        .expect_err("not allowed");
    assert_eq!(
        (fault.class(), fault.kind(), fault.outcome()),
        (Class::Refused, Kind::Role, Outcome::NotCarriedOut)
    );
}

async fn connected(fleet: &ichor_simulator::Fleet, name: &str, role: ClientRole) -> Connection {
    let at = fleet.node(name).expect(name).address();
    dialer()
        .connect(at, &minted(fleet, role))
        .await
        .expect("connected")
}

#[tokio::test]
async fn a_reset_uses_the_connection_of_the_identity_and_names_the_partitions() {
    let fleet = fleet().await;
    let node = fleet.node("worker-1").expect("node");
    let connection = connected(&fleet, "worker-1", ClientRole::Admin).await;
    connection.identity().await.expect("identity");
    let actor = connection
        .reset(ResetRequest { graceful: true }, &[])
        .await
        .expect("accepted");
    assert!(!actor.is_empty());
    eventually("the worker is back in maintenance mode", async || {
        node.in_maintenance()
    })
    .await;

    let resets = node.calls_of("Reset");
    assert_eq!(resets.len(), 1);
    assert_eq!(resets[0].connection, node.calls_of("Get")[0].connection);
    assert_eq!(node.wiped(), ["STATE", "EPHEMERAL"]);
    let request = resets[0].request.to_string();
    for part in ["\"reboot\":true", "\"graceful\":true", "STATE", "EPHEMERAL"] {
        assert!(request.contains(part), "{part}: {request}");
    }

    let gone = connection
        .identity()
        .await
        .expect_err("the connection is over");
    assert_eq!(
        (gone.class(), gone.outcome()),
        (Class::Unreachable, Outcome::NotCarriedOut)
    );
}

/// [keep-uncertain-records]: a lost answer has an unknown outcome, a rejection does not.
#[tokio::test]
async fn the_outcome_of_a_reset_that_failed_is_known_or_unknown() {
    let fleet = fleet().await;
    let refuse = |code, message: &str| Action::Refuse {
        code,
        message: message.to_owned(),
    };
    for (what, action, class, outcome) in [
        (
            "dropped before",
            Action::DropBefore,
            Class::Unreachable,
            Outcome::Unknown,
        ),
        ("no answer", Action::Hang, Class::NotReady, Outcome::Unknown),
        (
            "unavailable",
            refuse(14, "connection error"),
            Class::NotReady,
            Outcome::Unknown,
        ),
        (
            "denied",
            refuse(7, "not authorized"),
            Class::Refused,
            Outcome::NotCarriedOut,
        ),
        (
            "bad",
            refuse(3, "no"),
            Class::Invalid,
            Outcome::NotCarriedOut,
        ),
        (
            "busy",
            refuse(9, "another reset is already in progress"),
            Class::Busy,
            Outcome::NotCarriedOut,
        ),
        (
            "unlocated",
            refuse(2, "failed to reset: volume \"STATE\" is not located"),
            Class::NotReady,
            Outcome::NotCarriedOut,
        ),
        (
            "gone",
            refuse(5, "no such thing"),
            Class::Gone,
            Outcome::NotCarriedOut,
        ),
    ] {
        let node = fleet.node("cp-1").expect("node");
        let hangs = action == Action::Hang;
        node.fault(Fault::on("Reset", action).times(1));
        let connection = connected(&fleet, "cp-1", ClientRole::Admin).await;
        let reset = connection.reset(ResetRequest { graceful: true }, &[]);
        let result = if hangs {
            hanging(&node, LIMIT, reset).await
        } else {
            reset.await
        };
        let fault = result.expect_err(what);
        assert_eq!(
            (fault.class(), fault.outcome()),
            (class, outcome),
            "{what}: {fault:?}"
        );
        node.clear_faults();
    }
    assert_eq!(
        fleet.node("cp-1").expect("node").calls_of("Reset").len(),
        8,
        "one call each"
    );
}

/// [never-show-secrets]: a probe shows no text of whatever answers at an address.
#[tokio::test]
async fn only_a_verified_node_is_quoted() {
    let fleet = fleet().await;
    let node = fleet.node("new-1").expect("node");
    let message = "SENTINEL".to_owned();
    node.fault(Fault::on("Version", Action::Refuse { code: 3, message }));
    let mut pin = None;
    for want in [None, Some("SENTINEL")] {
        let connection = dialer().connect_maintenance(node.address(), pin).await;
        let connection = connection.expect("a connection");
        let fault = connection.version().await.expect_err("refused");
        assert_eq!(fault.verified_text(), want);
        pin = connection.fingerprint();
    }
}

/// [never-show-secrets]: the text of a node is only available on request.
#[tokio::test]
async fn errors_do_not_repeat_texts_of_a_node() {
    let fleet = fleet().await;
    let node = fleet.node("cp-1").expect("node");
    let connection = connected(&fleet, "cp-1", ClientRole::Admin).await;
    for code in 1..=16 {
        let message = "SENTINEL-REMOTE-TEXT".to_owned();
        node.fault(Fault::on("EtcdStatus", Action::Refuse { code, message }).times(1));
        let fault = connection.etcd_status().await.expect_err("refused");
        assert!(
            !format!("{fault}{fault:?}").contains("SENTINEL"),
            "{code}: {fault}"
        );
        assert!(
            fault
                .remote_text()
                .is_some_and(|text| text.contains("SENTINEL")),
            "{code}"
        );
        assert!(
            fault.to_string().contains(&node.address().to_string()),
            "{fault}"
        );
    }
}

#[tokio::test]
async fn every_call_ends_by_its_deadline() {
    let fleet = fleet().await;
    let node = fleet.node("cp-1").expect("node");
    for method in ["Version", "Get", "List", "EtcdMemberList"] {
        node.fault(Fault::on(method, Action::Hang));
    }
    for call in 0..4 {
        let connection = connected(&fleet, "cp-1", ClientRole::Admin).await;
        let read = async {
            match call {
                0 => connection.version().await.map(|_| ()),
                1 => connection.identity().await.map(|_| ()),
                2 => connection.volumes().await.map(|_| ()),
                _ => connection.etcd_members().await.map(|_| ()),
            }
        };
        let fault = hanging(&node, LIMIT, read).await.expect_err("hangs");
        assert_eq!(
            (fault.class(), fault.kind()),
            (Class::NotReady, Kind::Deadline),
            "{call}"
        );
    }
}

/// Returns the end of a lease that is renewed now, long before the time limit of a call.
fn renewed() -> Instant {
    tokio::time::Instant::now().into_std() + LEASE
}

const LEASE: Duration = Duration::from_mins(2);

/// [fenced-by-lease]: nothing is sent after the lease has expired, and running calls are cancelled.
#[tokio::test]
async fn the_lease_bounds_every_call() {
    let fleet = fleet().await;
    let node = fleet.node("cp-1").expect("node");
    let held = Arc::new(AtomicBool::new(true));
    let until = Arc::new(Mutex::new(renewed()));
    let guard = {
        let (held, until) = (Arc::clone(&held), Arc::clone(&until));
        move || {
            if held.load(Ordering::SeqCst) {
                Ok(*until.lock().expect("lock"))
            } else {
                Err(LeaseLost)
            }
        }
    };
    let dialer = Dialer::new(DialerOptions {
        guard: Arc::new(guard),
        ..options()
    });
    let credential = minted(&fleet, ClientRole::Admin);
    let connection = dialer
        .connect(node.address(), &credential)
        .await
        .expect("connected");
    connection.version().await.expect("under the lease");

    node.fault(Fault::on("Version", Action::Hang));
    *until.lock().expect("lock") = renewed();
    let broken = hanging(&node, LEASE, connection.version()).await;
    let fault = broken.expect_err("broken off");
    assert_eq!(
        (fault.kind(), fault.outcome()),
        (Kind::LeaseLost, Outcome::Unknown)
    );

    let before = node.calls().len();
    for lost in [false, true] {
        held.store(!lost, Ordering::SeqCst);
        let fault = connection
            .reset(ResetRequest { graceful: true }, &[])
            .await
            .expect_err("not sent");
        assert_eq!(
            (fault.kind(), fault.outcome()),
            (Kind::LeaseLost, Outcome::NotCarriedOut)
        );
        let fault = dialer
            .connect(node.address(), &credential)
            .await
            .expect_err("not dialled");
        assert_eq!(fault.kind(), Kind::LeaseLost);
    }
    assert_eq!(node.calls().len(), before);
}

/// A lease is renewed during a call: the call continues after the original end of the lease, and a hanging node does
/// not look like a lost lease.
#[tokio::test]
async fn a_renewed_lease_extends_a_running_call() {
    let fleet = fleet().await;
    let node = fleet.node("cp-1").expect("node");
    let dialer = Dialer::new(DialerOptions {
        guard: Arc::new(|| Ok(renewed())),
        ..options()
    });
    let connection = dialer
        .connect(node.address(), &minted(&fleet, ClientRole::Admin))
        .await
        .expect("connected");
    node.fault(Fault::on("Version", Action::Hold));
    let mut slow = pin!(connection.version());
    send(slow.as_mut(), || !node.calls().is_empty()).await;
    for _ in 0..3 {
        skip(LEASE).await;
        assert!(slow.as_mut().now_or_never().is_none(), "it has ended");
    }
    node.clear_faults();
    slow.await.expect("slow");
    node.fault(Fault::on("Version", Action::Hang));
    let hangs = hanging(&node, LIMIT, connection.version()).await;
    let fault = hangs.expect_err("hangs");
    assert_eq!(
        (fault.class(), fault.kind()),
        (Class::NotReady, Kind::Deadline)
    );
}

#[tokio::test]
async fn a_broken_connection_stays_broken() {
    let fleet = fleet().await;
    let node = fleet.node("cp-1").expect("node");
    let connection = connected(&fleet, "cp-1", ClientRole::Admin).await;
    connection.version().await.expect("the version");
    node.drop_connections().await.expect("dropped");
    eventually("the end is seen", async || {
        let version = connection.version().await;
        version.is_err_and(|fault| fault.outcome() == Outcome::NotCarriedOut)
    })
    .await;
    let before = node.calls().len();
    let fault = connection
        .reset(ResetRequest { graceful: false }, &[])
        .await
        .expect_err("broken");
    assert_eq!(
        (fault.class(), fault.outcome()),
        (Class::Unreachable, Outcome::NotCarriedOut)
    );
    assert_eq!(node.calls().len(), before, "no reconnect");
}

#[tokio::test]
async fn a_pasted_talosconfig_dials() {
    let fleet = fleet().await;
    let text = fleet.admin_talosconfig("prod").expect("talosconfig");
    let credential = Talosconfig::parse(&text)
        .expect("parses")
        .context(None)
        .expect("credential");
    let connection = dialer()
        .connect(fleet.subnet.address(2), &credential)
        .await
        .expect("connected");
    assert!(connection.cluster_info().await.expect("info").is_some());
}

/// The size of a node's answer is limited, and the error names the node.
#[tokio::test]
async fn a_node_that_answers_too_much_is_named() {
    let fleet = fleet().await;
    for (what, node, method, bytes, items, empty) in [
        ("one large answer", "cp-1", "Get", 31 << 20, Some(1), false),
        ("one large item", "cp-1", "List", 31 << 20, None, false),
        ("many items", "cp-1", "List", 16 << 10, None, false),
        ("too many small items", "cp-1", "List", 10, None, false),
        ("empty elements", "cp-1", "List", 16 << 10, None, true),
        ("maintenance mode", "new-1", "List", 16 << 10, None, false),
    ] {
        let node = fleet.node(node).expect("node");
        let flood = Action::Flood {
            bytes,
            items,
            empty,
        };
        node.fault(Fault::on(method, flood));
        let connection = if node.in_maintenance() {
            dialer().connect_maintenance(node.address(), None).await
        } else {
            let admin = minted(&fleet, ClientRole::Admin);
            dialer().connect(node.address(), &admin).await
        };
        let disks = connection.expect("connected").disks().await;
        let fault = disks.expect_err("too large");
        assert_eq!(fault.kind(), Kind::TooLarge, "{what}: {fault:?}");
        assert_eq!(fault.class(), Class::NotReady, "{what}: {fault:?}");
        let address = node.address().to_string();
        assert!(fault.to_string().contains(&address), "{what}: {fault}");
        node.clear_faults();
    }
}

/// The 150,000 members of these disks need half a megabyte on the wire, but would need ten megabytes in memory.
#[tokio::test]
async fn the_number_of_disk_members_is_limited() {
    let fleet = fleet().await;
    let node = fleet.node("cp-1").expect("node");
    let flood = Action::Flood {
        bytes: 30 << 10,
        items: Some(30),
        empty: true,
    };
    node.fault(Fault::on("List", flood));
    let connection = connected(&fleet, "cp-1", ClientRole::Admin).await;
    let disks = connection.disks().await.expect("disks");
    let members = disks.iter().map(|disk| disk.members.len());
    assert_eq!((disks.len(), members.sum::<usize>()), (30, 4096));
}

/// The limits are high enough for real machines, with any credential.
#[tokio::test]
async fn a_machine_with_many_volumes_disks_and_links_can_be_read() {
    let subnet = Subnet::claim().expect("a subnet");
    let address = subnet.address(1);
    let mut node = NodeSpec::member("large", &address.to_string(), "prod", Role::Worker);
    let spec = node.as_mut().expect("node");
    spec.user_volumes = (0..200).map(|number| format!("data-{number}")).collect();
    spec.macs = Some(
        (0..100)
            .map(|n| format!("02:00:00:00:00:{n:02x}"))
            .collect(),
    );
    let disk = |number: u32| DiskSpec {
        name: format!("sd{number}"),
        system: number == 0,
        ..DiskSpec::default()
    };
    spec.disks = (0..300).map(disk).collect();
    let fleet = start(vec![node.expect("node")], None).await.expect("fleet");
    let text = fleet.admin_talosconfig("prod").expect("talosconfig");
    let pasted = Talosconfig::parse(&text).expect("parses").context(None);
    let pasted = pasted.expect("credential");
    let connection = dialer().connect(address, &pasted).await.expect("connected");
    let read = tokio::try_join!(
        connection.identity(),
        connection.volumes(),
        connection.disks()
    );
    let (identity, volumes, disks) = read.expect("not too large");
    assert_eq!((identity.macs.len(), disks.len()), (100, 300));
    assert!(volumes.len() >= 200, "{}", volumes.len());
}

/// Error texts and trailers of megabytes stop at the limit for headers.
#[tokio::test]
async fn an_error_text_of_megabytes_is_not_read() {
    let fleet = fleet().await;
    let node = fleet.node("cp-1").expect("node");
    let connection = connected(&fleet, "cp-1", ClientRole::Admin).await;
    let message = "x".repeat(1 << 20);
    node.fault(Fault::on("Version", Action::Refuse { code: 5, message }));
    let fault = connection.version().await.expect_err("refused");
    let text = fault.remote_text().unwrap_or_default();
    assert!(text.len() < 2048, "{} bytes are kept", text.len());
}
