//! Tests that `ichor config migrate` claims no proof for what it has not read. No API server is needed.

use crate::common::ichor;
use anyhow::{Result, ensure};
use tokio::process::Command;

const PATCH: &str = "machine: {nodeLabels: {rack: r7}}\n";

#[tokio::test]
async fn templates_and_linked_folders_are_named_and_not_proved() -> Result<()> {
    let elsewhere = tempfile::tempdir()?;
    std::fs::write(elsewhere.path().join("b.yaml"), PATCH)?;
    for (name, said) in [
        ("b.yaml.tpl", "not read: b.yaml.tpl is a template"),
        ("b.yaml.tftpl", "not read: b.yaml.tftpl is a template"),
        ("linked", "not read: linked is a link to a folder"),
        ("notes.txt", "the settings stay the same"),
    ] {
        let folder = tempfile::tempdir()?;
        std::fs::write(folder.path().join("a.yaml"), PATCH)?;
        if name == "linked" {
            std::os::unix::fs::symlink(elsewhere.path(), folder.path().join(name))?;
        } else {
            std::fs::write(folder.path().join(name), PATCH)?;
        }
        let mut command = Command::new(ichor());
        command.args(["config", "migrate", "--contract", "v1.14", "."]);
        let output = command.current_dir(folder.path()).output().await?;
        let text = String::from_utf8(output.stdout)?.to_lowercase();
        ensure!(output.status.success() && text.contains(said), "{text}");
        ensure!(
            text.contains("stay the same") != text.contains("not read: "),
            "{text}"
        );
    }
    Ok(())
}
