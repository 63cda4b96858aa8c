//! Installs Talos on a machine that has its first configuration. Until the machine boots from its disk, the configuration exists only in
//! memory.

use std::sync::Arc;
use std::time::Duration;

use super::boot::POLL;
use super::state::node_identity;
use super::{Node, Sequence, Stage};
use crate::config::Install;
use crate::spec::ms;

/// Time between two pulls of the installer.
const PULL_RETRY: Duration = Duration::from_millis(500);

/// What follows an installation.
enum Next {
    Reboot,
    Boot,
    /// The machine reboots, and has no configuration afterwards.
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
        if matches!(next, Next::Fail) {
            tokio::time::sleep(ms(timings.failure)).await;
        }
        self.restart().await;
    }

    async fn write_disk(&self, persist: bool) -> Next {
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
                // Talos repeats the installer, and reports its error meanwhile.
                (Some(_), Some(Install::Expression { .. }))
                    if self.read(|state| state.install_error.is_some()) =>
                {
                    tokio::time::sleep(POLL).await;
                }
                // At stage `installing`, it repeats the pull, and only logs the error (read in `containers/image`).
                (Some(_), Some(Install::Path(_) | Install::Selector(_)))
                    if let Some(error) = self.read(|state| state.install_error.clone()) =>
                {
                    let line = format!("retrying error: {error}\n");
                    self.change(|state| state.logs.write("machined", line.as_bytes()));
                    tokio::time::sleep(PULL_RETRY).await;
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
        next
    }
}
