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
/// Replaces a text of Talos if the secrets in it are not known.
const WITHHELD: &str = "its text is not shown, because it may contain secrets";

/// The result of sending a configuration.
#[derive(Debug)]
pub struct Applied {
    /// Whether Talos accepted it.
    pub answer: Answer,
    /// The warnings of Talos, without secrets.
    pub warnings: Vec<String>,
}

impl Applied {
    /// Converts Talos's answer to the configuration `sent`. `what` names the call in the log.
    pub(super) fn new(
        result: Result<ApplyReport, TalosError>,
        sent: &Rendered,
        what: &str,
    ) -> Self {
        let quote = without_secrets(sent);
        let warnings = result.iter().flat_map(|report| &report.warnings);
        Self {
            warnings: warnings.take(WARNINGS_MAX).map(|it| quote(it)).collect(),
            answer: quoted_answer(result, what, quote),
        }
    }
}

/// Returns a function that removes the secrets of a configuration from a text. They are only collected if Talos says something.
fn without_secrets(sent: &Rendered) -> impl Fn(&str) -> String {
    let redactor = LazyCell::new(|| Redactor::of(sent.text()));
    move |text| match &*redactor {
        Some(redactor) => sent.concealed().message(&redactor.quote(text)),
        None => WITHHELD.to_owned(),
    }
}

impl Machine {
    /// Reads the configuration that the machine runs, with its hash; `None` if it has none that can be read.
    pub async fn current_configuration(&self) -> Result<Option<(String, Config)>, ReadError> {
        let text = self.connection.configuration().await?;
        Ok(text.and_then(|text| Some((hash(&text), Config::parse(&text).ok()?))))
    }

    /// Reads the addresses that the machine has now, including virtual ones.
    pub async fn addresses(&self) -> Result<Vec<std::net::IpAddr>, ReadError> {
        let addresses = self.connection.addresses().await?;
        Ok([addresses.own, addresses.floating].concat())
    }

    /// Reads the hash of the configuration with which the machine boots the next time; `None` if Talos does not return it.
    pub async fn next_configuration(&self) -> Result<Option<String>, ReadError> {
        let text = self.connection.next_configuration().await?;
        Ok(text.as_deref().map(hash))
    }

    /// Asks Talos about a configuration, without any effect.
    pub async fn dry_run(&self, rendered: &Rendered) -> Result<DryRun, ReadError> {
        let text = rendered.text().as_bytes();
        let checked = self.connection.apply_configuration(text, ApplyMode::DryRun);
        match checked.await {
            Ok(report) if report.reboots => Ok(DryRun::NeedsReboot),
            Ok(_) => Ok(DryRun::AppliesLive),
            Err(error) if error.kind() == Kind::LeaseLost => Err(error.into()),
            Err(error) => Ok(DryRun::Failed(error.describe(without_secrets(rendered)))),
        }
    }

    /// Sends a configuration on the connection on which the machine was read [same-connection]. It takes effect at once, or at the next boot if
    /// it is `staged`. In both cases, the machine does not reboot [reboot-under-lock].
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

    /// Sends a configuration that Talos reverts after `timeout` [try-network-changes].
    pub async fn try_out(&self, rendered: &Rendered, timeout: Duration) -> Applied {
        let text = rendered.text().as_bytes();
        let sent = self.connection.try_configuration(text, timeout);
        Applied::new(sent.await, rendered, "the configuration to try")
    }

    /// Makes the configuration with this hash permanent, if the machine still runs it. The objects may have changed since it was rendered.
    pub async fn confirm(&self, tried: &str) -> Answer {
        let text = self.connection.configuration().await.ok().flatten();
        let Some(text) = text.filter(|text| hash(text) == tried) else {
            return Answer::Unknown;
        };
        let (bytes, mode) = (text.as_bytes(), ApplyMode::NoReboot);
        let sent = self.connection.apply_configuration(bytes, mode);
        // Talos has accepted the same text as a try, with the same warnings.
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
