//! Finds the kernel arguments that machines which boot with GRUB would lose after a migration. It
//! compares each machine's current kernel command line with that of its next image.

use crate::actions::config::{Access, ConfigError, connect};
use crate::runtime::clock;
use futures::{StreamExt as _, stream};
use ichor_core::common::text::listed;
use ichor_core::migration::{lost_arguments, may_use_grub};
use ichor_crds::{TalosCluster, TalosMachine};
use ichor_talos::{Credential, Dialer};
use kube::Client;

/// Maximum number of machines that are read at once.
const AT_ONCE: usize = 32;

/// Returns a warning for each machine that would lose kernel arguments, or could not be read.
pub(super) async fn lost_argument_warnings(
    client: &Client,
    cluster: &TalosCluster,
    machines: &[TalosMachine],
    dialer: &Dialer,
) -> Vec<String> {
    let access = match Access::with_bundle(client, cluster, clock::now()).await {
        Ok(access) => access,
        Err(why) => return vec![format!("no command line was compared: {why}")],
    };
    let credential = &access.credential;
    let comparisons =
        machines
            .iter()
            .filter(|machine| may_use_grub(machine))
            .map(|machine| async move {
                let name = machine.label();
                let line = match Box::pin(read_command_line(machine, credential, dialer)).await {
                    Ok(line) => line,
                    Err(why) => {
                        return Some(format!(
                            "the command line of {name} was not compared: {why}"
                        ));
                    }
                };
                let lost = lost_arguments(&line, machine, &cluster.spec);
                if lost.is_empty() {
                    return None;
                }
                Some(format!(
                    "{name} would lose the kernel arguments {}",
                    listed(&lost)
                ))
            });
    let warnings: Vec<Option<String>> = stream::iter(comparisons).buffered(AT_ONCE).collect().await;
    warnings.into_iter().flatten().collect()
}

async fn read_command_line(
    machine: &TalosMachine,
    credential: &Credential,
    dialer: &Dialer,
) -> Result<String, ConfigError> {
    let connection = connect(machine, credential, dialer).await?;
    Ok(connection.kernel_command_line().await?)
}
