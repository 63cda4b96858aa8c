//! Describes in the specs the images that machines run. The installer in a configuration is no evidence, because Talos reads it only for the
//! first installation [keep-what-runs].

use super::Member;
use super::topics::has_own_arguments;
use crate::config::configuration::install_image;
use crate::config::image::{
    EMPTY_SCHEMATIC, Installer, Origin, PUBLIC_FACTORY, Source, factory_url, running_schematic,
    same_image,
};
use ichor_crds::{Install, TalosClusterSpec};

/// Gives a cluster the image of the control plane `model`.
pub(super) fn describe_cluster(spec: &mut TalosClusterSpec, model: &Member, members: &[Member]) {
    let factory = model.factory.as_deref().map(|it| it.trim_end_matches('/'));
    let host = model.image.factory.as_deref().unwrap_or(PUBLIC_FACTORY);
    let is_plain = |url: &&str| {
        ["https://", "http://"]
            .iter()
            .any(|it| *url == format!("{it}{host}"))
    };
    spec.image_factory = factory
        .filter(|_| host != PUBLIC_FACTORY)
        .filter(is_plain)
        .map(str::to_owned)
        .or(spec.image_factory.take());
    // A machine whose image cannot be named would inherit that of the cluster.
    let all_have_names = members.iter().all(|it| name(it, spec).is_some());
    let definition = &model.image.definition;
    let equals = members
        .iter()
        .filter(|member| member.image.definition == *definition);
    let is_own = definition.as_deref().is_some_and(has_own_arguments) && equals.count() == 1;
    if is_default(model) || !all_have_names || is_own {
        return;
    }
    match name(model, spec) {
        Some(Name::Schematic(text)) => spec.schematic = Some(text),
        Some(Name::Image(image)) => spec.install_image = Some(image),
        None => {}
    }
}

/// Gives a machine its own image, unless the cluster describes it.
pub(super) fn describe_machine(install: &mut Install, member: &Member, cluster: &TalosClusterSpec) {
    let is_described = match (
        Source::of_cluster(cluster).ok().flatten(),
        configured_image(member),
    ) {
        (None, _) => is_default(member),
        (Some(Source::Image(shared)), Some(own)) => {
            Installer::parse(&shared).repository == own.repository
        }
        (Some(Source::Image(shared)), None) => is_installer_of(&shared, member),
        (Some(Source::Schematic(shared)), own) => {
            own.is_none() && mirror(member).is_none() && shared.has_built(&member.image)
        }
    };
    match name(member, cluster).filter(|_| !is_described) {
        Some(Name::Schematic(text)) => install.schematic = Some(text),
        Some(Name::Image(image)) => install.image = Some(image),
        None => {}
    }
}

/// Whether an installer has the schematic, the platform and the Secure Boot variant of a machine.
fn is_installer_of(image: &str, member: &Member) -> bool {
    let (installer, runs) = (Installer::parse(image), &member.image);
    if installer.origin() == Origin::Stock {
        let is_plain = runs.platform.as_deref() == Some("metal") && runs.secure_boot != Some(true);
        return is_plain && is_default(member);
    }
    let own = same_image(runs, installer.own_registry(), &member.talos_version);
    own.is_ok_and(|it| Installer::parse(&it).repository == installer.repository)
}

/// How a spec names an image.
enum Name {
    Schematic(String),
    Image(String),
}

/// Whether a machine runs Talos without additions, from the usual registries. New machines then install what they have booted.
fn is_default(member: &Member) -> bool {
    running_schematic(&member.image) == Some(EMPTY_SCHEMATIC)
        && configured_image(member).is_none()
        && mirror(member).is_none()
}

/// Names the image of a machine. A schematic that may contain secrets has no text. Its ID stays out of the specs too, because the factory gives the
/// text to anyone who has the ID.
fn name(member: &Member, cluster: &TalosClusterSpec) -> Option<Name> {
    if let Some(configured) = configured_image(member) {
        let image = configured.at_version(&member.talos_version);
        let image = image.unwrap_or_else(|_| configured.name.to_owned());
        return Some(Name::Image(image));
    }
    let (runs, mirror) = (&member.image, mirror(member));
    let host = runs.factory.as_deref().unwrap_or(PUBLIC_FACTORY);
    let has_same_factory = factory_url(cluster).ends_with(&format!("//{host}"));
    match &runs.definition {
        Some(text) if has_same_factory && mirror.is_none() => Some(Name::Schematic(text.clone())),
        None if running_schematic(runs) != Some(EMPTY_SCHEMATIC) => None,
        _ => same_image(runs, mirror, &member.talos_version)
            .ok()
            .map(Name::Image),
    }
}

/// Returns the installer in the configuration of a machine whose image is from no factory, if it is private, or the stock one in a mirror.
fn configured_image(member: &Member) -> Option<Installer<'_>> {
    let runs = &member.image;
    let installer = Installer::parse(install_image(&member.config)?);
    let may_be_source = match installer.origin() {
        Origin::Private => true,
        Origin::Stock => {
            let is_plain = runs.extensions.is_empty() && runs.secure_boot != Some(true);
            is_plain && !installer.name.starts_with("ghcr.io/")
        }
        Origin::Factory { .. } => false,
    };
    (runs.schematic.is_none() && may_be_source).then_some(installer)
}

/// Returns the registry in the configuration of a machine, if that is not the factory of its image.
fn mirror(member: &Member) -> Option<&str> {
    let registry = Installer::parse(install_image(&member.config)?).own_registry();
    registry.filter(|it| member.image.factory.as_deref() != Some(it))
}
