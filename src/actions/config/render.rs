//! Renders the configuration of a machine, and compares it with the one that the machine runs.

use super::error::ConfigError;
use crate::runtime::encode;
use ichor_core::config::assessment;
use ichor_core::config::configuration::{ConfigurationError, Objects};
use ichor_core::config::encryption::COMPLETE_BUNDLE;
use ichor_core::config::patch_text::concealed_from_reader;
use ichor_core::last_change::LastChange;
use ichor_machineconfig::{Config, Difference, Issuers, Secrets};
use serde_saphyr::SerializerOptions;

/// Renders the configuration of a machine. `current` is the one that it runs, if it was read. Without `secrets`, placeholders take their
/// place. Like the controller, it keeps settings that Ichor does not know [keep-unknown-documents].
pub fn render(
    objects: &Objects,
    current: Option<&Config>,
    secrets: Option<&Secrets>,
) -> Result<Config, ConfigError> {
    let config = render_known(objects, current, secrets)?;
    if secrets.is_some()
        && let Some((runs, rendered)) = current.and_then(Issuers::of).zip(Issuers::of(&config))
        && !runs.replaced_in(&rendered).is_empty()
    {
        let text = format!(
            "the secrets bundle has other token issuers than the machine. Use a complete one ({COMPLETE_BUNDLE})"
        );
        return Err(ConfigurationError::Unusable(text).into());
    }
    Ok(match current {
        Some(current) => config.keep_unknown(current).in_order_of(current),
        None => config,
    })
}

fn render_known(
    objects: &Objects,
    current: Option<&Config>,
    secrets: Option<&Secrets>,
) -> Result<Config, ConfigError> {
    let config = match secrets {
        Some(secrets) => objects.render_complete(current, secrets),
        None => objects.render_complete(current, &Secrets::placeholders("unknown")),
    };
    Ok(config?)
}

/// Writes a rendered configuration as YAML without the values that [`compare`] hides [never-show-secrets]. The values of inline patches
/// are shown, so the result is only for the user who has read `objects`.
pub fn redacted(
    config: &Config,
    objects: &Objects,
    current: Option<&Config>,
) -> Result<String, ConfigError> {
    let public = public(objects, current)?;
    let concealed = concealed_from_reader(objects.patches.iter().map(|patch| &patch.spec));
    let texts: Vec<_> = concealed
        .mask_documents(config, &public)
        .iter()
        // Serializing plain values into memory cannot fail.
        .map(|document| encode::yaml(document, SerializerOptions::default()).unwrap_or_default())
        .collect();
    Ok(texts.join("---\n"))
}

/// Lists the differences between the configuration that a machine runs and the rendered one. Without `secrets`, those of the machine
/// are assumed. The values of inline patches are shown, so the result is only for the user who has read `objects`.
pub fn compare(
    objects: &Objects,
    current: &Config,
    secrets: Option<&Secrets>,
) -> Result<Vec<Difference>, ConfigError> {
    let secrets = secrets
        .cloned()
        .unwrap_or_else(|| Secrets::assumed_for(current));
    let rendered = objects.render_complete(Some(current), &secrets)?;
    let specs = objects.patches.iter().map(|patch| &patch.spec);
    Ok(assessment::differences_to_show(
        &objects.machine,
        &LastChange::of(&objects.machine),
        current,
        &rendered,
        &concealed_from_reader(specs),
    ))
}

/// Renders the configuration without patches and with other secrets. Its texts may be shown.
fn public(objects: &Objects, current: Option<&Config>) -> Result<Config, ConfigError> {
    Ok(objects.render_unpatched(current, &Secrets::placeholders("placeholder"))?)
}
