//! Applies commits with Flux's own library, and again in the order of Argo CD.

mod forecast;
mod kubectl;
mod repository;

use anyhow::{Context as _, Result, ensure};
use ichor_crds::{EDITED_AT, EDITED_BY};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::Call;
use k8s_openapi::jiff::Timestamp;
use repository::{Repository, Tool};
use serde_json::{Value, json};

const PATCH: &str = "TalosConfigPatch";
const BOTH: &str = "machine: {certSANs: [a.example.com], sysctls: {vm.b: '1'}}";

#[tokio::test]
async fn refactorings_and_a_deleted_folder_change_no_machine_with_flux() -> Result<()> {
    Box::pin(refactor(Repository::adopt("flux", Tool::Flux).await?)).await
}

#[tokio::test]
async fn refactorings_and_a_deleted_folder_change_no_machine_with_argo_cd() -> Result<()> {
    Box::pin(refactor(Repository::adopt("argo", Tool::Argo).await?)).await
}

/// [whole-commits] [pruning-changes-nothing]
async fn refactor(mut git: Repository) -> Result<()> {
    git.take_over().await?;
    git.is_healthy().await?;
    for node in git.cluster.fleet.nodes() {
        node.attach_disk(ichor_simulator::DiskSpec::virtio("vdb", "DATA"));
    }
    git.add("TalosStorage", "data", json!({"volumes": [{"name": "data", "diskSelector": {"match": "!system_disk"}, "minSize": "1GiB"}]}));
    git.add_patch("both", &BOTH.replace("'1'", "'0'"));
    let predicted = git.predict(1).await?;
    ensure!(
        predicted[0]["machines"][1].is_string() && predicted[0]["reboot"] == "none",
        "{predicted}"
    );
    git.commit().await?;
    git.is_healthy().await?;
    ensure!(
        git.changes() == 2,
        "each machine gets the commit in one call"
    );
    // Only an edit that replaces a value is checked against the loss of the folder.
    git.files.pop();
    git.add_patch("both", BOTH);
    git.commit().await?;
    git.is_healthy().await?;
    for node in git.cluster.fleet.nodes() {
        let calls = node.calls_of("ApplyConfiguration");
        let dry_runs: Vec<_> = calls.iter().map(Call::is_dry_run).collect();
        ensure!(dry_runs.ends_with(&[true, false]), "{dry_runs:?}");
    }

    for file in git
        .files
        .iter_mut()
        .filter(|file| file["kind"] == PATCH || file["kind"] == "TalosStorage")
    {
        file["metadata"]["name"] = json!(format!(
            "{}-renamed",
            file["metadata"]["name"].as_str().context("a name")?
        ));
    }
    changes_nothing(&mut git, "a rename").await?;
    git.files.pop();
    git.add_patch("names", "machine: {certSANs: [a.example.com]}");
    git.add_patch("sysctls", "machine: {sysctls: {vm.b: '1'}}");
    changes_nothing(&mut git, "a split").await?;
    git.files.truncate(git.files.len() - 2);
    git.add_patch("merged", BOTH);
    changes_nothing(&mut git, "a merge").await?;

    let folder = std::mem::take(&mut git.files);
    ensure_eq!(git.predict(1).await?[0]["acceptLater"], json!(["pruned"]));
    git.commit().await?;
    git.machines_say("Restore them in Git").await?;
    git.files = folder;
    git.commit().await?;
    git.is_healthy().await?;

    git.add_patch("unpruned", BOTH);
    ensure!(
        git.predict(2).await?[0]["error"]
            .to_string()
            .contains("-unpruned are equal")
    );
    git.commit().await?;
    git.machines_say("-unpruned are equal").await?;
    git.has_failed("TalosMachine").await?;
    ensure_eq!(git.changes(), 4);
    Ok(())
}

async fn changes_nothing(git: &mut Repository, what: &str) -> Result<()> {
    git.predict(0).await?;
    git.commit().await?;
    git.is_healthy().await?;
    ensure!(git.changes() == 4, "{what} has changed a machine");
    Ok(())
}

/// [git-wins]
#[tokio::test]
async fn a_line_that_leaves_git_leaves_the_object_and_refusals_delete_nothing() -> Result<()> {
    let mut git = Repository::adopt("lines", Tool::Flux).await?;
    let same = "machine: {sysctls: {vm.a: '1'}}\n";
    let edit = |target| format!("config patch lines-own - --cluster lines --yes {target}");
    git.ichor(
        &edit("--machine lines-cp --machine lines-worker"),
        same,
        &[],
    )
    .await?;
    let text = git.take_over().await?;
    ensure!(
        text.matches(" # lines-worker\n").count() >= 2 && text.contains("correct-horse"),
        "the files are not readable"
    );

    git.file("lines-own")?["spec"]["target"]["machines"]
        .as_array_mut()
        .context("machines")?
        .pop();
    for file in git.files.iter_mut().filter(|file| file["kind"] == PATCH) {
        remove(&mut file["metadata"], "labels");
    }
    is_as_in_git(&mut git).await?;
    remove(&mut git.file("lines-own")?["spec"], "target");
    is_as_in_git(&mut git).await?;

    let said = [
        "Flux manages this TalosConfigPatch",
        r#"in Git, set spec.target.role: "worker""#,
    ];
    git.ichor(&edit("--role worker"), same, &said).await?;
    let shown = git
        .ichor(
            "cluster show lines",
            "",
            &["a command has set spec.target in talosconfigpatch/lines-own."],
        )
        .await?;
    let command = shown
        .out
        .lines()
        .find_map(|line| {
            line.trim()
                .strip_prefix("kubectl patch talosconfigpatch/lines-own")
        })
        .context("a command")?;
    let words = ["patch", "talosconfigpatch/lines-own"].into_iter().chain(
        command
            .split_whitespace()
            .map(|word| word.trim_matches('\'')),
    );
    git.world
        .plane
        .kubectl()
        .run(&words.collect::<Vec<_>>())
        .await?;
    is_as_in_git(&mut git).await?;

    Box::pin(reapplies_without_change(&mut git)).await?;

    // The commit changes no value.
    git.ichor(&edit("--role worker"), same, &said).await?;
    git.file("lines-own")?["spec"]["target"] = json!({"role": "worker"});
    git.commit().await?;
    remove(&mut git.file("lines-own")?["spec"], "target");
    is_as_in_git(&mut git).await?;
    Box::pin(refusals(git)).await
}

/// The name of an editor is no drift for Flux [reapply-changes-nothing].
async fn reapplies_without_change(git: &mut Repository) -> Result<()> {
    let annotations = async |git: &Repository| {
        anyhow::Ok(git.stored(PATCH, "lines-own").await?["metadata"]["annotations"].take())
    };
    let before = annotations(git).await?;
    let committed = git.file("lines-own")?["spec"]["patch"].clone();
    let text = "machine: {sysctls: {vm.a: '1'}} # as before";
    let edit = json!({"spec": {"patch": text}}).to_string();
    let line = format!(
        "patch talosconfigpatch lines-own -n {NAMESPACE} --as=bob --as-group=system:masters --type=merge -p"
    );
    let words: Vec<&str> = line.split(' ').chain([edit.as_str()]).collect();
    git.world.plane.kubectl().run(&words).await?;
    let edited = annotations(git).await?;
    ensure_eq!(edited[EDITED_BY], "bob");
    let at: Timestamp = edited[EDITED_AT].as_str().context("a time")?.parse()?;
    let age = ichor::runtime::clock::now().duration_since(at);
    ensure!(age.abs().as_mins() < 5, "{at}");

    git.file("lines-own")?["spec"]["patch"] = json!(text);
    for _ in 0..2 {
        ensure_eq!(git.apply().await?, "");
    }
    ensure_eq!(annotations(git).await?, edited);

    git.file("lines-own")?["spec"]["patch"] = committed;
    let changed = git.apply().await?;
    ensure_eq!(
        changed.trim(),
        "TalosConfigPatch/ichor-system/lines-own configured"
    );
    ensure_eq!(annotations(git).await?[EDITED_BY], before[EDITED_BY]);
    ensure_eq!(git.apply().await?, "");
    Ok(())
}

async fn refusals(mut git: Repository) -> Result<()> {
    git.forces = true;
    for typo in ["machine: {sysctl: {}}", "machine: {it is immutable: {}}"] {
        git.file("lines-own")?["spec"]["patch"] = json!(typo);
        git.predict(2).await?;
        git.is_refused(&["spec.patch"]).await?;
        git.stored(PATCH, "lines-own").await?;
    }
    git.forces = false;

    let worker = git.cluster.fleet.node("lines-worker")?;
    let name = worker.uuid().to_lowercase();
    let other = "4c4c4544-0042-3510-8052-b4c04f463199";
    let replaced = git.file(&name)?;
    replaced["metadata"]["name"] = json!(other);
    replaced["spec"]["identity"] = json!({"uuid": other});
    git.predict(2).await?;
    git.is_refused(&["first commit the removal"]).await?;

    worker.wipe();
    // The edit makes the controller read the machine.
    git.file("lines")?["spec"]["paused"] = json!(true);
    git.commit().await?;
    let fingerprint = json!(worker.fingerprint());
    eventually("maintenance mode", async || {
        Ok(
            (git.stored("TalosMachine", &name).await?["status"]["maintenanceFingerprint"]
                == fingerprint)
                .then_some(()),
        )
    })
    .await?;
    let approve = format!(
        "machine approve {name} --role worker --disk DISK-lines-worker --fingerprint {}",
        fingerprint.as_str().context("a fingerprint")?
    );
    git.ichor(
        &approve,
        "",
        &[
            "in Git, remove spec.install.disk",
            "in Git, set spec.install.diskSelector",
        ],
    )
    .await?;
    git.is_refused(&["after a new approval, copy spec.install"])
        .await?;
    git.file(&name)?["spec"] = git.stored("TalosMachine", &name).await?["spec"].take();
    git.commit().await
}

fn remove(object: &mut Value, field: &str) {
    if let Some(fields) = object.as_object_mut() {
        fields.remove(field);
    }
}

async fn is_as_in_git(git: &mut Repository) -> Result<()> {
    git.commit().await?;
    for file in git.files.iter().filter(|file| file["kind"] == PATCH) {
        let stored = git
            .stored(PATCH, file["metadata"]["name"].as_str().context("a name")?)
            .await?;
        ensure_eq!(stored["spec"], file["spec"]);
        ensure_eq!(
            stored["metadata"]["labels"][ichor_crds::ADOPTED],
            Value::Null
        );
    }
    Ok(())
}

#[tokio::test]
async fn a_wait_for_a_window_is_healthy_and_one_for_a_person_is_not() -> Result<()> {
    let mut git = Repository::adopt("truth", Tool::Flux).await?;
    git.take_over().await?;
    git.is_healthy().await?;
    git.add_patch(
        "risky",
        "machine: {features: {kubePrism: {enabled: false}}}",
    );
    git.commit().await?;
    git.machines_say("AwaitingAcceptance").await?;
    git.has_failed("TalosMachine").await?;

    git.files.pop();
    git.add_patch("reboot", "machine: {env: {A: b}}");
    let spec = &mut git.file("truth")?["spec"];
    spec["maintenanceWindows"] = json!([{"schedule": "0 0 29 2 *", "duration": "1m"}]);
    spec["rebootPolicy"] = json!("rolling");
    spec["upgradePolicy"] = json!("automatic");
    spec["talosVersion"] = json!("v1.14.0");
    git.commit().await?;
    git.machines_say("OutsideMaintenanceWindow").await?;
    git.is_healthy().await?;
    // An outage fails only a change that was sent.
    let worker = git.cluster.fleet.node("truth-worker")?;
    let stored = git
        .stored("TalosMachine", &worker.uuid().to_lowercase())
        .await?;
    let change = &stored["status"]["reboot"]["change"];
    git.file("truth")?["spec"]["accept"] = json!([{"setting": "stage", "value": change}]);
    git.commit().await?;
    eventually("the stage", async || {
        Ok((worker.persistent_config() != worker.config()).then_some(()))
    })
    .await?;
    git.file("truth")?["spec"]["talosVersion"] = json!("v1.15.0");
    git.is_refused(&["revert this edit until the upgrade to v1.14 is done"])
        .await?;

    worker.power_off();
    git.machines_say("in patch truth-reboot has failed").await?;
    git.has_failed("TalosMachine").await?;

    // The upgrade skips the worker, and fails on the control plane.
    git.cluster.fleet.node("truth-cp")?.fail_next_install();
    git.file(&worker.uuid().to_lowercase())?["spec"]["upgradeHold"] = json!("it is down");
    remove(&mut git.file("truth")?["spec"], "maintenanceWindows");
    git.commit().await?;
    git.has_failed("TalosCluster").await
}
