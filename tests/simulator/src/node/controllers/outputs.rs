//! What a machine runs. It follows the outputs of the controllers, which are older than the configuration while a controller fails.

use super::Controller;
use crate::config::{Kubernetes, digest};
use crate::node::State;

impl State {
    /// Returns the settings of the kubelet, or `None` if Talos has made none on this boot.
    pub fn kubelet_settings(&self) -> Option<&Kubernetes> {
        self.controllers.kubernetes(Controller::KubeletSpec)
    }

    /// Returns the same for the API server.
    pub fn api_server_settings(&self) -> Option<&Kubernetes> {
        self.controllers.kubernetes(Controller::ApiServer)
    }

    /// Returns whether this is a control plane whose API server exits at its start: with an unknown flag, or with an empty file for its
    /// authentication.
    pub fn api_server_exits(&self) -> bool {
        let lacks_authentication = self.slots.running.minor() >= 14
            && self
                .controllers
                .digest(Controller::Authentication)
                .is_none();
        self.api_server_settings().is_some_and(|settings| {
            settings.api_server_exits || settings.uses_authentication && lacks_authentication
        })
    }

    /// Returns whether Talos has found no address for the kubelet on this boot. Once it has one, it keeps that.
    pub fn lacks_node_address(&self) -> bool {
        let mut lists = self
            .config
            .iter()
            .flat_map(|config| &config.inputs.kubelet_subnets);
        self.kubelet_settings().is_none() && lists.any(|subnets| !subnets.keep(self.address))
    }

    /// Returns whether an etcd that has not started yet waits for an address.
    pub fn lacks_etcd_address(&self) -> bool {
        let mut lists = self
            .config
            .iter()
            .flat_map(|config| &config.inputs.etcd_subnets);
        lists.any(|subnets| !subnets.keep(self.address))
    }

    /// Returns whether the configuration of containerd exists. The service `cri` waits for it.
    pub(in crate::node) fn has_cri_config(&self) -> bool {
        self.controllers.digest(Controller::CriConfig).is_some()
    }

    /// Returns whether a boot can write `machine.files`. Before 1.14, it creates a resource for each customization of containerd, all with
    /// the same ID, and waits until the content is merged (read in `injectCRIConfigPatch`).
    pub(in crate::node) fn can_write_files(&self) -> bool {
        self.config.as_ref().is_none_or(|config| {
            let is_merged = config.inputs.customization_files <= 1 && self.has_cri_config();
            config.boots && (is_merged || self.slots.running.minor() >= 14)
        })
    }

    /// Returns the digest of the Pod of the API server, if Talos can define it.
    pub(in crate::node) fn api_server_pod(&self) -> Option<u64> {
        let output = self.controllers.digest(Controller::ApiServer)?;
        if self.slots.running.minor() < 14 {
            return Some(output);
        }
        self.pod_digest(output)
    }

    /// Returns the digest of that Pod with these settings. Its annotations have the versions of its files and of its secrets.
    pub(super) fn pod_digest(&self, settings: u64) -> Option<u64> {
        let files = self.controllers.digest(Controller::RenderConfigs)?;
        let config = self.config.as_ref()?;
        let etcd_cas = self
            .has_etcd_controllers()
            .then_some(&config.inputs.etcd.accepted_cas);
        let secrets = (&config.accepted_kubernetes_cas, etcd_cas);
        Some(digest(&(settings, files, secrets)))
    }

    /// Returns the names and images of the static Pods that Talos has defined.
    pub(in crate::node) fn defined_pods(&self) -> Vec<(&'static str, String)> {
        let source = |pod: &str| match (pod, self.slots.running.minor()) {
            ("kube-scheduler", 14..) => self.controllers.kubernetes(Controller::Scheduler),
            ("kube-controller-manager", 14..) => Some(&*self.config.as_ref()?.kubernetes),
            _ => self.api_server_settings(),
        };
        let pods = self
            .config
            .iter()
            .flat_map(|config| &config.kubernetes.pods);
        pods.enumerate()
            .filter_map(|(index, (pod, _))| source(pod)?.pods.get(index).cloned())
            .collect()
    }
}
