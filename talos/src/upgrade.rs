//! Calls that pull images and install another version of Talos.
//!
//! Like all actions, these calls affect the machine on this connection, and this crate never
//! repeats them [same-connection].

use crate::connection::Connection;
use crate::error::{Class, Kind, TalosError};
use crate::meter::MESSAGE_LIMIT;
use crate::proto::machine::image_service_client::ImageServiceClient;
use crate::proto::machine::lifecycle_progress::Response as Progress;
use crate::proto::machine::lifecycle_service_client::LifecycleServiceClient;
use crate::proto::machine::upgrade_request::RebootMode;
use crate::proto::machine::{self, ContainerDriver, ContainerdNamespace};
use std::time::Duration;
use tonic::{Status, Streaming};

/// Time limit of a pull or an installation. Talos up to 1.13 retries a failed pull for 20 minutes
/// before it reports the cause, so the limit must be longer than that.
const TIMEOUT: Duration = Duration::from_mins(30);
/// Time to wait for the end of the stream after the installer's exit code. Talos holds its upgrade
/// lock until the stream ends.
const STREAM_END_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a stream of progress messages, in bytes. A pull reports about 1 KiB per second
/// for each layer.
const PROGRESS_LIMIT: usize = 32 << 20;
/// Maximum number of bytes that are kept from the end of an installer's output.
const OUTPUT_LIMIT: usize = 1024;
/// Maximum size of the name of a pulled image, in bytes.
const NAME_LIMIT: usize = 512;

/// The value of `SELinuxState` with which Talos refuses an installer in the containerd of the CRI.
const SELINUX_ENFORCING: i32 = 2;

/// The calls with which a machine is upgraded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeApi {
    /// [`Connection::upgrade`]: Talos drains, installs and reboots.
    Machine,
    /// [`Connection::install`], from Talos 1.13: Talos only installs.
    Lifecycle,
}

/// The result of an installer that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed {
    /// The installer's exit code. If it is 0, the next boot uses the new version.
    pub exit_code: i32,
    /// The last lines of the installer's output, at most 1 KiB. Remove secrets and control
    /// characters before showing them, because the installer quotes a configuration that it
    /// rejects.
    pub output: String,
}

impl Connection {
    /// Pulls an installer image, and returns the image name to install. With
    /// [`UpgradeApi::Lifecycle`], that name has a digest instead of the tag. It is safe to pull
    /// twice. The error is [`Class::Gone`] if the image does not exist.
    ///
    /// With [`UpgradeApi::Machine`], the pull only proves that the machine can get the image.
    /// [`Self::upgrade`] pulls the image again, into a store that this call cannot reach.
    pub async fn pull_image(&self, api: UpgradeApi, image: &str) -> Result<String, TalosError> {
        match api {
            UpgradeApi::Lifecycle => self.pull_for_install(image).await,
            UpgradeApi::Machine => {
                self.pull_into(ContainerdNamespace::NsSystem, image).await?;
                Ok(image.to_owned())
            }
        }
    }

    /// Pulls the image of a Pod. For the image of the kubelet, which is in another store, use
    /// [`Self::pull_image`] with [`UpgradeApi::Machine`].
    pub async fn pull_pod_image(&self, image: &str) -> Result<(), TalosError> {
        self.pull_into(ContainerdNamespace::NsCri, image).await
    }

    async fn pull_into(
        &self,
        namespace: ContainerdNamespace,
        image: &str,
    ) -> Result<(), TalosError> {
        let request = machine::ImagePullRequest {
            namespace: namespace.into(),
            reference: image.to_owned(),
        };
        let mut machine = self.machine();
        let pull = async { machine.image_pull(request).await };
        self.call("ImagePull", TIMEOUT, pull).await.map(drop)
    }

    /// Chooses where installer images are kept. The store of the CRI is on the disk, and `talosctl` uses
    /// it too. The other one takes memory, so it is used only where Talos requires that (`lifecycle.go`).
    async fn installer_store(&self) -> Result<machine::ContainerdInstance, TalosError> {
        let driver = if self.security_state().await?.se_linux_state == SELINUX_ENFORCING {
            ContainerDriver::Containerd
        } else {
            ContainerDriver::Cri
        };
        Ok(machine::ContainerdInstance {
            driver: driver.into(),
            namespace: ContainerdNamespace::NsSystem.into(),
        })
    }

    async fn pull_for_install(&self, image: &str) -> Result<String, TalosError> {
        let request = machine::ImageServicePullRequest {
            containerd: Some(self.installer_store().await?),
            image_ref: image.to_owned(),
        };
        let mut images = ImageServiceClient::with_origin(self.wire(), self.origin())
            .max_decoding_message_size(MESSAGE_LIMIT);
        let pull = async {
            let mut stream = images.pull(request).await?.into_inner();
            let mut name = String::new();
            let mut bytes_read = 0;
            while let Some(message) = self.next_progress(&mut stream, &mut bytes_read).await? {
                if !message.name.is_empty() {
                    name = message.name;
                }
            }
            Ok(name)
        };
        let name = self.call("Pull", TIMEOUT, pull).await?;
        if name.len() > NAME_LIMIT || !name.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(self.invalid_answer("Pull"));
        }
        Ok(if name.is_empty() {
            image.to_owned()
        } else {
            name
        })
    }

    /// Installs an image from [`Self::pull_image`] for the next boot. Talos does not check etcd,
    /// drain the Node or reboot. If the installer fails, the result is `Ok` with its exit code.
    ///
    /// The installer keeps running if this call is interrupted. After
    /// [`Outcome::Unknown`](crate::Outcome), do not repeat the call during the same boot: a second
    /// installation would overwrite the running version, which Talos needs as its fallback.
    pub async fn install(&self, image: &str) -> Result<Installed, TalosError> {
        let store = self.installer_store().await;
        let request = machine::LifecycleUpgradeRequest {
            containerd: Some(store.map_err(TalosError::before_call)?),
            source: Some(machine::InstallArtifactsSource {
                image_name: image.to_owned(),
            }),
        };
        let mut lifecycle = LifecycleServiceClient::with_origin(self.wire(), self.origin())
            .max_decoding_message_size(MESSAGE_LIMIT);
        let mut has_started = false;
        let install = async {
            let mut stream = lifecycle.upgrade(request).await?.into_inner();
            let mut output = String::new();
            let mut bytes_read = 0;
            while let Some(message) = self.next_progress(&mut stream, &mut bytes_read).await? {
                has_started = true;
                match message.progress.and_then(|progress| progress.response) {
                    Some(Progress::Message(line)) => append_bounded(&mut output, &line),
                    Some(Progress::ExitCode(exit_code)) => {
                        let _ended =
                            tokio::time::timeout(STREAM_END_TIMEOUT, stream.message()).await;
                        let output = output.trim_end().to_owned();
                        return Ok(Some(Installed { exit_code, output }));
                    }
                    None => {}
                }
            }
            Ok(None)
        };
        let result = self.call("LifecycleUpgrade", TIMEOUT, install).await;
        match result {
            Ok(Some(installed)) => Ok(installed),
            Ok(None) => {
                let address = self.address();
                let text = format!("{address} did not report the exit code of the installer");
                Err(
                    TalosError::new(address, Class::NotReady, Kind::Garbled, text)
                        .outcome_unknown(),
                )
            }
            Err(error) if has_started => Err(error.outcome_unknown()),
            Err(error) => Err(error),
        }
    }

    /// Asks Talos to pull an image, drain the Node, install the image and reboot. Unless `force` is
    /// set, a control plane refuses if etcd has only two members or an unhealthy member.
    ///
    /// A response only means that Talos has accepted the request. If the installer fails, the
    /// machine reboots into its old version [verify-the-effect].
    ///
    /// With `power_cycle`, the machine reboots through its firmware instead of with kexec.
    pub async fn upgrade(
        &self,
        image: &str,
        force: bool,
        power_cycle: bool,
    ) -> Result<(), TalosError> {
        let mode = if power_cycle {
            RebootMode::Powercycle
        } else {
            RebootMode::Default
        };
        let request = machine::UpgradeRequest {
            reboot_mode: mode.into(),
            image: image.to_owned(),
            force,
            ..machine::UpgradeRequest::default()
        };
        let mut machine = self.machine();
        let upgrade = async { machine.upgrade(request).await };
        self.call("Upgrade", TIMEOUT, upgrade).await.map(|_| ())
    }

    /// Reads the next message of a progress stream. `bytes_read` is the size of the stream so far.
    ///
    /// A progress stream lasts for minutes and its messages are not kept, so it must not occupy one
    /// of the slots for large responses. The meter is therefore reset before each message. After
    /// [`PROGRESS_LIMIT`] bytes it is no longer reset, so that the meter ends an endless stream.
    async fn next_progress<M>(
        &self,
        stream: &mut Streaming<M>,
        bytes_read: &mut usize,
    ) -> Result<Option<M>, Status> {
        if *bytes_read < PROGRESS_LIMIT {
            *bytes_read += self.meter().restart();
        }
        stream.message().await
    }
}

/// Appends a line to `output`, and removes the oldest lines until it fits [`OUTPUT_LIMIT`]. If the
/// new line alone is too long, only its end is kept.
fn append_bounded(output: &mut String, line: &str) {
    output.push_str(line.trim_end());
    output.push('\n');
    let excess = output.len().saturating_sub(OUTPUT_LIMIT);
    if excess == 0 {
        return;
    }
    let next_line = (excess..output.len()).find(|at| output.as_bytes()[at - 1] == b'\n');
    let start = next_line.unwrap_or_else(|| output.ceil_char_boundary(excess));
    output.drain(..start);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_of_the_output_are_kept() {
        let mut output = String::new();
        for number in 0..1000 {
            append_bounded(&mut output, &format!("line {number}\n"));
        }
        assert!(output.len() <= OUTPUT_LIMIT && output.starts_with("line "));
        assert!(output.ends_with("line 998\nline 999\n"));
        append_bounded(&mut output, &"ä".repeat(OUTPUT_LIMIT));
        assert_eq!(output, "ä".repeat(OUTPUT_LIMIT / 2 - 1) + "\n");
    }

    /// With a shorter limit, a wrong registry password would be reported as a timeout.
    #[test]
    fn a_pull_may_take_longer_than_the_retries_of_talos() {
        assert!(TIMEOUT > Duration::from_mins(20));
    }
}
