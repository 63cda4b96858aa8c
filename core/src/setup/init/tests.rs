use super::*;
use ichor_crds::HardwareDisk;
use serde_json::json;

fn at(minute: i64) -> Timestamp {
    Timestamp::from_second(minute * 60).expect("a time")
}

fn identity(number: usize) -> MachineIdentity {
    MachineIdentity {
        uuid: format!("5f0e8400-3c55-4b1d-9a58-2f8c1e1d7a0{number}"),
        serial: format!("S{number}"),
        macs: vec![format!("02:00:00:00:00:0{number}")],
    }
}

fn sent(number: usize) -> Sent {
    Sent {
        machine: identity(number).uuid,
        boot: Some("first".to_owned()),
        hash: "hash".to_owned(),
        at: Time(at(0)),
    }
}

/// Builds a machine from words: its role, and its state.
fn machine((number, words): (usize, &str)) -> (Member, Seen) {
    let has = |word: &str| words.split(' ').any(|it| it == word);
    let spec = json!({
        "approval": "Approved", "identity": identity(number), "endpoint": format!("10.5.0.{number}"),
        "role": if has("cp") { "controlplane" } else { "worker" }, "install": {"disk": "/dev/sda"},
    });
    let spec = serde_json::from_value(spec).expect("a spec");
    let member = Member {
        machine: TalosMachine::new(&identity(number).uuid, spec),
        configuration: (!has("new")).then(|| sent(number)),
    };
    let identity = identity(if has("swapped") { 9 } else { number });
    let states = [
        ("starting", Etcd::Starting),
        ("idle", Etcd::Absent),
        ("learner", Etcd::Learner),
        ("member", Etcd::Member),
    ];
    let etcd = states.into_iter().find(|(word, _)| has(word));
    let disk = Disk::from(&HardwareDisk {
        path: "/dev/sda".to_owned(),
        readonly: Some(has("readonly")),
        ..HardwareDisk::default()
    });
    let seen = if has("silent") {
        Seen::Silent("no response".to_owned())
    } else if has("restarted") {
        Seen::OtherCertificate
    } else if has("new") || has("maintenance") {
        let disks = vec![disk];
        Seen::Maintenance { identity, disks }
    } else {
        Seen::Configured(Configured {
            identity,
            boot: Some(if has("rebooted") { "second" } else { "first" }.to_owned()),
            is_running: !has("booting"),
            etcd: etcd.map_or(Etcd::NotRead, |(_, etcd)| etcd),
            is_etcd_empty: !has("data"),
            installation_error: has("unbootable").then(|| "exit code 7".to_owned()),
        })
    };
    (member, seen)
}

/// Checks the steps for machines, the machine with the record of the Bootstrap, the minutes since all records, and `--retry`.
fn check(cases: &[(&str, Option<usize>, i64, bool, &str)]) {
    for case @ (machines, bootstrap, minutes, retry, want) in cases {
        let machines: Vec<_> = machines.split(", ").enumerate().map(machine).collect();
        let (bootstrap, records): (_, Vec<_>) = (bootstrap.map(sent), (0..9).map(sent).collect());
        let steps = decide(&Facts {
            machines: machines.iter().map(|it| (&it.0, it.1.clone())).collect(),
            bootstrap: bootstrap.as_ref(),
            retry: if *retry { &records } else { &[] },
            now: at(*minutes),
        });
        let steps = format!("{steps:?}");
        assert!(steps.starts_with(want), "{case:?}: {steps}");
    }
}

#[test]
#[rustfmt::skip]
fn control_planes_join_one_at_a_time_and_before_the_workers() {
    check(&[
        ("worker new, cp new, cp new", None, 0, false, "[Configure(1)]"),
        ("cp silent, cp new", None, 30, false, "[Wait(\"10.5.0.0 does not respond"),
        ("cp starting, cp new", None, 0, false, "[Wait(\"10.5.0.0 is starting"),
        ("cp idle unbootable", None, 0, false, "[Wait(\"10.5.0.0: installation: exit code 7. The disk may not boot"),
        ("cp idle, cp new, worker new", None, 0, false, "[Bootstrap(0)]"),
        ("cp member, cp new, cp new", Some(0), 0, false, "[Configure(1)]"),
        ("cp member, cp learner, cp new", Some(0), 0, false, "[Wait(\"10.5.0.1 is joining"),
        ("cp member, worker new, worker, worker new", Some(0), 0, false, "[Configure(1), Configure(3)]"),
        ("cp member, worker booting", Some(0), 0, false, "[Wait(\"10.5.0.1 is starting"),
        ("cp member, worker", Some(0), 0, false, "[]"),
    ]);
}

/// [at-most-once] [one-certain-disk] [pin-maintenance-certificate]
#[test]
#[rustfmt::skip]
fn a_configuration_is_sent_once_and_only_to_what_was_confirmed() {
    check(&[
        ("cp maintenance", None, 1, false, "[Wait("),
        ("cp maintenance", None, 1, true, "[Wait("),
        ("cp maintenance", None, 2, false, "[Ask(\"10.5.0.0 is still in maintenance"),
        ("cp maintenance", None, 2, true, "[Configure(0)]"),
        ("cp maintenance readonly", None, 2, true, "[Ask(\"the disk"),
        ("cp new readonly", None, 0, false, "[Ask(\"the disk"),
        ("cp new swapped", None, 0, false, "[Ask(\"another machine"),
        ("cp new restarted", None, 0, true, "[Ask(\"10.5.0.0 is in maintenance mode with another"),
        ("cp restarted", None, 1, true, "[Wait("),
        ("cp restarted", None, 2, true, "[Ask(\"10.5.0.0 is in maintenance mode with another"),
    ]);
}

/// [at-most-once]
#[test]
#[rustfmt::skip]
fn etcd_is_bootstrapped_once_and_only_if_no_control_plane_has_any() {
    check(&[
        ("cp idle", Some(0), 9, true, "[Wait(\"etcd is starting"),
        ("cp idle", Some(0), 10, false, "[Ask(\"etcd did not start"),
        ("cp idle rebooted", Some(0), 0, false, "[Ask(\"etcd did not start"),
        ("cp idle rebooted data", Some(0), 10, false, "[Wait(\"etcd is starting"),
        ("cp idle rebooted", Some(0), 0, true, "[Bootstrap(0)]"),
        ("cp idle, cp idle", Some(1), 10, true, "[Bootstrap(1)]"),
        ("cp idle, cp new", Some(1), 0, true, "[Bootstrap(0)]"),
        ("cp idle", Some(5), 10, true, "[Ask(\"etcd was bootstrapped on"),
        ("cp idle swapped", None, 0, false, "[Ask(\"another machine"),
        ("cp idle, cp member", None, 10, true, "[Wait(\"10.5.0.0 is joining"),
        ("cp idle data", None, 10, true, "[Wait(\"10.5.0.0 may have etcd data"),
        ("cp idle, cp silent", Some(1), 10, true, "[Wait(\"10.5.0.1 may have etcd data"),
        ("cp idle, cp starting", None, 0, false, "[Wait(\"10.5.0.1 may have etcd data"),
        ("cp idle, cp idle swapped", None, 0, false, "[Wait(\"10.5.0.1 may have etcd data"),
    ]);
}

#[test]
fn only_another_static_address_of_the_same_family_moves_a_machine() {
    let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
    for (addresses, usage, want) in [
        ("10.5.0.8", Usage::Dialled, Some("10.5.0.8")),
        ("10.5.0.8 10.5.0.7", Usage::Dialled, None),
        ("fd00::8", Usage::Dialled, None),
        ("10.5.0.8", Usage::Virtual, None),
        ("10.6.0.8", Usage::Other, None),
    ] {
        let all = addresses.split(' ').map(ip);
        let claims: Vec<_> = all.map(|address| Claim { address, usage }).collect();
        assert_eq!(moves_to(ip("10.5.0.7"), &claims), want.map(ip));
    }
}

#[test]
fn a_machine_installs_what_it_has_booted_unless_the_cluster_names_an_installer() {
    let factory = json!({"platform": "metal", "secureBoot": false, "schematic": "a1"});
    let own_keys = json!({"platform": "metal", "secureBoot": true});
    let (derived, named) = (
        "factory.talos.dev/metal-installer/a1:v1.14.1",
        Some("r.example.com/installer:v1.14.0"),
    );
    for (image, named, want) in [
        (&factory, None, Ok(Some(derived.to_owned()))),
        (&factory, named, Ok(None)),
        (&own_keys, named, Ok(None)),
        (&own_keys, None, Err(true)),
    ] {
        let hardware = serde_json::from_value(json!({"bootImage": image})).expect("hardware");
        let cluster = json!({
            "endpoint": "https://10.5.0.1:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.36.1",
            "secretsBundleRef": {"name": "lab"}, "kubernetesAccess": "self", "installImage": named,
        });
        let cluster = serde_json::from_value(cluster).expect("a spec");
        let found = install_image(&hardware, "v1.14.1", &cluster);
        let found = found.map_err(|why| why.ends_with("add --install-image"));
        assert_eq!(found, want, "{image} {named:?}");
    }
}

#[test]
fn a_cluster_gets_the_newer_talos_that_all_its_machines_have_booted() {
    for (booted, image, want) in [
        (["v1.15.2", "v1.15.0"], None, Some("v1.15.0")),
        (["v1.15.0", "v1.15.0"], Some("example.com/installer"), None),
        (["v1.15.0", "v1.14.9"], None, None),
        (["v1.15.0", ""], None, None),
        (["v1.99.0", "v1.99.0"], None, None),
    ] {
        let cluster = json!({
            "endpoint": "https://10.5.0.10:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.0",
            "secretsBundleRef": {"name": "lab"}, "kubernetesAccess": "self", "installImage": image,
        });
        let cluster = serde_json::from_value(cluster).expect("a cluster");
        assert_eq!(newer_talos(&booted, &cluster), want, "{booted:?}");
    }
}
