//! The field `status.inherited` of a TalosMachine. Only the migration sets it [migrate-on-read].

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Waits that began before Ichor was upgraded. They continue, because upgrading Ichor must not change a
/// machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Inherited {
    /// Whether a person must continue after a failure of the last change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<bool>,
    /// Reboots and wipes that the pending change needs until you edit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "InheritedEffects")]
    pub effects: Option<InheritedEffects>,
}

impl Inherited {
    /// Whether no wait is inherited.
    #[expect(
        clippy::trivially_copy_pass_by_ref,
        reason = "serde passes a reference"
    )]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// What the configuration in `status.configHash` was found to need before Ichor was upgraded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum InheritedEffects {
    /// Each setting has the effect that it has in the worst case.
    WorstCase,
    /// Removing the size limit of EPHEMERAL needs a wipe, and `machine.features` a reboot.
    WipeForEphemeral,
    /// `machine.features` needs a reboot.
    RebootForFeatures,
}
