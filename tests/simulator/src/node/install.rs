//! Installs Talos on a machine that has its first configuration. Until the machine boots from its disk, the configuration exists only in
//! memory.

use std::sync::Arc;

use super::boot::POLL;
use super::controllers::log;
use super::state::node_identity;
use super::{Node, Sequence, Stage};
use crate::config::Install;
use crate::spec::ms;

/// The error of Talos's controller after a failed installer.
const FAILED_INSTALLER: &str = r#"failed to run installer: task "upgrade" failed: exit code 7"#;

/// What follows an installation.
enum Next {
    Reboot,
    Boot,
    /// The machine stops its API, and reboots after a pause.
    Fail,
}

impl Node {
    /// Installs Talos, and then starts the machine with its configuration. `persist` is false in mode TRY.
    pub(super) async fn install(self: &Arc<Self>, persist: bool) {
        self.change(|state| {
            state.leaving_maintenance = false;
            state.sequence = Some(Sequence::Install);
            let install = state.config.as_ref().and_then(|it| it.install.as_ref());
            // The document is processed while the machine boots.
            if matches!(install, Some(Install::Path(_) | Install::Selector(_))) {
                state.stage = Stage::Installing;
                state.unmet.clear();
            } else {
                state.begin_boot();
            }
        });
        let serve = async {
            self.serve_api().await;
            std::future::pending::<Next>().await
        };
        let next = tokio::select! {
            next = serve => next,
            next = self.write_disk(persist) => next,
        };
        let timings = &self.shared.timings;
        if matches!(next, Next::Boot) {
            return self.start_services().await;
        }
        self.stop(Stage::Rebooting).await;
        let pause = match next {
            Next::Fail => timings.failure,
            Next::Reboot | Next::Boot => timings.kexec,
        };
        tokio::time::sleep(ms(pause)).await;
        self.restart().await;
    }

    async fn write_disk(&self, persist: bool) -> Next {
        let mut logged = None;
        let (disk, next) = loop {
            let install = self.read(|state| state.config.as_ref()?.install.clone());
            let disk = install
                .as_ref()
                .and_then(|install| self.read(|state| install.disk(&state.disks)));
            let has_schematic = self.release().schematic.is_some();
            match (disk, install) {
                // "failed to determine installer image": the machine stays at stage `booting`.
                (
                    _,
                    Some(Install::Expression {
                        has_image: false, ..
                    }),
                ) if !has_schematic => {
                    tokio::time::sleep(POLL).await;
                }
                // Talos repeats the pull, and logs each error once (read in `containers/image`).
                (Some(_), Some(_))
                    if let Some(error) = self.read(|state| state.install_error.clone()) =>
                {
                    if logged.as_ref() != Some(&error) {
                        let line = format!("[talos] retrying error: {error}\n");
                        self.change(|state| state.logs.write("kernel", line.as_bytes()));
                        logged = Some(error);
                    }
                    tokio::time::sleep(POLL).await;
                }
                (Some(disk), Some(Install::Expression { reboots: false, .. })) => {
                    break (disk, Next::Boot);
                }
                (Some(disk), _) => break (disk, Next::Reboot),
                (None, Some(Install::Path(_) | Install::Selector(_))) => return Next::Fail,
                (None, _) => tokio::time::sleep(POLL).await,
            }
        };
        tokio::time::sleep(ms(self.shared.timings.install)).await;
        self.change(|state| {
            for found in &mut state.disks {
                found.system = found.name == disk;
            }
            state.identity = node_identity();
            state.save(state.config.clone().filter(|_| persist));
        });
        if self.change(|state| std::mem::take(&mut state.breaks_first_install)) {
            return self.after_failed_installer();
        }
        next
    }

    /// Talos has saved its configuration on a disk without a loader. With an `UnattendedInstallConfig`, it takes that for an installation
    /// before v1.14.8.
    fn after_failed_installer(&self) -> Next {
        self.change(|state| {
            state.slots.lose_loader();
            if state.stage == Stage::Installing {
                return Next::Fail;
            }
            if state.slots.running.is_from(14, 8) {
                state.final_install_error = Some(FAILED_INSTALLER);
                return Next::Boot;
            }
            let controller = "runtime.UnattendedInstallController";
            let line = log::failed(state.clock(), controller, FAILED_INSTALLER);
            state.logs.write(log::ID, line.as_bytes());
            Next::Boot
        })
    }
}
