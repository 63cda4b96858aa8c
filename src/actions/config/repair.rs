//! Checks the configuration with which a person repairs a machine that Ichor cannot read.

use super::objects::read_cluster;
use super::render::render;
use super::secret::read_secrets;
use anyhow::{Result, bail};
use ichor_core::config::configuration::{Objects, Rendered};
use ichor_core::config::content::render_for_unread_machine;
use ichor_core::last_change::unproven_content;
use ichor_core::machines::change::by_hand::{failed_change_in, has_holding_failure};
use ichor_crds::text::escape_lines;
use ichor_machineconfig::Secrets;
use kube::{Client, ResourceExt as _};

/// Fails if the configuration of `objects` has a change that has failed on a machine of the cluster.
pub async fn refuse_failed_change(
    client: &Client,
    objects: &Objects,
    secrets: &Secrets,
) -> Result<()> {
    let mut cluster = read_cluster(client, objects.cluster.clone()).await?;
    if !cluster.machines.iter().any(has_holding_failure) {
        return Ok(());
    }
    let namespace = objects.cluster.namespace().unwrap_or_default();
    read_secrets(client, &namespace, &mut cluster.patches).await?;
    let config = Rendered::of_text(render(objects, None, Some(secrets))?.to_yaml());
    for failed in cluster.machines.iter().filter(|it| has_holding_failure(it)) {
        let change = unproven_content(failed);
        let declared = if failed.metadata.name == objects.machine.metadata.name {
            config.clone()
        } else {
            render_for_unread_machine(&cluster.objects(failed), secrets, change.as_ref())?
        };
        if let Some(cause) = failed_change_in(&config, &objects.machine, failed, &declared) {
            bail!(
                "{}. This configuration has that change, too, so nothing was rendered. Revert or correct the change, and run the command again",
                escape_lines(&cause)
            );
        }
    }
    Ok(())
}
