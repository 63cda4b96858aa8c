//! What the specs say about the image of a machine.

use super::installer::{Installer, PUBLIC_FACTORY};
use super::schematic::Schematic;
use ichor_crds::{BootImage, TalosClusterSpec, TalosMachineSpec};

/// The image or the schematic in a spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// The name of an installer.
    Image(String),
    /// A schematic. The machine determines the platform and the Secure Boot variant.
    Schematic(Box<Registration>),
}

/// A schematic, and the Image Factory that must know it before a machine can pull its installer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// URL of the factory, without a slash at its end.
    pub factory: String,
    /// The schematic.
    pub schematic: Schematic,
}

impl Source {
    /// Returns that of a machine, or else that of its cluster. The error says why a schematic is invalid.
    pub fn of(
        machine: &TalosMachineSpec,
        cluster: &TalosClusterSpec,
    ) -> Result<Option<Self>, String> {
        match &machine.install {
            Some(own) if own.image.is_some() || own.schematic.is_some() => {
                Self::parse(own.image.as_deref(), own.schematic.as_deref(), cluster)
            }
            _ => Self::of_cluster(cluster),
        }
    }

    /// Returns that of a cluster.
    pub fn of_cluster(cluster: &TalosClusterSpec) -> Result<Option<Self>, String> {
        let image = cluster.install_image.as_deref();
        Self::parse(image, cluster.schematic.as_deref(), cluster)
    }

    fn parse(
        image: Option<&str>,
        schematic: Option<&str>,
        cluster: &TalosClusterSpec,
    ) -> Result<Option<Self>, String> {
        let Some(text) = schematic else {
            return Ok(image.map(|it| Self::Image(it.to_owned())));
        };
        let schematic =
            Schematic::parse(text).map_err(|why| format!("the schematic in the spec {why}"))?;
        let factory = factory_url(cluster);
        let registration = Registration { factory, schematic };
        Ok(Some(Self::Schematic(Box::new(registration))))
    }

    /// Returns a text that changes with the image, but not with its tag or its digest.
    pub(crate) fn identity(&self) -> String {
        match self {
            Self::Image(image) => Installer::parse(image).repository.to_owned(),
            Self::Schematic(it) => format!("{}/{}", it.registry(), it.schematic.id()),
        }
    }

    /// Whether it asks for another image than an earlier identity. The same schematic in another factory does not.
    pub(super) fn differs_from(&self, identity: &str) -> bool {
        match self {
            Self::Image(_) => self.identity() != identity,
            Self::Schematic(it) => !identity.ends_with(&it.schematic.id()),
        }
    }
}

impl Registration {
    /// Whether an image shows that the factory knows the schematic.
    pub(crate) fn has_built(&self, image: &BootImage) -> bool {
        image.schematic == Some(self.schematic.id())
            && image.factory.as_deref().unwrap_or(PUBLIC_FACTORY) == self.registry()
    }

    /// Returns the host from which machines pull the installer.
    pub fn registry(&self) -> &str {
        let host = self.factory.split_once("://");
        host.map_or(&self.factory, |(_, host)| host)
    }
}

/// Returns the URL of the Image Factory of a cluster, without a slash at its end.
pub fn factory_url(cluster: &TalosClusterSpec) -> String {
    match &cluster.image_factory {
        Some(url) => url.trim_end_matches('/').to_owned(),
        None => format!("https://{PUBLIC_FACTORY}"),
    }
}
