//! Reads the configuration that a machine runs, and changes it.

use super::failure::{ReadError, quoted_answer};
use super::machines::Machine;
use ichor_core::common::text::Redactor;
use ichor_core::config::configuration::{Rendered, hash};
use ichor_core::machines::DryRun;
use ichor_core::talos::calls::Answer;
use ichor_machineconfig::Config;
use ichor_talos::{ApplyMode, ApplyReport, Kind, TalosError};
use std::cell::LazyCell;
use std::time::Duration;

/// Maximum number of warnings that are shown for one configuration.
const WARNINGS_MAX: usize = 8;
/// Shown instead of a message from Talos when Ichor does not know which secrets to remove from it.
const WITHHELD: &str = "its text is not shown, because it may contain secrets";

/// The result of sending a configuration.
#[derive(Debug)]
pub struct Applied {
    /// Whether Talos accepted the configuration.
    pub answer: Answer,
    /// The warnings of Talos, without secrets.
    pub warnings: Vec<String>,
}

impl Applied {
    /// Converts Talos's response to the configuration `sent`. `what` names the call in the log.
    pub(super) fn new(
        result: Result<ApplyReport, TalosError>,
        sent: &Rendered,
        what: &str,
    ) -> Self {
        let remove_secrets = secret_remover(sent);
        let warnings = result.iter().flat_map(|report| &report.warnings);
        Self {
            warnings: warnings
                .take(WARNINGS_MAX)
                .map(|warning| remove_secrets(warning))
                .collect(),
            answer: quoted_answer(result, what, remove_secrets),
        }
    }
}

/// Returns a function that removes the secrets of the configuration `sent` from a text. The secrets
/// are collected on the first call, so a response without a message costs nothing.
fn secret_remover(sent: &Rendered) -> impl Fn(&str) -> String {
    let redactor = LazyCell::new(|| Redactor::of(sent.text()));
    move |text| match &*redactor {
        Some(redactor) => sent.concealed().message(&redactor.sanitize(text)),
        None => WITHHELD.to_owned(),
    }
}

impl Machine {
    /// Reads the configuration that the machine runs, and returns its hash and its content. Returns
    /// `None` if the machine has no configuration that Ichor can parse.
    pub(crate) async fn current_configuration(
        &self,
    ) -> Result<Option<(String, Config)>, ReadError> {
        let text = self.connection.configuration().await?;
        Ok(text.and_then(|text| Some((hash(&text), Config::parse(&text).ok()?))))
    }

    /// Reads the addresses that the machine has now, including virtual ones.
    pub async fn addresses(&self) -> Result<Vec<std::net::IpAddr>, ReadError> {
        let addresses = self.connection.addresses().await?;
        Ok([addresses.own, addresses.floating].concat())
    }

    /// Reads the hash of the configuration for the machine's next boot. Returns `None` if Talos
    /// does not return that configuration.
    pub(crate) async fn next_configuration(&self) -> Result<Option<String>, ReadError> {
        let text = self.connection.next_configuration().await?;
        Ok(text.as_deref().map(hash))
    }

    /// Asks Talos whether it would accept a configuration, and whether that needs a reboot. The
    /// machine is not changed.
    pub async fn dry_run(&self, rendered: &Rendered) -> Result<DryRun, ReadError> {
        let text = rendered.text().as_bytes();
        let checked = self.connection.apply_configuration(text, ApplyMode::DryRun);
        match checked.await {
            Ok(report) if report.reboots => Ok(DryRun::NeedsReboot),
            Ok(_) => Ok(DryRun::AppliesLive),
            Err(error) if error.kind() == Kind::LeaseLost => Err(error.into()),
            Err(error) => {
                let why = error.describe(secret_remover(rendered));
                Ok(
                    if matches!(error.kind(), Kind::Connect | Kind::Closed | Kind::Deadline) {
                        DryRun::Unanswered(why)
                    } else {
                        DryRun::Failed(why)
                    },
                )
            }
        }
    }

    /// Sends a configuration on the connection on which the machine was read [same-connection].
    ///
    /// The configuration takes effect at once, or at the next boot if it is `staged`. The machine
    /// never reboots because of this call [reboot-under-lock].
    pub async fn apply(&self, rendered: &Rendered, staged: bool) -> Applied {
        let mode = if staged {
            ApplyMode::Staged
        } else {
            ApplyMode::NoReboot
        };
        let text = rendered.text().as_bytes();
        let sent = self.connection.apply_configuration(text, mode);
        Applied::new(sent.await, rendered, "the changed configuration")
    }

    /// Sends a configuration in try mode: Talos reverts it after `timeout` unless it is confirmed
    /// [try-network-changes].
    pub(crate) async fn try_out(&self, rendered: &Rendered, timeout: Duration) -> Applied {
        let text = rendered.text().as_bytes();
        let sent = self.connection.try_configuration(text, timeout);
        Applied::new(sent.await, rendered, "the configuration to try")
    }

    /// Makes a configuration from try mode permanent, if the machine still runs the configuration
    /// with the hash `tried`.
    ///
    /// The text is read back from the machine instead of rendered again, because the objects may
    /// have changed since the try.
    pub async fn confirm(&self, tried: &str) -> Answer {
        let text = self.connection.configuration().await.ok().flatten();
        let Some(text) = text.filter(|text| hash(text) == tried) else {
            return Answer::Unknown;
        };
        let sent = self
            .connection
            .apply_configuration(text.as_bytes(), ApplyMode::NoReboot);
        // Ignore the warnings. Talos has already returned them when it accepted this text in try
        // mode.
        let what = "the confirmation of the tried configuration";
        quoted_answer(sent.await, what, |_| WITHHELD.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_core::config::configuration::Objects;
    use ichor_crds::{TalosCluster, TalosConfigPatch, TalosMachine};
    use ichor_machineconfig::Secrets;
    use serde_json::{from_value, json};

    /// Host names of time servers are public, unless they come from a Secret [never-show-secrets].
    #[test]
    fn warnings_of_talos_hide_the_values_of_a_secret() -> anyhow::Result<()> {
        let cluster = json!({
            "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.13.0", "versionContract": "v1.13",
            "kubernetesVersion": "v1.36.1", "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle",
        });
        let machine = json!({"role": "worker", "approval": "Approved", "identity": {"uuid": "a"}, "install": {"disk": "/dev/sda"}});
        for (secret, want) in [
            (json!(null), "ntp.example.com"),
            (json!({"name": "s", "key": "patch"}), "(hidden)"),
        ] {
            let text = "machine: {time: {servers: [ntp.example.com]}}";
            let patch = json!({"clusterRef": {"name": "prod"}, "patch": text, "secretRef": secret});
            let objects = Objects {
                machine: TalosMachine::new("a", from_value(machine.clone())?),
                cluster: TalosCluster::new("prod", from_value(cluster.clone())?),
                patches: vec![TalosConfigPatch::new("p", from_value(patch)?)],
                storages: Vec::new(),
            };
            let sent = objects.render_first(&Secrets::placeholders("unknown"))?;
            let report = ApplyReport {
                warnings: vec!["server ntp.example.com is slow".to_owned()],
                ..ApplyReport::default()
            };
            let applied = Applied::new(Ok(report), &sent, "a test");
            assert_eq!(applied.warnings, [format!("server {want} is slow")]);
        }
        Ok(())
    }
}
