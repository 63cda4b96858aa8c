//! The configuration of a machine, with the rights and the hidden values of `ichor config diff`.

use crate::actions::config::{self, Access, ConfigError};
use crate::actions::text::rows::visible;
use crate::runtime::clock;
use ichor_api::GetConfigurationResponse;
use ichor_core::config::configuration::Objects;
use ichor_crds::TalosMachine;
use ichor_crds::text::escape_lines;
use ichor_machineconfig::DIFFERENCES_MAX;
use ichor_talos::Dialer;
use kube::{Client, ResourceExt};

/// The patches are also listed if the machine cannot be compared.
pub async fn read(
    client: &Client,
    machine: TalosMachine,
    dialer: &Dialer,
) -> Result<GetConfigurationResponse, ConfigError> {
    let mut objects = config::read(client, machine).await?;
    let compared = Box::pin(compare(client, &mut objects, dialer)).await;
    let compared = compared.unwrap_or_else(|error| GetConfigurationResponse {
        refusal: refusal(error),
        ..Default::default()
    });
    Ok(GetConfigurationResponse {
        patches: objects.patches.iter().map(ResourceExt::name_any).collect(),
        ..compared
    })
}

async fn compare(
    client: &Client,
    objects: &mut Objects,
    dialer: &Dialer,
) -> Result<GetConfigurationResponse, ConfigError> {
    let access = Access::with_bundle(client, &objects.cluster, clock::now()).await?;
    let namespace = objects.cluster.namespace().unwrap_or_default();
    let unread = config::read_secrets(client, &namespace, &mut objects.patches).await?;
    if let Some(error) = unread.into_iter().next() {
        return Err(error);
    }
    let current = config::read_current(&objects.machine, &access.credential, dialer).await?;
    let differences = config::compare(objects, &current, access.secrets.as_ref())?;
    let rendered = config::render(objects, Some(&current), access.secrets.as_ref())?;
    let cluster = config::read_cluster(client, objects.cluster.clone()).await?;
    let verdict = cluster.judge(objects, &current)?;
    let refusals = verdict.refusals.iter();
    let refusals = refusals.map(|it| format!("Ichor would not send this configuration: {it}"));
    let more = (differences.len() >= DIFFERENCES_MAX)
        .then(|| "There may be more differences than are shown.".to_owned());
    let warnings = refusals.chain(verdict.notes()).chain(more);
    Ok(GetConfigurationResponse {
        differences: differences
            .iter()
            .map(|it| visible(&it.to_string()))
            .collect(),
        warnings: warnings.map(|it| visible(&it)).collect(),
        yaml: escape_lines(&config::redacted(&rendered, objects, Some(&current))?).into_owned(),
        ..Default::default()
    })
}

fn refusal(error: ConfigError) -> String {
    match error {
        // Its own text advises a flag.
        ConfigError::NoAccess { secret, .. } => {
            format!(
                "A configuration contains the keys of its cluster, so you need permission to get Secret {secret}. The role ichor-admin has it."
            )
        }
        other => visible(&format!("{:#}", anyhow::Error::from(other))),
    }
}
