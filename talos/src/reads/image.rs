//! Reads which image a machine has booted. In maintenance mode, this needs no credentials.

use crate::connection::Connection;
use crate::error::TalosError;
use crate::model::{BootImage, Installation};
use crate::proto::specs;
use crate::resource::Type;

const EXTENSIONS: Type = Type {
    namespace: "runtime",
    name: "ExtensionStatuses.runtime.talos.dev",
};
const PLATFORM: Type = Type {
    namespace: "runtime",
    name: "PlatformMetadatas.talos.dev",
};
const SECURITY: Type = Type {
    namespace: "runtime",
    name: "SecurityStates.talos.dev",
};
const INSTALLATION: Type = Type {
    namespace: "runtime",
    name: "UnattendedInstallStatuses.runtime.talos.dev",
};
/// The phase `installing` of an installation.
const PHASE_INSTALLING: i32 = 1;
/// The Image Factory adds an extension with this name, whose version is the ID of the schematic.
const SCHEMATIC_EXTENSION: &str = "schematic";

impl Connection {
    /// Returns the error of the first installation, as the machine wrote it. Talos reports this
    /// error from version 1.14 on.
    pub async fn installation_error(&self) -> Result<Option<String>, TalosError> {
        Ok(self.installation().await?.and_then(|status| status.error))
    }

    /// The state of an `UnattendedInstallConfig`, which exists from Talos 1.14 on.
    pub async fn installation(&self) -> Result<Option<Installation>, TalosError> {
        let status: Option<specs::UnattendedInstallStatus> =
            self.get(INSTALLATION, "unattended-install").await?;
        Ok(status.map(|status| Installation {
            is_running: status.phase == PHASE_INSTALLING,
            error: Some(status.error).filter(|error| !error.is_empty()),
        }))
    }

    /// The state of Secure Boot, the TPM and `SELinux`. All is off if Talos does not report it.
    pub(crate) async fn security_state(&self) -> Result<specs::SecurityState, TalosError> {
        Ok(self
            .get(SECURITY, "securitystate")
            .await?
            .unwrap_or_default())
    }

    /// The image that the machine has booted.
    pub async fn boot_image(&self) -> Result<BootImage, TalosError> {
        let metadata = |_, status: specs::ExtensionStatus| status.metadata.unwrap_or_default();
        let (extensions, platform, security) = tokio::try_join!(
            self.list(EXTENSIONS, metadata),
            self.get::<specs::PlatformMetadata>(PLATFORM, "platformmetadata"),
            self.get::<specs::SecurityState>(SECURITY, "securitystate"),
        )?;
        let (schematics, others): (Vec<_>, Vec<_>) = extensions
            .into_iter()
            .partition(|extension| extension.name == SCHEMATIC_EXTENSION);
        let schematic = schematics.into_iter().next().unwrap_or_default();
        Ok(BootImage {
            factory: factory_host(&schematic.author)
                .unwrap_or_default()
                .to_owned(),
            factory_url: factory_url(&schematic.author)
                .unwrap_or_default()
                .to_owned(),
            definition: schematic.extra_info,
            schematic: schematic.version,
            platform: platform.unwrap_or_default().platform,
            uki: security.as_ref().map(|state| state.booted_with_uki),
            secure_boot: security.map(|state| state.secure_boot),
            extensions: others.into_iter().map(|extension| extension.name).collect(),
        })
    }

    /// The command line of the running kernel, which may contain secrets. This requires os:admin.
    pub async fn kernel_command_line(&self) -> Result<String, TalosError> {
        let bytes = self.read_file("/proc/cmdline").await?;
        Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
    }
}

/// Returns the URL in the author of a schematic, such as
/// `Image Factory (https://factory.talos.dev/)`.
fn factory_url(author: &str) -> Option<&str> {
    let (_name, url) = author.strip_suffix(')')?.rsplit_once(" (")?;
    Some(url)
}

/// Returns the host of the Image Factory that the author of a schematic names.
fn factory_host(author: &str) -> Option<&str> {
    let (_scheme, rest) = factory_url(author)?.split_once("://")?;
    rest.split('/').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_author_of_a_schematic_may_name_its_factory() {
        for (author, want) in [
            ("Image Factory (https://a.example/)", Some("a.example")),
            ("Own (lab) (http://a.example:8080)", Some("a.example:8080")),
            ("Image Factory", None),
            ("Image Factory (lab)", None),
        ] {
            assert_eq!(factory_host(author), want, "{author}");
        }
    }
}
