//! Shows a machine's configuration, and how it differs from the rendered one. It needs the same
//! permissions as `ichor config diff`, and hides the same values.

use super::diff;
use crate::actions::config::{self, Access, ConfigError};
use crate::actions::text::diff::DiffLine;
use crate::actions::text::rows::visible;
use crate::runtime::clock;
use ichor_api::GetConfigurationResponse;
use ichor_core::config::configuration::Objects;
use ichor_crds::TalosMachine;
use ichor_crds::text::{escape, escape_lines};
use ichor_machineconfig::DIFFERENCES_MAX;
use ichor_talos::Dialer;
use kube::{Client, ResourceExt};

/// Returns the machine's patches, its rendered configuration and the differences. If the comparison
/// fails, the response still lists the patches, and `refusal` says why.
pub async fn read(
    client: &Client,
    machine: TalosMachine,
    dialer: &Dialer,
) -> Result<GetConfigurationResponse, ConfigError> {
    let mut objects = config::read(client, machine).await?;
    let compared = Box::pin(compare(client, &mut objects, dialer))
        .await
        .unwrap_or_else(|error| GetConfigurationResponse {
            refusal: refusal(error),
            ..Default::default()
        });
    Ok(GetConfigurationResponse {
        patches: objects.patches.iter().map(ResourceExt::name_any).collect(),
        ..compared
    })
}

/// Reads the running configuration from the machine, and compares it with the rendered one.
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
    let refusals = verdict
        .refusals
        .iter()
        .map(|reason| format!("Ichor would not send this configuration: {reason}"));
    let truncated = (differences.len() >= DIFFERENCES_MAX)
        .then(|| "There may be more differences than are shown.".to_owned());
    let warnings = refusals.chain(verdict.notes()).chain(truncated);
    Ok(GetConfigurationResponse {
        differences: differences
            .iter()
            .map(|difference| visible(&difference.to_string()))
            .collect(),
        diff_lines: differences
            .iter()
            .map(|difference| diff::line(&DiffLine::of(difference, ""), escape))
            .collect(),
        warnings: warnings.map(|warning| visible(&warning)).collect(),
        yaml: escape_lines(&config::redacted(&rendered, objects, Some(&current))?).into_owned(),
        ..Default::default()
    })
}

/// Explains why the configurations could not be compared.
fn refusal(error: ConfigError) -> String {
    match error {
        // This error's own message suggests a command-line flag, which the web UI does not have.
        ConfigError::NoAccess { secret, .. } => {
            format!(
                "A configuration contains the keys of its cluster, so you need permission to get Secret {secret}. The role ichor-admin has it."
            )
        }
        other => visible(&format!("{:#}", anyhow::Error::from(other))),
    }
}
