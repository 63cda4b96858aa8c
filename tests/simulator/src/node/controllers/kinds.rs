//! The simulated controllers: their names in each version of Talos, and what each makes of a configuration.

use crate::config::{Input, Inputs, bullets, digest};
use crate::node::State;

/// A controller of Talos.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Controller {
    KubeletSpec,
    /// Writes the files of the kubelet. Here, it fails only in a boot that is stuck before `cri`.
    KubeletService,
    /// Writes the configuration of containerd. From 1.14 on, it also writes the files for mirrors.
    CriConfig,
    CriRegistry,
    Scheduler,
    Authentication,
    /// Writes the files that the API server and the scheduler read.
    RenderConfigs,
    /// Computes the flags of the API server. Before 1.14, it defines all static Pods, too.
    ApiServer,
    /// Builds the arguments of etcd, from 1.15 on.
    EtcdService,
    KernelParams,
    Routes,
    ExtraManifests,
    KubeletStaticPod,
    NodeApply,
    ManifestApply,
}

/// The result of one run of a controller.
pub struct Attempt {
    /// The digest of its output.
    pub digest: u64,
    /// Whether it has written that output.
    pub is_written: bool,
    pub error: Option<String>,
}

impl Controller {
    /// The controllers that read the configuration. Each one comes after those whose output it reads.
    pub const CONFIGURED: [Self; 11] = [
        Self::KubeletSpec,
        Self::CriConfig,
        Self::CriRegistry,
        Self::Scheduler,
        Self::Authentication,
        Self::RenderConfigs,
        Self::ApiServer,
        Self::EtcdService,
        Self::KernelParams,
        Self::Routes,
        Self::ExtraManifests,
    ];

    /// The controllers that call the kubelet or the API server. They also fail on healthy machines.
    pub const CLIENTS: [Self; 3] = [Self::KubeletStaticPod, Self::NodeApply, Self::ManifestApply];

    /// Returns its name, if a minor version of Talos has it.
    pub fn name(self, minor: u32) -> Option<&'static str> {
        Some(match (self, minor) {
            (Self::CriRegistry, 14..)
            | (Self::EtcdService, ..15)
            | (Self::Scheduler | Self::Authentication, ..14) => {
                return None;
            }
            (Self::KubeletSpec, _) => "k8s.KubeletSpecController",
            (Self::KubeletService, _) => "k8s.KubeletServiceController",
            (Self::CriConfig, 14..) => "files.CRIConfigController",
            (Self::CriConfig, _) => "files.CRIConfigPartsController",
            (Self::CriRegistry, _) => "files.CRIRegistryConfigController",
            (Self::Scheduler, _) => "k8s.ControlPlaneSchedulerFinalController",
            (Self::Authentication, _) => "k8s.ControlPlaneAuthenticationController",
            (Self::RenderConfigs, _) => "k8s.RenderConfigsStaticPodController",
            (Self::ApiServer, 14..) => "k8s.ControlPlaneAPIServerFinalController",
            (Self::ApiServer, _) => "k8s.ControlPlaneStaticPodController",
            (Self::EtcdService, _) => "etcd.ServiceController",
            (Self::KernelParams, _) => "runtime.KernelParamSpecController",
            (Self::Routes, _) => "network.RouteSpecController",
            (Self::ExtraManifests, _) => "k8s.ExtraManifestController",
            (Self::KubeletStaticPod, _) => "k8s.KubeletStaticPodController",
            (Self::NodeApply, _) => "k8s.NodeApplyController",
            (Self::ManifestApply, _) => "k8s.ManifestApplyController",
        })
    }

    /// Runs it with the active configuration. Returns `None` while it lacks an input.
    pub(super) fn attempt(self, state: &State) -> Option<Attempt> {
        let minor = state.slots.running.minor();
        let inputs = &state.config.as_ref()?.inputs;
        self.name(minor)?;
        match self {
            Self::KubeletSpec if state.lacks_node_address() => None,
            Self::KubeletSpec => Some(Attempt::new(
                inputs.kubelet_digest(minor),
                inputs.kubelet.error.clone(),
            )),
            Self::CriConfig => Some(cri_config(inputs, minor)),
            Self::CriRegistry => Some(Attempt::new(0, inputs.mirror_error.clone())),
            Self::KernelParams => Some(Attempt::collecting(inputs.sysctl_error.clone())),
            Self::Routes => Some(routes(state, inputs)),
            _ if !state.is_control_plane() => None,
            Self::Scheduler => Some(transform(
                &inputs.scheduler,
                r#"SchedulerConfigs.kubernetes.talos.dev("kube-scheduler")"#,
            )),
            Self::Authentication => Some(match &inputs.authentication {
                Some(input) => transform(input, r#"MachineConfigs.config.talos.dev("v1alpha1")"#),
                None => Attempt::new(0, None),
            }),
            Self::RenderConfigs => render_configs(state, inputs, minor),
            Self::ApiServer if minor < 14 => static_pods(state, inputs),
            Self::ApiServer => Some(transform(
                &inputs.api_server,
                r#"APIServerConfigs.kubernetes.talos.dev("kube-apiserver")"#,
            )),
            Self::EtcdService => Some(Attempt::new(0, inputs.etcd.has_denied_flag().then(|| {
r#"error building etcd arguments: extra arg "listen-client-urls" is not allowed"#.to_owned()
}))),
Self::ExtraManifests => Some(Attempt::collecting(inputs.manifest_error.clone())),
            Self::KubeletService
            | Self::KubeletStaticPod
            | Self::NodeApply
            | Self::ManifestApply => None,
        }
    }

    /// Returns the error of a client while the API server is down.
    pub(super) fn client_error(self) -> &'static str {
        match self {
            Self::KubeletStaticPod => {
                "error refreshing pod status: error fetching pod status: an error on the server (\"Authorization error \
                 (user=apiserver-kubelet-client, verb=get, resource=nodes, subresource=pods)\") has prevented the request from succeeding"
            }
            Self::ManifestApply => {
                "error getting inventory: Get \"https://127.0.0.1:7445/api/v1/namespaces/kube-system\": EOF"
            }
            _ => "1 error(s) occurred:\n\ttimeout",
        }
    }
}

impl Attempt {
    fn new(digest: u64, error: Option<String>) -> Self {
        Self {
            digest,
            is_written: error.is_none(),
            error,
        }
    }

    /// For a controller that collects its errors, and whose output nothing here reads.
    fn collecting(error: Option<String>) -> Self {
        Self::new(0, error.map(|error| bullets(&[error])))
    }
}

/// Runs one of COSI's generic controllers, which names its input.
fn transform(input: &Input, resource: &str) -> Attempt {
    let wrap = |error| bullets(&[format!("error running transform on {resource}: {error}")]);
    Attempt::new(input.digest, input.error.as_ref().map(wrap))
}

fn cri_config(inputs: &Inputs, minor: u32) -> Attempt {
    let Input { digest, error } = &inputs.customization;
    if minor < 14 {
        return Attempt::new(*digest, error.clone());
    }
    if let Some(error) = error {
        return Attempt::new(*digest, Some(format!("error merging CRI config: {error}")));
    }
    // The configuration is written before the mirrors, so containerd starts with a wrong endpoint.
    let error = inputs.mirror_error.as_ref();
    Attempt {
        digest: *digest,
        is_written: true,
        error: error.map(|error| format!("error generating CRI registry hosts: {error}")),
    }
}

fn routes(state: &State, inputs: &Inputs) -> Attempt {
    let mut gateways = inputs.gateways.iter();
    let unreachable = gateways.find(|gateway| !gateway.is_reached_from(state.dhcp_address));
    Attempt::collecting(unreachable.map(|gateway| {
        format!(
            "error adding route: netlink receive: network is unreachable, message {{Attributes:{{Gateway:{}}}}}",
            gateway.address
        )
    }))
}

fn render_configs(state: &State, inputs: &Inputs, minor: u32) -> Option<Attempt> {
    let error = |input: &Input, file: &str, pod: &str| {
        let error = input.error.as_ref()?;
        Some(format!(
            "error generating configuration {file:?} for {pod:?}: {error}"
        ))
    };
    let audit = &inputs.audit_policy;
    let audit_error = error(audit, "auditpolicy.yaml", "kube-apiserver");
    if minor < 14 {
        let scheduler = &inputs.scheduler;
        return Some(Attempt::new(
            digest(&(audit.digest, scheduler.digest)),
            audit_error.or_else(|| error(scheduler, "scheduler-config.yaml", "kube-scheduler")),
        ));
    }
    // It waits for the scheduler's configuration. For a missing authentication, it writes an empty file.
    let scheduler = state.controllers.digest(Controller::Scheduler)?;
    let authentication = state.controllers.digest(Controller::Authentication);
    // From v1.14.0 on, the version in the API server's Pod leaves out the scheduler's file. The recorded pre-release has it.
    let is_pre_release = state.slots.running.version.starts_with("v1.14.0-");
    let all = (
        audit.digest,
        is_pre_release.then_some(scheduler),
        authentication,
    );
    Some(Attempt::new(digest(&all), audit_error))
}

fn static_pods(state: &State, inputs: &Inputs) -> Option<Attempt> {
    if !state.etcd_running {
        return None;
    }
    let error = inputs.api_server.error.as_ref().map(|error| {
        format!("error updating static pod for \"APIServerConfigs.kubernetes.talos.dev\": {error}")
    });
    let pod = state.pod_digest(inputs.api_server.digest)?;
    Some(Attempt::new(pod, error))
}
