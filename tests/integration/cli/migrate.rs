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

#[tokio::test]
async fn nothing_is_written_while_a_patch_is_encrypted() -> Result<()> {
    let cluster = "apiVersion: ichor.maesh.dev/v1alpha1\nkind: TalosCluster\nmetadata: {name: a}\nspec:\n  endpoint: https://192.0.2.1:6443\n  \
                   talosVersion: v1.14.0\n  versionContract: v1.13\n  kubernetesVersion: v1.36.0\n  secretsBundleRef: {name: keys}\n  kubernetesAccess: bundle\n";
    let patch = "apiVersion: ichor.maesh.dev/v1alpha1\nkind: TalosConfigPatch\nmetadata: {name: p}\nspec:\n  clusterRef: {name: a}\n  secretRef: {name: s}\n";
    let secret = |name: &str, text: &str| {
        format!(
            "apiVersion: v1\nkind: Secret\nmetadata: {{name: {name}}}\nstringData:\n  patch: '{text}'\n"
        )
    };
    let sops = "sops:\n  mac: ENC[AES256_GCM,data:abc,type:str]\n";
    let encrypted = |name| secret(name, "ENC[AES256_GCM,data:abc,type:str]") + sops;
    let decrypted = secret("s", "cluster: {scheduler: {env: {A: hunter2}}}");
    for (own, other_name, other, code, said) in [
        (
            encrypted("s"),
            "other.yaml",
            encrypted("keys"),
            1,
            "Either decrypt the file",
        ),
        (
            decrypted.clone(),
            ".hidden.yaml",
            patch.replace("name: p", "name: q"),
            1,
            ".hidden.yaml has a TalosConfigPatch",
        ),
        (
            decrypted.clone(),
            "other.yaml",
            format!("{patch}{sops}"),
            1,
            "other.yaml (TalosConfigPatch p): it is encrypted",
        ),
        (
            decrypted,
            "other.yaml",
            encrypted("keys"),
            0,
            "Encrypt the file before you commit",
        ),
    ] {
        let folder = tempfile::tempdir()?;
        let files = [
            ("cluster.yaml", cluster),
            ("patch.yaml", patch),
            ("secret.yaml", &own),
        ];
        for (name, text) in files.into_iter().chain([(other_name, other.as_str())]) {
            std::fs::write(folder.path().join(name), text)?;
        }
        let mut command = Command::new(ichor());
        command.args(["config", "migrate", "--contract", "v1.14", "--write", "."]);
        let output = command.current_dir(folder.path()).output().await?;
        let text = String::from_utf8(output.stdout)?;
        ensure!(
            output.status.code() == Some(code) && text.contains(said) && !text.contains("hunter2"),
            "{text}"
        );
        for (name, before) in files {
            let is_same = std::fs::read_to_string(folder.path().join(name))? == before;
            ensure!(is_same == (code == 1), "{name}: {text}");
        }
    }
    Ok(())
}
