//! Writes the images that adopted machines run into the specs. The installer in a configuration
//! does not show what a machine runs, because Talos reads it only for the first installation
//! [keep-what-runs].

use super::Member;
use super::topics::has_machine_specific_arguments;
use crate::config::configuration::install_image;
use crate::config::image::{
    EMPTY_SCHEMATIC, Installer, Origin, PUBLIC_FACTORY, Source, factory_url,
    installer_like_running, running_schematic,
};
use ichor_crds::{Install, TalosClusterSpec};

/// Writes the Image Factory and the image of the control plane `model` into the cluster's spec. The
/// image is left out if it is the default, or if other machines must not inherit it.
pub(super) fn set_cluster_image(spec: &mut TalosClusterSpec, model: &Member, members: &[Member]) {
    let factory = model
        .factory
        .as_deref()
        .map(|url| url.trim_end_matches('/'));
    let host = model.image.factory.as_deref().unwrap_or(PUBLIC_FACTORY);
    let has_only_host = |url: &&str| {
        ["https://", "http://"]
            .iter()
            .any(|scheme| *url == format!("{scheme}{host}"))
    };
    if host != PUBLIC_FACTORY
        && let Some(url) = factory.filter(has_only_host)
    {
        spec.image_factory = Some(url.to_owned());
    }
    // A machine whose image cannot be named in its own spec would wrongly inherit the cluster's
    // image.
    let all_have_names = members
        .iter()
        .all(|member| image_name(member, spec).is_some());
    let definition = &model.image.definition;
    let with_same_schematic = members
        .iter()
        .filter(|member| member.image.definition == *definition);
    let is_machine_specific = definition
        .as_deref()
        .is_some_and(has_machine_specific_arguments)
        && with_same_schematic.count() == 1;
    if runs_default_image(model) || !all_have_names || is_machine_specific {
        return;
    }
    match image_name(model, spec) {
        Some(ImageName::Schematic(text)) => spec.schematic = Some(text),
        Some(ImageName::Image(image)) => spec.install_image = Some(image),
        None => {}
    }
}

/// Writes the image that a member runs into its `spec.install`, unless the cluster's spec already
/// describes that image.
pub(super) fn set_machine_image(
    install: &mut Install,
    member: &Member,
    cluster: &TalosClusterSpec,
) {
    let is_described = match (
        Source::of_cluster(cluster).ok().flatten(),
        configured_image(member),
    ) {
        (None, _) => runs_default_image(member),
        (Some(Source::Image(shared)), Some(own)) => {
            Installer::parse(&shared).repository == own.repository
        }
        (Some(Source::Image(shared)), None) => is_installer_of(&shared, member),
        (Some(Source::Schematic(shared)), own) => {
            own.is_none() && mirror_registry(member).is_none() && shared.has_built(&member.image)
        }
    };
    if is_described {
        return;
    }
    match image_name(member, cluster) {
        Some(ImageName::Schematic(text)) => install.schematic = Some(text),
        Some(ImageName::Image(image)) => install.image = Some(image),
        None => {}
    }
}

/// Whether an installer has the schematic, the platform and the Secure Boot variant of a machine.
fn is_installer_of(image: &str, member: &Member) -> bool {
    let installer = Installer::parse(image);
    let running = &member.image;
    if installer.origin() == Origin::Stock {
        let is_plain =
            running.platform.as_deref() == Some("metal") && running.secure_boot != Some(true);
        return is_plain && runs_default_image(member);
    }
    let own = installer_like_running(running, installer.own_registry(), &member.talos_version);
    own.is_ok_and(|name| Installer::parse(&name).repository == installer.repository)
}

/// How a spec names an image.
enum ImageName {
    Schematic(String),
    Image(String),
}

/// Whether a machine runs plain Talos from the default registries. The specs then need no image,
/// and new machines install the image that they have booted.
fn runs_default_image(member: &Member) -> bool {
    running_schematic(&member.image) == Some(EMPTY_SCHEMATIC)
        && configured_image(member).is_none()
        && mirror_registry(member).is_none()
}

/// Returns how a spec can name the image that a machine runs, or `None` if it cannot. A schematic
/// that may contain secrets has no `definition`. The ID of such a schematic must stay out of the
/// specs too, because the factory returns the schematic to anyone who has the ID.
fn image_name(member: &Member, cluster: &TalosClusterSpec) -> Option<ImageName> {
    if let Some(configured) = configured_image(member) {
        let image = configured
            .at_version(&member.talos_version)
            .unwrap_or_else(|_| configured.name.to_owned());
        return Some(ImageName::Image(image));
    }
    let running = &member.image;
    let mirror = mirror_registry(member);
    let host = running.factory.as_deref().unwrap_or(PUBLIC_FACTORY);
    let has_same_factory = factory_url(cluster).ends_with(&format!("//{host}"));
    match &running.definition {
        Some(text) if has_same_factory && mirror.is_none() => {
            Some(ImageName::Schematic(text.clone()))
        }
        None if running_schematic(running) != Some(EMPTY_SCHEMATIC) => None,
        _ => installer_like_running(running, mirror, &member.talos_version)
            .ok()
            .map(ImageName::Image),
    }
}

/// Returns the installer in a machine's configuration, if the running image may have come from it.
/// That requires a running image that is not from a factory, and an installer that is either
/// private or a mirror of the stock installer.
fn configured_image(member: &Member) -> Option<Installer<'_>> {
    let running = &member.image;
    let installer = Installer::parse(install_image(&member.config)?);
    let may_be_source = match installer.origin() {
        Origin::Private => true,
        Origin::Stock => {
            let is_plain = running.extensions.is_empty() && running.secure_boot != Some(true);
            is_plain && !installer.name.starts_with("ghcr.io/")
        }
        Origin::Factory { .. } => false,
    };
    (running.schematic.is_none() && may_be_source).then_some(installer)
}

/// Returns the registry of the installer in a machine's configuration, if that registry is neither
/// the public factory nor the factory that built the running image.
fn mirror_registry(member: &Member) -> Option<&str> {
    Installer::parse(install_image(&member.config)?)
        .own_registry()
        .filter(|registry| member.image.factory.as_deref() != Some(registry))
}
