use super::*;
use ichor_crds::MachineRole;

const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463138";
const PRINT: &str = "5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=";

/// A machine as created by discovery, with changes.
fn machine(changes: &Value) -> TalosMachine {
    let mut machine = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine",
        "metadata": {"name": UUID, "namespace": "ichor-system", "uid": "u-1", "resourceVersion": "41"},
        "spec": {
            "approval": "Pending", "clusterRef": {"name": "prod"}, "endpoint": "10.5.1.18",
            "identity": {"uuid": UUID, "serial": "5B5RF18", "macs": ["02:00:00:00:00:18"]},
        },
        "status": {"maintenanceFingerprint": PRINT, "hardware": {
            "manufacturer": "Dell", "product": "PowerEdge R640",
            "disks": [
                {"path": "/dev/sda", "transport": "sata", "size": 480_103_981_056_i64, "model": "PM883", "serial": "S1"},
                {"path": "/dev/sdb", "transport": "usb", "size": 31_000_000_000_i64, "readonly": true},
            ],
            "links": [{"name": "eth0", "mac": "02:00:00:00:00:18", "up": true}],
        }},
    });
    merge(&mut machine, changes);
    serde_json::from_value(machine).expect("a machine")
}

fn merge(value: &mut Value, changes: &Value) {
    match changes.as_object() {
        Some(changes) => changes
            .iter()
            .for_each(|(key, change)| merge(&mut value[key], change)),
        None => *value = changes.clone(),
    }
}

fn worker() -> ApprovalRequest {
    ApprovalRequest {
        role: Some(MachineRole::Worker),
        ..ApprovalRequest::default()
    }
}

#[test]
fn an_approval_has_what_the_person_wants_and_has_seen() {
    let wanted = ApprovalRequest {
        hostname: Some("worker-8".to_owned()),
        addresses: vec!["10.5.1.18/24".to_owned()],
        gateways: vec!["10.5.1.1".parse().expect("an address")],
        ..worker()
    };
    let stored = json!({"spec": {
        "install": {"disk": "/dev/sda", "image": "factory/installer"}, "labels": {"a": "b", "c": ""},
        "taints": [{"key": "gpu", "value": "true", "effect": "NoSchedule"}, {"key": "d", "effect": "NoExecute"}],
    }});
    let seen = machine(&stored);
    let approval = wanted.plan(&seen).expect("an approval");
    assert_eq!(approval.disk_name(), ("serial number", "S1"));
    let patch = approval_patch(&seen, &approval).expect("JSON");
    let want = json!({
        "metadata": {"uid": "u-1", "resourceVersion": "41"},
        "spec": {
            "approval": "Approved", "maintenanceFingerprint": PRINT, "role": "worker", "hostname": "worker-8",
            "network": {
                "interface": "02:00:00:00:00:18", "addressing": "static", "addresses": ["10.5.1.18/24"],
                "routes": [{"gateway": "10.5.1.1"}],
            },
            "install": {"disk": null, "diskSelector": {"serial": "S1"}},
        },
    });
    assert_eq!(patch, want);
    let lines = hardware_rows(&seen).into_iter().chain(approval.rows());
    let lines: Vec<_> = lines.flat_map(|row| row.lines()).collect();
    let want = [
        "  machine     4c4c4544-0042-3510-8052-b4c04f463138   Dell PowerEdge R640, serial 5B5RF18",
        "  address     10.5.1.18",
        "  links       eth0 (02:00:00:00:00:18, up)",
        "  disks       /dev/sda (480 GB, PM883, serial S1)",
        "              /dev/sdb (31 GB)",
        "  role        worker, cluster prod",
        "  hostname    worker-8",
        "  network     10.5.1.18/24 on 02:00:00:00:00:18, gateway 10.5.1.1",
        "  installer   factory/installer",
        "  dns         no longer from DHCP. Without --nameservers or a patch, Talos asks public name servers",
        "  labels      a=b, c=",
        "  taints      gpu=true:NoSchedule, d:NoExecute",
    ];
    assert_eq!(lines, want);
}

#[test]
fn name_servers_are_stored_and_shown() {
    let wanted = ApprovalRequest {
        addresses: vec!["10.5.1.18/24".to_owned()],
        nameservers: vec!["10.5.1.53".parse().expect("an address")],
        ..worker()
    };
    let approval = wanted.plan(&machine(&json!({}))).expect("an approval");
    let rows = approval.rows();
    let dns = rows.iter().find(|row| row.label == "dns").expect("a row");
    assert_eq!(Vec::from_iter(dns.values.clone()), ["10.5.1.53"]);
    let network = approval.spec.network.expect("a network");
    assert_eq!(network.nameservers, ["10.5.1.53"]);
}

#[test]
fn the_table_of_disks_shows_their_data() {
    let disks = json!([{"path": "/dev/sda", "system": true}, {"path": "/dev/sdb", "contents": ["ext4", "swap"]}]);
    let rows = hardware_rows(&machine(&json!({"status": {"hardware": {"disks": disks}}})));
    let disks = rows.iter().find(|row| row.label == "disks").expect("a row");
    assert_eq!(
        Vec::from_iter(disks.values.clone()),
        ["/dev/sda, has Talos", "/dev/sdb, has data: ext4, swap"]
    );
}

#[test]
fn what_is_missing_or_ambiguous_is_named() {
    let disks = |disks: Value| json!({"status": {"hardware": {"disks": disks}}});
    let two = disks(json!([
        {"path": "/dev/sda", "transport": "sata", "serial": "S1", "wwid": "naa.1"},
        {"path": "/dev/sdb", "transport": "sata", "serial": "S1", "wwid": "naa.2"},
    ]));
    let named = |name: &str| ApprovalRequest {
        disk: Some(name.to_owned()),
        ..worker()
    };
    let link = |name: &str| ApprovalRequest {
        link: Some(name.to_owned()),
        ..worker()
    };
    let addressed = ApprovalRequest {
        addresses: vec!["10.5.1.18/24".to_owned()],
        ..worker()
    };
    for (changes, request, want) in [
        (json!({}), ApprovalRequest::default(), "add --role"),
        (
            json!({"spec": {"clusterRef": null}}),
            worker(),
            "add --cluster NAME",
        ),
        (
            json!({"status": {"maintenanceFingerprint": null}}),
            worker(),
            "not seen this machine in maintenance mode",
        ),
        // It ran before it was approved.
        (
            json!({"spec": {"approval": "Approved"}, "status": {"maintenanceFingerprint": null}}),
            worker(),
            "is already approved",
        ),
        (
            json!({
                "spec": {"approval": "Approved", "maintenanceFingerprint": PRINT}, "status": {"appliedHash": "1"},
            }),
            worker(),
            "is already approved",
        ),
        (
            two.clone(),
            worker(),
            "several disks; choose one with --disk",
        ),
        (
            two.clone(),
            named("S1"),
            "several disks of the machine have the name S1",
        ),
        (
            two.clone(),
            named("S2"),
            "no disk S2; its disks are /dev/sda (serial S1), /dev/sdb",
        ),
        (
            json!({}),
            named("/dev/sdb"),
            "/dev/sdb (31 GB) is read-only",
        ),
        (disks(json!([])), worker(), "no disk to install Talos on"),
        (
            disks(json!([{"path": "/dev/sdb", "readonly": true}])),
            worker(),
            "cannot be installed on any disk of the machine:\n/dev/sdb is read-only",
        ),
        (
            json!({"spec": {"install": {"diskSelector": {"model": "X*"}}}}),
            worker(),
            "no disk of the machine matches spec.install",
        ),
        (
            json!({}),
            link("eth7"),
            "no link eth7; it has eth0 (02:00:00:00:00:18)",
        ),
        (
            json!({"spec": {"identity": {"macs": ["02:00:00:00:00:18", "02:00:00:00:00:19"]}}}),
            addressed,
            "several links; choose one with --link",
        ),
    ] {
        let refusal = request.plan(&machine(&changes)).expect_err(want);
        assert!(refusal.to_string().contains(want), "{want}: {refusal}");
    }
    let chosen = named("naa.2").plan(&machine(&two)).expect("an approval");
    let selector = chosen
        .spec
        .install
        .and_then(|install| install.disk_selector);
    assert_eq!(json!(selector), json!({"wwid": "naa.2"}));
}

/// [one-certain-disk]
#[test]
fn the_confirmed_disk_is_pinned_by_a_unique_property() {
    let (kind, serial) = (json!({"type": "hdd"}), json!({"serial": "S1"}));
    let (wwid, size) = (json!({"wwid": "naa.1"}), json!({"size": "1000"}));
    let pattern = json!({"serial": "*1"});
    for (stored, own, other_wwid, want, name) in [
        (&kind, "S1", "naa.2", &serial, "S1"),
        (&pattern, "S1", "naa.2", &serial, "S1"),
        (&wwid, "S1", "naa.2", &wwid, "naa.1"),
        // The serial number is not valid UTF-8.
        (&kind, "S\u{fffd}", "naa.2", &wwid, "naa.1"),
        // The other disk has the same serial number.
        (&kind, "S2", "naa.2", &wwid, "naa.1"),
        (&kind, "S2", "naa.1", &size, "/dev/sda"),
    ] {
        let seen = machine(&json!({
            "spec": {"install": {"diskSelector": stored}},
            "status": {"hardware": {"disks": [
                {"path": "/dev/sda", "transport": "sata", "size": 1000, "serial": own, "wwid": "naa.1", "rotational": true},
                {"path": "/dev/sdb", "transport": "sata", "size": 2000, "serial": "S2", "wwid": other_wwid},
            ]}},
        }));
        let approval = worker().plan(&seen).expect("an approval");
        assert_eq!(approval.disk_name().1, name, "{stored} {own}");
        let install = json!(approval.spec.install);
        assert_eq!(&install["diskSelector"], want, "{stored} {own}");
    }
}

/// A new certificate needs a new approval [pin-maintenance-certificate]. Until the machine has its configuration, the rest can be corrected.
#[test]
fn an_approval_can_be_renewed_or_corrected() {
    let approved = json!({"spec": {
        "approval": "Approved", "role": "worker", "install": {"diskSelector": {"serial": "S1"}},
        "maintenanceFingerprint": "6MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=",
    }});
    let seen = machine(&approved);
    let approval = ApprovalRequest::default().plan(&seen).expect("an approval");
    let patch = approval_patch(&seen, &approval).expect("JSON");
    assert_eq!(patch["spec"], json!({"maintenanceFingerprint": PRINT}));

    let approved = json!({"spec": approval.spec});
    let seen = machine(&approved);
    let refusal = ApprovalRequest::default().plan(&seen);
    let refusal = refusal.expect_err("nothing changes").to_string();
    assert!(refusal.contains("is already approved"), "{refusal}");
    let corrected = ApprovalRequest {
        hostname: Some("worker-8".to_owned()),
        ..ApprovalRequest::default()
    };
    let approval = corrected.plan(&seen).expect("an approval");
    let patch = approval_patch(&seen, &approval).expect("JSON");
    assert_eq!(patch["spec"], json!({"hostname": "worker-8"}));
}

/// Hosting providers assign such addresses.
#[test]
fn a_single_address_gets_a_route_to_its_gateway() {
    for (address, gateway, direct) in [
        ("10.5.1.18/32", "10.9.0.1", Some("10.9.0.1/32")),
        ("fd00:5::18/128", "fd00:9::1", Some("fd00:9::1/128")),
        ("fd00:5::18/128", "fe80::1", None),
        ("10.5.1.18/24", "10.9.0.1", None),
    ] {
        let wanted = ApprovalRequest {
            addresses: vec![address.to_owned()],
            gateways: vec![gateway.parse().expect("an address")],
            ..worker()
        };
        let approval = wanted.plan(&machine(&json!({}))).expect("an approval");
        let direct = direct.map(|network| json!({"network": network}));
        let want: Vec<_> = direct
            .into_iter()
            .chain([json!({"gateway": gateway})])
            .collect();
        assert_eq!(
            json!(approval.spec.network)["routes"],
            json!(want),
            "{address}"
        );
    }
}

/// Equal disks without serial numbers, and a link without a permanent MAC address.
#[test]
fn the_approval_of_a_virtual_machine_stores_how_its_disk_and_link_are_found() {
    let disk = |path: &str, bus: &str| json!({"path": path, "transport": "virtio", "size": 1_000_000_000, "busPath": bus});
    let seen = machine(&json!({"status": {"hardware": {
        "disks": [disk("/dev/vda", "/pci0/virtio2/"), disk("/dev/vdb", "/pci0/virtio3/")],
        "links": [{"name": "eth0", "mac": "02:00:00:00:00:18", "currentMAC": true}],
        "bootImage": {"platform": "metal", "secureBoot": true, "schematic": "a1"},
    }}}));
    let dhcp = ApprovalRequest {
        disk: Some("/dev/vdb".to_owned()),
        ..worker()
    };
    let approval = dhcp.plan(&seen).expect("an approval");
    assert_eq!(approval.spec.network, None);
    assert_eq!(approval.disk_name(), ("path", "/dev/vdb"));
    let selector = json!({"busPath": "/pci0/virtio3/", "size": "1000000000"});
    assert_eq!(json!(approval.spec.install)["diskSelector"], selector);
    let fixed = ApprovalRequest {
        addresses: vec!["10.5.1.18/24".to_owned()],
        ..dhcp
    };
    let approval = fixed.plan(&seen).expect("an approval");
    assert_eq!(json!(approval.spec.network)["currentMAC"], true);
    let rows = hardware_rows(&seen);
    let lines: Vec<_> = rows
        .iter()
        .flat_map(crate::actions::text::rows::Row::lines)
        .collect();
    let shown = lines.join("\n");
    for want in ["bus /pci0/virtio3/", "metal, Secure Boot, schematic a1"] {
        assert!(shown.contains(want), "{shown}");
    }
}

#[test]
fn an_approval_shows_the_version_that_the_machine_has_booted() {
    let status =
        json!({"talosVersion": "v1.12.4", "hardware": {"bootImage": {"platform": "metal"}}});
    let rows = hardware_rows(&machine(&json!({"status": status})));
    let booted = rows.last().expect("a row").lines().concat();
    assert!(booted.contains("Talos v1.12.4, metal"), "{booted}");
}
