//! Tests machines with a newer Talos, and with settings that Ichor does not know [keep-unknown-documents] [name-unknown-settings].

use super::upkeep::{SYSCTL, at_delivery, joined, member, objects, spec, upkeep};
use super::*;
use ichor_crds::{ALLOW_UNKNOWN, Acceptance, RiskyChange};
use ichor_machineconfig::{Allowed, Config, Patch};

const FIELD: &str = "machine: {kubelet: {future: {pin: 4711}}}";
const KIND: &str = "{apiVersion: v1alpha1, kind: FutureConfig, pin: 4711}";
const LINK: &str = "{apiVersion: v1alpha1, kind: DummyLinkConfig, name: d0, future: 4711}";
const SMART: &str = "{apiVersion: v1alpha1, kind: DiskSMARTConfig, interval: 30m0s}";

fn annotated(machine: &TalosMachine, patch: &str, names: &str) -> Objects {
    let mut objects = objects(machine, patch);
    for patch in &mut objects.patches {
        let annotations = patch.annotations_mut();
        annotations.insert(ALLOW_UNKNOWN.to_owned(), names.to_owned());
    }
    objects
}

/// A worker that somebody has given the patch `by_hand`, while the objects have the patch `wanted`.
fn edited(by_hand: &str, wanted: &str) -> Facts {
    edited_in(by_hand, wanted, |_| {})
}

/// Does the same, after an edit of the objects.
pub(super) fn edited_in(by_hand: &str, wanted: &str, edit: impl Fn(&mut Objects)) -> Facts {
    let mut facts = member(joined("worker"), "", "");
    let plain = objects(&facts.machine, "").render(None, &secrets());
    let patch = Patch::parse_allowing(by_hand, &Allowed::all()).expect("a patch");
    let current = patch.apply(&plain.expect("rendered")).expect("it applies");
    let mut wanted = annotated(
        &facts.machine,
        wanted,
        "FutureConfig, machine.kubelet.future",
    );
    edit(&mut wanted);
    let update = wanted.update(&current, &secrets()).expect("rendered");
    upkeep(&mut facts).comparison = Comparison::Update(Box::new(update));
    let configuration = running(&mut facts).configuration.as_mut();
    configuration.expect("read").settings = Some(Box::new(first_settings_record(&current)));
    facts
}

pub(super) fn status(facts: &mut Facts) -> &mut TalosMachineStatus {
    facts.machine.status.get_or_insert_default()
}

/// Returns the settings that wait, and checks that an acceptance of them lets the change through.
fn awaited(mut facts: Facts) -> Vec<String> {
    facts = at_delivery(&facts);
    let Plan::Report(report) = plan(&facts) else {
        return Vec::new();
    };
    assert!(!format!("{:?}", report.status).contains("4711"));
    let changes = report.status.awaiting_acceptance;
    spec(&mut facts).accept = changes.iter().map(RiskyChange::acceptance).collect();
    assert_eq!(matches!(plan(&facts), Plan::Report(_)), changes.is_empty());
    changes.into_iter().map(|change| change.setting).collect()
}

#[test]
fn an_unknown_setting_is_kept_and_named() {
    for (by_hand, want) in [
        (FIELD, "machine.kubelet.future"),
        (KIND, "document FutureConfig"),
    ] {
        let status = reported(&edited(by_hand, "")).status;
        assert_eq!(ready(&status).1, reason::CONVERGED);
        assert_eq!(status.settings.expect("a record").unknown, [want]);

        let mut facts = edited(by_hand, SYSCTL);
        let update = upkeep(&mut facts).update().expect("compared").clone();
        assert_eq!(update.differences.len(), 1);
        assert!(update.rendered.text().contains("4711"));
        assert_eq!(awaited(facts), [""; 0]);
    }
}

#[test]
fn setting_or_losing_an_unknown_setting_needs_an_acceptance() {
    let other = FIELD.replace("4711", "1");
    for (by_hand, wanted, want) in [
        (SYSCTL, FIELD, vec!["machine.kubelet.future"]),
        (&other, FIELD, vec!["machine.kubelet.future"]),
        (SYSCTL, KIND, vec!["document FutureConfig"]),
        (FIELD, FIELD, vec![]),
        (LINK, "", vec!["DummyLinkConfig d0: future"]),
    ] {
        assert_eq!(awaited(edited(by_hand, wanted)), want, "{by_hand} {wanted}");
    }
    // Correcting drift would lose it, too.
    let mut facts = edited(LINK, "");
    let hash = facts.rendered().expect("rendered").hash().to_owned();
    status(&mut facts).applied_hash = Some(hash);
    assert_eq!(awaited(facts), ["DummyLinkConfig d0: future"]);
}

#[test]
fn a_new_machine_gets_an_unknown_setting_only_with_the_same_acceptance() {
    let for_running = reported(&edited(SYSCTL, KIND)).status.awaiting_acceptance;
    let mut facts = facts(machine(1, "controlplane"), in_maintenance(1));
    let first = annotated(&facts.machine, KIND, "FutureConfig").render_first(&secrets());
    facts.objects.first = FirstRender::Rendered(first.expect("rendered"));
    assert_eq!(reported(&facts).status.awaiting_acceptance, for_running);
    assert_eq!(awaited(facts), ["document FutureConfig"]);
}

#[test]
fn a_patch_must_name_each_unknown_setting() {
    let machine = joined("worker");
    for (patch, names, want) in [
        (FIELD, "", "allow-unknown: machine.kubelet.future"),
        (FIELD, "machine.kubelet", "this version of Ichor"),
        (KIND, "OtherConfig", "this version of Ichor"),
        (LINK, "future", "allow-unknown: DummyLinkConfig.future"),
        (
            "machine: {ca: {future: 1}}",
            "machine.ca.future",
            "may not change machine.ca",
        ),
    ] {
        let rendered = annotated(&machine, patch, names).render(None, &secrets());
        let error = rendered.expect_err(patch).to_string();
        assert!(error.contains(want), "{error}");
    }
}

#[test]
fn the_record_has_the_oldest_talos_that_knows_all_settings() {
    let record = reported(&edited(SMART, SMART)).status.settings;
    assert_eq!(
        record.expect("a record").minimum_talos.as_deref(),
        Some("v1.15")
    );
}

#[test]
fn one_release_beyond_the_newest_needs_an_acceptance() {
    for (version, accepted, want) in [
        ("v1.15.0", "", None),
        ("v1.16.0", "", Some(1)),
        ("v1.16.0", "v1.16", None),
        ("v1.17.0", "v1.17", Some(0)),
    ] {
        let mut facts = member(joined("worker"), "", SYSCTL);
        running(&mut facts).talos_version = Some(version.to_owned());
        spec(&mut facts).accept = vec![Acceptance::new(Acceptance::UNTESTED_TALOS, accepted)];
        let held = match plan(&facts) {
            Plan::Report(report) => Some(report.status),
            _ => None,
        };
        let held = held.inspect(|it| assert_eq!(ready(it).1, reason::UNSUPPORTED_TALOS_VERSION));
        assert_eq!(
            held.map(|it| it.awaiting_acceptance.len()),
            want,
            "{version}"
        );
    }
}

#[test]
fn other_keys_are_found_beside_an_unknown_field() {
    let objects = objects(&joined("worker"), "");
    let text = objects.render_first(&secrets()).expect("rendered");
    let text = text.text().replace("machine:\n", "future: 1\nmachine:\n");
    let current = Config::parse(&text.replace("token: token", "token: other"));
    let update = objects.update(&current.expect("a configuration"), &secrets());
    assert!(
        update
            .expect("rendered")
            .risks
            .keys
            .contains(&"trustdinfo.token")
    );
}
