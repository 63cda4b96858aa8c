//! Checks a single object without an API server, for client-side dry runs.

use super::REQUEST_KINDS;
use anyhow::{Result, bail};
use ichor_core::common::schema::Schemas;
use ichor_webhook::{DryRun, Settings};
use serde::Serialize;

/// Fails if the CRD or admission would reject a new object, regardless of what else is stored. The
/// `REQUEST_KINDS` are only checked against their CRD, because their admission depends on other
/// objects.
pub async fn check_object(object: &impl Serialize) -> Result<()> {
    let mut object = serde_json::to_value(object)?;
    let mut mistakes = Schemas::default().check(&mut object);
    if !REQUEST_KINDS.iter().any(|kind| object["kind"] == *kind) {
        let mut settings =
            Settings::new(object["metadata"]["namespace"].as_str().unwrap_or_default());
        // Whether loopback and link-local addresses are allowed is a setting of the controller,
        // which is not known here. So accept them.
        settings.allow_local_addresses = true;
        let answer = DryRun::new(settings, []).create(&mut object).await;
        let mut refusals = answer.err().unwrap_or_default();
        refusals.retain(|refusal| mistakes.iter().all(|known| known.path != refusal.path));
        mistakes.extend(refusals);
    }
    let lines: Vec<_> = mistakes
        .iter()
        .map(|mistake| format!("{}: {}", mistake.path, mistake.text))
        .collect();
    if !lines.is_empty() {
        let kind = object["kind"].as_str().unwrap_or_default();
        bail!("the {kind} is invalid: {}", lines.join("\n"));
    }
    Ok(())
}
