//! Applies and deletes the folder of a cluster with kubectl, as the tutorial does.

use super::repository::{Repository, Tool};
use super::{PATCH, remove};
use crate::cli::terminal::{check_output, run};
use anyhow::{Result, ensure};
use ichor_ground::{ensure_eq, eventually};
use serde_json::{Value, json};

/// [git-wins] [pruning-changes-nothing]
#[tokio::test]
async fn kubectl_takes_over_fields_and_a_deleted_folder_changes_no_machine() -> Result<()> {
    let mut git = Repository::adopt("plain", Tool::Kubectl).await?;
    let patch = "config patch plain-own - --cluster plain --yes --role worker";
    git.ichor(patch, "machine: {sysctls: {vm.a: '1'}}", &[])
        .await?;
    Box::pin(take_over_with_inline_credential(&mut git)).await?;
    // This patch is in no file, so it outlives the folder.
    let outside = "config patch plain-outside - --cluster plain --yes --role controlplane";
    git.ichor(outside, "machine: {sysctls: {vm.a: '1'}}", &[])
        .await?;
    let spec = &mut git.file("plain-own")?["spec"];
    remove(spec, "target");
    spec["patch"] = json!("machine: {sysctls: {vm.a: '1'}} # edited");
    git.commit().await?;
    ensure_eq!(
        git.stored(PATCH, "plain-own").await?["spec"]["target"],
        Value::Null
    );
    git.is_healthy().await?;
    has_reason(&git, "DeclaredInFiles").await?;
    Box::pin(created_patches_end_a_loss(&git)).await?;
    git.commit().await?;
    has_reason(&git, "DeclaredInFiles").await?;
    git.is_healthy().await?;

    let kubectl = git.world.plane.kubectl();
    let without = tempfile::tempdir()?;
    let mut files = git.files.clone();
    files.retain(|file| file["metadata"]["name"] != "plain-own");
    std::fs::write(
        without.path().join("all.yaml"),
        json!({"kind": "List", "items": files}).to_string(),
    )?;
    let diff = format!(
        "config diff --allow-local-addresses --objects {}",
        without.path().display()
    );
    git.ichor(
        &diff,
        "",
        &["kubectl delete talosconfigpatch plain-own -n ichor-system"],
    )
    .await?;

    let folder = git.cluster.folder().join("git").display().to_string();
    let deleted = kubectl.try_run(&["delete", "-f", &folder]).await?;
    ensure!(
        deleted.err.matches("ichor cluster leave plain").count() == 3,
        "{deleted:?}"
    );
    git.machines_say("Apply them again").await?;
    let status = run(&kubectl, &["cluster", "show", "plain"], "").await?;
    let advice = ["apply the deleted objects again", "ichor cluster accept"]
        .map(|text| status.out.rfind(text));
    ensure!(advice[0].is_some() && advice.is_sorted(), "{status:?}");

    let line = [
        "config",
        "diff",
        "--allow-local-addresses",
        "--objects",
        &folder,
    ];
    let diff = run(&kubectl, &line, "").await?;
    ensure!(
        diff.out.contains("are the deleted ones") && !diff.out.contains("2 of 2 machines"),
        "{diff:?}"
    );

    let out = format!("--out={}", without.path().join("export").display());
    let unanswered = run(&kubectl, &["cluster", "leave", "plain", &out], "").await?;
    check_output(&unanswered, 3, &["its objects differ"])?;
    git.ichor(
        &format!("cluster leave plain {out}"),
        "plain\n",
        &["no machine was changed"],
    )
    .await?;
    ensure_eq!(git.changes(), 0);
    Ok(())
}

/// Exports the cluster while it has an inline patch with a credential, and applies the export.
async fn take_over_with_inline_credential(git: &mut Repository) -> Result<()> {
    let kubectl = git.world.plane.kubectl();
    // The machines have this password already.
    let text =
        "machine: {registries: {config: {r.example.com: {auth: {password: correct-horse}}}}}";
    let metadata = json!({"name": "plain-login", "namespace": "ichor-system"});
    let objects = json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"other": "a"}},
        {
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": PATCH, "metadata": metadata,
            "spec": {"clusterRef": {"name": "plain"}, "patch": text},
        },
    ]});
    let created = kubectl
        .pipe(&["create", "-f", "-"], &objects.to_string())
        .await?;
    check_output(&created, 0, &[])?;
    git.take_over().await?;
    let folder = git.cluster.folder().join("git");
    let committed = std::fs::read_to_string(folder.join("config-patches.yaml"))?;
    ensure!(!committed.contains("correct-horse"), "{committed}");
    let spec = &git.stored(PATCH, "plain-login").await?["spec"];
    ensure!(
        spec["patch"].is_null() && spec["secretRef"]["name"] == "plain-login-2",
        "{spec}"
    );
    let validate = format!(
        "config validate --allow-local-addresses {}",
        folder.display()
    );
    git.ichor(&validate, "", &["0 errors"]).await.map(drop)
}

/// Deletes the applied patches, and brings them back with `kubectl create`.
async fn created_patches_end_a_loss(git: &Repository) -> Result<()> {
    let kubectl = git.world.plane.kubectl();
    let patches: Vec<_> = git
        .files
        .iter()
        .filter(|file| file["kind"] == PATCH)
        .collect();
    let list = json!({"apiVersion": "v1", "kind": "List", "items": patches}).to_string();
    check_output(&kubectl.pipe(&["delete", "-f", "-"], &list).await?, 0, &[])?;
    has_reason(git, "FilesDeleted").await?;
    git.machines_say("Apply them again").await?;
    let status = run(&kubectl, &["status", "-o", "json"], "").await?;
    ensure!(status.out.contains("FilesDeleted"), "{status:?}");
    check_output(&kubectl.pipe(&["create", "-f", "-"], &list).await?, 0, &[])?;
    has_reason(git, "Declared").await
}

/// Waits until a condition of the cluster has this reason.
async fn has_reason(git: &Repository, reason: &str) -> Result<()> {
    eventually(reason, async || {
        let cluster = git.stored("TalosCluster", "plain").await?;
        let mut conditions = cluster["status"]["conditions"]
            .as_array()
            .into_iter()
            .flatten();
        Ok(conditions
            .any(|condition| condition["reason"] == reason)
            .then_some(()))
    })
    .await
}
