use super::*;
use ichor_crds::MachineRole;

/// Maximum length of a warning before the API server truncates it.
const LONGEST: usize = 256;

fn warnings(change: Change) -> Vec<String> {
    let warnings = verdict(snapshot(change)).outcome.expect("it is allowed");
    warnings.iter().map(ToString::to_string).collect()
}

fn inspected_as(change: impl FnOnce(&mut ReclaimInspection)) -> MachineReclaimStatus {
    let mut status = inspected_status();
    change(status.inspection.as_mut().expect("an inspection"));
    status
}

#[test]
fn probable_mistakes_cause_warnings() {
    let forced = || with(orphan(), |s| s.force = Some(true));
    let named = |spec, name: &str| with(spec, |s| s.confirm_cluster_name = Some(name.to_owned()));
    let hard = || with(orphan(), |s| s.force_ungraceful = Some(true));
    let inspected = inspected_status;
    let worker = inspected_as(|seen| seen.role = Some(MachineRole::Worker));
    let member = inspected_as(|seen| {
        seen.role = Some(MachineRole::ControlPlane);
        seen.etcd_member_id = Some("8e9e05c52164694d".to_owned());
    });
    let foreign = inspected_as(|seen| seen.cluster_name = Some("lab".to_owned()));
    let done = MachineReclaimStatus {
        phase: ReclaimPhase::Refused,
        ..inspected_status()
    };
    let long = "x".repeat(253);
    for (change, want) in [
        (create(orphan()), &[][..]),
        (
            create(forced()),
            &["spec.force has no effect until spec.confirmClusterName"][..],
        ),
        (create(named(forced(), "prod")), &[][..]),
        (
            create(named(orphan(), "prod")),
            &["spec.confirmClusterName has no effect without spec.force"][..],
        ),
        (
            create(named(forced(), "prd")),
            &["\"prd\" is not the cluster's name \"prod\""][..],
        ),
        (
            create(named(forced(), &long)),
            &["is not the cluster's name \"prod\""][..],
        ),
        (
            update(
                with(pasted(), |s| s.force = Some(true)),
                foreign,
                named(with(pasted(), |s| s.force = Some(true)), "lab"),
            ),
            &[][..],
        ),
        (
            create(hard()),
            &["use it only for a control plane whose cluster does not respond"][..],
        ),
        (
            update(hard(), worker, confirmed(hard(), UUID)),
            &["the machine is a worker"][..],
        ),
        (
            update(hard(), member, confirmed(hard(), UUID)),
            &["its member \"8e9e05c52164694d\" stays"][..],
        ),
        (
            update(orphan(), inspected(), confirmed(orphan(), UUID)),
            &[][..],
        ),
        (
            update(orphan(), inspected(), confirmed(orphan(), OTHER_UUID)),
            &["does not match the UUID of the machine"][..],
        ),
        (
            update(orphan(), inspected(), confirmed(orphan(), SWAPPED)),
            &["in another byte order"][..],
        ),
        (
            update(orphan(), done, confirmed(orphan(), UUID)),
            &["this request is finished (Refused)"][..],
        ),
        (Change::Metadata, &[][..]),
    ] {
        let warnings = warnings(change);
        let all = warnings.len() == want.len()
            && warnings
                .iter()
                .zip(want)
                .all(|(warning, want)| warning.contains(want));
        assert!(all, "{warnings:#?}\ninstead of {want:#?}");
        assert!(warnings.iter().all(|w| w.len() <= LONGEST), "{warnings:#?}");
    }
}

#[test]
fn the_audit_log_says_what_was_asked_and_decided() {
    let forced = with(orphan(), |s| s.force = Some(true));
    for (change, want) in [
        (
            create(pasted()),
            vec![
                ("address", "10.5.0.7"),
                ("credential-source", "secret pasted"),
                ("decision", "allowed"),
                ("force", "false"),
                ("force-ungraceful", "false"),
            ],
        ),
        (
            update(forced.clone(), inspected_status(), confirmed(forced, UUID)),
            vec![
                ("address", "10.5.0.7"),
                ("cluster", "prod"),
                ("confirmed-uuid", UUID),
                ("credential-source", "cluster"),
                ("decision", "allowed"),
                ("force", "true"),
                ("force-ungraceful", "false"),
            ],
        ),
        (
            Change::Metadata,
            vec![("decision", "allowed: metadata only")],
        ),
    ] {
        // With `generateName` the name is empty, so nothing may rely on it [expect-empty-names].
        let mut snapshot = snapshot(change);
        snapshot.facts.name = String::new();
        let audit = verdict(snapshot).audit;
        let audit: Vec<(&str, &str)> = audit.iter().map(|(k, v)| (*k, v.as_str())).collect();
        assert_eq!(audit, want);
    }
    let refused = with(orphan(), |s| s.address = "x".to_owned());
    let audit = verdict(snapshot(create(refused))).audit;
    assert_eq!(audit["decision"], "denied: Invalid");
}
