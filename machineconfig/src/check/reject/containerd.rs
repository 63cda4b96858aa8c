//! Finds settings of containerd that Talos accepts, but cannot use (`controllers/files` in
//! `internal/app/machined/pkg`).
//!
//! A finding has the same text for the main document and for a separate document, so that moving a
//! setting does not look like a new problem.

use super::{Finding, VARIABLE, Weight};
use crate::config::Document;
use crate::settings::network::items;
use crate::talos::kinds::effects::CRI_FILE;
use crate::talos::schema::MAIN;
use serde_json::Value;

pub(super) fn check(document: &Document, found: &mut Vec<Finding>) {
    let value = document.value();
    match document.kind() {
        MAIN => {
            let files = customizations(document);
            found.extend(repeated_file(&files));
            found.extend(files.into_iter().filter_map(invalid_toml));
        }
        "CRICustomizationConfig" => found.extend(invalid_toml(value)),
        _ => {}
    }
}

/// Returns the entries of `machine.files` that customize containerd.
pub(super) fn customizations(main: &Document) -> Vec<&Value> {
    let files = items(&main.value()["machine"]["files"]).iter();
    files.filter(|file| file["path"] == CRI_FILE).collect()
}

/// Reports a second customization file. With two such files, every boot of Talos 1.9 to 1.13 fails
/// (`injectCRIConfigPatch`), and Talos 1.14 ignores the second file.
pub(super) fn repeated_file(files: &[&Value]) -> Option<Finding> {
    let [first, others @ ..] = files else {
        return None;
    };
    if others.is_empty() {
        return None;
    }
    let (weight, remedy) = if others.iter().all(|other| other == first) {
        // While a patch is being renamed, the old and the new patch both exist. So admission only
        // warns, and the controller waits until one patch is gone [whole-commits].
        (
            Weight::Dependent,
            "the machine gets no change until one is gone; if you have renamed a patch, delete the old one",
        )
    } else {
        (
            Weight::Invalid,
            "Talos would not boot, or would ignore one; put all its content into one of the patches",
        )
    };
    let text = format!("machine.files has {CRI_FILE} twice, so {remedy}");
    Some(Finding { text, weight })
}

/// Reports a customization that is not valid TOML. The parser's message is left out, because it
/// quotes the content. The finding says "row", because "line" means a line of the patch in other
/// messages.
fn invalid_toml(file: &Value) -> Option<Finding> {
    let content = file["content"]
        .as_str()
        .filter(|content| !content.contains(VARIABLE))?;
    let error = toml::de::DeTable::parse(content).err()?;
    let start = error.span().unwrap_or_default().start;
    let before = content.bytes().take(start);
    let row = before.filter(|byte| *byte == b'\n').count() + 1;
    Some(Finding::invalid(format!(
        "the customization of containerd is not valid TOML in row {row} of its content, so containerd would not start; write each setting once, as key = value"
    )))
}
