//! Determines which images of Kubernetes a machine must change, and whether it can run the new version.

use crate::common::text::listed;
use crate::common::version::{Minor, is_older};
use crate::config::configuration::Rendered;
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Components, Connection, Kubelet, Report};
use crate::operations::steps::removed;
use crate::operations::steps::task::Task;
use ichor_crds::conditions::reclaim::{KUBERNETES_UNAVAILABLE, NOT_READY};
use ichor_machineconfig::{Component, Config, at_version, image_version};

/// The components of Kubernetes that a machine has in its configuration, and those that it runs.
pub struct Installed {
    pub(super) report: Report,
    pub(super) components: Components,
    pub(super) configuration: Rendered,
    config: Config,
}

/// Returns the minor release of a requested version.
pub(super) fn release(version: &str) -> Result<Minor, StepError> {
    Minor::of(version).ok_or_else(|| StepError::Fail(format!("{version} is no version")))
}

impl Installed {
    /// Reads the configuration last, because the components may wait for the Kubernetes API.
    pub(super) async fn read<F>(connection: &dyn Connection<F>) -> Result<Self, StepError> {
        let components = connection.components().await?;
        let configuration = connection.configuration().await?;
        let config = configuration
            .as_ref()
            .and_then(|rendered| Config::parse(rendered.text()).ok());
        let Some((configuration, config)) = configuration.zip(config) else {
            let text = "Ichor cannot read the configuration that the machine returned";
            return Err(StepError::wait(NOT_READY, text));
        };
        let report = connection.report().clone();
        Ok(Self {
            report,
            components,
            configuration,
            config,
        })
    }

    /// Whether the machine has the component. In the main document, kube-proxy without an image gets the default version of Talos.
    pub(super) fn has(&self, component: Component) -> bool {
        let is_enabled = self.report.is_control_plane && !component.is_disabled(&self.config);
        match component {
            Component::Kubelet => true,
            Component::Proxy => {
                let is_split = self
                    .config
                    .documents()
                    .iter()
                    .any(|document| document.kind() == "KubeAPIServerConfig");
                is_enabled && (!is_split || component.settings(&self.config).next().is_some())
            }
            Component::ApiServer | Component::ControllerManager | Component::Scheduler => {
                is_enabled
            }
        }
    }

    /// Whether the component is ready with this version; `None` if that could not be read. kube-proxy is not a part of one machine.
    pub(super) fn runs(&self, component: Component, version: &str) -> Option<bool> {
        match component {
            Component::Proxy => Some(true),
            Component::Kubelet => match &self.components.kubelet {
                Kubelet::Reports(reported) => Some(reported == version),
                Kubelet::WithoutNode => Some(true),
                Kubelet::Unknown => None,
            },
            Component::ApiServer | Component::ControllerManager | Component::Scheduler => {
                let is_ready = self
                    .components
                    .ready
                    .contains(&(component, version.to_owned()));
                (is_ready || !self.components.lacks_statuses).then_some(is_ready)
            }
        }
    }

    /// Returns the new images of the machine. Fails if it cannot run the version: it may have changed since the request was admitted.
    pub(super) fn new_images(
        &self,
        task: &Task,
        version: &str,
    ) -> Result<Vec<(Component, String)>, StepError> {
        let target = release(version)?;
        if let Some(talos) = Minor::of(&self.report.version).filter(|talos| !talos.runs(target)) {
            let (oldest, newest) = talos.kubernetes();
            return Err(StepError::Fail(format!(
                "Talos {talos} supports only Kubernetes {oldest} to {newest}. Cancel the operation, and upgrade Talos first"
            )));
        }
        let mut images = Vec::new();
        for component in Component::ALL
            .into_iter()
            .filter(|component| self.has(*component))
        {
            let image = self.new_image(task, component, version)?;
            images.extend(image.map(|image| (component, image)));
        }
        Ok(images)
    }

    /// Returns the new image of one component; `None` if the configuration has it.
    fn new_image(
        &self,
        task: &Task,
        component: Component,
        version: &str,
    ) -> Result<Option<String>, StepError> {
        let target = release(version)?;
        let name = component.name();
        let image = component.image(&self.config).unwrap_or_default();
        let Some((own, new)) = image_version(image).zip(at_version(image, version)) else {
            return Err(StepError::Fail(format!(
                "the configuration has no image for {name} whose tag is a version, or pins it by a digest. Set it in a patch, with the version that runs"
            )));
        };
        if own == version {
            return Ok(None);
        }
        let minor = Minor::of(own).unwrap_or(target);
        let is_downgrade = target < minor && self.has_started(component, own)?;
        if minor.skips_minor(target)
            || is_downgrade
            || (task.terms.is_unasked && is_older(version, own))
        {
            return Err(StepError::Fail(format!(
                "{name} is at {own}, so {version} is a downgrade or skips a minor release. Cancel the operation, and choose a version from {minor} to {}",
                minor.next()
            )));
        }
        let removed = removed::settings(component, &self.config, target);
        if minor < target && !removed.is_empty() {
            return Err(StepError::Fail(format!(
                "{name} {target} would not start with {}. Remove that from the patches",
                listed(&removed)
            )));
        }
        Ok(Some(new))
    }

    /// A component that did not start with its new version may return to the old one.
    fn has_started(&self, component: Component, version: &str) -> Result<bool, StepError> {
        let runs = self.runs(component, version).ok_or_else(|| {
            let name = component.name();
            let text = format!("Kubernetes does not say whether {name} has started with {version}, so an older release is not safe");
            StepError::wait(KUBERNETES_UNAVAILABLE, text)
        })?;
        Ok(runs && component != Component::Proxy)
    }
}
