//! The steps that upgrade Kubernetes on one machine.
//!
//! Each changes one image in the configuration that the machine runs. A rendered configuration keeps the versions of the running one, so drift
//! correction undoes no step.

use super::action::{Action, Decided};
use super::job::{Job, Progress, State};
use super::reading::Running;
use super::removed;
use super::step::Step;
use crate::config::configuration::Rendered;
use crate::node::calls::{Order, is_trying};
use crate::node::halt::Halt;
use crate::support::text::listed;
use crate::support::time::in_words;
use crate::support::version::{Minor, is_older};
use ichor_crds::MachineOperationPhase;
use ichor_crds::conditions::machine::TRYING_NETWORK;
use ichor_crds::conditions::reclaim::{KUBERNETES_UNAVAILABLE, NOT_READY};
use ichor_machineconfig::{Component, Config, at_version, image_version};

pub(super) fn decide<F>(
    job: &Job,
    step: Step,
    version: &str,
    seen: &Running,
    fresh: F,
) -> Decided<F> {
    let target =
        Minor::of(version).ok_or_else(|| Halt::Fail(format!("{version} is no version")))?;
    if step == Step::CheckApis {
        return check_cluster(job, target, seen);
    }
    let text = seen
        .components
        .configuration
        .as_ref()
        .map_or("", Rendered::text);
    let config = Config::parse(text).map_err(|_| {
        Halt::wait(
            NOT_READY,
            "Ichor cannot read the configuration that the machine returned",
        )
    })?;
    if step == Step::Prepare && seen.components.lacks_statuses {
        let text = "Talos reports no static Pods, so an upgrade could not be verified. Check that the kubelet runs, and that its serving \
                    certificate is approved (kubectl get csr)";
        return Err(Halt::wait(NOT_READY, text));
    }
    let images = images(job, version, target, seen, &config).map_err(Halt::Fail)?;
    let Step::Update(component) = step else {
        return Ok(Action::Prepare(fresh, images));
    };
    let earlier = |it: &Component| {
        Component::ALL
            .iter()
            .take_while(|it| **it != component)
            .any(|earlier| earlier == it)
    };
    if let Some((left, _)) = images.first().filter(|it| earlier(&it.0)) {
        return Err(Halt::Fail(format!(
            "{} was not upgraded, because the machine has joined or changed since that stage. Delete the operation, and upgrade again",
            left.name()
        )));
    }
    let Some((_, image)) = images.into_iter().find(|it| it.0 == component) else {
        return awaited(job, component, version, seen, &config);
    };
    if step.is_recorded(&job.entry) {
        if job.waited >= job.limits.observe {
            return Err(Halt::Fail(format!(
                "recorded, not observed: the configuration of the machine does not have {image}"
            )));
        }
        return Ok(job.watching(step, "the request is recorded").into());
    }
    if is_trying(&job.machine) {
        // Any other configuration would make the try permanent.
        return Err(Halt::wait(
            TRYING_NETWORK,
            "the machine tries a change of its network",
        ));
    }
    // From now on, no other configuration is sent to the machine, so the next reading stays valid [one-actor-per-machine].
    if job.entry.phase == MachineOperationPhase::Pending {
        let (entry, state) = (job.at(step, None), State::Advanced);
        return Ok(Progress { entry, state }.into());
    }
    let changed = component.with_image(text, &image).ok_or_else(|| {
        Halt::Fail(format!(
            "the image of {} is not a plain text in the configuration",
            component.name()
        ))
    })?;
    let mut progress = job.request(
        step,
        Order::Configure(fresh, Box::new(Rendered::of_text(changed))),
    );
    progress.entry.image = Some(image);
    progress.entry.was_healthy = job.entry.was_healthy.or(seen.is_healthy.then_some(true));
    Ok(progress.into())
}

/// Every API server must be upgraded, and each has a member of etcd. Within a minor release, no API is removed.
fn check_cluster<F>(job: &Job, target: Minor, seen: &Running) -> Decided<F> {
    let mut members = seen.etcd.iter().flat_map(|it| &it.members);
    if let Some(member) = members.find(|it| !it.healthy) {
        let text = format!(
            "etcd member {} ({}) is not healthy, or has no approved TalosMachine. All control planes must be upgraded together",
            member.id, member.hostname
        );
        return Err(Halt::wait(NOT_READY, text));
    }
    let runs = job
        .machine
        .status
        .as_ref()
        .and_then(|it| Minor::of(it.kubernetes_version.as_ref()?));
    if runs.is_some_and(|it| it >= target) {
        return Ok(job.after(Step::CheckApis, None).into());
    }
    Ok(Action::CheckApis(target))
}

/// Waits until a component runs the version of its configuration, and the machine is as healthy as before.
fn awaited<F>(
    job: &Job,
    component: Component,
    version: &str,
    seen: &Running,
    config: &Config,
) -> Decided<F> {
    let (step, name) = (Step::Update(component), component.name());
    let why = if has(seen, config, component) && !seen.components.runs(component, version) {
        format!("{name} is not ready with {version}")
    } else if job.entry.was_healthy == Some(true) && !seen.is_healthy {
        format!("the machine is not healthy with {name} {version}")
    } else if may_restart_api_server(job, component, seen) {
        let text = "Ichor watches the API server, which the new kubelet may restart";
        return Ok(job.watching(step, text).into());
    } else {
        return Ok(job.after(step, None).into());
    };
    if job.waited < job.limits.overdue {
        return Ok(job.watching(step, &why).into());
    }
    let logs = match component {
        Component::Kubelet => "talosctl logs kubelet",
        _ => "talosctl containers -k, and talosctl logs -k",
    };
    Err(Halt::Fail(format!(
        "after {}, {why}. Find the cause with ichor machine show and {logs}. A corrected patch reaches the machine while the operation is paused",
        in_words(job.limits.overdue)
    )))
}

/// A new minor release of the kubelet recreates all static Pods about 20 seconds after its start. Until then, nothing shows that it will.
fn may_restart_api_server(job: &Job, component: Component, seen: &Running) -> bool {
    component == Component::Kubelet
        && seen.is_control_plane
        && Step::Update(component).is_recorded(&job.entry)
        && job.waited < job.limits.settle
}

/// Whether the machine has the component. In the main document, kube-proxy without an image gets the default version of Talos.
fn has(seen: &Running, config: &Config, component: Component) -> bool {
    match component {
        Component::Kubelet => true,
        _ if !seen.is_control_plane || component.is_disabled(config) => false,
        Component::Proxy
            if config
                .documents()
                .iter()
                .any(|it| it.kind() == "KubeAPIServerConfig") =>
        {
            component.settings(config).next().is_some()
        }
        _ => true,
    }
}

/// Returns the new images of the machine. The error says why it cannot run the version. It may have changed since the request was admitted.
fn images(
    job: &Job,
    version: &str,
    target: Minor,
    seen: &Running,
    config: &Config,
) -> Result<Vec<(Component, String)>, String> {
    if let Some(talos) = Minor::of(&seen.version).filter(|it| !it.runs(target)) {
        let (oldest, newest) = talos.kubernetes();
        return Err(format!(
            "Talos {talos} supports only Kubernetes {oldest} to {newest}. Delete the operation, and upgrade Talos first"
        ));
    }
    let mut images = Vec::new();
    for component in Component::ALL
        .into_iter()
        .filter(|it| has(seen, config, *it))
    {
        let (name, image) = (
            component.name(),
            component.image(config).unwrap_or_default(),
        );
        let Some((own, new)) = image_version(image).zip(at_version(image, version)) else {
            return Err(format!(
                "the configuration has no image for {name} whose tag is a version, or pins it by a digest. Set it in a patch, with the version that runs"
            ));
        };
        if own == version {
            continue;
        }
        let minor = Minor::of(own).unwrap_or(target);
        // A component that did not start with its new version may return to the old one.
        let has_run = component != Component::Proxy && seen.components.runs(component, own);
        if minor.skips_minor(target)
            || (target < minor && has_run)
            || (job.terms.is_unasked && is_older(version, own))
        {
            return Err(format!(
                "{name} is at {own}, so {version} is a downgrade or skips a minor release. Delete the operation, and choose a version from {minor} to {}",
                minor.next()
            ));
        }
        let removed = removed::settings(component, config, target);
        if minor < target && !removed.is_empty() {
            return Err(format!(
                "{name} {target} would not start with {}. Remove that from the patches",
                listed(&removed)
            ));
        }
        images.push((component, new));
    }
    Ok(images)
}

/// Determines what follows from the pulls. The error is the image, and the answer of Talos.
pub fn prepared<F>(job: &Job, result: Result<(), (String, String)>) -> Progress<F> {
    match result {
        Ok(()) => job.after(Step::Prepare, None),
        Err((image, why)) => job.halted(Halt::Fail(format!(
            "the machine could not pull {image}: {why}"
        ))),
    }
}

/// Determines what follows from the APIs that are in use and will be removed. An API server remembers a request until it restarts, so only a
/// person can say that the client is gone.
pub fn apis_checked<F>(
    job: &Job,
    target: Minor,
    found: Result<Vec<String>, String>,
) -> Progress<F> {
    let step = Step::CheckApis;
    let halt = match found {
        Ok(found) if found.is_empty() || job.entry.warned == Some(true) => {
            return job.after(step, None);
        }
        Ok(found) => Halt::Fail(format!(
            "Kubernetes {target} removes APIs that are in use: {}. Update their clients and objects. A resume does not check this again",
            listed(&found)
        )),
        Err(why) => Halt::wait(KUBERNETES_UNAVAILABLE, why),
    };
    let mut entry = job.at(step, None);
    entry.warned = matches!(halt, Halt::Fail(_))
        .then_some(true)
        .or(entry.warned);
    let state = State::Halted(halt);
    Progress { entry, state }
}

#[cfg(test)]
#[path = "kubernetes_tests.rs"]
mod tests;
