//! Tests the uninstallation as docs/guides/upgrade-ichor.md describes it: the objects outlive the release. Then the namespace is deleted, and then the
//! CRDs.

use crate::conformance::cluster::Cluster;
use crate::conformance::release::Release;
use anyhow::{Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Kubectl, eventually};
use std::collections::BTreeSet;

const LABEL: &str = "app.kubernetes.io/name=ichor";
/// Kinds that the chart creates in its namespace.
const INSIDE: &str = "deployments,replicasets,pods,services,configmaps,serviceaccounts,roles,rolebindings,\
                      networkpolicies,poddisruptionbudgets";
/// Kinds that might be created outside the namespace.
const OUTSIDE: &str = "namespaces,customresourcedefinitions,clusterroles,clusterrolebindings,\
                       mutatingwebhookconfigurations,validatingwebhookconfigurations,validatingadmissionpolicies,\
                       validatingadmissionpolicybindings,priorityclasses,apiservices";

/// Returns the cluster-wide objects of Ichor that still exist, and its namespace.
pub async fn remaining(cluster: &Cluster) -> Result<Vec<String>> {
    let all = names(&cluster.kubectl, &["get", OUTSIDE, "-o", "name"]).await?;
    Ok(all
        .into_iter()
        .filter(|name| name.contains("ichor"))
        .collect())
}

async fn names(kubectl: &Kubectl, args: &[&str]) -> Result<BTreeSet<String>> {
    let out = kubectl.run(args).await?;
    Ok(out.lines().map(str::to_owned).collect())
}

/// Uninstalls Ichor and checks after each step which objects still exist.
pub async fn uninstall(mut ichor: Release<'_>) -> Result<()> {
    let cluster = ichor.cluster;
    let kubectl = &cluster.kubectl;
    let objects = ["get", "ichor", "-n", NAMESPACE, "-o", "name"];
    let before = names(kubectl, &objects).await?;
    ichor.uninstall().await?;
    let now = names(kubectl, &objects).await?;
    ensure!(
        now == before,
        "the objects changed: {before:?} became {now:?}"
    );
    eventually("the deletion of the release's own objects", async || {
        let inside = ["get", INSIDE, "-n", NAMESPACE, "-l", LABEL, "-o", "name"];
        let inside = names(kubectl, &inside).await?;
        ensure!(
            inside.is_empty(),
            "these objects are left in the namespace: {inside:?}"
        );
        let kept = ["customresourcedefinition", "namespace", "apiservice"];
        let mut outside = remaining(cluster).await?;
        outside.retain(|name| !kept.iter().any(|kind| name.starts_with(kind)));
        ensure!(
            outside.is_empty(),
            "these cluster-wide objects are left: {outside:?}"
        );
        Ok(Some(()))
    })
    .await?;
    let crds = names(kubectl, &["get", "crd", "-l", LABEL, "-o", "name"]).await?;
    ensure!(
        crds.len() == ichor_crds::all_crds().len(),
        "not all CRDs are left: {crds:?}"
    );

    let namespace = ["delete", "namespace", NAMESPACE, "--timeout=2m"];
    kubectl.run(&namespace).await?;
    delete_crds(cluster).await?;
    eventually("the deletion of everything else", async || {
        let remaining = remaining(cluster).await?;
        ensure!(remaining.is_empty(), "{remaining:?}");
        Ok(Some(()))
    })
    .await
}

/// Deletes the CRDs and all their objects.
pub async fn delete_crds(cluster: &Cluster) -> Result<()> {
    let kubectl = &cluster.kubectl;
    let all = remaining(cluster).await?;
    let crds = all
        .iter()
        .filter(|name| name.starts_with("customresourcedefinition"));
    let crds: Vec<&str> = crds.map(String::as_str).collect();
    // If the API server has not served a kind yet, the deletion of its CRD may take minutes: the API server tries to list the objects while
    // their storage is still starting, fails, and does not retry.
    let kinds = crds.iter().filter_map(|name| name.rsplit('/').next());
    let kinds = kinds.collect::<Vec<_>>().join(",");
    eventually("every kind to be served", async || {
        let get = ["get", &kinds, "--all-namespaces", "-o", "name"];
        kubectl.run(&get).await.map(Some)
    })
    .await?;
    let delete = ["delete", "--timeout=2m"];
    if let Err(error) = kubectl.run(&[&delete, &crds[..]].concat()).await {
        let conditions =
            "jsonpath={range .items[*]}{.metadata.name}: {.status.conditions}{\"\\n\"}{end}";
        let remaining = kubectl.run(&["get", "crd", "-o", conditions]).await?;
        return Err(error.context(remaining));
    }
    Ok(())
}
