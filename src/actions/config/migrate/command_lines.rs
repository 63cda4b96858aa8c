//! Compares the kernel command lines of the machines with GRUB with those of their next images.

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

/// Returns a warning for each machine that would lose arguments, or was not read.
pub(super) async fn command_lines(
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
    let compared = machines
        .iter()
        .filter(|it| may_use_grub(it))
        .map(|machine| async move {
            let name = machine.label();
            match Box::pin(read(machine, credential, dialer)).await {
                Ok(line) => {
                    let lost = lost_arguments(&line, machine, &cluster.spec);
                    (!lost.is_empty()).then(|| {
                        format!("{name} would lose the kernel arguments {}", listed(&lost))
                    })
                }
                Err(why) => Some(format!(
                    "the command line of {name} was not compared: {why}"
                )),
            }
        });
    let warnings: Vec<Option<String>> = stream::iter(compared).buffered(AT_ONCE).collect().await;
    warnings.into_iter().flatten().collect()
}

async fn read(
    machine: &TalosMachine,
    credential: &Credential,
    dialer: &Dialer,
) -> Result<String, ConfigError> {
    let connection = connect(machine, credential, dialer).await?;
    Ok(connection.kernel_command_line().await?)
}
