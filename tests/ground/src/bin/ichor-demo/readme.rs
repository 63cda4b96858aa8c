//! Tests the README's transcripts: it runs their commands in the clusters that the demo leaves, and compares the output.

use crate::person::Person;
use crate::print;
use anyhow::{Context as _, Result, ensure};
use ichor_ground::paths::workspace;
use ichor_ground::terminal::reply_in;
use ichor_simulator::NodeHandle;
use regex::Regex;

/// What the README has in place of the orphan's address.
const ADDRESS: &str = "10.5.0.7";
/// What the README has in place of the orphan's UUID.
const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";
/// The name of the README's manifest.
const FILE: &str = "inotify.yaml";

/// Runs every transcript, which wipes the orphan.
pub(crate) async fn check(alice: &Person, orphan: &NodeHandle) -> Result<()> {
    let readme = std::fs::read_to_string(workspace().join("README.md"))?
        .replace("\r\n", "\n")
        .replace(ADDRESS, &orphan.address().to_string())
        .replace(UUID, orphan.uuid());
    alice.save(
        FILE,
        blocks(&readme, "yaml")
            .next()
            .context("README.md has no manifest")?,
    )?;
    for transcript in blocks(&readme, "text") {
        for exchange in transcript.split("\n$ ").skip(1) {
            let (command, expected) = exchange.split_once('\n').unwrap_or((exchange, ""));
            let output = alice
                .exec(command, expected.lines().find_map(reply_in))
                .await?;
            let printed = output.out + &output.err;
            ensure!(
                matches(expected, &printed)?,
                "README.md has\n$ {exchange}\nbut the command prints\n{printed}"
            );
        }
    }
    ensure!(
        orphan.in_maintenance(),
        "the transcript in README.md has not wiped the orphan"
    );
    print("The README's transcripts match what these clusters print.");
    Ok(())
}

/// Returns the code blocks in a language. Each begins with a line break.
fn blocks<'a>(markdown: &'a str, language: &'a str) -> impl Iterator<Item = &'a str> {
    markdown
        .split("```")
        .skip(1)
        .step_by(2)
        .filter_map(move |block| block.strip_prefix(language))
}

/// Compares words, so a transcript may break its lines elsewhere. `…` stands for any text.
fn matches(expected: &str, printed: &str) -> Result<bool> {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let parts: Vec<String> = expected
        .split('…')
        .map(|part| regex::escape(&words(part)))
        .collect();
    Ok(Regex::new(&format!("^{}$", parts.join(".*")))?.is_match(&words(printed)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transcript_omits_only_what_it_marks() {
        let printed = "edge: 3 of 3 machines change\n\n  + a.b: 1   (patch a)\nnote\n";
        for (expected, want) in [
            (printed, true),
            ("edge: 3 of 3 …\n+ a.b: 1 (patch a)\n…", true),
            ("edge: 4 of 4 …", false),
            ("edge: 3 of 3 machines change", false),
            ("note", false),
            ("… note … edge …", false),
        ] {
            assert_eq!(
                matches(expected, printed).expect("a pattern"),
                want,
                "{expected}"
            );
        }
    }
}
