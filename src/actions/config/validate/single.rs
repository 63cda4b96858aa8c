//! Checks the object of a client-side dry run.

use super::REQUESTS;
use anyhow::{Result, bail};
use ichor_core::common::schema::Schemas;
use ichor_webhook::{DryRun, Settings};
use serde::Serialize;

/// Fails if the CRD or admission would refuse a new object in every cluster. Admission of a request needs other objects, so it is skipped.
pub async fn check_object(object: &impl Serialize) -> Result<()> {
    let mut object = serde_json::to_value(object)?;
    let mut mistakes = Schemas::default().check(&mut object);
    if !REQUESTS.iter().any(|kind| object["kind"] == *kind) {
        let mut settings =
            Settings::new(object["metadata"]["namespace"].as_str().unwrap_or_default());
        // Only the controller knows whether it allows them.
        settings.allow_local_addresses = true;
        let answer = DryRun::new(settings, []).create(&mut object).await;
        let mut refusals = answer.err().unwrap_or_default();
        refusals.retain(|it| mistakes.iter().all(|known| known.path != it.path));
        mistakes.extend(refusals);
    }
    let lines: Vec<_> = mistakes
        .iter()
        .map(|it| format!("{}: {}", it.path, it.text))
        .collect();
    if !lines.is_empty() {
        let kind = object["kind"].as_str().unwrap_or_default();
        bail!("the {kind} is invalid: {}", lines.join("\n"));
    }
    Ok(())
}
