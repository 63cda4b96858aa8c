//! Lasting states of simulated machines that a recording needs, and the conditions in which Ichor remembers them.

use super::site::Site;
use super::stored::Cluster;
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::{
    CHANGE_FAILED, CONTROLLER_WARNING, DISK_PRESSURE, INSTALLER_FAILED, POWERED_OFF,
};
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::NodeHandle;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The conditions that must outlast an upgrade of Ichor for as long as their cause does.
const LASTING: [&str; 4] = [
    CONTROLLER_WARNING,
    DISK_PRESSURE,
    INSTALLER_FAILED,
    POWERED_OFF,
];

/// A state of a machine that its configuration does not show.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Trouble {
    /// Its Node has `DiskPressure`.
    DiskPressure,
    /// None of its name servers responds.
    NoNameServer,
    /// Its first installer has exited, and it runs from its boot medium.
    FailedInstaller,
    /// An operation has powered it off.
    Off,
}

impl Trouble {
    /// Prepares a machine before a release sees it.
    pub fn begin(self, node: &NodeHandle) {
        match self {
            Self::DiskPressure => node.set_disk_pressure(true),
            Self::NoNameServer => node.set_servers(false, true),
            Self::FailedInstaller => node.break_first_install(),
            // A step of the scenario does this.
            Self::Off => {}
        }
    }

    /// Whether the machine can be rebooted, to find out which configuration it has staged.
    pub fn allows_boot(self) -> bool {
        match self {
            Self::DiskPressure | Self::NoNameServer => true,
            Self::FailedInstaller | Self::Off => false,
        }
    }

    /// Puts a machine of a recording back into this state.
    pub async fn restore(self, site: &Site, short: &str) -> Result<()> {
        let node = site.node(short)?;
        match self {
            Self::DiskPressure => {
                node.set_disk_pressure(true);
                return wait_for_pressure(site, short).await;
            }
            Self::NoNameServer => node.set_servers(false, true),
            // The machine's log no longer has the error, so only the status remembers it.
            Self::FailedInstaller => {}
            Self::Off => node.power_off(),
        }
        Ok(())
    }
}

impl Cluster {
    /// Checks that the current controller keeps the conditions whose cause has not ended.
    pub(super) async fn check_lasting_conditions(&self) -> Result<()> {
        let mut objects: Vec<_> = self.objects.iter().collect();
        objects.retain(|stored| !lasting_conditions(stored).is_empty());
        if !objects.is_empty() {
            self.wait_for_visits("lasting").await?;
        }
        for stored in objects {
            // A warning about a controller of Talos is gone while that controller tries again.
            eventually("the lasting conditions", async || {
                let current = self.current(stored).await?;
                ensure_eq!(lasting_conditions(&current), lasting_conditions(stored));
                Ok(Some(()))
            })
            .await?;
        }
        Ok(())
    }

    /// Checks that the operations end without the machines that are off, and then lets these catch up.
    pub(super) async fn power_on_skipped(&self) -> Result<()> {
        for (short, machine) in &self.header.machines {
            if machine.trouble != Some(Trouble::Off) {
                continue;
            }
            for operation in self.of_kind("TalosOperation") {
                let is_done = async || self.end(operation).await.map(Some);
                eventually("the operation to skip the machine", is_done).await?;
            }
            self.site.node(short)?.power_on();
            self.label("on").await?;
        }
        Ok(())
    }

    /// Checks that a machine passes its change although its name servers are as silent as they were before.
    pub(super) async fn check_old_silence_is_excused(&self, node: &NodeHandle) -> Result<()> {
        let stored = self.machine_of(node)?;
        eventually("the change to pass", async || {
            let current = self.current(stored).await?;
            let is_proven = current["status"]["unprovenChange"].is_null();
            let has_verdict = condition(&current, CHANGE_FAILED).is_some();
            ensure!(is_proven && !has_verdict, "{}", current["status"]);
            Ok(Some(()))
        })
        .await
    }
}

/// Waits until the kubelet has reported the pressure, because the controller reads Nodes rarely.
async fn wait_for_pressure(site: &Site, short: &str) -> Result<()> {
    eventually("DiskPressure", async || {
        let status = site.registered(short).await?.status.context("no status")?;
        let mut conditions = status.conditions.into_iter().flatten();
        ensure!(conditions.any(|one| one.type_ == DISK_PRESSURE && one.status == "True"));
        Ok(Some(()))
    })
    .await
}

/// Returns the condition of an object that has this type.
pub fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    let conditions = object["status"]["conditions"].as_array()?;
    conditions.iter().find(|one| one["type"] == kind)
}

/// Returns the types of the lasting conditions that an object has.
fn lasting_conditions(object: &Value) -> Vec<&'static str> {
    LASTING
        .into_iter()
        .filter(|kind| condition(object, kind).is_some())
        .collect()
}
