//! Chooses the installer of an upgrade. A machine loses nothing unless a person has asked for that [keep-what-runs].

use super::installed::installed_from;
use super::installer::{
    Installer, Origin, PUBLIC_FACTORY, check_signed, on_platform, other_platform,
    running_schematic, same_image, with_schematic,
};
use super::schematic::{EMPTY_SCHEMATIC, Schematic};
use super::source::{Registration, Source};
use crate::common::text::listed;
use crate::common::version::Minor;
use ichor_crds::{BootImage, TalosClusterSpec, TalosMachine};

/// The first version without a stock installer.
const WITHOUT_STOCK: Minor = Minor::new(1, 14);

/// What is asked of a machine in an upgrade of Talos.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upgrade {
    /// The version of Talos.
    pub version: String,
    /// The installer in the machine's configuration, which a patch may have set. It is never a request.
    pub configured: Option<String>,
    source: Option<Source>,
    request: Request,
    /// The installer from which Ichor has installed the version that the machine runs.
    installed: Option<String>,
}

/// Who has asked for the source of an upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Request {
    /// Nobody, as far as Ichor knows.
    None,
    /// A person has changed a spec, which had this image before.
    Edit(String),
    /// The operation names the image.
    Operation,
}

/// The installer of an upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Choice {
    /// Its name.
    pub image: String,
    /// Why it is not the one that the specs name.
    pub kept: Option<String>,
}

/// The content of the image that a machine runs, and of another one that it gets. `None` if it is not known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exchange {
    /// The image that it runs.
    pub old: Option<Schematic>,
    /// The image that it gets.
    pub new: Option<Schematic>,
}

impl Upgrade {
    /// How a machine with GRUB gets the kernel arguments of its image.
    pub const FOR_GRUB: &str = "Repeat them in machine.install.extraKernelArgs with a patch. From Talos v1.12, you can instead remove that field, and \
                                set machine.install.grubUseUKICmdline to true";

    /// Describes the upgrade of a machine to a version. `image` is that of the operation. The error says why it is refused.
    pub fn new(
        version: &str,
        image: Option<&str>,
        machine: &TalosMachine,
        cluster: &TalosClusterSpec,
    ) -> Result<Self, String> {
        let status = machine.status.as_ref();
        let record = status.and_then(|it| it.image_record.as_deref());
        let (source, request) = if let Some(image) = image {
            let image = Installer::parse(image).for_version(version)?;
            (Some(Source::Image(image)), Request::Operation)
        } else {
            let source = Source::of(&machine.spec, cluster)?;
            let request = match source.as_ref().zip(record) {
                Some((source, record)) if source.differs_from(&record.settled) => {
                    Request::Edit(record.settled.clone())
                }
                _ => Request::None,
            };
            (source, request)
        };
        Ok(Self {
            version: version.to_owned(),
            configured: record.and_then(|it| it.configured.clone()),
            source,
            request,
            installed: installed_from(machine, cluster).map(str::to_owned),
        })
    }

    /// Whether a person has asked for the image.
    pub fn is_requested(&self) -> bool {
        self.request != Request::None
    }

    /// Returns the installer for a machine that runs this image. The error says why there is none.
    pub fn choose(&self, runs: &BootImage) -> Result<Choice, String> {
        let Some(named) = self.named(runs)? else {
            let image = self.keep(runs)?;
            return Ok(Choice { image, kept: None });
        };
        if !self.is_requested()
            && let Some(loss) = self.loss(&named, runs)
        {
            let (image, kept) = (self.keep(runs)?, Some(loss));
            return Ok(Choice { image, kept });
        }
        let image = match self.request {
            Request::Operation => named,
            _ => Installer::parse(&named).at_version(&self.version)?,
        };
        check_signed(&image, runs)?;
        self.keep_platform(image, runs)
    }

    /// Whether a machine runs the version, and the schematic and the platform that it would get.
    pub fn is_reached(&self, version: &str, runs: &BootImage) -> bool {
        // A refusal that concerns an image that nobody has asked for does not matter without an upgrade.
        let has_image = match self.choose(runs) {
            Ok(choice) => self.is_installed(&choice.image, runs),
            Err(_) => !self.is_requested(),
        };
        version == self.version && has_image
    }

    /// Whether a machine runs what an installer installs, apart from the version. Of a private image, nothing can be compared.
    fn is_installed(&self, image: &str, runs: &BootImage) -> bool {
        let schematic = Installer::parse(image).schematic();
        // Only an installation from the image shows whether a machine takes its platform.
        let is_source = self.installed.as_deref() == Some(image);
        schematic.is_none_or(|it| Some(it) == running_schematic(runs))
            && (is_source || other_platform(image, runs, &self.version).is_none())
    }

    /// Returns the schematic that the factory must learn before the machine pulls this image.
    pub fn registration(&self, image: &str, runs: &BootImage) -> Option<&Registration> {
        let registration = self.schematic_of(image)?;
        (!registration.has_built(runs)).then_some(registration)
    }

    /// Returns the schematic of the specs, if a machine that runs this image gets it.
    pub fn schematic_for(&self, runs: &BootImage) -> Option<&Registration> {
        self.schematic_of(&self.choose(runs).ok()?.image)
    }

    /// Compares an installer with what a machine runs; `None` if only the version may differ.
    pub fn exchange(&self, image: &str, runs: &BootImage) -> Option<Exchange> {
        let is_same = match Installer::parse(image).schematic() {
            Some(wanted) => Some(wanted) == running_schematic(runs),
            None => self.is_same_private(image, runs),
        };
        (!is_same).then(|| Exchange {
            old: content(runs),
            new: self.content_of(image),
        })
    }

    /// Returns the kernel arguments that an installer adds, as far as they are known.
    pub fn kernel_arguments(&self, image: &str, runs: &BootImage) -> Vec<String> {
        let exchange = self.exchange(image, runs);
        let content = exchange.map_or_else(|| content(runs), |exchange| exchange.new);
        content
            .iter()
            .flat_map(Schematic::added_arguments)
            .collect()
    }

    /// Returns the extensions and other parts that a machine gains with an installer; `None` if they are not known.
    pub fn gains(&self, image: &str, runs: &BootImage) -> Option<Vec<String>> {
        let exchange = self.exchange(image, runs)?;
        Some(exchange.new?.beyond(&exchange.old?))
    }

    /// Describes what a machine gains (`+`) and loses (`-`) with an installer, as far as that is known.
    pub fn changes(&self, image: &str, runs: &BootImage) -> Vec<String> {
        let exchange = self.exchange(image, runs);
        let mut changes = match exchange.map(|exchange| (exchange.old, exchange.new)) {
            None => Vec::new(),
            Some((Some(old), Some(new))) => {
                let added = new.beyond(&old).into_iter().map(|it| format!("+{it}"));
                let lost = old.beyond(&new).into_iter().map(|it| format!("-{it}"));
                added.chain(lost).collect()
            }
            Some((old, _)) => {
                let parts = old.map_or_else(|| runs.extensions.clone(), |it| it.parts());
                vec![match parts.as_slice() {
                    [] => "another image".to_owned(),
                    parts => format!("another image, which may lack {}", listed(parts)),
                }]
            }
        };
        let platform = other_platform(image, runs, &self.version);
        changes.extend(platform.map(|it| format!("platform {it}")));
        changes
    }

    /// Describes how the image of a machine differs from the specs, or from a patch, and what installs that.
    pub fn difference(&self, runs: &BootImage) -> Option<String> {
        let Some(source) = &self.source else {
            return self.difference_from_patch(runs);
        };
        if self.runs_source(runs) {
            return None;
        }
        let named = source.identity();
        Some(match self.choose(runs) {
            Ok(Choice {
                kept: Some(why), ..
            }) => format!(
                "upgrades keep the image that the machine runs, because {why}. Correct the spec, or request that image with ichor upgrade talos --image"
            ),
            Ok(_)
                if Installer::parse(&named).origin() == Origin::Private
                    && matches!(source, Source::Image(_)) =>
            {
                format!(
                    "the machine does not run {named} (its next upgrade to another version installs it)"
                )
            }
            Ok(choice) => match self.gains(&choice.image, runs).as_deref() {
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

    fn difference_from_patch(&self, runs: &BootImage) -> Option<String> {
        let configured = Installer::parse(self.configured.as_deref()?);
        let schematic = configured.schematic().filter(|it| *it != EMPTY_SCHEMATIC)?;
        // After an upgrade with --image, the configuration still names the first installer.
        let installed = self.installed.as_deref().map(Installer::parse);
        let is_explained = installed.is_some_and(|it| it.schematic() == running_schematic(runs))
            && configured.own_registry().is_none();
        (Some(schematic) != running_schematic(runs) && !is_explained).then(|| {
            format!(
                "its configuration names {}, but upgrades keep the schematic that the machine runs. To install that image, name it in spec.installImage",
                configured.repository
            )
        })
    }

    /// Whether a machine runs the image of the specs, apart from the version.
    pub(super) fn runs_source(&self, runs: &BootImage) -> bool {
        match self.named(runs) {
            Ok(None) => true,
            Ok(Some(named)) if Installer::parse(&named).origin() == Origin::Private => {
                self.is_same_private(&named, runs)
            }
            Ok(Some(named)) if check_signed(&named, runs).is_err() => false,
            Ok(Some(named)) => {
                let image = self.keep_platform(named, runs);
                image.is_ok_and(|it| self.is_installed(&it.image, runs))
                    && self.private_image(runs).is_none()
            }
            Err(_) => false,
        }
    }

    /// Returns the installer of the source. Its tag may still be that of an earlier version.
    fn named(&self, runs: &BootImage) -> Result<Option<String>, String> {
        match &self.source {
            None => Ok(None),
            Some(Source::Image(image)) => Ok(Some(image.clone())),
            Some(Source::Schematic(it)) => {
                let image = with_schematic(runs, it.registry(), &it.schematic.id(), &self.version);
                image.map(Some).map_err(|why| cannot_choose(&why))
            }
        }
    }

    /// Says what a machine may lose with an installer.
    fn loss(&self, image: &str, runs: &BootImage) -> Option<String> {
        let installer = Installer::parse(image);
        let name = installer.repository;
        let is_unsigned = check_signed(image, runs).is_err();
        if is_unsigned || (runs.secure_boot == Some(true) && self.may_change_keys(image, runs)) {
            return Some(format!("{name} may not start with Secure Boot"));
        }
        let platform = other_platform(image, runs, &self.version);
        if platform.is_some() && on_platform(image, runs, &self.version).is_none() {
            return Some(format!("{name} is for another platform"));
        }
        if installer.origin() == Origin::Private && self.is_same_private(image, runs) {
            return None;
        }
        if let Some(private) = self.private_image(runs) {
            let private = Installer::parse(private).repository;
            return Some(format!("{name} would replace {private}"));
        }
        if installer.schematic().is_some() && installer.schematic() == running_schematic(runs) {
            return None;
        }
        match (content(runs), self.content_of(image)) {
            (Some(old), Some(new)) => {
                let lost = old.beyond(&new);
                (!lost.is_empty()).then(|| format!("{name} lacks {}", listed(&lost)))
            }
            (Some(old), None) if old.parts().is_empty() => None,
            _ => Some(format!("{name} may lack parts of it")),
        }
    }

    /// Each factory signs with its own key. Nobody knows the key of a private image, unless the machine runs it.
    fn may_change_keys(&self, image: &str, runs: &BootImage) -> bool {
        match Installer::parse(image).origin() {
            Origin::Factory { registry, .. } => {
                // Any other registry may be a mirror.
                let is_factory = registry == PUBLIC_FACTORY || self.schematic_of(image).is_some();
                is_factory && registry != runs.factory.as_deref().unwrap_or(PUBLIC_FACTORY)
            }
            Origin::Stock | Origin::Private => !self.is_same_private(image, runs),
        }
    }

    /// Whether a machine runs this private image. Its configuration counts only if its image is from no factory.
    fn is_same_private(&self, image: &str, runs: &BootImage) -> bool {
        let repository = Installer::parse(image).repository;
        let is_same = |other: &String| Installer::parse(other).repository == repository;
        match &self.installed {
            Some(installed) => is_same(installed),
            None => runs.schematic.is_none() && self.configured.as_ref().is_none_or(is_same),
        }
    }

    /// Returns the private image that a machine runs, if its name is known.
    fn private_image(&self, runs: &BootImage) -> Option<&str> {
        let configured = self.configured.as_deref();
        let configured = configured.filter(|_| runs.schematic.is_none());
        let image = self.installed.as_deref().or(configured);
        image.filter(|it| Installer::parse(it).origin() == Origin::Private)
    }

    /// Returns the installer with everything that a machine runs.
    fn keep(&self, runs: &BootImage) -> Result<String, String> {
        if let Some(private) = self.private_image(runs) {
            // An image in a patch is no request.
            if self.installed.is_none() {
                return Err(format!(
                    "the machine was installed from {private}, which an image of the Image Factory would replace. Set spec.install.image of the TalosMachine"
                ));
            }
            return Installer::parse(private).at_version(&self.version);
        }
        if let Some(mirror) = self.stock_mirror(runs) {
            return Ok(mirror);
        }
        same_image(runs, self.registry(runs), &self.version).map_err(|why| cannot_choose(&why))
    }

    /// Returns the stock installer in the registry that the configuration names, if the machine loses nothing with it.
    fn stock_mirror(&self, runs: &BootImage) -> Option<String> {
        let configured = Installer::parse(self.configured.as_deref()?);
        let is_mirror =
            configured.origin() == Origin::Stock && !configured.name.starts_with("ghcr.io/");
        let exists = Minor::of(&self.version).is_some_and(|it| it < WITHOUT_STOCK);
        let image = configured.at_version(&self.version).ok()?;
        (is_mirror && exists && self.loss(&image, runs).is_none()).then_some(image)
    }

    /// Returns the registry from which a machine gets its own schematic, if that is not the factory that has built it.
    fn registry(&self, runs: &BootImage) -> Option<&str> {
        let installed = self.installed.as_deref().map(Installer::parse);
        let installed = installed.filter(|it| it.schematic() == running_schematic(runs));
        let named = match &self.source {
            Some(Source::Image(image)) => Some(Installer::parse(image)),
            _ => None,
        };
        let configured = self.configured.as_deref().map(Installer::parse);
        let mut all = [installed, named, configured].into_iter().flatten();
        all.find_map(|it| it.own_registry())
    }

    /// Gives an installer the platform of the machine, unless a person has asked for another one.
    fn keep_platform(&self, image: String, runs: &BootImage) -> Result<Choice, String> {
        let Some(platform) = other_platform(&image, runs, &self.version) else {
            return Ok(Choice { image, kept: None });
        };
        // The older name `installer` does not say that it is for metal.
        let is_implied = matches!(
            Installer::parse(&image).origin(),
            Origin::Factory { platform: None, .. }
        );
        let is_asked = match &self.request {
            Request::None => false,
            Request::Edit(before) => {
                Installer::parse(before).platform(&self.version) != Some(platform)
            }
            Request::Operation => true,
        };
        if is_asked && !is_implied {
            return Ok(Choice { image, kept: None });
        }
        let own = runs.platform.as_deref().unwrap_or_default();
        match on_platform(&image, runs, &self.version) {
            Some(image) => Ok(Choice { image, kept: None }),
            None => Err(format!(
                "{image} would change the platform of the machine from {own} to {platform}. Use an image whose name has {own}-installer"
            )),
        }
    }

    /// Returns the schematic of the specs, if this is its installer.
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
        self.schematic_of(image).map(|it| it.schematic.clone())
    }
}

/// Returns the kernel arguments in the schematic that a machine runs, as far as that is known.
pub fn running_arguments(runs: &BootImage) -> Vec<String> {
    let content = content(runs);
    content
        .iter()
        .flat_map(Schematic::added_arguments)
        .collect()
}

/// Returns the content of the image that a machine runs, if that is known.
fn content(runs: &BootImage) -> Option<Schematic> {
    if running_schematic(runs) == Some(EMPTY_SCHEMATIC) {
        return Some(Schematic::default());
    }
    Schematic::parse(runs.definition.as_deref()?).ok()
}

fn cannot_choose(why: &str) -> String {
    format!(
        "Ichor cannot choose an installer, because {why}. Set spec.install.image of the TalosMachine"
    )
}
