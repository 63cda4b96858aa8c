//! Tests that the program accepts every command in the documentation.

use crate::cli::terminal::{check_output, kubectl, plugins, run};
use crate::common::world;
use anyhow::{Result, ensure};

#[tokio::test]
async fn completion_is_printed_for_each_shell() -> Result<()> {
    let without_kubeconfig = world().await?.plane.kubectl_with("/nonexistent".as_ref());
    for shell in ["bash", "zsh", "fish"] {
        let output = run(&without_kubeconfig, &["completion", shell], "").await?;
        check_output(&output, 0, &["reclaim", "--force-ungraceful"])
            .or_else(|_| check_output(&output, 0, &["reclaim", "force-ungraceful"]))?;
    }
    Ok(())
}

/// Documented commands of later versions. Record 0136 quotes them.
const LATER: [&str; 2] = ["adopt", "talosconfig"];

/// Runs every documented command of Ichor with `--help`, which rejects wrong flags and values and does nothing else.
#[tokio::test]
async fn every_documented_command_is_valid() -> Result<()> {
    let without_kubeconfig = world().await?.plane.kubectl_with("/nonexistent".as_ref());
    let path = plugins(&without_kubeconfig)?;
    let (mut tried, mut wrong) = (0, Vec::new());
    for command in documented()? {
        let words: Vec<&str> = command.split_whitespace().collect();
        if LATER
            .iter()
            .any(|later| command.starts_with(&format!("ichor {later}")))
        {
            continue;
        }
        let output = match words.as_slice() {
            ["ichor", args @ ..] => {
                run(&without_kubeconfig, &[args, &["--help"]].concat(), "").await?
            }
            ["kubectl", args @ ..] => {
                kubectl(
                    &without_kubeconfig,
                    &path,
                    &[args, &["--help"]].concat(),
                    "",
                )
                .await?
            }
            _ => continue,
        };
        if !output.ok {
            wrong.push(format!("`{command}`: {}", output.err));
        }
        tried += 1;
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    ensure!(
        tried > 50,
        "only {tried} commands were found in the documentation"
    );
    Ok(())
}

/// Returns the commands `ichor …`, `kubectl ichor …` and `kubectl create machinereclaim …` in README.md and docs/. Placeholders in capitals
/// are replaced with values.
fn documented() -> Result<Vec<String>> {
    let mut commands = Vec::new();
    for file in crate::documents::pages()? {
        let text = std::fs::read_to_string(&file)?;
        let quoted = text.split('`').skip(1).step_by(2).map(str::trim);
        let lines = text
            .lines()
            .map(|line| line.trim().trim_start_matches("$ "));
        for line in quoted.filter(|code| !code.contains('\n')).chain(lines) {
            let line = line.rsplit(" | ").next().unwrap_or(line);
            let line = line.split(" #").next().unwrap_or(line).trim();
            let flag_first = line.starts_with("kubectl -")
                && [" ichor ", " create machinereclaim "]
                    .iter()
                    .any(|name| line.contains(name));
            ensure!(
                !flag_first,
                "{}: `{line}`: kubectl takes no flag before a plugin's name",
                file.display()
            );
            let ours = ["ichor ", "kubectl ichor ", "kubectl create machinereclaim "];
            if ours.iter().any(|start| line.starts_with(start))
                && !line.contains(['…', '[', '<', '|', '`', '('])
            {
                commands.push(filled_in(line));
            }
        }
    }
    commands.sort();
    commands.dedup();
    Ok(commands)
}

fn filled_in(line: &str) -> String {
    let words =
        line.split_whitespace()
            .map(|word| match word.trim_matches(['"', ',', '.', ':', ';']) {
                "ADDRESS" => "10.5.0.7",
                "NAME" => "prod",
                "UUID" => "4c4c4544-0042-3510-8052-b4c04f463133",
                "DURATION" => "30m",
                "FORMAT" => "json",
                word => word,
            });
    words.collect::<Vec<_>>().join(" ")
}
