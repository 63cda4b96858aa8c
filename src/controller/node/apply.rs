//! Reads the configuration that a machine runs, and changes it.

use super::failure::{ReadError, answer};
use super::machines::Machine;
use ichor_core::configuration::{Rendered, hash};
use ichor_core::machine::Answer;
use ichor_machineconfig::Config;
use ichor_talos::{ApplyMode, Kind};
use std::time::Duration;

impl Machine {
    /// Reads the configuration that the machine runs; `None` if it has none that can be read.
    pub async fn current_configuration(&self) -> Result<Option<Config>, ReadError> {
        let text = self.connection.configuration().await?;
        Ok(text.and_then(|text| Config::parse(&text).ok()))
    }

    /// Reads the hash of the configuration with which the machine boots the next time; `None` if Talos does not return it.
    pub async fn next_configuration(&self) -> Result<Option<String>, ReadError> {
        let text = self.connection.next_configuration().await?;
        Ok(text.as_deref().map(hash))
    }

    /// Asks Talos about a configuration, without any effect. Returns whether Talos would reboot the machine, or why it rejects the
    /// configuration.
    pub async fn dry_run(&self, rendered: &Rendered) -> Result<Result<bool, String>, ReadError> {
        let text = rendered.text().as_bytes();
        let checked = self.connection.apply_configuration(text, ApplyMode::DryRun);
        match checked.await {
            Ok(report) => Ok(Ok(report.reboots)),
            Err(error) if error.kind() == Kind::LeaseLost => Err(error.into()),
            Err(error) => Ok(Err(error.summary().to_owned())),
        }
    }

    /// Sends a configuration on the connection on which the machine was read [same-connection]. It takes effect at once, or at the next boot if
    /// it is `staged`. In both cases, the machine does not reboot [reboot-under-lock].
    pub async fn apply(&self, rendered: &Rendered, staged: bool) -> Answer {
        let mode = if staged {
            ApplyMode::Staged
        } else {
            ApplyMode::NoReboot
        };
        let text = rendered.text().as_bytes();
        let sent = self.connection.apply_configuration(text, mode);
        answer(sent.await, "the changed configuration")
    }

    /// Sends a configuration that Talos reverts after `timeout` [try-network-changes].
    pub async fn try_out(&self, rendered: &Rendered, timeout: Duration) -> Answer {
        let text = rendered.text().as_bytes();
        let sent = self.connection.try_configuration(text, timeout);
        answer(sent.await, "the configuration to try")
    }

    /// Makes the configuration with this hash permanent, if the machine still runs it. The objects may have changed since it was rendered.
    pub async fn confirm(&self, tried: &str) -> Answer {
        let text = self.connection.configuration().await.ok().flatten();
        let Some(text) = text.filter(|text| hash(text) == tried) else {
            return Answer::Unknown;
        };
        let (text, mode) = (text.as_bytes(), ApplyMode::NoReboot);
        let sent = self.connection.apply_configuration(text, mode);
        answer(sent.await, "the confirmation of the tried configuration")
    }
}
