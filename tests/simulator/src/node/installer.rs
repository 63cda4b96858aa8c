//! The installer of an upgrade (read in Talos's `cmd/installer/` and `pkg/machinery/compatibility/`).

use std::sync::Arc;

use futures::channel::mpsc::{UnboundedReceiver, unbounded};

use super::Node;
use super::images::Image;
use super::slots::Release;
use crate::proto::machine::lifecycle_progress::Response as Progress;
use crate::spec::ms;

/// Exit code for a running configuration that the new release rejects.
const INVALID: i32 = 2;
/// Exit code of a refused step, from Talos 1.14. Earlier installers have the code 1 for every failure.
const REFUSED: i32 = 4;
/// The same for a failed installation.
const FAILED: i32 = 7;

impl Node {
    /// Starts the installer in the background, and returns its progress. It continues if nobody reads that, and releases the lock of the caller at its end.
    pub fn start_installer(self: &Arc<Self>, image: Image) -> UnboundedReceiver<Progress> {
        let (sender, receiver) = unbounded();
        let node = Arc::clone(self);
        self.spawn(async move {
            let send = |progress| drop(sender.unbounded_send(progress));
            let print = |line: &str| send(Progress::Message(format!("{line}\n")));
            let code = node.run_installer(&image, print).await;
            node.change(|state| state.installing = false);
            send(Progress::ExitCode(code));
        });
        receiver
    }

    /// Whether the configuration lets GRUB use the command line of the image (read in `cmd/installer/cmd/installer/install.go`).
    /// From 1.14 on, an installer also does that without `machine.install`.
    fn wants_image_arguments(&self, new: &Release) -> bool {
        let text = self.read(super::State::config_text).unwrap_or_default();
        let lacks_section = !text.lines().any(|line| line.trim() == "install:");
        text.contains("grubUseUKICmdline: true")
            || text.contains("kind: UnattendedInstallConfig")
            || (new.minor() >= 14 && lacks_section)
    }

    /// Runs the installer, and returns its exit code.
    pub(super) async fn run_installer(&self, image: &Image, print: impl Fn(&str)) -> i32 {
        let (host, new) = (self.release(), &image.release);
        let failure = |code| if new.minor() < 14 { 1 } else { code };
        let text = self.read(super::State::config_text);
        let loaded =
            text.map(|text| crate::config::load(text.as_bytes(), new.minor(), false, true));
        if let Some(Err(why)) = loaded.filter(|_| new.minor() < host.minor()) {
            print(&format!("error loading machine configuration: {why}"));
            return failure(REFUSED);
        }
        // A relative path stands here for all that a new release rejects.
        let text = self.read(super::State::config_text).unwrap_or_default();
        if new.minor() >= 15 && text.contains("mountPath: etc/") {
            print("machine configuration is invalid: extension mount path is invalid");
            return INVALID;
        }
        print("running pre-flight checks");
        print(&format!("host Talos version: {}", host.version));
        if let Some(reason) = refusal(&host, new) {
            print(&format!("pre-flight checks failed: {reason}"));
            return failure(REFUSED);
        }
        print("all pre-flight checks successful");
        tokio::time::sleep(ms(self.shared.timings.install)).await;
        if self.change(|state| std::mem::take(&mut state.fails_next_install)) {
            print("failed to install bootloader: input/output error");
            return failure(FAILED);
        }
        let mut new = new.clone();
        if self.machine.spec.image.has_sd_boot() || self.wants_image_arguments(&new) {
            let own = &self.machine.spec.image;
            let text = match &new.built {
                Some((built, _)) => built.text.as_str(),
                None if new.schematic == own.schematic => &own.definition,
                None => "",
            };
            new.kernel_arguments = crate::factory::kernel_arguments(text);
        }
        self.change(|state| {
            state.slots.install(new.clone());
            state.installs.push(image.reference.clone());
        });
        print(&format!("installation of {} complete", new.version));
        0
    }
}

/// An installer accepts the two minor versions before its own, and the one after it. That of 1.9 accepts only one before.
fn refusal(host: &Release, new: &Release) -> Option<String> {
    let steps = if new.minor() == 9 { 1 } else { 2 };
    let why = if host.minor().saturating_add(steps) < new.minor() {
        "too old to upgrade"
    } else if host.minor() > new.minor().saturating_add(1) {
        "too new to downgrade"
    } else {
        return None;
    };
    let [host, new] = [host, new].map(|release| release.version.trim_start_matches('v'));
    Some(format!("host version {host} is {why} to Talos {new}"))
}
