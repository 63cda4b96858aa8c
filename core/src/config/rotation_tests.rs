//! The bundle has the CA "a". A record is written as "PREVIOUS NEW PASS".

use super::*;
use serde_json::json;

fn record(text: &str) -> Option<RotatedCa> {
    let mut words = text.split_whitespace();
    Some(RotatedCa {
        previous: words.next()?.to_owned(),
        certificate: words.next()?.to_owned(),
        pass: words
            .next()
            .map(|it| serde_json::from_value(json!(it)).expect("a pass")),
        secret: "last".to_owned(),
        previous_secret: None,
    })
}

fn written(record: &RotatedCa) -> String {
    let pass = record.pass.map(|it| format!(" {it:?}"));
    format!(
        "{} {}{}",
        record.previous,
        record.certificate,
        pass.unwrap_or_default()
    )
}

/// The first CA issues.
fn trust(text: &str) -> Trust {
    let mut all = text.split_whitespace().map(str::to_owned);
    Trust {
        issuing: all.next().expect("a CA"),
        accepted: all.collect(),
    }
}

fn wanted<'a>(certificate: &'a str, last: Option<&'a RotatedCa>) -> Wanted<'a> {
    Wanted {
        ca: ClusterCa::Talos,
        certificate,
        secret: "new",
        in_bundle: "a",
        last,
    }
}

#[test]
fn a_rotation_never_goes_back_and_never_skips_a_pass() {
    for (last, new, pass, want) in [
        ("", "b", Some(Accept), Ok("a b Accept")),
        ("a b Accept", "b", Some(Accept), Ok("a b Accept")),
        ("a b Accept", "b", Some(Issue), Ok("a b Issue")),
        ("a b Issue", "b", Some(Accept), Ok("a b Issue")),
        ("a b Issue", "b", Some(Drop), Ok("a b Drop")),
        ("a b Drop", "b", None, Ok("a b")),
        ("a b", "b", Some(Accept), Ok("a b")),
        ("a b", "c", Some(Accept), Ok("b c Accept")),
        ("", "b", Some(Issue), Err("not at this pass")),
        ("a b Accept", "b", Some(Drop), Err("not at this pass")),
        ("a b Issue", "b", None, Err("not at this pass")),
        ("a b Accept", "c", Some(Issue), Err("not at this pass")),
        ("a b Issue", "c", Some(Accept), Err("Finish that rotation")),
        ("a b", "a", Some(Accept), Err("has retired")),
        ("", "a", Some(Accept), Err("nothing to rotate")),
    ] {
        let got = wanted(new, record(last).as_ref()).at(pass);
        match want {
            Ok(want) => assert_eq!(got.as_ref().map(written).as_deref(), Ok(want), "{last}"),
            Err(words) => assert!(
                got.as_ref().is_err_and(|it| it.contains(words)),
                "{last}: {got:?}"
            ),
        }
    }
}

#[test]
fn only_the_first_pass_needs_the_secret_of_the_old_ca() {
    let first = wanted("c", record("a b").as_ref())
        .at(Some(Accept))
        .expect("a record");
    assert_eq!(first.previous_secret.as_deref(), Some("last"));
    assert_eq!(next_pass(&first).previous_secret, None);
}

#[test]
fn a_ca_that_the_control_planes_run_is_taken_over() {
    for (last, new, runs, want) in [
        ("", "b", "a", Ok(None)),
        ("a b Issue", "b", "a b", Ok(None)),
        ("a b Issue", "b", "b a", Ok(None)),
        ("", "b", "b", Ok(Some("a b Drop"))),
        ("", "b", "b a", Ok(Some("a b Issue"))),
        ("a b", "c", "c", Ok(Some("b c Drop"))),
        ("a b Accept", "c", "c", Ok(Some("a c Drop"))),
        ("", "b", "c", Err("another Talos CA")),
        ("", "a", "a", Err("nothing to rotate")),
    ] {
        let got = wanted(new, record(last).as_ref()).check(&trust(runs));
        match want {
            Ok(want) => assert_eq!(
                got.expect("no refusal").as_ref().map(written).as_deref(),
                want,
                "{last} {runs}"
            ),
            Err(words) => assert!(got.as_ref().is_err_and(|it| it.contains(words)), "{got:?}"),
        }
    }
}

#[test]
fn a_machine_keeps_the_cas_that_are_no_part_of_the_rotation() {
    for (last, runs, want) in [
        ("a b Accept", "a x", "a b x"),
        ("a b Issue", "a b x", "b a x"),
        ("a b Drop", "b a x", "b x"),
        ("a b", "b", "b"),
    ] {
        assert_eq!(
            needed(&record(last).expect("a record"), &trust(runs)),
            trust(want)
        );
    }
}

#[test]
fn a_restored_cluster_learns_the_cas_of_its_machines() {
    for (last, given, runs, want) in [
        ("", "a", "a", None),
        ("", "a", "a b", None),
        ("a b Accept", "a", "a", None),
        ("a b Issue", "b", "b a", None),
        ("a b", "b", "b", None),
        ("", "b", "b", Some("a b")),
        ("", "b", "a b", Some("a b Issue")),
        ("a b Accept", "b", "b", Some("a b")),
        ("a b Issue", "b", "b", Some("a b")),
        ("a b", "c", "c", Some("b c")),
    ] {
        let got = after_restore(&wanted(given, record(last).as_ref()), &trust(runs));
        assert_eq!(
            got.as_ref().map(written).as_deref(),
            want,
            "{last}: {given}, {runs}"
        );
    }
}

fn cluster() -> TalosCluster {
    let spec = json!({
        "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.3", "kubernetesVersion": "v1.36.1",
        "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "self",
    });
    TalosCluster::new("prod", serde_json::from_value(spec).expect("a spec"))
}

#[test]
fn a_correction_leaves_the_machines_that_come_last_to_the_operation() {
    use ClusterCa::{Etcd, Kubernetes, Talos};
    for (ca, last, is_control_plane, runs, want) in [
        (Talos, "a b Accept", true, "a", "a b"),
        (Talos, "a b Accept", false, "a", "a"),
        (Talos, "a b Issue", false, "a b", "a b"),
        (Talos, "a b Drop", false, "b a", "b a"),
        (Talos, "a b", false, "b a", "b"),
        (Kubernetes, "a b Issue", true, "a b", "b a"),
        (Kubernetes, "a b Drop", false, "b a", "b"),
        (Kubernetes, "a b Drop", true, "b a", "b a"),
        (Kubernetes, "a b Drop", true, "a", "b"),
        (Etcd, "a b Accept", true, "a", "a"),
        (Etcd, "a b Issue", true, "a b", "a b"),
        (Etcd, "a b Drop", true, "b a", "b a"),
        (Etcd, "a b", true, "b a", "b"),
    ] {
        let (mut cluster, record) = (cluster(), record(last).expect("a record"));
        let [current, mut rendered] = [trust(runs), needed(&record, &trust(runs))].map(|trust| {
            let mut config = Config::parse("machine: {}\ncluster: {}\n---\n{apiVersion: v1alpha1, kind: EtcdCAConfig, issuingCA: {cert: a, key: a}}").expect("a configuration");
            config.set_trust(ca, &trust, "");
            config
        });
        let status = cluster.status.get_or_insert_default();
        status.rotated_cas.get_or_insert_default().set(ca, record);
        keep_cas_if_served_last(&cluster, is_control_plane, &current, &mut rendered);
        assert_eq!(
            rendered.trust(ca),
            Some(trust(want)),
            "{ca} {last} {is_control_plane}"
        );
    }
}

#[test]
fn a_key_is_replaced_only_forwards() {
    let mut cluster = cluster();
    for (last, runs, want) in [
        ("", "a", false),
        ("a b Accept", "a", false),
        ("a b Accept", "b a", false),
        ("a b Issue", "a b", true),
        ("a b", "a", true),
        ("a b Issue", "c", false),
    ] {
        let status = cluster.status.get_or_insert_default();
        status.rotated_cas.get_or_insert_default().talos = record(last);
        let mut config = Config::parse("machine: {}").expect("a configuration");
        config.set_trust(ClusterCa::Talos, &trust(runs), "");
        let want: &[&str] = if want {
            &["certs.os.crt", "certs.os.key"]
        } else {
            &[]
        };
        assert_eq!(
            replaceable_fields(&cluster, &config),
            want,
            "{last}: {runs}"
        );
    }
}
