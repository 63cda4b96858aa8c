//! Tests that an upgrade of Ichor changes no machine, although it knows more settings [corrections-wait].

use super::newer::{edited_in, status};
use super::upkeep::{SYSCTL, spec, upkeep};
use super::*;
use ichor_crds::conditions::SETTINGS_KEPT;
use ichor_crds::{RiskyChange, SettingsRecord};

const SMART: &str = "{apiVersion: v1alpha1, kind: DiskSMARTConfig, interval: 30m0s}";
const FILES: &str = "{apiVersion: v1alpha1, kind: InlineDataVolumeConfig, name: w, secret: true, files: {hunter2: {contents: hunter2}}}";
const LOG_LEVEL: &str = "{apiVersion: v1alpha1, kind: ResolverConfig, hostDNS: {logLevel: warn}}";
const SERVERS: &str =
    "{apiVersion: v1alpha1, kind: ResolverConfig, nameservers: [{address: 192.0.2.53}]}";
const NO_DOMAINS: &str = "{apiVersion: v1alpha1, kind: ResolverConfig, nameservers: [{address: 192.0.2.53}], searchDomains: {domains: []}}";

/// The status that an earlier release has left. `unknown` is `None` if it had no record.
fn earlier(unknown: Option<&[&str]>) -> TalosMachineStatus {
    let record = |unknown: &[&str]| SettingsRecord {
        unknown: unknown.iter().map(ToString::to_string).collect(),
        ..SettingsRecord::default()
    };
    TalosMachineStatus {
        settings: unknown.map(record).map(Box::new),
        ..TalosMachineStatus::default()
    }
}

/// A worker that runs `by_hand`, and has the record of `stored`.
fn after(
    stored: &TalosMachineStatus,
    by_hand: &str,
    wanted: &str,
    accept: &[RiskyChange],
) -> Facts {
    let mut facts = edited_in(by_hand, wanted, |objects| {
        let status = objects.machine.status.get_or_insert_default();
        status.settings.clone_from(&stored.settings);
        objects.cluster.spec.accept = accept.iter().map(RiskyChange::acceptance).collect();
    });
    status(&mut facts).settings.clone_from(&stored.settings);
    spec(&mut facts).accept = accept.iter().map(RiskyChange::acceptance).collect();
    facts
}

fn changed_paths(mut facts: Facts) -> Vec<String> {
    let update = upkeep(&mut facts).update().expect("compared");
    update
        .differences
        .iter()
        .map(|difference| difference.path.clone())
        .collect()
}

#[test]
fn a_learned_setting_stays_until_it_is_declared_or_its_change_is_accepted() {
    for (stored, by_hand, wanted, keeping_patch) in [
        (
            earlier(Some(&["document InlineDataVolumeConfig w"])),
            FILES,
            "",
            "talosctl get machineconfig",
        ),
        (earlier(None), SMART, "", r#""interval":"30m0s""#),
        (
            earlier(Some(&["document DiskSMARTConfig"])),
            SMART,
            "",
            r#""interval":"30m0s""#,
        ),
        (
            earlier(Some(&["ResolverConfig: hostDNS.logLevel"])),
            LOG_LEVEL,
            "",
            r#""logLevel":"warn""#,
        ),
        (earlier(Some(&[])), NO_DOMAINS, SERVERS, r#""domains":[]"#),
        (
            earlier(Some(&[])),
            SERVERS,
            NO_DOMAINS,
            r#""$patch":"delete""#,
        ),
    ] {
        // The second reconcile sees the record of the first one.
        let first = reported(&after(&stored, by_hand, wanted, &[])).status;
        let second = reported(&after(&first, by_hand, wanted, &[])).status;
        assert_eq!(ready(&second).1, reason::CONVERGED, "{by_hand}");
        assert_eq!(first.settings, second.settings);
        assert!(!format!("{second:?}").contains("hunter2"), "{second:?}");
        let mut conditions = second.conditions.iter();
        let kept = conditions
            .find(|condition| condition.type_ == SETTINGS_KEPT)
            .expect(by_hand);
        assert!(kept.message.contains(keeping_patch), "{}", kept.message);

        let other = format!("{wanted}\n---\nmachine: {{env: {{OTHER: change}}}}");
        let paths = changed_paths(after(&second, by_hand, &other, &[]));
        assert!(
            paths.len() == 1 && paths[0].starts_with("machine.env"),
            "{paths:?}"
        );

        let changes = &second.settings.as_ref().expect("a record").kept;
        assert_eq!(
            changed_paths(after(&second, by_hand, wanted, changes)).len(),
            1,
            "{by_hand}"
        );

        let declared = reported(&after(&second, by_hand, by_hand, &[])).status;
        assert_eq!(
            declared.settings.expect("a record").formerly_unknown,
            [""; 0]
        );
        assert!(
            declared
                .conditions
                .iter()
                .all(|condition| condition.type_ != SETTINGS_KEPT)
        );
    }
}

#[test]
fn any_other_setting_follows_the_objects() {
    let compared = reported(&after(&earlier(Some(&[])), SYSCTL, SYSCTL, &[])).status;
    for (stored, by_hand, wanted) in [
        (&earlier(Some(&[])), SMART, ""),
        (&compared, NO_DOMAINS, SERVERS),
        (&compared, SERVERS, NO_DOMAINS),
    ] {
        assert_eq!(
            changed_paths(after(stored, by_hand, wanted, &[])).len(),
            1,
            "{by_hand}"
        );
    }
}

#[test]
fn a_patch_that_never_reached_the_machine_does_not_end_the_keeping() {
    let stored = earlier(Some(&["document DiskSMARTConfig"]));
    let Plan::Apply(call) = plan(&after(&stored, SMART, &SMART.replace("30m", "5m"), &[])) else {
        panic!("the patch is not sent");
    };
    let declared = call.announced.expect("a status");
    assert_eq!(changed_paths(after(&declared, SMART, "", &[])), [""; 0]);
}
