//! The rules that withhold a first configuration with which a machine would not install, or would lose its network.

use super::Settings;
use super::facts::Facts;
use super::hold::Hold;
use crate::configuration::install_image;
use crate::installation;
use ichor_crds::conditions::machine::RENDER_FAILED;
use ichor_machineconfig::Config;

/// An image in the specs or in a patch is used as it is [install-what-was-booted].
pub(super) fn installer(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let (seen, cluster) = (facts.waiting()?, facts.cluster.as_ref().ok()?);
    let why = installation::installer(&seen.hardware, &seen.talos_version, &cluster.spec).err()?;
    let config = Config::parse(facts.rendered()?.text()).ok()?;
    let text = format!(
        "Ichor cannot choose an installer image for the machine: {why}. Set spec.install.image of the TalosMachine or spec.installImage of its \
         TalosCluster"
    );
    let hold = Hold::time(RENDER_FAILED, text, settings.recheck);
    install_image(&config).is_none().then_some(hold)
}

/// A selector by the permanent MAC address does not fall back to the current one.
pub(super) fn link(facts: &Facts, settings: &Settings) -> Option<Hold> {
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
