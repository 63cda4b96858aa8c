//! Tests a Kubernetes image whose tag comes from a patch [unproven-tags-go-back].

use super::gate::judged;
use super::undone::{only, sent};
use super::upkeep::{
    ENV, SYSCTL, at_delivery, joined, member, objects, outcome, request_delivery, upkeep,
};
use super::*;
use crate::MachineExt as _;
use crate::config::content::{patches_of_change, render_for_unread_machine};
use crate::config::sections::fingerprint;
use crate::last_change::{ChangeState, Content, Failure, LastChange, unproven_content};
use crate::talos::health::Node;
use ichor_machineconfig::{Component, Config};

/// The version that all machines run at first.
const RUNNING: &str = "v1.36.1";
/// A version whose images do not exist.
const MISSING: &str = "v1.36.99";
const OLD_FORMAT: &str = "v1.13";
const NEW_FORMAT: &str = "v1.14";
const KUBELET_FLAG: &str = "machine: {kubelet: {extraArgs: {v: '2'}}}";

/// Returns a patch that gives the usual image of a component another tag.
fn image(contract: &str, component: Component, tag: &str) -> String {
    let (section, field, kind) = match component {
        Component::ApiServer => ("cluster", "apiServer", "KubeAPIServerConfig"),
        Component::ControllerManager => (
            "cluster",
            "controllerManager",
            "KubeControllerManagerConfig",
        ),
        Component::Scheduler => ("cluster", "scheduler", "KubeSchedulerConfig"),
        Component::Proxy => ("cluster", "proxy", "KubeProxyConfig"),
        Component::Kubelet => ("machine", "kubelet", "KubeletConfig"),
    };
    let registry = if component == Component::Kubelet {
        "ghcr.io/siderolabs"
    } else {
        "registry.k8s.io"
    };
    let image = format!("image: '{registry}/{}:{tag}'", component.name());
    if contract == NEW_FORMAT {
        format!("{{apiVersion: v1alpha1, kind: {kind}, {image}}}")
    } else {
        format!("{section}: {{{field}: {{{image}}}}}")
    }
}

fn kubelet(tag: &str) -> String {
    image(OLD_FORMAT, Component::Kubelet, tag)
}

fn both(one: &str, other: &str) -> String {
    format!("{one}\n---\n{other}")
}

/// The only machine of its cluster, with the configurations that it has got.
#[derive(Clone)]
struct Host {
    contract: &'static str,
    machine: TalosMachine,
    runs: Config,
    staged: Option<Config>,
    boots: u32,
    is_healthy: bool,
}

impl Host {
    fn new(contract: &'static str) -> Self {
        let machine = joined("controlplane");
        let first = objects_in(contract, &machine, "").render(None, &secrets());
        let mut host = Self {
            contract,
            machine,
            runs: first.expect("rendered"),
            staged: None,
            boots: 2,
            is_healthy: true,
        };
        host.read("");
        host
    }

    /// Returns a machine that has got a patch, and has failed its trial.
    fn broken_by(contract: &'static str, patch: &str) -> Self {
        let mut host = Self::new(contract);
        host.send(patch);
        host.boot_if_staged();
        host.is_healthy = false;
        // A staged change has no trial, and fails only after the settle time.
        host.read(patch);
        let mut facts = host.facts(patch);
        facts.now += SignedDuration::from_mins(2);
        host.machine = judged(facts);
        assert_eq!(host.state(), ChangeState::Failed(Failure::Unhealthy));
        host
    }

    fn objects(&self, patch: &str) -> Objects {
        objects_in(self.contract, &self.machine, patch)
    }

    fn facts(&self, patch: &str) -> Facts {
        let update = self.objects(patch).update(&self.runs, &secrets());
        let hash = |config: &Config| Rendered::of_text(config.to_yaml()).hash().to_owned();
        let mut facts = member(joined("controlplane"), "", "");
        facts.machine = self.machine.clone();
        upkeep(&mut facts).comparison = Comparison::Update(Box::new(update.expect("rendered")));
        upkeep(&mut facts).staged = self.staged.as_ref().map(hash);
        let seen = running(&mut facts);
        seen.boot_id = Some(format!("boot-{}", self.boots));
        let configuration = seen.configuration.get_or_insert_default();
        configuration.hash = hash(&self.runs);
        configuration.kubernetes_version = self.tag(Component::Kubelet).map(str::to_owned);
        if !self.is_healthy {
            seen.health.node = Node::NotReady(None);
            facts.trial = Trial::Failed;
        } else if self.staged.is_some() {
            request_delivery(&mut facts);
        }
        facts
    }

    /// Reconciles the machine, which must get no call.
    fn read(&mut self, patch: &str) {
        self.machine = judged(self.facts(patch));
    }

    /// Reconciles the machine, which must get a configuration.
    fn send(&mut self, patch: &str) {
        let facts = self.facts(patch);
        // A broken machine needs no operation for that.
        let plan = sent(&if self.is_healthy {
            at_delivery(&facts)
        } else {
            facts
        });
        let config = Config::parse(plan.configuration.text()).expect("a configuration");
        if plan.staged {
            self.staged = Some(config);
        } else {
            self.runs = config;
            self.staged = None;
        }
        self.machine.status = Some(plan.report.status);
    }

    fn boot_if_staged(&mut self) {
        if let Some(staged) = self.staged.take() {
            self.runs = staged;
            self.boots += 1;
        }
    }

    /// Changes the images as a Kubernetes upgrade does, without a record.
    fn upgrade(&mut self, version: &str) {
        for component in Component::ALL {
            component.set_tag(&mut self.runs, version);
        }
    }

    fn tag(&self, component: Component) -> Option<&str> {
        component.tag(&self.runs)
    }

    /// Returns the tag that the machine would get if the objects had this patch.
    fn rendered_tag(&self, component: Component, patch: &str) -> String {
        let config = self.objects(patch).render(Some(&self.runs), &secrets());
        let config = config.expect("rendered");
        component.tag(&config).expect("a tag").to_owned()
    }

    fn state(&self) -> ChangeState {
        ChangeState::of(&self.machine)
    }
}

fn objects_in(contract: &str, machine: &TalosMachine, patch: &str) -> Objects {
    let mut objects = objects(machine, patch);
    objects.cluster.spec.talos_version = format!("{contract}.0");
    objects.cluster.spec.version_contract = Some(contract.to_owned());
    // An edit of the spec upgrades nothing, so no render may fall back to this version.
    "v1.37.0".clone_into(&mut objects.cluster.spec.kubernetes_version);
    let status = objects.machine.status.get_or_insert_default();
    status
        .kubernetes_version
        .get_or_insert_with(|| RUNNING.to_owned());
    objects
}

#[test]
fn a_failed_tag_names_its_patch_and_its_revert_restores_the_previous_tag() {
    for contract in [OLD_FORMAT, NEW_FORMAT] {
        for component in Component::ALL {
            let patch = image(contract, component, MISSING);
            let mut host = Host::broken_by(contract, &patch);
            assert_eq!(host.tag(component), Some(MISSING), "{patch}");

            // An earlier patch of the same component is not to blame.
            let mut all = host.objects(&patch);
            let mut earlier = all.patches[0].clone();
            earlier.metadata.name = Some("earlier".to_owned());
            earlier.spec.patch = image(contract, component, RUNNING);
            all.patches.push(earlier);
            let change = unproven_content(&host.machine).expect("a change");
            let blamed = patches_of_change(&all, &secrets(), &change).expect("rendered");
            assert_eq!(Vec::from_iter(blamed), ["p"], "{patch}");

            host.send("");
            assert_eq!(host.runs, Host::new(contract).runs, "{patch}");
            host.is_healthy = true;
            host.read("");
            assert_eq!(host.state(), ChangeState::Settled, "{patch}");
        }
    }
}

#[test]
fn an_edit_lowers_a_failed_tag_but_not_below_the_previous_one() {
    let pinned = format!("v1.36.0@sha256:{}", "a".repeat(64));
    for component in [Component::Kubelet, Component::ApiServer] {
        for (what, failed, edited, want) in [
            ("no edit", MISSING, Some(MISSING), MISSING),
            ("a correction", MISSING, Some("v1.36.2"), "v1.36.2"),
            (
                "a correction that is too low",
                MISSING,
                Some("v1.35.0"),
                RUNNING,
            ),
            ("too high", "v1.37.0", None, RUNNING),
            ("too low, with a digest", &pinned, None, RUNNING),
            ("a typo", "v1.36.1-slin", None, RUNNING),
            ("a variant", "v1.36.1-slim", None, RUNNING),
            ("no version", "latest", None, RUNNING),
        ] {
            let host = Host::broken_by(OLD_FORMAT, &image(OLD_FORMAT, component, failed));
            let edit = edited.map(|tag| image(OLD_FORMAT, component, tag));
            let tag = host.rendered_tag(component, &edit.unwrap_or_default());
            assert_eq!(tag, want, "{component:?}: {what}");
        }
    }
}

#[test]
fn a_component_does_not_outrun_the_api_server_whose_patch_is_deleted() {
    for contract in [OLD_FORMAT, NEW_FORMAT] {
        for component in [
            Component::ControllerManager,
            Component::Scheduler,
            Component::Proxy,
        ] {
            let follower = image(contract, component, "v1.37.0");
            let mut first = Host::new(contract);
            let mut all = first.objects(&follower);
            let mut api_server = all.patches[0].clone();
            api_server.metadata.name = Some("api-server".to_owned());
            api_server.spec.patch = image(contract, Component::ApiServer, "v1.37.0");
            all.patches.push(api_server);
            let update = all.update(&first.runs, &secrets()).expect("no skew");
            let mut facts = first.facts("");
            upkeep(&mut facts).comparison = Comparison::Update(Box::new(update));
            let plan = sent(&facts);
            first.runs = Config::parse(plan.configuration.text()).expect("a configuration");
            first.machine.status = Some(plan.report.status);

            for host in [&first, &Host::new(contract)] {
                let refusal = host.objects(&follower).update(&host.runs, &secrets());
                let text = refusal.expect_err("a skew").to_string();
                assert!(text.starts_with("TalosConfigPatch p "), "{text}");
                assert!(
                    text.contains("newer than the API server at v1.36"),
                    "{text}"
                );
            }
            first.send("");
            assert_eq!(first.runs, Host::new(contract).runs, "{follower}");
        }
    }
}

#[test]
fn a_tag_that_is_too_low_is_no_change() {
    for component in Component::ALL {
        let mut host = Host::new(OLD_FORMAT);
        host.read(&image(OLD_FORMAT, component, "v1.35.0"));
        assert_eq!(host.state(), ChangeState::Settled, "{component:?}");
    }
}

#[test]
fn a_proven_tag_stays_and_becomes_the_previous_one() {
    for component in Component::ALL {
        let patch = image(NEW_FORMAT, component, "v1.36.4");
        let mut host = Host::new(NEW_FORMAT);
        host.send(&patch);
        assert_eq!(host.rendered_tag(component, ""), RUNNING, "{patch}");
        host.read(&patch);
        assert_eq!(host.state(), ChangeState::Settled, "{patch}");
        host.read("");
        assert_eq!(host.tag(component), Some("v1.36.4"), "{patch}");

        host.send(&image(NEW_FORMAT, component, MISSING));
        assert_eq!(host.rendered_tag(component, ""), "v1.36.4", "{patch}");
    }
}

#[test]
fn a_single_machine_gets_all_of_its_tags_back() {
    let patches = Component::ALL.map(|component| image(NEW_FORMAT, component, MISSING));
    let mut host = Host::broken_by(NEW_FORMAT, &patches.join("\n---\n"));
    host.send("");
    assert_eq!(host.runs, Host::new(NEW_FORMAT).runs);
}

#[test]
fn the_only_control_plane_tries_a_tag_of_its_kubelet_or_api_server() {
    for component in [Component::Kubelet, Component::ApiServer] {
        let facts = only(
            joined("controlplane"),
            &image(OLD_FORMAT, component, MISSING),
        );
        assert!(sent(&facts).timeout.is_some(), "{component:?}");
    }
}

#[test]
fn a_tag_from_an_upgrade_is_never_lowered() {
    for (component, upgraded) in [
        (Component::Kubelet, "v1.36.5"),
        (Component::ApiServer, "v1.36.5"),
        (Component::ApiServer, "v1.36.2"),
    ] {
        let patch = both(&image(OLD_FORMAT, component, "v1.36.2"), SYSCTL);
        for is_read_first in [true, false] {
            let mut host = Host::broken_by(OLD_FORMAT, &patch);
            host.upgrade(upgraded);
            if is_read_first {
                host.read(&patch);
                assert_eq!(host.machine.kubernetes_version(), Some(upgraded));
            }
            host.send(&SYSCTL.replace('1', "2"));
            assert_eq!(host.rendered_tag(component, ""), upgraded, "{component:?}");
        }
    }
}

#[test]
fn an_upgrade_to_the_tag_of_a_staged_or_undone_change_stays() {
    for (other, state) in [
        (ENV, ChangeState::Staged),
        (SYSCTL, ChangeState::Failed(Failure::Undone)),
    ] {
        let patch = both(&kubelet("v1.36.2"), other);
        let mut host = Host::new(OLD_FORMAT);
        host.send(&patch);
        host.runs = Host::new(OLD_FORMAT).runs;
        host.read(&patch);
        host.upgrade("v1.36.2");
        // The machine gets no call while the upgrade or a pause lasts.
        host.machine.spec.paused = Some(true);
        host.read(&patch);
        host.read(&patch);
        assert_eq!(host.state(), state);
        assert_eq!(host.machine.kubernetes_version(), Some("v1.36.2"));
        assert_eq!(host.rendered_tag(Component::Kubelet, ""), "v1.36.2");
    }
}

#[test]
fn the_records_of_earlier_releases_lower_no_tag() {
    let patch = both(&kubelet(MISSING), KUBELET_FLAG);
    let host = Host::broken_by(OLD_FORMAT, &patch);
    let change = unproven_content(&host.machine).expect("a change");
    let mut settings = change.parts().to_vec();
    settings.retain(|part| !part.is_tag());
    let names = vec!["machine.kubelet".to_owned()];
    let hash = Some(fingerprint(&host.runs, &names));
    for content in [Content::Parts(settings), Content::Sections { names, hash }] {
        let mut host = host.clone();
        let mut record = LastChange::of(&host.machine).record;
        record.change.as_mut().expect("a change").content = content;
        record.store(host.machine.status.get_or_insert_default());
        host.read(&patch);
        assert_eq!(host.state(), ChangeState::Failed(Failure::Unhealthy));
        assert_eq!(host.rendered_tag(Component::Kubelet, ""), MISSING);
    }
}

#[test]
fn a_failed_tag_reaches_no_other_machine() {
    let patch = kubelet(MISSING);
    let host = Host::broken_by(OLD_FORMAT, &patch);
    for (wanted, is_held) in [
        (patch.as_str(), true),
        (&kubelet("v1.36.2"), false),
        (KUBELET_FLAG, false),
    ] {
        let mut facts = member(joined("worker"), "", wanted);
        facts.others.unsettled = vec![stored(host.machine.clone())];
        facts.others.renders = [(uuid(1), super::gate::render(wanted))].into();
        let reason = outcome(&facts).1;
        assert_eq!(reason == reason::CLUSTER_TRANSITIONING, is_held, "{wanted}");
    }
    let (new, cluster) = (machine(2, "worker"), cluster());
    let version = kubernetes_version(&new, &cluster, [&host.machine].into_iter());
    assert_eq!(version, Ok(RUNNING));
    let change = unproven_content(&host.machine).expect("a change");
    for (wanted, is_held) in [(patch.as_str(), true), ("", false)] {
        let first = objects(&new, wanted).render_first(&secrets());
        let first = first.expect("rendered");
        assert_eq!(change.is_partly_in_first_config(&first, false), is_held);
        // The revert releases the change even while its machine is silent.
        let unread = render_for_unread_machine(&host.objects(wanted), &secrets(), Some(&change));
        assert_eq!(change.is_partly_in(&unread.expect("rendered")), is_held);
    }
}

#[test]
fn the_status_has_a_tag_of_the_kubelet_only_when_it_is_proven() {
    let patch = kubelet("v1.36.2");
    let mut host = Host::new(OLD_FORMAT);
    host.send(&patch);
    let mut on_trial = host.facts(&patch);
    on_trial.trial = Trial::Watched(SETTINGS.watch);
    assert_eq!(judged(on_trial).kubernetes_version(), Some(RUNNING));
    host.read(&patch);
    host.read(&patch);
    assert_eq!(host.machine.kubernetes_version(), Some("v1.36.2"));
}

#[test]
fn a_revert_or_correction_survives_a_lost_call() {
    for (edit, want) in [(String::new(), RUNNING), (kubelet("v1.36.2"), "v1.36.2")] {
        let mut host = Host::broken_by(OLD_FORMAT, &kubelet(MISSING));
        for _ in 0..2 {
            host.machine.status = sent(&host.facts(&edit)).announced;
        }
        host.send(&edit);
        assert_eq!(host.tag(Component::Kubelet), Some(want));
        assert_eq!(host.rendered_tag(Component::Kubelet, ""), RUNNING);
    }
}

#[test]
fn a_revert_or_correction_stays_staged_until_its_boot() {
    for (edit, want) in [
        (String::new(), RUNNING),
        (kubelet("v1.36.2"), "v1.36.2"),
        (ENV.replace('b', "c"), RUNNING),
    ] {
        let mut host = Host::broken_by(OLD_FORMAT, &both(&kubelet(MISSING), ENV));
        host.send(&edit);
        let record = unproven_content(&host.machine);
        for _ in 0..2 {
            host.read(&edit);
            assert_eq!(unproven_content(&host.machine), record, "{edit}");
        }
        host.boot_if_staged();
        assert_eq!(host.tag(Component::Kubelet), Some(want), "{edit}");
        host.is_healthy = true;
        host.read(&edit);
        let mut later = host.facts(&edit);
        later.now += SignedDuration::from_mins(2);
        assert_eq!(
            ChangeState::of(&judged(later)),
            ChangeState::Settled,
            "{edit}"
        );
    }
}

#[test]
fn a_tag_that_a_broken_machine_gets_can_be_reverted_too() {
    for edit in [
        both(SYSCTL, &kubelet(MISSING)),
        both(&SYSCTL.replace('1', "2"), &kubelet(MISSING)),
        kubelet(MISSING),
    ] {
        let mut host = Host::broken_by(OLD_FORMAT, SYSCTL);
        host.send(&edit);
        host.read(&edit);
        host.send("");
        assert_eq!(host.tag(Component::Kubelet), Some(RUNNING), "{edit}");
    }
}

#[test]
fn changes_that_differ_only_in_a_tag_have_different_ids() {
    let host = Host::new(OLD_FORMAT);
    let update = |patch: &str| {
        let update = host.objects(patch).update(&host.runs, &secrets());
        update.expect("rendered")
    };
    let good = update(&both(SYSCTL, &kubelet("v1.36.2")));
    let bad = update(&both(SYSCTL, &kubelet(MISSING)));
    assert_ne!(good.id(), bad.id());
    assert_eq!(
        good.id_of(crate::earlier::change::parts_of_inherited_id(&good.parts)),
        update(SYSCTL).id()
    );
}
