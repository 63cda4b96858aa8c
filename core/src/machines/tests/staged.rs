//! Tests the configuration with which a machine boots the next time.

use super::upkeep::{ENV, joined, member, outcome, spec, upkeep};
use super::*;
use ichor_crds::DriftPolicy;

/// The record of the configuration for the next boot may have been lost, or another client may have sent it.
#[test]
fn a_reverted_change_does_not_wait_for_the_next_boot() {
    let rows: [(&str, Change, &str); 5] = [
        ("nothing", |it| upkeep(it).staged = None, "report"),
        ("a reverted change", |_| (), "apply"),
        ("a pause", |it| spec(it).paused = Some(true), "report"),
        (
            "driftPolicy warnOnly",
            |it| spec(it).drift_policy = Some(DriftPolicy::WarnOnly),
            "report",
        ),
        (
            "driftPolicy warnOnly, but Ichor has sent it",
            |it| {
                spec(it).drift_policy = Some(DriftPolicy::WarnOnly);
                let status = it.machine.status.get_or_insert_default();
                status.reboot.get_or_insert_default().config_hash = Some("reverted".to_owned());
            },
            "apply",
        ),
    ];
    for (what, change, want) in rows {
        let mut facts = member(joined("worker"), "", "");
        assert!(needs_staged(&facts), "{what}");
        upkeep(&mut facts).staged = Some("reverted".to_owned());
        change(&mut facts);
        assert_eq!(outcome(&facts).0, want, "{what}");
        assert_eq!(converged(&facts).is_some(), what == "nothing", "{what}");
    }
}

/// A process may end before it can write what it has sent.
#[test]
fn the_configuration_for_the_next_boot_is_recorded_before_it_is_sent() {
    let facts = member(joined("worker"), "", ENV);
    let Plan::Apply(plan) = plan(&facts) else {
        panic!("nothing is sent");
    };
    let announced = plan.announced.and_then(|status| status.reboot);
    let announced = announced.expect("a record");
    let hash = plan.configuration.hash();
    assert_eq!(announced.config_hash.as_deref(), Some(hash));
    assert_eq!(announced.boot_id, None, "it is not accepted yet");
}

#[test]
fn a_reboot_names_its_patch_and_what_waits_behind_it() {
    use super::upkeep::{ENV, SYSCTL, between, joined, objects};
    let with = |patches: &[(&str, &str)]| {
        let mut all = objects(&joined("worker"), "");
        for (name, text) in patches {
            let mut patch = objects(&all.machine, text).patches.remove(0);
            patch.metadata.name = Some((*name).to_owned());
            all.patches.push(patch);
        }
        all
    };
    let old = ("old", "machine: {env: {OLD: b}}");
    for (patches, want) in [
        (&[old, ("tune", SYSCTL)][..], None),
        (
            &[old, ("proxy", ENV)],
            Some("patch proxy needs a reboot for machine.env"),
        ),
        (
            &[old, ("proxy", ENV), ("tune", SYSCTL)],
            Some(
                "patch proxy needs a reboot for machine.env, and the change of machine.sysctls waits behind it",
            ),
        ),
        (&[], Some("a change needs a reboot for machine.env")),
    ] {
        assert_eq!(
            between(&with(&[old]), &with(patches))
                .reboot_cause
                .as_deref(),
            want
        );
    }
}
