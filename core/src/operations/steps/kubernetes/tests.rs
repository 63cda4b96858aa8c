//! Tests the steps of an upgrade of Kubernetes.

use super::{AwaitWorkloads, CheckApis, Prepare, Update, apply_manifests};
use crate::cluster::workloads::tests::rollout;
use crate::config::configuration::Rendered;
use crate::operations::steps::rules::PlainStep as _;
use crate::operations::steps::tests::{Fake, decided, made, succeeded, task};
use crate::operations::steps::{Action, Halt, Kubelet, State, Step, Task, record};
use crate::operations::tests::{LIMITS, at};
use crate::talos::calls::Order;
use ichor_crds::conditions::machine::TRYING_NETWORK;
use ichor_crds::conditions::reclaim::KUBERNETES_UNAVAILABLE;
use ichor_machineconfig::Component;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::time::Duration;

const NEW: &str = "v1.33.1";

fn prepare() -> Step {
    Step::Prepare(Prepare {
        version: NEW.to_owned(),
    })
}

fn check_apis() -> Step {
    Step::CheckApis(CheckApis {
        version: NEW.to_owned(),
    })
}

fn update(component: Component) -> Step {
    Step::Update(Update {
        component,
        version: NEW.to_owned(),
    })
}

/// Returns a control plane whose API server has these settings, and is ready with this version.
fn seen(settings: &str, ready: Option<&str>) -> Fake<()> {
    let other = "{image: 'k:v1.32.3'}";
    let text = format!(
        "machine: {{kubelet: {other}}}\ncluster: {{apiServer: {{{settings}}}, controllerManager: {other}, scheduler: {other}, proxy: {{disabled: true}}}}\n"
    );
    let mut fake = Fake::new();
    fake.report.is_control_plane = true;
    fake.configuration = Some(Rendered::of_text(text));
    fake.components
        .ready
        .extend(ready.map(|version| (Component::ApiServer, version.to_owned())));
    fake
}

fn outcome(task: &Task, seen: &Fake<()>) -> String {
    match decided(task, seen) {
        Action::PullComponents { images, .. } => format!(
            "pull {}",
            images
                .into_iter()
                .map(|it| it.1)
                .collect::<Vec<_>>()
                .join(" ")
        ),
        action => match succeeded(task, action).state {
            State::Requests(Order::Configure((), config), _) => format!("send {}", config.text()),
            state => format!("{state:?}"),
        },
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
        let found = outcome(&task(prepare()), &seen(settings, ready));
        assert!(found.contains(want), "{settings}: {found}");
    }
    let (mut unasked, mut old) = (task(prepare()), seen("image: 'api:v1.32.3'", None));
    old.report.version = "v1.9.6".to_owned();
    assert!(outcome(&unasked, &old).contains("upgrade Talos first"));
    unasked.terms.is_automatic = true;
    assert!(outcome(&unasked, &seen("image: 'api:v1.33.5'", None)).contains("is a downgrade"));
}

#[test]
fn an_image_is_sent_once_and_the_step_ends_when_it_runs() {
    let step = update(Component::ApiServer);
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
        let (mut task, mut seen) = (task(step.clone()), seen(settings, Some(ready)));
        if is_recorded {
            record(&mut task.entry, "ApplyConfiguration", Time(at(0)));
            task.entry.was_healthy = Some(true);
        }
        task.waited = waited;
        seen.problem = (!is_healthy).then(|| "no kubelet".to_owned());
        let found = outcome(&task, &seen);
        assert!(
            found.contains(want),
            "{settings} {ready} {is_recorded}: {found}"
        );
    }
}

#[test]
fn no_image_is_sent_while_a_change_of_the_network_is_tried() {
    let mut task = task(update(Component::ApiServer));
    task.machine.status = serde_json::from_value(
        serde_json::json!({"networkTry": {"recordedAt": "1970-01-01T00:00:00Z"}}),
    )
    .expect("a status");
    assert!(outcome(&task, &seen("image: 'api:v1.32.3'", None)).contains(TRYING_NETWORK));
}

#[test]
fn only_a_resume_after_the_warning_accepts_removed_apis() {
    let mut task = task(check_apis());
    let found = || Ok(vec!["a/v1beta1/b".to_owned()]);
    for (found, want) in [
        (Err(Halt::wait(KUBERNETES_UNAVAILABLE, "down")), "Wait"),
        (found(), "in use: a/v1beta1/b"),
        (found(), "Done"),
    ] {
        let progress = made(
            &task,
            &Fake {
                removed_apis: found,
                ..Fake::new()
            },
        );
        assert!(
            format!("{:?}", progress.state).contains(want),
            "{progress:?}"
        );
        task.entry = progress.entry;
    }
}

#[test]
fn nothing_is_upgraded_that_could_not_be_verified_or_would_be_newer_than_an_api_server() {
    let old = || seen("image: 'api:v1.32.3'", None);
    let (mut unreported, mut unknown, mut default) = (old(), old(), old());
    unreported.components.lacks_statuses = true;
    unknown.etcd.get_or_insert_default().members = vec![ichor_crds::EtcdMemberView::default()];
    let text = default
        .configuration
        .take()
        .expect("a text")
        .text()
        .replace("disabled: true", "mode: ipvs");
    default.configuration = Some(Rendered::of_text(text));
    for (step, seen, want) in [
        (prepare(), unreported, "Talos reports no static Pods"),
        (check_apis(), unknown, "has no approved TalosMachine"),
        (prepare(), default, "has no image for kube-proxy"),
        (
            update(Component::Scheduler),
            old(),
            "kube-apiserver was not upgraded",
        ),
    ] {
        let found = outcome(&task(step), &seen);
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
        let mut task = task(update(Component::Kubelet));
        task.waited = waited;
        record(&mut task.entry, "ApplyConfiguration", Time(at(0)));
        let new = format!("{{image: 'k:{NEW}'}}");
        let text = format!(
            "machine: {{kubelet: {new}}}\ncluster: {{apiServer: {new}, controllerManager: {new}, scheduler: {new}, proxy: {{disabled: true}}}}\n"
        );
        let mut seen = seen("", None);
        seen.report.is_control_plane = is_control_plane;
        seen.configuration = Some(Rendered::of_text(text));
        seen.components.kubelet = Kubelet::Reports(NEW.to_owned());
        assert_eq!(outcome(&task, &seen), want, "{is_control_plane} {waited:?}");
    }
}

#[test]
fn a_kubelet_returns_to_an_older_release_only_if_it_is_known_not_to_have_started() {
    for (kubelet, want) in [
        (Kubelet::Reports(NEW.to_owned()), "pull k:v1.33.1"),
        (Kubelet::Reports("v1.34.0".to_owned()), "is a downgrade"),
        (Kubelet::Unknown, KUBERNETES_UNAVAILABLE),
    ] {
        let mut worker = Fake::new();
        worker.configuration = Some(Rendered::of_text(
            "machine: {kubelet: {image: 'k:v1.34.0'}}".to_owned(),
        ));
        worker.components.kubelet = kubelet;
        let found = outcome(&task(prepare()), &worker);
        assert!(found.contains(want), "{found}");
    }
}

#[test]
fn an_api_server_without_a_status_does_not_return_to_an_older_release() {
    let mut unreported = seen("image: 'api:v1.34.0'", None);
    unreported.components.lacks_statuses = true;
    let found = outcome(&task(update(Component::ApiServer)), &unreported);
    assert!(found.contains("an older release is not safe"), "{found}");
}

#[test]
fn changed_workloads_have_five_minutes() {
    let read = |updated, pods| Ok(vec![rollout("DaemonSet", updated, pods)]);
    let unread = || Err(Halt::wait(KUBERNETES_UNAVAILABLE, "no response"));
    #[rustfmt::skip]
    let cases = [
        (Ok(Vec::new()), 0, "done: updated", ""),
        (read(2, "ready ready"), 0, "done: updated", ""),
        (read(0, "ready down"), 0, "done: updated; ", "keeps old Pods"),
        (read(1, "ready crashed"), 299, "watches: updated", ""),
        (read(1, "ready crashed"), 300, "fails", "DaemonSet.apps kube-system/dns are not ready"),
        (read(1, "recent deleted"), 299, "watches: updated", ""),
        (read(1, "recent deleted"), 300, "done: updated; ", "still replacing"),
        (read(1, "ready crashed"), 420, "fails", "at least 5 minutes after"),
        (unread(), 299, "watches: updated", ""),
        (unread(), 300, "fails", "cannot be read: no response"),
    ];
    for (rollouts, waited, start, detail) in cases {
        let mut task = task(Step::AwaitWorkloads);
        task.entry.message = Some("updated".to_owned());
        task.now = at(1000);
        task.waited = Duration::from_secs(waited);
        let action = AwaitWorkloads
            .decide::<()>(&task, rollouts)
            .expect("an action");
        let progress = succeeded(&task, action);
        let text = crate::operations::steps::tests::outcome(&progress);
        assert!(text.starts_with(start) && text.contains(detail), "{text}");
        let applies_again = progress.entry.step.as_deref() == Some(apply_manifests::ID);
        assert_eq!(applies_again, start == "fails", "{text}");
    }
}
