//! Finds values that Talos accepts, but that Ichor knows to do harm [check-the-render].
//!
//! Admission refuses a write that adds such a value. The controller sends it to no machine that
//! does not have it yet, which also covers patches in Secrets. If Ichor is wrong, the annotation
//! `allow-unknown` of a patch exempts a setting.

use super::breaking;
use super::ignored;
use super::patch_text::allowed_by;
use crate::HasConditions as _;
use crate::common::version::Feature;
use ichor_crds::conditions::{READY, machine as reason};
use ichor_crds::text::quoted;
use ichor_crds::{ALLOW_UNKNOWN, TalosClusterSpec, TalosConfigPatch, TalosMachine};
use ichor_machineconfig::{Allowed, Config, firewall, static_pod_files};

const FILES: &str = "machine.files";
/// The settings that can close the port of the Talos API. Either name allows that.
const FIREWALL: [&str; 2] = [
    "NetworkDefaultActionConfig.ingress",
    "NetworkRuleConfig.ingress",
];

/// The reasons of a machine that keeps its running configuration until a person acts.
const EDIT_NOT_TAKEN: [&str; 6] = [
    reason::AWAITING_ACCEPTANCE,
    reason::CHANGE_UNDONE,
    reason::DRY_RUN_FAILED,
    reason::INSTALL_TIME_ONLY_CHANGE,
    reason::NETWORK_TRY_FAILED,
    reason::REBOOT_REQUIRED,
];

/// A harmful value. There is no `Debug`, because the value may be secret.
pub(crate) struct Harm {
    /// The setting, the harm and the remedy.
    pub(crate) text: String,
    /// The harm and the value that causes it. The place is left out, so that a value is not new
    /// after a change of the contract has moved it to another document.
    pub(crate) identity: (&'static str, String),
}

/// What a `${…}` in a value means.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Variables {
    /// A tool such as Flux may still replace it with a usable value.
    Pending,
    /// The machine gets the text as it is.
    Literal,
}

/// The check of one machine's configurations.
pub(crate) struct Check {
    allowed: Allowed,
    variables: Variables,
    /// The versions of Talos that the machine runs, and is declared to run.
    versions: Vec<String>,
    fails_with_static_pod_file: bool,
}

impl Check {
    /// Creates the check for a machine with these patches. `running` is the Talos version of a
    /// machine that is already installed. The cluster's version counts too, because the machine
    /// gets it with its installation or its next upgrade.
    pub(crate) fn new<'a>(
        cluster: &TalosClusterSpec,
        running: Option<&str>,
        patches: impl IntoIterator<Item = &'a TalosConfigPatch>,
        variables: Variables,
    ) -> Self {
        let versions: Vec<String> = running
            .into_iter()
            .chain([cluster.talos_version.as_str()])
            .map(str::to_owned)
            .collect();
        let fails_with_static_pod_file = versions.iter().any(|version| {
            Feature::EarlyFiles.is_in(version) && Feature::StaticPodFiles.is_missing_in(version)
        });
        Self {
            allowed: allowed_by(patches),
            variables,
            versions,
            fails_with_static_pod_file,
        }
    }

    /// Returns the harmful values of a configuration.
    pub(crate) fn harms(&self, config: &Config) -> Vec<Harm> {
        let mut harms = self.unusable_values(config);
        harms.extend(
            breaking::rejections(&self.versions, config)
                .into_iter()
                .map(|text| Harm {
                    identity: ("rejected", text.clone()),
                    text,
                }),
        );
        if self.fails_with_static_pod_file && !self.allowed.has(FILES) {
            harms.extend(static_pod_files(config).map(|path| {
                let problem = format!(
                    "creates {}, with which Talos 1.10 to 1.13 do not boot; declare a static Pod in machine.pods",
                    quoted(path, 128)
                );
                Harm::new(FILES, &problem, ("no boot", path))
            }));
        }
        harms
    }

    /// Returns the harmful values of a first configuration. These include a firewall that closes
    /// the Talos API. On a running machine, try mode undoes that mistake [try-network-changes], but
    /// a new machine would stay out of reach.
    pub(crate) fn harms_of_first(&self, config: &Config) -> Vec<Harm> {
        let mut harms = self.harms(config);
        let is_allowed = FIREWALL.iter().any(|setting| self.allowed.has(setting));
        if !is_allowed && firewall::admits_nobody(config) {
            let problem = "and the other firewall rules close port 50000, so nobody could reach the new machine; add a NetworkRuleConfig that opens this TCP port for Ichor and the other machines";
            harms.push(Harm::new(FIREWALL[0], problem, ("no API", "")));
        }
        harms
    }

    fn unusable_values(&self, config: &Config) -> Vec<Harm> {
        let mut harms = Vec::new();
        for setting in ignored::unusable_settings(config, &self.allowed) {
            let mut values = setting.values;
            let mut has_usable_value = setting.has_usable_value;
            if self.variables == Variables::Pending {
                has_usable_value |= values.iter().any(|value| ignored::has_variable(value));
                values.retain(|value| !ignored::has_variable(value));
            }
            let harm = match setting.danger {
                ignored::Danger::EachValue(harm) => harm,
                ignored::Danger::WholeList(harm) if !has_usable_value => harm,
                ignored::Danger::WholeList(_) | ignored::Danger::Harmless => continue,
            };
            let problem = format!("{harm}; each value must be {}", setting.wanted);
            harms.extend(
                values
                    .into_iter()
                    .map(|value| Harm::new(&setting.name, &problem, (harm, value))),
            );
        }
        harms
    }
}

/// Whether a machine has not taken the last edit of its objects. It may then still run a harmful value
/// that this edit has corrected, so that a write which adds the value is a revert. Only the
/// controller can tell, because it reads the machine's configuration.
pub(crate) fn may_await_revert(machine: &TalosMachine) -> bool {
    machine
        .condition(READY)
        .is_some_and(|ready| EDIT_NOT_TAKEN.contains(&ready.reason.as_str()))
}

impl Harm {
    fn new(setting: &str, problem: &str, (harm, value): (&'static str, &str)) -> Self {
        Self {
            text: format!(
                "{setting} {problem}. To use it anyway, apply the TalosConfigPatch as a file, with {setting} in its annotation {ALLOW_UNKNOWN}"
            ),
            identity: (harm, value.to_owned()),
        }
    }
}
