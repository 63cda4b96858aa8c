//! Finds out from Talos's log which of its controllers fail [ask-talos-about-use].
//!
//! Talos validates little when it accepts a configuration. A controller that cannot use a setting
//! fails and keeps its old output, so the machine stays healthy until its next boot. Talos restarts
//! the controller after a backoff that grows to 90 seconds. The log shows starts and failures, but
//! no successes.

use super::time_sync::TimeServers;
use crate::common::text::{listed, namespace_flag};
use crate::config::breaking::Obstacle;
use crate::config::etcd;
use ichor_crds::TalosMachine;
use ichor_machineconfig::talos::kinds::{self, Restarts};
use ichor_machineconfig::{Concealed, Config, Difference};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use std::net::IpAddr;

/// The time that a new configuration needs to reach the inputs of every controller. A run that
/// starts earlier may still fail because of the old configuration.
const PROPAGATION_TIME: SignedDuration = SignedDuration::from_secs(1);

/// The time after which a controller that repeats its attempts has succeeded, if it has logged no
/// failure. Its pauses grow to 90 seconds.
const REPEAT_TIME: SignedDuration = SignedDuration::from_mins(2);

/// The controller that writes the files of the kubelet to `/etc/kubernetes`.
pub(crate) const KUBELET_SERVICE: &str = "k8s.KubeletServiceController";

/// What depends on a controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A part of the machine needs the controller in order to start. The controller computes its
    /// output from the configuration alone.
    Start(Part),
    /// The controller applies a setting that also depends on hardware or on other servers. The text
    /// names the setting, such as "a route".
    Setting(&'static str),
}

/// A part without which a machine does not work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The kubelet.
    Kubelet,
    /// The container runtime.
    Containerd,
    /// The API server, the controller manager and the scheduler.
    StaticPods,
    /// etcd.
    Etcd,
}

/// The controllers that can fail because of a setting, from `internal/app/machined/pkg/controllers`
/// of Talos 1.9 to 1.15. No name has changed its meaning between these versions, so one list serves
/// them all.
const CONTROLLERS: [(Purpose, &[&str]); 8] = [
    (
        Purpose::Start(Part::Kubelet),
        &[
            "k8s.KubeletConfigController",
            KUBELET_SERVICE,
            "k8s.KubeletSpecController",
            "k8s.NodeIPConfigController",
            "k8s.NodeIPController",
        ],
    ),
    (
        Purpose::Start(Part::Containerd),
        &[
            "files.CRIBaseRuntimeSpecController",
            // Up to 1.13.
            "files.CRIConfigPartsController",
            "files.CRIRegistryConfigController",
            // Since 1.14.
            "files.CRIConfigController",
        ],
    ),
    (
        Purpose::Start(Part::StaticPods),
        &[
            "k8s.ControlPlaneStaticPodController",
            "k8s.RenderConfigsStaticPodController",
            "secrets.KubernetesDynamicCertsController",
            // Since 1.14.
            "k8s.ControlPlaneAPIServerFinalController",
            "k8s.ControlPlaneAuthenticationController",
            "k8s.ControlPlaneControllerManagerFinalController",
            "k8s.ControlPlaneSchedulerFinalController",
            "k8s.EtcdEncryptionConfigController",
        ],
    ),
    // Since 1.15. It refuses the arguments that Talos reserves, and leaves the old etcd running.
    (Purpose::Start(Part::Etcd), &["etcd.ServiceController"]),
    (
        Purpose::Setting("a sysctl or a sysfs value"),
        &["runtime.KernelParamSpecController"],
    ),
    (
        Purpose::Setting("a route"),
        &["network.RouteSpecController"],
    ),
    (
        Purpose::Setting("a kernel module"),
        &["runtime.KernelModuleSpecController"],
    ),
    (
        Purpose::Setting("a manifest"),
        &["k8s.ExtraManifestController"],
    ),
];

/// A start or a failure of a controller, as Talos has logged it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    /// The name of the controller.
    pub controller: &'static str,
    /// The time, by the clock of the machine.
    pub at: Timestamp,
    /// Whether the controller has failed. Otherwise, it has started.
    pub is_failure: bool,
}

/// A controller whose last run has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failed {
    /// The name of the controller.
    pub name: &'static str,
    /// What depends on the controller.
    pub purpose: Purpose,
    /// Whether the failed run used the current configuration. If not, only the controller's next
    /// start shows whether it can use that configuration.
    pub is_current: bool,
    /// Whether the controller was already failing when the machine got its current configuration.
    pub is_older: bool,
}

/// What the preflight knows about the next boot of a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NextBoot {
    /// The controllers that fail now.
    pub failed: Vec<Failed>,
    /// How the configuration of the next boot differs from the running configuration. `None` if
    /// the configuration of the next boot is not known.
    pub staged: Option<Vec<Difference>>,
    /// Whether the next boot has a pending configuration that could not be rendered.
    pub is_unrendered: bool,
    /// Whether the service `cri` is known not to run. It is false if the service was not read.
    pub lacks_cri: bool,
    /// Whether the subnets of the kubelet and of etcd select an address after the next boot.
    pub subnets: Subnets,
    /// Whether the next boot would get the time.
    pub time_servers: TimeServers,
    /// Whether the next boot waits for Talos's default time server, which the machine now queries
    /// without NTS.
    pub needs_default_ntp_server: bool,
    /// The settings of the next boot with which a newer Talos would not work.
    pub obstacles: Vec<Obstacle>,
    /// Why a boot that waits for all volumes with a TPM key would hang.
    pub tpm_obstacles: Vec<String>,
    /// The subnets in which etcd listens after the boot.
    pub etcd_subnets: Vec<String>,
    /// The addresses that a program such as kube-vip moves between the control planes. They are read only
    /// beside `etcd_subnets`.
    pub floating: Floating,
}

/// The floating addresses of the control planes that Ichor has tried to read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Floating {
    /// The addresses that were found.
    pub addresses: Vec<IpAddr>,
    /// Whether a control plane could not be read, and so may hold another one.
    pub is_incomplete: bool,
}

impl Floating {
    /// Adds the addresses of a control plane, or `None` if they could not be read.
    pub fn add(&mut self, addresses: Option<&[IpAddr]>) {
        self.is_incomplete |= addresses.is_none();
        self.addresses.extend(addresses.into_iter().flatten());
    }
}

/// Whether the lists of subnets in a configuration select an address of the machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Subnets {
    /// Each list that can be judged selects an address.
    #[default]
    NoProblemFound,
    /// The lists in these fields select no address.
    WithoutAddress(Vec<&'static str>),
    /// There are lists, but the addresses of the machine cannot be read.
    Unread,
}

impl NextBoot {
    /// Whether a controller fails only because the current boot is stuck, for example at a user
    /// file. On Talos 1.10 to 1.13, `/etc/kubernetes` is read-only until `cri` starts (`Volumes` in
    /// Talos's `services/cri.go`).
    pub(crate) fn is_failure_due_to_stuck_boot(&self, controller: &Failed) -> bool {
        self.lacks_cri && controller.name == KUBELET_SERVICE
    }
}

/// Says which fields have subnets that select no address. The subnets themselves are not quoted,
/// because they may come from a Secret.
pub(crate) fn describe_subnets(fields: &[&str]) -> String {
    let verb = if fields.len() == 1 {
        "selects"
    } else {
        "select"
    };
    format!(
        "{} {verb} none of its addresses, so the kubelet or etcd would not start",
        fields.join(" and ")
    )
}

/// Returns how the configuration of the next boot differs from the running configuration. Changes
/// in `machine.files` are left out, except for containerd's customization, which is the only file
/// there that a controller reads.
pub fn staged(running: &Config, next: &Config) -> Vec<Difference> {
    let mut differences = Concealed::default().diff_by_name(running, next);
    differences.retain(|difference| {
        difference.live_since.is_some() || !difference.path.starts_with("machine.files")
    });
    differences
}

/// Returns the names of the controllers that Ichor looks for in the log.
pub fn names() -> Vec<&'static str> {
    known().map(|(name, _)| name).collect()
}

/// Returns each controller in [`CONTROLLERS`] with its purpose.
pub(crate) fn known() -> impl Iterator<Item = (&'static str, Purpose)> {
    CONTROLLERS
        .into_iter()
        .flat_map(|(purpose, names)| names.iter().map(move |name| (*name, purpose)))
}

/// Translates the failure of a controller that keeps running, and logs each failed attempt, into a start
/// and a failure. Talos 1.15 reports a refused route in this way, and never its success.
pub fn attempt(failure: Event, now: Timestamp) -> Vec<Event> {
    if now.duration_since(failure.at) >= REPEAT_TIME {
        return Vec::new();
    }
    let start = Event {
        is_failure: false,
        ..failure
    };
    vec![start, failure]
}

/// Whether a controller has restarted after a failure, and has not failed again yet. The new run
/// may be about to fail, so the caller reads the log once more.
pub fn has_restart(events: &[Event]) -> bool {
    known().any(|(name, _)| {
        let mut history = newest_first(events, name);
        let has_started = history.next().is_some_and(|last| !last.is_failure);
        has_started && history.any(|event| event.is_failure)
    })
}

/// Appends the new failures from a `later` reading of the log. New starts are left out: their
/// outcome is not known yet, and they would hide the failure before them.
pub fn add_failures(events: &mut Vec<Event>, later: &[Event]) {
    let last = events.last().copied();
    // `later` repeats the known events. The new events are those after the last known event.
    let new = later.iter().rev().take_while(|event| Some(**event) != last);
    let failures: Vec<Event> = new.filter(|event| event.is_failure).copied().collect();
    events.extend(failures.into_iter().rev());
}

/// Whether the last run of any controller has failed.
pub fn has_failure(events: &[Event]) -> bool {
    !failed(events, Timestamp::MIN).is_empty()
}

/// Returns the controllers whose last run has failed. `configured_at` is when the machine got its
/// configuration, by the machine's own clock.
pub fn failed(events: &[Event], configured_at: Timestamp) -> Vec<Failed> {
    // Compare whole milliseconds, as the log does. Otherwise, a failure within the same millisecond
    // as the configuration would seem to precede it.
    let precedes_configuration =
        |event: &&Event| event.at.as_millisecond() < configured_at.as_millisecond();
    let failure_of = |(name, purpose)| {
        let history = || newest_first(events, name);
        if !history().next()?.is_failure {
            return None;
        }
        let last_start = history().find(|event| !event.is_failure);
        // Stop at the first event after the configuration, instead of filtering by time. A change
        // of the time servers may set the clock back, so later events can have earlier times.
        let oldest_first = events.iter().filter(|event| event.controller == name);
        let last_before_configuration = oldest_first.take_while(precedes_configuration).last();
        Some(Failed {
            name,
            purpose,
            is_current: last_start
                .is_some_and(|start| start.at.duration_since(configured_at) >= PROPAGATION_TIME),
            is_older: last_before_configuration.is_some_and(|event| event.is_failure),
        })
    };
    known().filter_map(failure_of).collect()
}

fn newest_first<'a>(events: &'a [Event], name: &'a str) -> impl Iterator<Item = &'a Event> {
    events
        .iter()
        .rev()
        .filter(move |event| event.controller == name)
}

impl Failed {
    /// Whether the machine may not work after its next boot.
    pub fn breaks_boot(&self) -> bool {
        matches!(self.purpose, Purpose::Start(_))
    }

    /// Whether these differences edit or remove a setting that the controller reads. Only the next
    /// boot shows whether they correct the failure.
    pub(crate) fn may_be_corrected_by(&self, differences: &[Difference]) -> bool {
        // A difference without a current value only adds a setting.
        differences
            .iter()
            .any(|edit| edit.current.is_some() && self.reads(&edit.path))
    }

    /// Whether a part of the machine needs the controller, and has the setting at this path.
    pub(crate) fn reads(&self, path: &str) -> bool {
        match self.purpose {
            Purpose::Start(part) => part.has_setting(path.trim_start_matches("document ")),
            Purpose::Setting(_) => false,
        }
    }

    fn describe(&self) -> String {
        let consequence = match self.purpose {
            Purpose::Start(part) => format!("{} may not start after a boot", part.name()),
            Purpose::Setting(setting) => format!("{setting} is not applied"),
        };
        let name = self.name;
        if self.is_current {
            format!("Talos's controller {name} fails, so {consequence}")
        } else {
            format!(
                "Talos's controller {name} has failed, and may need 90 seconds to try the current configuration. Until it works, {consequence}"
            )
        }
    }
}

impl Part {
    fn name(self) -> &'static str {
        match self {
            Self::Kubelet => "the kubelet",
            Self::Containerd => "containerd",
            Self::StaticPods => "the static Pods",
            Self::Etcd => "etcd",
        }
    }

    /// Whether the setting at this path configures the part.
    pub(crate) fn has_setting(self, path: &str) -> bool {
        let (documents, fields): (&[Restarts], &[&str]) = match self {
            Self::Etcd => return etcd::has_setting(path),
            Self::Kubelet => (
                &[Restarts::Kubelet],
                &["machine.kubelet", "KubeNodeConfig: nodeIP"],
            ),
            // containerd reads the documents for registries without a restart.
            Self::Containerd => (
                &[Restarts::Containerd],
                &[
                    "machine.baseRuntimeSpecOverrides",
                    "machine.files",
                    "machine.registries",
                    "Registry",
                ],
            ),
            Self::StaticPods => (
                &[
                    Restarts::ApiServer,
                    Restarts::ControllerManager,
                    Restarts::Scheduler,
                ],
                &[
                    "cluster.apiServer",
                    "cluster.controllerManager",
                    "cluster.scheduler",
                ],
            ),
        };
        kinds::restarts(path, documents) || fields.iter().any(|prefix| path.starts_with(prefix))
    }
}

/// Says what these controllers break, and how to read their errors. The errors themselves are never
/// shown, because they quote values of the configuration [never-show-secrets].
pub(crate) fn describe(failed: &[Failed], machine: &TalosMachine) -> String {
    let texts: Vec<String> = failed.iter().map(Failed::describe).collect();
    format!("{}. {}", texts.join("; "), log_hint(machine))
}

/// Says that these controllers could not use a change, and how to read their errors. It is for
/// controllers that no longer fail, or whose log was not read.
pub(crate) fn describe_earlier(names: &[String], machine: &TalosMachine) -> String {
    format!(
        "Talos's controller {} could not use it. {}",
        listed(names),
        log_hint(machine)
    )
}

fn log_hint(machine: &TalosMachine) -> String {
    format!(
        "The log has the error: ichor machine logs {} controller-runtime{}",
        machine.label(),
        namespace_flag(machine.metadata.namespace.as_deref())
    )
}
