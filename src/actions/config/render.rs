//! Renders the configuration of a machine, and compares it with the one that the machine runs.

use super::error::ConfigError;
use super::redact;
use ichor_core::config::configuration::Objects;
use ichor_core::config::patch_text::concealed_from_reader;
use ichor_machineconfig::{Config, Difference, Secrets, protected_changes};

/// Renders the configuration of a machine. `current` is the one that it runs, if it was read. Without `secrets`, placeholders take their
/// place. Like the controller, it keeps settings that Ichor does not know [keep-unknown-documents].
pub fn render(
    objects: &Objects,
    current: Option<&Config>,
    secrets: Option<&Secrets>,
) -> Result<Config, ConfigError> {
    let config = render_known(objects, current, secrets)?;
    Ok(match current {
        Some(current) => config.keep_unknown(current),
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

/// Writes a rendered configuration as YAML without the secrets of the cluster. The texts of patches are hidden as well, because they may
/// contain passwords [never-show-secrets].
pub fn redacted(
    config: &Config,
    objects: &Objects,
    current: Option<&Config>,
) -> Result<String, ConfigError> {
    let public = public(objects, current)?;
    Ok(redact::write(config, &public, &objects.concealed()))
}

/// Lists the differences between the configuration that a machine runs and the rendered one. Without `secrets`, fields that contain secrets
/// are not compared. The values of inline patches are shown, so the result is only for the user who has read `objects`.
pub fn compare(
    objects: &Objects,
    current: &Config,
    secrets: Option<&Secrets>,
) -> Result<Vec<Difference>, ConfigError> {
    let rendered = render_known(objects, Some(current), secrets)?;
    let specs = objects.patches.iter().map(|patch| &patch.spec);
    let mut found = concealed_from_reader(specs).diff(current, &rendered);
    if secrets.is_none() {
        let other = objects.render_unpatched(Some(current), &Secrets::placeholders("unknown"))?;
        let secret = protected_changes(&other, &public(objects, Some(current))?);
        let secret: Vec<_> = secret.into_iter().map(ToString::to_string).collect();
        found.retain(|it| !secret.iter().any(|field| is_within(&it.path, field)));
    }
    Ok(found)
}

/// Whether a path refers to the field or to something inside it.
fn is_within(path: &str, field: &str) -> bool {
    let rest = path.strip_prefix(field);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[', ':']))
}

/// Renders the configuration without patches and with other secrets. Its texts may be shown.
fn public(objects: &Objects, current: Option<&Config>) -> Result<Config, ConfigError> {
    Ok(objects.render_unpatched(current, &Secrets::placeholders("placeholder"))?)
}
