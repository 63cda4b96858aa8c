//! Reads which installer image or schematic the specs of a machine and its cluster name.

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

/// A schematic and its Image Factory. The schematic must be registered with the factory before a
/// machine can pull its installer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// URL of the factory, without a trailing slash.
    pub factory: String,
    /// The schematic.
    pub schematic: Schematic,
}

impl Source {
    /// Returns the source in the machine's spec, or else the source in the cluster's spec. The
    /// error says why a schematic is invalid.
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

    /// Returns the source in the cluster's spec. The error says why its schematic is invalid.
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
            return Ok(image.map(|image| Self::Image(image.to_owned())));
        };
        let schematic =
            Schematic::parse(text).map_err(|why| format!("the schematic in the spec {why}"))?;
        let factory = factory_url(cluster);
        let registration = Registration { factory, schematic };
        Ok(Some(Self::Schematic(Box::new(registration))))
    }

    /// Returns a text that identifies the source regardless of tag and digest: the repository of an
    /// image, or the registry and the ID of a schematic.
    pub(crate) fn identity(&self) -> String {
        match self {
            Self::Image(image) => Installer::parse(image).repository.to_owned(),
            Self::Schematic(registration) => format!(
                "{}/{}",
                registration.registry(),
                registration.schematic.id()
            ),
        }
    }

    /// Whether this source names another image than an earlier [`Self::identity`]. The same
    /// schematic in another factory counts as the same image.
    pub(super) fn differs_from(&self, identity: &str) -> bool {
        match self {
            Self::Image(_) => self.identity() != identity,
            Self::Schematic(registration) => !identity.ends_with(&registration.schematic.id()),
        }
    }
}

impl Registration {
    /// Whether this factory built `image` from this schematic. If so, the schematic is already
    /// registered.
    pub(crate) fn has_built(&self, image: &BootImage) -> bool {
        image.schematic == Some(self.schematic.id())
            && image.factory.as_deref().unwrap_or(PUBLIC_FACTORY) == self.registry()
    }

    /// Returns the host from which machines pull the installer.
    pub fn registry(&self) -> &str {
        self.factory
            .split_once("://")
            .map_or(&self.factory, |(_, host)| host)
    }
}

/// Returns the URL of a cluster's Image Factory, without a trailing slash.
pub fn factory_url(cluster: &TalosClusterSpec) -> String {
    match &cluster.image_factory {
        Some(url) => url.trim_end_matches('/').to_owned(),
        None => format!("https://{PUBLIC_FACTORY}"),
    }
}
