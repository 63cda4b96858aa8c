//! The versions that a machine runs. Only operations change them, so they take precedence over those of the specs.

use crate::Config;
use crate::settings::component::{
    Component, at_version, image_version, version_numbers, without_variant,
};
use crate::talos::schema::MAIN;

/// What a machine runs. Empty for a new machine that gets the versions of its cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct Running<'a> {
    /// The Kubernetes version, such as `v1.36.1`, if `config` has none.
    pub kubernetes: Option<&'a str>,
    /// The configuration that the machine runs, if it was read.
    pub config: Option<&'a Config>,
}

/// The places of the installer image: in the main document, and in its own one since v1.14.
const INSTALLER: [(&str, &str); 2] = [
    (MAIN, "/machine/install/image"),
    ("UnattendedInstallConfig", "/installer/image"),
];

impl<'a> Running<'a> {
    /// The version of a component. An upgrade changes one component after the other.
    pub(super) fn version(&self, component: Component) -> Option<&'a str> {
        let own = self.config.and_then(|config| component.tag(config));
        let kubelet = self.config.and_then(kubernetes_version).or(self.kubernetes);
        own.or(match component {
            Component::Kubelet => kubelet,
            _ => kubelet.map(without_variant),
        })
    }

    /// Keeps the versions of an upgrade in images that a patch sets, for example for a private registry.
    pub(super) fn keep_upgrades(&self, config: &mut Config) {
        for component in Component::ALL {
            let newer = self.version(component).and_then(|version| {
                let image = component.image(config)?;
                let is_older = version_numbers(image_version(image)?)? < version_numbers(version)?;
                at_version(image, without_variant(version)).filter(|_| is_older)
            });
            if let Some(image) = newer {
                component.set_image(config, &image);
            }
        }
    }

    /// The size of the partition for etcd. Talos creates it only at the installation, and refuses to add it later.
    pub(super) fn etcd_partition(&self, specs: &'a str) -> Option<&'a str> {
        let Some(config) = self.config else {
            return Some(specs);
        };
        let mut documents = config.documents().iter();
        let volume =
            documents.find(|it| it.kind() == "VolumeConfig" && it.name() == Some("ETCD"))?;
        volume.value().pointer("/provisioning/maxSize")?.as_str()
    }

    /// The installer image. A machine that was configured without one keeps that, too.
    pub(super) fn installer(&self, specs: Option<&'a str>) -> Option<&'a str> {
        match self.config {
            Some(config) => installer(config),
            None => specs,
        }
    }
}

/// The Kubernetes version in a configuration: the tag of the kubelet's image. An upgrade changes this image last.
pub fn kubernetes_version(config: &Config) -> Option<&str> {
    Component::Kubelet.tag(config)
}

fn installer(config: &Config) -> Option<&str> {
    let mut images = INSTALLER.into_iter().filter_map(|(kind, field)| {
        let mut documents = config.documents().iter();
        let document = documents.find(|it| it.kind() == kind)?;
        document.value().pointer(field)?.as_str()
    });
    images.find(|image| !image.is_empty())
}
