//! The request is recorded at second 100. A machine settles for 60 seconds, shows an effect within 120, and is overdue after 900.

use super::*;
use crate::operations::steps::{Input, Limits, Terms, record};
use crate::operations::tests::{at, begun as entry, machine};
use ichor_crds::ClusterCa::{Kubernetes, Talos};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

fn job(step: Rotate, request: &str, now: u16) -> Job {
    let step = Step::Rotate(step);
    let mut entry = entry(step.id());
    entry.started_at = Some(Time(at(100)));
    match request {
        "pending" => (entry.phase, entry.step) = (MachineOperationPhase::Pending, None),
        "none" => {}
        _ => {
            record(&mut entry, "ApplyConfiguration", Time(at(100)));
            entry.accepted_at = (request == "accepted").then(|| Time(at(100)));
            entry.was_healthy = Some(true);
        }
    }
    let [observe, silence, settle, overdue] = [120, 90, 60, 900].map(Duration::from_secs);
    Job {
        machine: machine("a", "worker-7", "worker"),
        steps: vec![step],
        entry,
        input: Input::None,
        terms: Terms::default(),
        limits: Limits {
            observe,
            silence,
            settle,
            overdue,
        },
        now: at(now.into()),
        waited: Duration::from_secs(u64::from(now) - 100),
    }
}

fn outcome(progress: &Progress<()>) -> String {
    match &progress.state {
        State::Halted(Halt::Wait(wait)) => format!("waits: {}", wait.message),
        State::Halted(Halt::Fail(why)) => format!("fails: {why}"),
        State::Watching => format!(
            "watches: {}",
            progress.entry.message.as_deref().unwrap_or_default()
        ),
        State::Requests(_) => "requests".to_owned(),
        state => format!("{state:?}"),
    }
}

#[test]
#[rustfmt::skip]
fn a_pass_ends_when_the_next_credentials_work_and_the_machine_is_as_before() {
    let text = |it: &str| Some(it.to_owned());
    let old = || Ok(Seen { change: Some(Rendered::of_text("new".to_owned())), ..Seen::default() });
    let beats = |second, is_control_plane| Ok(Seen { heartbeat: Some(at(second)), is_control_plane, ..Seen::default() });
    let failed = |cause| Err(ReadFailure::new(cause, "no answer"));
    let refused = || Ok(Seen { unproven: text("refused"), ..Seen::default() });
    let sick = || Ok(Seen { problem: text("not ready"), ..Seen::default() });
    for (ca, request, now, read, want) in [
        (Talos, "pending", 100, old(), "Advanced"),
        (Talos, "none", 100, old(), "requests"),
        (Talos, "recorded", 105, old(), "watches"),
        (Talos, "recorded", 110, old(), "requests"),
        (Talos, "recorded", 1000, old(), "fails: recorded, not observed"),
        (Talos, "accepted", 110, old(), "watches"),
        (Talos, "accepted", 220, old(), "fails: recorded, not observed"),
        (Talos, "pending", 100, Ok(Seen::default()), "Done"),
        (Talos, "pending", 100, refused(), "watches: the credentials of the new Talos CA"),
        (Talos, "accepted", 1000, refused(), "fails: after 15 minutes, the credentials"),
        (Talos, "accepted", 101, Ok(Seen { accepts_old: true, ..Seen::default() }), "watches: the machine still accepts"),
        (Talos, "accepted", 101, beats(90, true), "Done"),
        (Talos, "pending", 100, failed(Cause::Unreachable), "waits: no answer. No pass ends without it"),
        (Talos, "accepted", 101, failed(Cause::Unreachable), "watches"),
        (Talos, "accepted", 220, failed(Cause::Unreachable), "waits"),
        (Talos, "pending", 100, failed(Cause::Maintenance), "Done"),
        (Kubernetes, "accepted", 115, beats(105, false), "watches: the kubelet"),
        (Kubernetes, "accepted", 115, beats(111, false), "Done"),
        (Kubernetes, "accepted", 115, beats(111, true), "watches: Ichor watches the API server"),
        (Kubernetes, "accepted", 160, beats(155, true), "Done"),
        (Kubernetes, "accepted", 160, sick(), "watches: not ready"),
        (Kubernetes, "pending", 100, sick(), "Done"),
    ] {
        let which = (ca, RotationPass::Issue);
        let job = job(Rotate::Pass(which.0, which.1), request, now);
        let got = outcome(&pass(&job, which, read.map(|it| (it, ()))));
        assert!(got.starts_with(want), "{ca} {request} {now}: {got}");
    }
}

#[test]
fn a_machine_that_has_just_got_its_configuration_is_not_skipped() {
    let which = (Talos, RotationPass::Accept);
    for (now, want) in [(110, "waits"), (300, "Done")] {
        let mut job = job(Rotate::Pass(which.0, which.1), "pending", now);
        job.machine.status.get_or_insert_default().applied_at = Some(Time(at(100)));
        let got = outcome(&pass(
            &job,
            which,
            Err(ReadFailure::new(Cause::Maintenance, "no CA")),
        ));
        assert!(got.starts_with(want), "{got}");
    }
}

#[test]
fn pods_that_never_restart_need_a_person() {
    let flannel = || Ok(Pods::Restarting("DaemonSet kube-system/flannel".to_owned()));
    for (now, pods, want) in [
        (
            110,
            Ok(Pods::OldCa(vec!["shop".to_owned()])),
            "watches: kube-root-ca.crt still has the old CA in the namespaces shop",
        ),
        (110, flannel(), "watches: DaemonSet kube-system/flannel"),
        (1000, flannel(), "fails"),
        (1000, Ok(Pods::Done), "Done"),
    ] {
        let progress = restarted(&job(Rotate::RestartPods, "none", now), pods);
        assert!(outcome(&progress).starts_with(want), "{progress:?}");
        assert_eq!(progress.entry.warned.is_some(), want == "fails");
    }
}
