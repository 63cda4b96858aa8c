//! Settings of containerd that Talos accepts, and cannot use (`controllers/files` in `internal/app/machined/pkg`). The texts are the same in
//! both formats, so that a migration does not see a new problem.

use super::{Finding, VARIABLE, Weight};
use crate::config::Document;
use crate::effects::CRI_FILE;
use crate::network::items;
use crate::schema::MAIN;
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

pub(super) fn customizations(main: &Document) -> Vec<&Value> {
    let files = items(&main.value()["machine"]["files"]).iter();
    files.filter(|file| file["path"] == CRI_FILE).collect()
}

/// Talos 1.9 to 1.13 fail each boot with a second file (`injectCRIConfigPatch`), and 1.14 ignores it.
pub(super) fn repeated_file(files: &[&Value]) -> Option<Finding> {
    let [first, others @ ..] = files else {
        return None;
    };
    let (weight, remedy) = if others.is_empty() {
        return None;
    } else if others.iter().all(|other| other == first) {
        // While a patch is renamed, it exists twice. Admission only warns of this weight, and the controller waits [whole-commits].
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

/// The parser's own message is left out, because it quotes the text. In other messages, a "line" is one of the patch.
fn invalid_toml(file: &Value) -> Option<Finding> {
    let content = file["content"].as_str();
    let content = content.filter(|content| !content.contains(VARIABLE))?;
    let error = toml::de::DeTable::parse(content).err()?;
    let start = error.span().unwrap_or_default().start;
    let before = content.bytes().take(start);
    let row = before.filter(|byte| *byte == b'\n').count() + 1;
    Some(Finding::invalid(format!(
        "the customization of containerd is not valid TOML in row {row} of its content, so containerd would not start; write each setting once, as key = value"
    )))
}
