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
use ichor_ground::{Kubectl, Request, eventually};
use serde_json::json;

/// Addresses that the orphan's Pod may get. The first is in the default Pod network of kind and Talos, and the second in Talos's default
/// Service network. The others are in the default Pod networks of Cilium, k3s and Calico.
const POD_ADDRESSES: [&str; 5] = [
    "10.244.0.7",
    "10.100.0.7",
    "10.0.0.7",
    "10.42.0.7",
    "192.168.0.7",
];

pub async fn reclaim_orphan(ichor: &Release<'_>) -> Result<()> {
    wait_for_status(ichor, "running").await?;
    let admin = ichor.kubectl();
    let orphan = Orphan::start(ichor.cluster).await?;
    let bundle = orphan.bundle().await?;
    admin
        .apply(&orphans_cluster(&orphan.address, &bundle))
        .await?;
    check_pod_addresses(admin, &bundle).await?;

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

/// Returns the TalosCluster of an orphan with this address, and its Secret.
fn orphans_cluster(address: &str, bundle: &str) -> String {
    let spec = json!({
        // The reclaim dials the endpoint to look for volumes, so that is a closed port of the orphan.
        "endpoint": format!("https://{address}:1"),
        // Admission refuses an endpoint inside these networks. The orphan may be a Pod, whose address is often inside Talos's defaults.
        // So use networks that are reserved for documentation (RFC 5737).
        "network": {"podCIDRs": ["198.51.100.0/24"], "serviceCIDRs": ["203.0.113.0/24"]},
    });
    fixtures::talos_cluster(CLUSTER, &spec, bundle)
}

/// Checks in dry runs that the orphan's cluster would be admitted with other Pod networks, too. Without kubelets, the orphan has a loopback
/// address, which can never be inside a network of its cluster.
async fn check_pod_addresses(admin: &Kubectl, bundle: &str) -> Result<()> {
    let dry_run = ["apply", "--dry-run=server", "-f", "-"];
    for address in POD_ADDRESSES {
        let objects = orphans_cluster(address, bundle);
        let output = admin.pipe(&dry_run, &objects).await?;
        accepted(&output).with_context(|| format!("an orphan at {address}"))?;
    }
    Ok(())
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
