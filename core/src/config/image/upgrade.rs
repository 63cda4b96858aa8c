//! Chooses the installer image for a Talos upgrade. A machine keeps its extensions, overlay, kernel
//! arguments and platform, unless the user has requested another image [keep-what-runs].
//!
//! An installer is the stock installer (`siderolabs/installer`), an image from an Image Factory, or
//! a private image, whose content Ichor cannot know. See [`Origin`].

use super::installed::installed_from;
use super::installer::{
    Installer, Origin, PUBLIC_FACTORY, check_signed, installer_like_running, on_platform,
    other_platform, running_schematic, with_schematic,
};
use super::schematic::{EMPTY_SCHEMATIC, Schematic};
use super::source::factory_url;
use super::source::{Registration, Source};
use crate::common::text::listed;
use crate::common::version::Feature;
use ichor_crds::{BootImage, TalosClusterSpec, TalosMachine};

/// The Talos upgrade of one machine: the target version, and the inputs for choosing the installer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upgrade {
    /// The Talos version to upgrade to.
    pub version: String,
    /// The installer in the machine's configuration, which a patch may have set. This installer
    /// never counts as a request.
    pub configured: Option<String>,
    /// The image of the operation, or else the image or schematic in the specs.
    source: Option<Source>,
    /// The URL of the cluster's Image Factory.
    factory: String,
    request: Request,
    /// The installer from which Ichor has installed the version that the machine runs.
    installed: Option<String>,
}

/// How the user has requested the image of an upgrade. Only a requested image may remove something
/// that the machine runs.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Request {
    /// Ichor knows of no request.
    None,
    /// The image in a spec was edited. The value is the [`Source::identity`] before the edit.
    Edit(String),
    /// The operation names the image.
    Operation,
}

/// The installer of an upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Choice {
    /// The name of the installer image.
    pub image: String,
    /// If the machine keeps its running image instead of getting the image in the specs, the
    /// reason.
    pub kept: Option<String>,
}

/// The content of the image that a machine runs, and of the different image that it will get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageChange {
    /// The content of the running image; `None` if unknown.
    pub old: Option<Schematic>,
    /// The content of the new image; `None` if unknown.
    pub new: Option<Schematic>,
}

impl Upgrade {
    /// Advice for a machine that boots with GRUB and ignores the kernel arguments of its image.
    pub(crate) const GRUB_ARGUMENTS_ADVICE: &str = "Repeat them in machine.install.extraKernelArgs with a patch. From Talos v1.12, you can instead remove that field, and \
                                set machine.install.grubUseUKICmdline to true";

    /// Describes the upgrade of a machine to `version`. `image` is the installer that the operation
    /// names, if any. The error says why the upgrade is refused.
    pub fn new(
        version: &str,
        image: Option<&str>,
        machine: &TalosMachine,
        cluster: &TalosClusterSpec,
    ) -> Result<Self, String> {
        let status = machine.status.as_ref();
        let record = status.and_then(|status| status.image_record.as_deref());
        let (source, request) = if let Some(image) = image {
            let image = Installer::parse(image).for_version(version)?;
            (Some(Source::Image(image)), Request::Operation)
        } else {
            let source = Source::of(&machine.spec, cluster)?;
            let request = match (&source, record) {
                (Some(source), Some(record)) if source.differs_from(&record.settled) => {
                    Request::Edit(record.settled.clone())
                }
                _ => Request::None,
            };
            (source, request)
        };
        Ok(Self {
            version: version.to_owned(),
            configured: record.and_then(|record| record.configured.clone()),
            source,
            factory: factory_url(cluster),
            request,
            installed: installed_from(machine, cluster).map(str::to_owned),
        })
    }

    /// Whether the user has requested the image, in the operation or by editing a spec.
    pub fn is_requested(&self) -> bool {
        self.request != Request::None
    }

    /// Chooses the installer for a machine that runs the image `running`. The error says why no
    /// installer can be chosen.
    ///
    /// Usually this is the installer that the operation or the specs name. The machine keeps what
    /// it runs if they name none, or if the named installer would remove something and was not
    /// requested.
    pub fn choose(&self, running: &BootImage) -> Result<Choice, String> {
        let Some(named) = self.source_installer(running)? else {
            let image = self.installer_for_running_image(running)?;
            return Ok(Choice { image, kept: None });
        };
        if !self.is_requested()
            && let Some(loss) = self.possible_loss(&named, running)
        {
            return Ok(Choice {
                image: self.installer_for_running_image(running)?,
                kept: Some(loss),
            });
        }
        let image = match self.request {
            Request::Operation => named,
            _ => Installer::parse(&named).at_version(&self.version)?,
        };
        check_signed(&image, running)?;
        self.keep_platform(image, running)
    }

    /// Whether a machine needs no upgrade: it runs the target version, with the schematic and the
    /// platform that the upgrade would install.
    pub(crate) fn is_reached(&self, version: &str, running: &BootImage) -> bool {
        // If no installer can be chosen and no image was requested, only the version counts. A
        // machine that has the version needs no installer.
        let has_image = match self.choose(running) {
            Ok(choice) => self.is_installed(&choice.image, running),
            Err(_) => !self.is_requested(),
        };
        version == self.version && has_image
    }

    /// Whether a machine runs the schematic and the platform of the installer `image`. A private
    /// image always counts as installed, because its content is unknown.
    fn is_installed(&self, image: &str, running: &BootImage) -> bool {
        let schematic = Installer::parse(image).schematic();
        // A machine that was installed from this very image has the platform that the image gives
        // it, even if the name of the image suggests another platform.
        let was_installed_from_image = self.installed.as_deref() == Some(image);
        schematic.is_none_or(|schematic| Some(schematic) == running_schematic(running))
            && (was_installed_from_image || other_platform(image, running, &self.version).is_none())
    }

    /// Returns the schematic to register with the Image Factory before the machine pulls `image`.
    pub fn registration(&self, image: &str, running: &BootImage) -> Option<&Registration> {
        let registration = self.schematic_of(image)?;
        (!registration.has_built(running)).then_some(registration)
    }

    /// Returns the schematic that the upgrade installs on a machine that runs the image `running`: the one
    /// in the specs, or else the running one, if it has extensions from the cluster's Image Factory.
    pub fn schematic_for(&self, running: &BootImage) -> Option<Registration> {
        let image = self.choose(running).ok()?.image;
        if let Some(declared) = self.schematic_of(&image) {
            return Some(declared.clone());
        }
        let (_, host) = self.factory.split_once("://")?;
        let is_kept = matches!(
            Installer::parse(&image).origin(),
            Origin::Factory { registry, schematic, .. } if registry == host && Some(schematic) == running_schematic(running)
        );
        let schematic =
            running_content(running).filter(|it| is_kept && !it.extensions().is_empty())?;
        Some(Registration {
            factory: self.factory.clone(),
            schematic,
        })
    }

    /// Compares an installer with what a machine runs; `None` if only the version may differ.
    pub(crate) fn image_change(&self, image: &str, running: &BootImage) -> Option<ImageChange> {
        let is_same = match Installer::parse(image).schematic() {
            Some(wanted) => Some(wanted) == running_schematic(running),
            None => self.runs_private_image(image, running),
        };
        (!is_same).then(|| ImageChange {
            old: running_content(running),
            new: self.content_of(image),
        })
    }

    /// Returns the kernel arguments that an installer adds, as far as they are known.
    pub fn kernel_arguments(&self, image: &str, running: &BootImage) -> Vec<String> {
        let change = self.image_change(image, running);
        let content = change.map_or_else(|| running_content(running), |change| change.new);
        content
            .iter()
            .flat_map(Schematic::added_arguments)
            .collect()
    }

    /// Returns the extensions and other parts that a machine gains with an installer. Returns
    /// `None` if only the version changes, or if the content of either image is unknown.
    pub(crate) fn gains(&self, image: &str, running: &BootImage) -> Option<Vec<String>> {
        let change = self.image_change(image, running)?;
        Some(change.new?.parts_missing_from(&change.old?))
    }

    /// Describes what a machine gains (`+`) and loses (`-`) with an installer, as far as that is
    /// known.
    pub fn changes(&self, image: &str, running: &BootImage) -> Vec<String> {
        let mut changes = match self.image_change(image, running) {
            None => Vec::new(),
            Some(ImageChange {
                old: Some(old),
                new: Some(new),
            }) => {
                let added = new
                    .parts_missing_from(&old)
                    .into_iter()
                    .map(|part| format!("+{part}"));
                let lost = old
                    .parts_missing_from(&new)
                    .into_iter()
                    .map(|part| format!("-{part}"));
                added.chain(lost).collect()
            }
            Some(ImageChange { old, .. }) => {
                let parts =
                    old.map_or_else(|| running.extensions.clone(), |schematic| schematic.parts());
                vec![match parts.as_slice() {
                    [] => "another image".to_owned(),
                    parts => format!("another image, which may lack {}", listed(parts)),
                }]
            }
        };
        let platform = other_platform(image, running, &self.version);
        changes.extend(platform.map(|platform| format!("platform {platform}")));
        changes
    }

    /// Describes how the running image differs from the image in the specs, and how to install the
    /// latter. If the specs name no image, compares with the installer in the configuration.
    /// Returns `None` if there is no difference.
    pub fn difference(&self, running: &BootImage) -> Option<String> {
        let Some(source) = &self.source else {
            return self.difference_from_patch(running);
        };
        if self.runs_source(running) {
            return None;
        }
        let named = source.identity();
        Some(match self.choose(running) {
            Ok(Choice {
                kept: Some(why), ..
            }) => format!(
                "upgrades keep the image that the machine runs, because {why}. To keep it, put its schematic into spec.install.schematic of the TalosMachine. Otherwise, request the other image with ichor upgrade talos --image"
            ),
            Ok(_)
                if Installer::parse(&named).origin() == Origin::Private
                    && matches!(source, Source::Image(_)) =>
            {
                format!(
                    "the machine does not run {named} (its next upgrade to another version installs it)"
                )
            }
            Ok(choice) => match self.gains(&choice.image, running).as_deref() {
                None | Some([]) => {
                    format!("the machine does not run {named}, which an upgrade of Talos installs")
                }
                Some(parts) => format!(
                    "the machine lacks {}, which an upgrade of Talos installs",
                    listed(parts)
                ),
            },
            Err(why) => format!("the machine does not run {named}, and cannot get it: {why}"),
        })
    }

    fn difference_from_patch(&self, running: &BootImage) -> Option<String> {
        let configured = Installer::parse(self.configured.as_deref()?);
        let schematic = configured
            .schematic()
            .filter(|schematic| *schematic != EMPTY_SCHEMATIC)?;
        // After an upgrade with `--image`, the configuration still names the first installer. That
        // difference is expected, so it is not reported.
        let installed = self.installed.as_deref().map(Installer::parse);
        let is_explained = installed
            .is_some_and(|installer| installer.schematic() == running_schematic(running))
            && configured.own_registry().is_none();
        (Some(schematic) != running_schematic(running) && !is_explained).then(|| {
            format!(
                "its configuration names {}, but upgrades keep the schematic that the machine runs. To install that image, name it in spec.installImage",
                configured.repository
            )
        })
    }

    /// Whether a machine runs the image of the specs, apart from the version.
    pub(super) fn runs_source(&self, running: &BootImage) -> bool {
        match self.source_installer(running) {
            Ok(None) => true,
            Ok(Some(named)) if Installer::parse(&named).origin() == Origin::Private => {
                self.runs_private_image(&named, running)
            }
            Ok(Some(named)) if check_signed(&named, running).is_err() => false,
            Ok(Some(named)) => {
                self.keep_platform(named, running)
                    .is_ok_and(|choice| self.is_installed(&choice.image, running))
                    && self.running_private_image(running).is_none()
            }
            Err(_) => false,
        }
    }

    /// Returns the installer that the operation or the specs name. Its tag may still be an earlier
    /// version.
    fn source_installer(&self, running: &BootImage) -> Result<Option<String>, String> {
        match &self.source {
            None => Ok(None),
            Some(Source::Image(image)) => Ok(Some(image.clone())),
            Some(Source::Schematic(registration)) => {
                let image = with_schematic(
                    running,
                    registration.registry(),
                    &registration.schematic.id(),
                    &self.version,
                );
                image.map(Some).map_err(|why| no_installer_message(&why))
            }
        }
    }

    /// Describes what a machine may lose with an installer; `None` if it loses nothing.
    fn possible_loss(&self, image: &str, running: &BootImage) -> Option<String> {
        let installer = Installer::parse(image);
        let name = installer.repository;
        let is_unsigned = check_signed(image, running).is_err();
        if is_unsigned
            || (running.secure_boot == Some(true) && self.may_change_signing_key(image, running))
        {
            return Some(format!("{name} may not start with Secure Boot"));
        }
        let platform = other_platform(image, running, &self.version);
        if platform.is_some() && on_platform(image, running, &self.version).is_none() {
            return Some(format!("{name} is for another platform"));
        }
        if installer.origin() == Origin::Private && self.runs_private_image(image, running) {
            return None;
        }
        if let Some(private) = self.running_private_image(running) {
            let private = Installer::parse(private).repository;
            return Some(format!("{name} would replace {private}"));
        }
        if installer.schematic().is_some() && installer.schematic() == running_schematic(running) {
            return None;
        }
        match (running_content(running), self.content_of(image)) {
            (Some(old), Some(new)) => {
                let lost = old.parts_missing_from(&new);
                (!lost.is_empty()).then(|| format!("{name} lacks {}", listed(&lost)))
            }
            (Some(old), None) if old.parts().is_empty() => None,
            _ => Some(format!("{name} may lack parts of it")),
        }
    }

    /// Whether `image` may be signed with another Secure Boot key than the running image. Each
    /// factory signs with its own key. The key of a private image is unknown, so such an image is
    /// safe only if the machine already runs it.
    fn may_change_signing_key(&self, image: &str, running: &BootImage) -> bool {
        match Installer::parse(image).origin() {
            Origin::Factory { registry, .. } => {
                // Only the public factory and the factory in the specs are known to be factories.
                // Any other registry may be a mirror of the factory that built the running image.
                let is_factory = registry == PUBLIC_FACTORY || self.schematic_of(image).is_some();
                is_factory && registry != running.factory.as_deref().unwrap_or(PUBLIC_FACTORY)
            }
            Origin::Stock | Origin::Private => !self.runs_private_image(image, running),
        }
    }

    /// Whether a machine runs the private image `image`, in any version. If Ichor does not know
    /// which installer it last installed, the installer in the machine's configuration decides, but
    /// only if the running image is not from a factory.
    fn runs_private_image(&self, image: &str, running: &BootImage) -> bool {
        let repository = Installer::parse(image).repository;
        let is_same = |other: &String| Installer::parse(other).repository == repository;
        match &self.installed {
            Some(installed) => is_same(installed),
            None => running.schematic.is_none() && self.configured.as_ref().is_none_or(is_same),
        }
    }

    /// Returns the private image that a machine runs, if its name is known.
    fn running_private_image(&self, running: &BootImage) -> Option<&str> {
        let configured = if running.schematic.is_none() {
            self.configured.as_deref()
        } else {
            None
        };
        self.installed
            .as_deref()
            .or(configured)
            .filter(|image| Installer::parse(image).origin() == Origin::Private)
    }

    /// Returns an installer for the target version that has everything that the machine runs now.
    fn installer_for_running_image(&self, running: &BootImage) -> Result<String, String> {
        if let Some(private) = self.running_private_image(running) {
            // Only the configuration names this image. A patch may have put it there, and an image
            // in a patch is not a request, so the user must name the image in the spec.
            if self.installed.is_none() {
                return Err(format!(
                    "the machine was installed from {private}, which an image of the Image Factory would replace. Set spec.install.image of the TalosMachine"
                ));
            }
            return Installer::parse(private).at_version(&self.version);
        }
        if let Some(mirror) = self.stock_mirror(running) {
            return Ok(mirror);
        }
        installer_like_running(running, self.registry(running), &self.version)
            .map_err(|why| no_installer_message(&why))
    }

    /// Returns the stock installer from the mirror that the configuration names, if the target
    /// version has a stock installer and the machine loses nothing with it.
    fn stock_mirror(&self, running: &BootImage) -> Option<String> {
        let configured = Installer::parse(self.configured.as_deref()?);
        let is_mirror =
            configured.origin() == Origin::Stock && !configured.name.starts_with("ghcr.io/");
        let exists = Feature::OnlyFactoryInstallers.is_missing_in(&self.version);
        let image = configured.at_version(&self.version).ok()?;
        (is_mirror && exists && self.possible_loss(&image, running).is_none()).then_some(image)
    }

    /// Returns the mirror or self-hosted factory from which to pull the schematic that a machine
    /// runs. The last installation takes precedence, then the source, then the configuration.
    fn registry(&self, running: &BootImage) -> Option<&str> {
        let installed = self
            .installed
            .as_deref()
            .map(Installer::parse)
            .filter(|installer| installer.schematic() == running_schematic(running));
        let named = match &self.source {
            Some(Source::Image(image)) => Some(Installer::parse(image)),
            _ => None,
        };
        let configured = self.configured.as_deref().map(Installer::parse);
        [installed, named, configured]
            .into_iter()
            .flatten()
            .find_map(|installer| installer.own_registry())
    }

    /// Changes an installer to the platform of the machine, unless the user has requested another
    /// platform.
    fn keep_platform(&self, image: String, running: &BootImage) -> Result<Choice, String> {
        let Some(platform) = other_platform(&image, running, &self.version) else {
            return Ok(Choice { image, kept: None });
        };
        // The older name `installer` means metal without saying so. Naming such an image is
        // therefore not a request to change the platform.
        let is_implied = matches!(
            Installer::parse(&image).origin(),
            Origin::Factory { platform: None, .. }
        );
        let is_platform_requested = match &self.request {
            Request::None => false,
            Request::Edit(before) => {
                Installer::parse(before).platform(&self.version) != Some(platform)
            }
            Request::Operation => true,
        };
        if is_platform_requested && !is_implied {
            return Ok(Choice { image, kept: None });
        }
        let own = running.platform.as_deref().unwrap_or_default();
        match on_platform(&image, running, &self.version) {
            Some(image) => Ok(Choice { image, kept: None }),
            None => Err(format!(
                "{image} would change the platform of the machine from {own} to {platform}. Use an image whose name has {own}-installer"
            )),
        }
    }

    /// Returns the schematic in the specs, if `image` is an installer for that schematic.
    fn schematic_of(&self, image: &str) -> Option<&Registration> {
        let Some(Source::Schematic(registration)) = &self.source else {
            return None;
        };
        let id = registration.schematic.id();
        (Installer::parse(image).schematic() == Some(&id)).then_some(registration)
    }

    /// Returns the content of an installer, if that is known.
    fn content_of(&self, image: &str) -> Option<Schematic> {
        if Installer::parse(image).schematic() == Some(EMPTY_SCHEMATIC) {
            return Some(Schematic::default());
        }
        self.schematic_of(image)
            .map(|registration| registration.schematic.clone())
    }
}

/// Returns the kernel arguments in the schematic that a machine runs, as far as that is known.
pub fn running_arguments(running: &BootImage) -> Vec<String> {
    running_content(running)
        .iter()
        .flat_map(Schematic::added_arguments)
        .collect()
}

/// Returns the content of the image that a machine runs, if that is known.
fn running_content(running: &BootImage) -> Option<Schematic> {
    if running_schematic(running) == Some(EMPTY_SCHEMATIC) {
        return Some(Schematic::default());
    }
    Schematic::parse(running.definition.as_deref()?).ok()
}

fn no_installer_message(why: &str) -> String {
    format!(
        "Ichor cannot choose an installer, because {why}. Set spec.install.image of the TalosMachine"
    )
}
