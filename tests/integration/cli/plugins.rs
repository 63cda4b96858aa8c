//! Tests the program under the names of its kubectl plugins.

use crate::cli::terminal::{check_output, kubectl, plugins};
use crate::common::{alice, world};
use anyhow::{Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, Request, eventually};
use ichor_simulator::pki::Algorithm;

/// `kubectl create machinereclaim` only creates the request, and prints the same as `kubectl create`.
#[tokio::test]
async fn kubectl_create_machinereclaim_prints_the_same_as_kubectl_create() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("plugged")).await?;
    let orphan = cluster.node("orphan-1")?;
    let (path, address) = (plugins(&alice)?, orphan.address().to_string());
    let create = ["create", "machinereclaim", &address, "--cluster", "plugged"];
    let with = |flags: &[&'static str]| [&create[..], flags].concat();
    let count = async || -> Result<usize> {
        let names = alice
            .run(&["get", "machinereclaims", "-n", NAMESPACE, "-o", "json"])
            .await?;
        Ok(names.matches(&format!("\"{address}\"")).count())
    };

    let output = kubectl(
        &alice,
        &path,
        &with(&["--dry-run=client", "-o", "yaml"]),
        "",
    )
    .await?;
    check_output(
        &output,
        0,
        &[
            "kind: MachineReclaim",
            "generateName: reclaim-",
            "clusterCredentials: true",
        ],
    )?;
    let output = kubectl(&alice, &path, &with(&["--dry-run=server"]), "").await?;
    check_output(
        &output,
        0,
        &[
            "machinereclaim.ichor.maesh.dev/reclaim-",
            "created (server dry run)",
        ],
    )?;
    ensure!(count().await? == 0, "a dry run created a request");
    // kubectl finds a plugin only if there is no flag before its name. The help mentions this.
    let output = kubectl(
        &alice,
        &path,
        &[&["-n", NAMESPACE][..], &create[..]].concat(),
        "",
    )
    .await?;
    ensure!(!output.ok && count().await? == 0, "{output:?}");
    let output = kubectl(&alice, &path, &["create", "machinereclaim", "--help"], "").await?;
    check_output(&output, 0, &["takes no flag before a plugin's name"])?;
    let output = kubectl(&alice, &path, &with(&["-n", "default"]), "").await?;
    check_output(&output, 1, &["forbidden"])
        .or_else(|_| check_output(&output, 1, &["Forbidden"]))?;

    // A user impersonates another one without the verb.
    let admin = cluster.kubectl();
    let output = kubectl(admin, &path, &with(&["--as", "dev"]), "").await?;
    ensure!(
        output.code == Some(1) && output.err.starts_with("Error from server (Forbidden): "),
        "{output:?}"
    );
    let role = [
        "create",
        "role",
        "writer",
        "--verb=create",
        "--resource=machinereclaims.ichor.maesh.dev",
        "-n",
        NAMESPACE,
    ];
    admin.run(&role).await?;
    admin
        .run(&[
            "create",
            "rolebinding",
            "dev-writer",
            "--role=writer",
            "--user=dev",
            "-n",
            NAMESPACE,
        ])
        .await?;
    let output = eventually("the new role binding to take effect", async || {
        let output = kubectl(admin, &path, &with(&["--as", "dev"]), "").await?;
        Ok(output.err.contains("verb \"reclaim\"").then_some(output))
    })
    .await?;
    ensure!(
        output.code == Some(1) && output.err.starts_with("Error from server (Forbidden): "),
        "{output:?}"
    );
    check_output(&output, 1, &["ichor-operator"])?;

    let output = kubectl(&alice, &path, &create, "").await?;
    let line = output.out.trim_end();
    ensure!(
        output.ok
            && line.starts_with("machinereclaim.ichor.maesh.dev/reclaim-")
            && line.ends_with(" created"),
        "{output:?}"
    );
    ensure!(count().await? == 1);
    let name = line.trim_end_matches(" created");
    let managers = "jsonpath={.metadata.managedFields[*].manager}";
    let managers = alice
        .run(&["get", name, "-n", NAMESPACE, "-o", managers])
        .await?;
    ensure!(
        managers.split(' ').any(|manager| manager == "ichor-cli"),
        "{managers}"
    );
    let output = kubectl(&alice, &path, &with(&["-o", "name"]), "").await?;
    check_output(
        &output,
        1,
        &["The MachineReclaim \"", "spec.address: Duplicate value"],
    )?;
    ensure!(
        cluster.resets() == 0,
        "a machine was reset before the consent"
    );
    Ok(())
}

/// `kubectl ichor …` runs `ichor …`, and its help shows that name.
#[tokio::test]
async fn kubectl_ichor_runs_ichor() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("kubectl")).await?;
    let (path, orphan) = (plugins(&alice)?, cluster.node("orphan-1")?);
    let output = kubectl(&alice, &path, &["ichor", "machine", "--help"], "").await?;
    check_output(&output, 0, &["kubectl ichor machine", "reclaim"])?;
    let address = orphan.address().to_string();
    let args = [
        "ichor",
        "machine",
        "reclaim",
        &address,
        "--cluster",
        "kubectl",
    ];
    let output = kubectl(&alice, &path, &args, orphan.uuid()).await?;
    check_output(&output, 0, &["done", "added to discovery of kubectl"])?;
    ensure!(cluster.resets() == 1);
    Ok(())
}

#[tokio::test]
async fn kubectl_create_machinereclaim_wipes_an_orphan_of_a_cluster_with_an_ml_dsa_ca() -> Result<()>
{
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        os_ca: Algorithm::MlDsa87,
        ..ClusterSetup::new("lattice")
    };
    let cluster = world.cluster(&setup).await?;
    let orphan = cluster.node("orphan-1")?;
    let address = orphan.address().to_string();
    let create = [
        "create",
        "machinereclaim",
        &address,
        "--cluster=lattice",
        "--name=lattice",
    ];
    check_output(
        &kubectl(&alice, &plugins(&alice)?, &create, "").await?,
        0,
        &["created"],
    )?;
    let request = Request::named(&alice, "lattice");
    request.confirm_and_finish(orphan.uuid()).await?;
    ensure!(orphan.in_maintenance() && cluster.resets() == 1);
    Ok(())
}
