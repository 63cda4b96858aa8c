//! Tests the reclaim of an orphan by an operator (record 0136), with the program and the roles that the chart installs.

use crate::admission::rules::fixtures;
use crate::admission::rules::users::{CAROL, EDITOR, accepted, refused};
use crate::cli::terminal::{kubectl, plugins};
use crate::conformance::admission::annotated;
use crate::conformance::cluster::report_unchecked;
use crate::conformance::orphan::{CLUSTER, Orphan, UUID};
use crate::conformance::release::Release;
use anyhow::{Context as _, Result, ensure};
use ichor_crds::ReclaimPhase;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Request, eventually};
use serde_json::json;

pub async fn reclaim_orphan(ichor: &Release<'_>) -> Result<()> {
    wait_for_status(ichor, "running").await?;
    let admin = ichor.kubectl();
    let orphan = Orphan::start(ichor.cluster).await?;
    // The reclaim dials the endpoint to look for volumes, so that is a closed port of the orphan.
    let endpoint = format!("https://{}:1", orphan.address);
    admin
        .apply(&fixtures::talos_cluster(
            CLUSTER,
            &endpoint,
            &orphan.bundle().await?,
        ))
        .await?;

    let path = plugins(admin)?;
    let create = [
        "create",
        "machinereclaim",
        &orphan.address,
        "--cluster",
        CLUSTER,
    ];
    let without_verb = kubectl(admin, &path, &[&create, EDITOR].concat(), "").await?;
    refused(&without_verb, "verb \"reclaim\"")?;
    let created = kubectl(admin, &path, &[&create, CAROL].concat(), "").await?;
    accepted(&created)?;
    let name = created.out.split(['/', ' ']).nth(1).context("a name")?;
    let request = Request::named(admin, name);
    let seen = request.inspected().await?;
    ensure!(
        orphan.resets().await? == json!([]),
        "a machine was wiped before the consent: {seen:?}"
    );

    let consent = json!({"spec": {"confirmUUID": UUID}});
    accepted(&admin.merge("machinereclaim", name, &consent, CAROL).await?)?;
    let status = request.reaches(ReclaimPhase::Done).await?;
    let resets = orphan.resets().await?;
    ensure!(resets == json!([["os:admin"]]), "resets: {resets}");
    println!("    {name} of {}: {:?}", orphan.address, status.phase);

    let Some(ground) = &ichor.cluster.ground else {
        report_unchecked(
            "the audit trail of the reclaim",
            "its audit log cannot be read",
        );
        report_unchecked(
            "the deletion of the orphan's Node",
            "the simulated cluster lacks the key of this cluster's CA",
        );
        return Ok(());
    };
    let annotations = [("confirmed-uuid", UUID), ("decision", "allowed")];
    annotated(&ground.plane, "carol", &annotations).await
}

/// Waits until a reconciler has reported that the bundle of the request's cluster is missing.
async fn wait_for_status(ichor: &Release<'_>, name: &str) -> Result<()> {
    eventually("the status of the request", async || {
        let status = "jsonpath={.status.conditions[*].message}";
        let get = ["get", "machinereclaim", name, "-n", NAMESPACE, "-o", status];
        let output = ichor.kubectl().run(&get).await?;
        ensure!(
            output.contains("prod-bundle"),
            "the condition is {output:?}"
        );
        Ok(Some(()))
    })
    .await
}
