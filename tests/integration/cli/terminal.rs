//! Runs commands as a user at a terminal, and checks their output.

use crate::common::ichor;
use anyhow::{Context, Result, ensure};
use ichor_ground::Kubectl;
use ichor_ground::kubectl::CommandOutput;
use ichor_simulator::NodeHandle;
use tempfile::TempDir;
use tokio::process::Command;

/// Runs `ichor` as a user, with `input` on standard input.
pub async fn run(person: &Kubectl, args: &[&str], input: &str) -> Result<CommandOutput> {
    person.exec(Command::new(ichor()), args, input).await
}

/// Runs `ichor machine reclaim ADDRESS --cluster NAME` with more flags.
pub async fn reclaim(
    person: &Kubectl,
    node: &NodeHandle,
    cluster: &str,
    flags: &[&str],
    input: &str,
) -> Result<CommandOutput> {
    let address = node.address().to_string();
    let args = ["machine", "reclaim", &address, "--cluster", cluster];
    run(person, &[&args, flags].concat(), input).await
}

/// Returns the output as one line, because the width of the terminal determines the line breaks.
pub fn one_line(output: &CommandOutput) -> String {
    let all = format!("{} {}", output.out, output.err);
    all.split_whitespace().collect::<Vec<_>>().join(" ")
}

pub fn check_output(output: &CommandOutput, code: i32, words: &[&str]) -> Result<()> {
    let text = one_line(output);
    let missing: Vec<_> = words.iter().filter(|word| !text.contains(**word)).collect();
    ensure!(
        output.code == Some(code) && missing.is_empty(),
        "expected exit code {code}, missing {missing:?}: {output:?}"
    );
    Ok(())
}

/// Checks that the words appear in this order.
pub fn check_order(output: &CommandOutput, words: &[&str]) -> Result<()> {
    let text = one_line(output);
    let mut rest = text.as_str();
    for word in words {
        let at = rest
            .find(word)
            .with_context(|| format!("{word:?} is missing or out of order in {output:?}"))?;
        rest = &rest[at + word.len()..];
    }
    Ok(())
}

/// Creates a folder for PATH with kubectl and the program under the names of its plugins.
pub fn plugins(person: &Kubectl) -> Result<TempDir> {
    let folder = TempDir::new()?;
    for name in ["ichor", "kubectl-ichor", "kubectl-create-machinereclaim"] {
        std::os::unix::fs::symlink(ichor(), folder.path().join(name))?;
    }
    std::os::unix::fs::symlink(person.bin().join("kubectl"), folder.path().join("kubectl"))?;
    Ok(folder)
}

/// Runs kubectl with the plugins in PATH.
pub async fn kubectl(
    person: &Kubectl,
    path: &TempDir,
    args: &[&str],
    input: &str,
) -> Result<CommandOutput> {
    let mut command = Command::new(path.path().join("kubectl"));
    let rest = std::env::var("PATH").unwrap_or_default();
    command.env("PATH", format!("{}:{rest}", path.path().display()));
    person.exec(command, args, input).await
}
