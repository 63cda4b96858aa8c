//! Tests the condition `VolumeFailed`.

use super::upkeep::{SYSCTL, joined, member, outcome};
use super::*;
use crate::talos::volumes::{VolumeStatus, Volumes};
use ichor_crds::conditions::VOLUME_FAILED;

fn read(id: &str, phase: &str, disk: &str) -> Volumes {
    Volumes::of(
        [VolumeStatus {
            id,
            phase,
            failure: None,
            disk,
            ..VolumeStatus::default()
        }],
        &["sdb".to_owned()],
    )
}

fn with_volumes(machine: TalosMachine, patch: &str, volumes: Volumes, age: Duration) -> Facts {
    let mut facts = member(machine, "", patch);
    assert!(!needs_volumes(&facts));
    running(&mut facts)
        .configuration
        .as_mut()
        .expect("a configuration")
        .has_volumes = true;
    assert!(needs_volumes(&facts));
    facts.checks.volumes = Some(volumes);
    facts.ages.volumes_unready = age;
    facts
}

fn message(facts: &Facts) -> String {
    let mut conditions = reported(facts).status.conditions.into_iter();
    conditions
        .find(|one| one.type_ == VOLUME_FAILED)
        .map_or_default(|one| one.message)
}

#[test]
#[rustfmt::skip]
fn a_declared_volume_shows_when_it_has_had_its_time() {
    let Settings { settle, overdue, .. } = SETTINGS;
    for (volumes, age, want) in [
        (read("u-data", "ready", "/dev/sdb"), overdue, ""),
        (read("u-directory", "ready", ""), overdue, ""),
        (read("u-data", "ready", "/dev/mapper/data"), overdue, ""),
        (read("IMAGECACHE", "missing", ""), overdue, ""),
        (read("u-data", "failed", ""), Duration::ZERO, ""),
        (read("u-data", "failed", ""), settle, "volume data has failed"),
        (read("e-old", "missing", ""), settle, "volume old is missing"),
        (read("r-osd", "ready", "/dev/sdc"), settle, "the disk of volume osd is gone"),
        (read("u-data", "provisioned", "/dev/sdb"), settle, ""),
        (read("u-data", "waiting", ""), overdue, "volume data is not ready"),
        (Volumes::Unreadable, Duration::ZERO, ""),
        (Volumes::Unreadable, settle, "Ichor cannot read whether its volumes work"),
    ] {
        let facts = with_volumes(joined("worker"), "", volumes.clone(), age);
        assert_eq!(message(&facts), want, "{volumes:?} {age:?}");
        assert_eq!(outcome(&facts).1, reason::CONVERGED);
    }
}

#[test]
fn a_failed_volume_is_confirmed_before_the_next_probe_and_holds_nothing() {
    let failed = || read("u-data", "failed", "");
    let mut machine = joined("worker");
    let first = with_volumes(machine.clone(), "", failed(), Duration::ZERO);
    assert_eq!(reported(&first).next, Next::After(SETTINGS.settle));
    machine.status = Some(
        reported(&with_volumes(
            machine.clone(),
            "",
            failed(),
            SETTINGS.settle,
        ))
        .status,
    );
    // A new leader has no timer.
    for (volumes, stays) in [
        (failed(), true),
        (Volumes::Unreadable, true),
        (read("u-data", "ready", "/dev/sdb"), false),
    ] {
        let facts = with_volumes(machine.clone(), "", volumes, Duration::ZERO);
        assert_eq!(message(&facts) == "volume data has failed", stays);
    }
    assert_eq!(
        message(&member(machine.clone(), "", "")),
        "",
        "no longer declared"
    );
    assert_eq!(
        outcome(&with_volumes(machine, SYSCTL, failed(), SETTINGS.settle)).0,
        "apply"
    );
}
