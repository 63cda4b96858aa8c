//! Tests the examples with the API server alone: apply, list and explain.

use crate::examples::ground::{Ground, examples, folder};
use anyhow::{Context, Result, ensure};
use ichor_ground::eventually;

/// [apply-both-ways] (kubebuilder#3370, kubernetes#121162): the examples are applied twice client-side and twice server-side. The second
/// time changes nothing.
#[tokio::test]
async fn every_example_can_be_applied_twice() -> Result<()> {
    let ground = Ground::start().await?;
    let folder = folder("manifests/examples");
    let folder = folder.to_str().context("a path that is UTF-8")?;
    for (flags, changes) in [
        (&["--server-side=false"][..], "created"),
        (&["--server-side=false"], "unchanged"),
        (
            &["--server-side", "--force-conflicts"],
            "serverside-applied",
        ),
        (&["--server-side"], "serverside-applied"),
    ] {
        let apply = ["apply", "--recursive", "-f", folder];
        let output = ground.kubectl.run(&[&apply[..], flags].concat()).await?;
        ensure!(
            output.lines().all(|line| line.ends_with(changes)),
            "{flags:?}: {output}"
        );
    }
    check_columns(&ground).await?;
    check_descriptions(&ground).await?;
    check_field_selectors(&ground).await
}

/// Every kind has an example, and `kubectl get` shows the useful columns.
async fn check_columns(ground: &Ground) -> Result<()> {
    for (short, columns) in [
        (
            "tc",
            "NAME HEALTH STATE ENDPOINT TALOS KUBERNETES READY AGE HEALTHY RUNNING-TALOS RUNNING-KUBERNETES",
        ),
        (
            "tm",
            "NAME HOSTNAME ROLE ADDRESS READY REASON AGE HEALTHY TALOS",
        ),
        (
            "tcp",
            "NAME CLUSTER PRIORITY ROLE MACHINES READY AGE CONFIGURED",
        ),
        ("to", "NAME STATE CLUSTER KIND MACHINE VERSION PHASE AGE"),
        (
            "teb",
            "NAME CLUSTER SCHEDULE SUSPEND LAST SUCCESS READY AGE",
        ),
        ("ts", "NAME CLUSTER PROVISIONED WAITING FAILED READY AGE"),
        ("mr", "NAME ADDRESS CLUSTER MACHINE PHASE AGE"),
        ("tar", "NAME CLUSTER ROLE REQUESTER APPROVAL READY AGE"),
    ] {
        let output = ground
            .kubectl
            .run(&["get", short, "-n", crate::examples::ground::NAMESPACE])
            .await?;
        let header = output.lines().next().unwrap_or_default();
        let header: Vec<&str> = header.split_whitespace().collect();
        ensure!(header.join(" ") == columns, "{short}: {output}");
    }
    let all = [
        "get",
        "ichor",
        "-n",
        crate::examples::ground::NAMESPACE,
        "-o",
        "name",
    ];
    let output = ground.kubectl.run(&all).await?;
    ensure!(output.lines().count() == examples()?.len(), "{output}");
    let upgrades = ["get", "to", "-n", crate::examples::ground::NAMESPACE];
    let output = ground.kubectl.run(&upgrades).await?;
    ensure!(
        output.contains("v1.14.3") && output.contains("v1.36.1"),
        "{output}"
    );
    Ok(())
}

/// `kubectl explain` shows the description of a field, even if its type has its own.
async fn check_descriptions(ground: &Ground) -> Result<()> {
    for (path, wanted) in [
        (
            "taloscluster.spec.driftPolicy",
            r#""correct" (default) or "warnOnly""#,
        ),
        ("taloscluster.spec.drain.timeout", "10m (default)"),
        ("taloscluster.spec.cni.handover", "does not replace Flannel"),
        (
            "talosmachine.spec.maintenanceFingerprint",
            "the approver saw",
        ),
        ("talosconfigpatch.spec.patch", "strategic merge"),
        (
            "talosconfigpatch.spec.target.selector",
            "carries these labels",
        ),
        ("talosoperation.spec.kind", "replaceControlPlane"),
        (
            "talosoperation.spec.node.confirm",
            "to confirm that it is wiped",
        ),
        ("talosoperation.status.machines.bootID", "another boot"),
        ("talosetcdbackup.spec.schedule", "five fields of cron"),
        (
            "talosstorage.spec.volumes.filesystem",
            "xfs (default) or ext4",
        ),
        ("machinereclaim.spec.confirmUUID", "typed by a person"),
        ("talosaccessrequest.spec.csr", "only the public key is used"),
    ] {
        let output = eventually("kubectl explain", async || {
            let output = ground.kubectl.try_run(&["explain", path]).await?;
            Ok(output.ok.then_some(output.out))
        })
        .await?;
        let words: Vec<&str> = output.split_whitespace().collect();
        ensure!(words.join(" ").contains(wanted), "{path}: {output}");
    }
    Ok(())
}

/// Field selectors that admission uses to list only a few objects, such as other reclaims of the same address or UUID
/// [one-actor-per-machine].
async fn check_field_selectors(ground: &Ground) -> Result<()> {
    for (kind, selector, found) in [
        ("mr", "spec.address=10.5.0.19", "old-worker-9"),
        (
            "mr",
            "spec.confirmUUID=4c4c4544-0042-3510-8052-b4c04f463133",
            "",
        ),
        (
            "tm",
            "spec.hostname=worker-7",
            "4c4c4544-0042-3510-8052-b4c04f463137",
        ),
        (
            "tm",
            "spec.endpoint=10.5.1.18",
            "4c4c4544-0042-3510-8052-b4c04f463138",
        ),
        ("tm", "spec.clusterRef.name=other", ""),
        ("to", "spec.clusterRef.name=other", ""),
    ] {
        let selector = format!("--field-selector={selector}");
        let list = [
            "get",
            kind,
            "-n",
            crate::examples::ground::NAMESPACE,
            "-o",
            "name",
            &selector,
        ];
        let output = ground.kubectl.run(&list).await?;
        let name = output.trim().rsplit('/').next().unwrap_or_default();
        ensure!(name == found, "{kind} {selector}: {output}");
    }
    Ok(())
}
