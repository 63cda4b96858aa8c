//! The rules that withhold a first configuration with which a machine would not install, or would
//! lose its network.

use crate::config::configuration::install_image;
use crate::machines::Settings;
use crate::machines::facts::Facts;
use crate::machines::hold::Hold;
use crate::{config::image, talos::installation};
use ichor_crds::conditions::machine::RENDER_FAILED;
use ichor_machineconfig::Config;

/// Holds a first configuration if Ichor cannot choose an installer image, or if the image does not
/// suit the machine [install-what-was-booted]. If a patch sets the image, Ichor need not choose
/// one.
pub(crate) fn installer_image_hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let seen = facts.waiting()?;
    let cluster = facts.cluster.as_ref().ok()?;
    let config = Config::parse(facts.rendered()?.text()).ok()?;
    let rendered = install_image(&config);
    let in_specs = facts
        .machine
        .spec
        .install
        .as_ref()
        .and_then(|install| install.image.as_deref())
        .or(cluster.spec.install_image.as_deref());
    let text = match facts.install_image(cluster) {
        Err(why) if rendered.is_none() || rendered == in_specs => format!(
            "Ichor cannot choose an installer image for the machine: {why}. Set spec.install.image or spec.install.schematic of the \
             TalosMachine, or spec.installImage of its TalosCluster"
        ),
        _ => image::check_first(rendered?, &seen.hardware).err()?,
    };
    Some(Hold::time(RENDER_FAILED, text, settings.recheck))
}

/// Holds a first configuration that selects a link by a permanent MAC address which the link lacks.
/// Talos does not fall back to the current MAC address, so it would not find the link.
pub(crate) fn link_mac_hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let spec = &facts.machine.spec;
    let link = installation::link_with_current_mac(spec, &facts.waiting()?.hardware)?;
    let text = format!(
        "link {} has no permanent MAC address, so Talos would not find it, and the machine could become unreachable. Set \
         spec.network.currentMAC of the TalosMachine to true",
        link.name
    );
    let hold = Hold::time(RENDER_FAILED, text, settings.recheck);
    (spec.network.as_ref()?.current_mac != Some(true)).then_some(hold)
}
