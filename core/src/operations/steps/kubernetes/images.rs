//! Determines which Kubernetes images a machine must change for an upgrade.
//!
//! It also checks that the machine can run the new version.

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
pub struct InstalledComponents {
    pub(super) report: Report,
    pub(super) components: Components,
    pub(super) configuration: Rendered,
    /// `configuration` in parsed form.
    config: Config,
}

/// Returns the minor release of a requested version.
pub(super) fn minor_release(version: &str) -> Result<Minor, StepError> {
    Minor::of(version).ok_or_else(|| StepError::Fail(format!("{version} is no version")))
}

impl InstalledComponents {
    /// Reads the running components, and then the configuration.
    ///
    /// Reading the components may wait for the Kubernetes API. The configuration comes last, so
    /// that it is still current when a step sends a changed copy back.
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

    /// Whether the machine's configuration has the component, and does not disable it.
    pub(super) fn is_configured(&self, component: Component) -> bool {
        let is_enabled = self.report.is_control_plane && !component.is_disabled(&self.config);
        match component {
            Component::Kubelet => true,
            Component::Proxy => {
                // If Kubernetes is configured in the main document, kube-proxy runs even without
                // settings, in the default version of Talos. With a document for each component,
                // kube-proxy runs only if it has settings.
                let has_separate_documents = self
                    .config
                    .documents()
                    .iter()
                    .any(|document| document.kind() == "KubeAPIServerConfig");
                is_enabled
                    && (!has_separate_documents
                        || component.settings(&self.config).next().is_some())
            }
            Component::ApiServer | Component::ControllerManager | Component::Scheduler => {
                is_enabled
            }
        }
    }

    /// Whether the component is ready with this version; `None` if that could not be read.
    ///
    /// kube-proxy always counts as ready, because it is a DaemonSet and belongs to no single
    /// machine. So does a kubelet without a Node, which reports no version.
    pub(super) fn is_ready_with(&self, component: Component, version: &str) -> Option<bool> {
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
                if !is_ready && self.components.lacks_statuses {
                    return None;
                }
                Some(is_ready)
            }
        }
    }

    /// Returns the new image of each component that is not configured with `version` yet.
    ///
    /// Fails if the machine cannot run `version`. Admission has checked that, too, but the machine
    /// may have changed since then.
    pub(super) fn new_images(
        &self,
        task: &Task,
        version: &str,
    ) -> Result<Vec<(Component, String)>, StepError> {
        let target = minor_release(version)?;
        if let Some(talos) = Minor::of(&self.report.version)
            && !talos.runs(target)
        {
            let (oldest, newest) = talos.kubernetes();
            return Err(StepError::Fail(format!(
                "Talos {talos} supports only Kubernetes {oldest} to {newest}. Cancel the operation, and upgrade Talos first"
            )));
        }
        let mut images = Vec::new();
        for component in Component::ALL {
            if self.is_configured(component)
                && let Some(image) = self.new_image(task, component, version)?
            {
                images.push((component, image));
            }
        }
        Ok(images)
    }

    /// Returns the image of a component for `version`; `None` if the configuration already has that
    /// version. Fails if the component cannot safely change to `version`.
    fn new_image(
        &self,
        task: &Task,
        component: Component,
        version: &str,
    ) -> Result<Option<String>, StepError> {
        let target = minor_release(version)?;
        let name = component.name();
        let image = component.image(&self.config).unwrap_or_default();
        let Some((current, new_image)) = image_version(image).zip(at_version(image, version))
        else {
            return Err(StepError::Fail(format!(
                "the configuration has no image for {name} whose tag is a version, or pins it by a digest. Set it in a patch, with the version that runs"
            )));
        };
        if current == version {
            return Ok(None);
        }
        let current_minor = Minor::of(current).unwrap_or(target);
        let is_downgrade = target < current_minor && self.has_started(component, current)?;
        if current_minor.skips_minor(target)
            || is_downgrade
            || (task.terms.is_automatic && is_older(version, current))
        {
            return Err(StepError::Fail(format!(
                "{name} is at {current}, so {version} is a downgrade or skips a minor release. Cancel the operation, and choose a version from {current_minor} to {}",
                current_minor.next()
            )));
        }
        let removed = removed::settings(component, &self.config, target);
        if current_minor < target && !removed.is_empty() {
            return Err(StepError::Fail(format!(
                "{name} {target} would not start with {}. Remove that from the patches",
                listed(&removed)
            )));
        }
        Ok(Some(new_image))
    }

    /// Whether the component has started with `version`, which rules out a downgrade to an older
    /// minor release. A component that never started may go back, and so may kube-proxy.
    fn has_started(&self, component: Component, version: &str) -> Result<bool, StepError> {
        let is_ready = self.is_ready_with(component, version).ok_or_else(|| {
            let name = component.name();
            let text = format!("Kubernetes does not say whether {name} has started with {version}, so an older release is not safe");
            StepError::wait(KUBERNETES_UNAVAILABLE, text)
        })?;
        Ok(is_ready && component != Component::Proxy)
    }
}
