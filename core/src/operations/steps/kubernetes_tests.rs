//! Tests the steps of an upgrade of Kubernetes.

use super::*;
use crate::operations::steps::Components;
use crate::operations::steps::{Input, Reading, Terms, decide};
use crate::operations::tests::{LIMITS, at, begun, machine};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::time::Duration;

const NEW: &str = "v1.33.1";

fn job(step: Step) -> Job {
    Job {
        machine: machine("a", "cp-1", "controlplane"),
        steps: vec![step],
        entry: begun(step.id()),
        input: Input::Kubernetes(NEW.to_owned()),
        terms: Terms::default(),
        limits: LIMITS,
        now: at(100),
        waited: Duration::ZERO,
    }
}

/// Returns a control plane whose API server has these settings, and is ready with this version.
fn seen(settings: &str, ready: Option<&str>) -> Running {
    let other = "{image: 'k:v1.32.3'}";
    let text = format!(
        "machine: {{kubelet: {other}}}\ncluster: {{apiServer: {{{settings}}}, controllerManager: {other}, scheduler: {other}, proxy: {{disabled: true}}}}\n"
    );
    Running {
        version: "v1.13.9".to_owned(),
        is_control_plane: true,
        is_healthy: true,
        components: Components {
            configuration: Some(Rendered::of_text(text)),
            ready: ready
                .map(|it| (Component::ApiServer, it.to_owned()))
                .into_iter()
                .collect(),
            ..Components::default()
        },
        ..Running::default()
    }
}

fn outcome(job: &Job, seen: Running) -> String {
    match decide(job, Reading::Running(Box::new(seen), ())) {
        Action::Prepare((), images) => format!(
            "pull {}",
            images
                .into_iter()
                .map(|it| it.1)
                .collect::<Vec<_>>()
                .join(" ")
        ),
        Action::None(progress) => match progress.state {
            State::Requests(Order::Configure((), config)) => format!("send {}", config.text()),
            state => format!("{state:?}"),
        },
        action => panic!("{action:?}"),
    }
}

#[test]
fn a_machine_is_checked_before_it_pulls_its_images() {
    for (settings, ready, want) in [
        (
            "image: 'r.example/api:v1.32.3'",
            Some("v1.32.3"),
            "pull r.example/api:v1.33.1 k:v1.33.1 k:v1.33.1 k:v1.33.1",
        ),
        (
            "image: 'api:v1.33.1'",
            Some(NEW),
            "pull k:v1.33.1 k:v1.33.1 k:v1.33.1",
        ),
        ("image: 'api:v1.31.0'", None, "skips a minor release"),
        ("image: 'api:v1.34.0'", Some("v1.34.0"), "is a downgrade"),
        // It has never started with the newer version.
        ("image: 'api:v1.34.0'", None, "pull api:v1.33.1"),
        ("image: 'api:v1.33.5'", Some("v1.33.5"), "pull api:v1.33.1"),
        (
            "image: 'api:v1.32.3@sha256:ab'",
            None,
            "pins it by a digest",
        ),
        ("", None, "has no image for kube-apiserver"),
        (
            "image: 'api:v1.32.3', extraArgs: {cloud-config: a}",
            None,
            "would not start with the flag --cloud-config",
        ),
    ] {
        let found = outcome(&job(Step::Prepare), seen(settings, ready));
        assert!(found.contains(want), "{settings}: {found}");
    }
    let (mut unasked, mut old) = (job(Step::Prepare), seen("image: 'api:v1.32.3'", None));
    old.version = "v1.9.6".to_owned();
    assert!(outcome(&unasked, old).contains("upgrade Talos first"));
    unasked.terms.is_unasked = true;
    assert!(outcome(&unasked, seen("image: 'api:v1.33.5'", None)).contains("is a downgrade"));
}

#[test]
fn an_image_is_sent_once_and_the_step_ends_when_it_runs() {
    let step = Step::Update(Component::ApiServer);
    let (old, new, soon) = (
        "image: 'api:v1.32.3'",
        "image: 'api:v1.33.1'",
        Duration::ZERO,
    );
    for (settings, ready, is_recorded, is_healthy, waited, want) in [
        (
            old,
            "v1.32.3",
            false,
            true,
            soon,
            "apiServer: {image: 'api:v1.33.1'}, controllerManager: {image: 'k:v1.32.3'}",
        ),
        (old, "v1.32.3", true, true, soon, "Watching"),
        (
            old,
            "v1.32.3",
            true,
            true,
            LIMITS.observe,
            "recorded, not observed",
        ),
        (new, "v1.32.3", true, true, LIMITS.observe, "Watching"),
        (
            new,
            "v1.32.3",
            true,
            true,
            LIMITS.overdue,
            "kube-apiserver is not ready with v1.33.1",
        ),
        // An earlier operation has sent it.
        (new, "v1.32.3", false, true, soon, "Watching"),
        (new, NEW, true, false, soon, "Watching"),
        (new, NEW, true, true, soon, "Done"),
    ] {
        let (mut job, mut seen) = (job(step), seen(settings, Some(ready)));
        if is_recorded {
            job.entry = job
                .request::<()>(
                    step,
                    Order::Power(
                        (),
                        crate::node::calls::Power::Reboot {
                            cycle: false,
                            forfeits: false,
                        },
                    ),
                )
                .entry;
            job.entry.was_healthy = Some(true);
        }
        (job.waited, seen.is_healthy) = (waited, is_healthy);
        let found = outcome(&job, seen);
        assert!(
            found.contains(want),
            "{settings} {ready} {is_recorded}: {found}"
        );
    }
}

#[test]
fn no_image_is_sent_while_a_change_of_the_network_is_tried() {
    let mut job = job(Step::Update(Component::ApiServer));
    job.machine.status = serde_json::from_value(
        serde_json::json!({"networkTry": {"recordedAt": "1970-01-01T00:00:00Z"}}),
    )
    .expect("a status");
    assert!(outcome(&job, seen("image: 'api:v1.32.3'", None)).contains(TRYING_NETWORK));
}

#[test]
fn only_a_resume_after_the_warning_accepts_removed_apis() {
    let (mut job, target) = (job(Step::CheckApis), Minor::new(1, 33));
    let found = || Ok(vec!["a/v1beta1/b".to_owned()]);
    for (found, want) in [
        (Err("down".to_owned()), "Wait"),
        (found(), "in use: a/v1beta1/b"),
        (found(), "Done"),
    ] {
        let progress = apis_checked::<()>(&job, target, found);
        assert!(
            format!("{:?}", progress.state).contains(want),
            "{progress:?}"
        );
        job.entry = progress.entry;
    }
}

#[test]
fn nothing_is_upgraded_that_could_not_be_verified_or_would_be_newer_than_an_api_server() {
    let old = || seen("image: 'api:v1.32.3'", None);
    let (mut unreported, mut unknown, mut default) = (old(), old(), old());
    unreported.components.lacks_statuses = true;
    unknown.etcd.get_or_insert_default().members = vec![ichor_crds::EtcdMemberView::default()];
    let text = default
        .components
        .configuration
        .take()
        .expect("a text")
        .text()
        .replace("disabled: true", "mode: ipvs");
    default.components.configuration = Some(Rendered::of_text(text));
    for (step, seen, want) in [
        (Step::Prepare, unreported, "Talos reports no static Pods"),
        (Step::CheckApis, unknown, "has no approved TalosMachine"),
        (Step::Prepare, default, "has no image for kube-proxy"),
        (
            Step::Update(Component::Scheduler),
            old(),
            "kube-apiserver was not upgraded",
        ),
    ] {
        let found = outcome(&job(step), seen);
        assert!(found.contains(want), "{found}");
    }
}

/// [ask-the-api-server]
#[test]
fn a_control_plane_is_watched_after_its_kubelet_has_changed() {
    for (is_control_plane, waited, want) in [
        (true, Duration::from_secs(20), "Watching"),
        (true, LIMITS.settle, "Done"),
        (false, Duration::ZERO, "Done"),
    ] {
        let mut job = job(Step::Update(Component::Kubelet));
        job.waited = waited;
        crate::operations::steps::job::record(&mut job.entry, "ApplyConfiguration", Time(at(0)));
        let new = format!("{{image: 'k:{NEW}'}}");
        let text = format!(
            "machine: {{kubelet: {new}}}\ncluster: {{apiServer: {new}, controllerManager: {new}, scheduler: {new}, proxy: {{disabled: true}}}}\n"
        );
        let mut seen = seen("", None);
        seen.is_control_plane = is_control_plane;
        seen.components.configuration = Some(Rendered::of_text(text));
        seen.components.ready = vec![(Component::Kubelet, NEW.to_owned())];
        assert_eq!(outcome(&job, seen), want, "{is_control_plane} {waited:?}");
    }
}
