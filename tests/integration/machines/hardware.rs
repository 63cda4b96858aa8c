//! Tests new machines whose hardware or image needs more than the defaults.

use crate::cli::terminal::{check_output, plugins, run};
use crate::machines::talos_1_14;
use crate::machines::{NewCluster, ground, machine, set_status};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::machine::{MAINTENANCE_CERTIFICATE_CHANGED, RENDER_FAILED};
use ichor_crds::{OperationPhase, TalosOperation};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ensure_eq, eventually, promptly};
use ichor_simulator::{
    ClusterSpec, DiskSpec, ImageFactory, ImageSpec, NodeHandle, NodeSpec, Stage, Subnet,
};
use kube::Api;
use serde_json::{Value, json};
use tokio::process::Command;

/// Approves a machine with these fields in its spec.
async fn approve(cluster: &NewCluster, node: &NodeHandle, fields: &Value) -> Result<()> {
    let mut object = machine(cluster.name, node);
    for (field, value) in fields.as_object().into_iter().flatten() {
        object["spec"][field] = value.clone();
    }
    apply(&object).await
}

async fn apply(object: &Value) -> Result<()> {
    let kubectl = ground().await?.plane.kubectl();
    kubectl.apply(&object.to_string()).await.map(drop)
}

/// [install-what-was-booted] [same-input-same-bytes]
#[tokio::test]
async fn a_machine_without_schematic_permanent_mac_and_disk_serials_joins() -> Result<()> {
    let mut cluster = NewCluster::start("plain", &[]).await?;
    cluster.approve().await?;
    let subnet = Subnet::claim()?;
    let address = subnet.address(1);
    let disk = |name: &str| DiskSpec {
        name: name.to_owned(),
        size: 20 << 30,
        ..DiskSpec::default()
    };
    let spec = NodeSpec {
        image: ImageSpec {
            schematic: None,
            ..ImageSpec::default()
        },
        permanent_macs: false,
        disks: vec![disk("vda"), disk("vdb")],
        ..cluster.blank("plain-cp", &address.to_string())?
    };
    let node = cluster.fleet.add(spec).await?;
    let mut fields = json!({
        "install": {"diskSelector": {"busPath": node.disks()[1].bus_path}},
        "network": {"addressing": "static", "addresses": [format!("{address}/24")]},
    });
    approve(&cluster, &node, &fields).await?;
    let remedy = "spec.network.currentMAC";
    cluster.wait_for_message(&node, remedy).await?;
    ensure_eq!(cluster.calls("ApplyConfiguration"), [0]);

    fields["network"]["currentMAC"] = json!(true);
    node.fail_first_install(Some("failed to pull image: 401 Unauthorized"));
    approve(&cluster, &node, &fields).await?;
    let cause = "installation: failed to pull image: 401 Unauthorized";
    cluster.wait_for_message(&node, cause).await?;
    node.fail_first_install(None);
    cluster.joined().await?;
    let installed: Vec<bool> = node.disks().iter().map(|disk| disk.system).collect();
    ensure_eq!(installed, [false, true]);
    let config = node.config().context("a configuration")?;
    ensure!(config.contains("factory.talos.dev/metal-installer/3765"));

    // Neither choice depends on the status.
    set_status("talosmachine", &node.uuid().to_lowercase(), &Value::Null).await?;
    cluster.joined().await?;
    ensure_eq!(cluster.calls("ApplyConfiguration"), [1]);
    Ok(())
}

/// [install-what-was-booted] [reset-when-booting-or-running]
#[tokio::test]
async fn a_first_control_plane_needs_its_own_installer_and_is_reset_in_its_first_boot() -> Result<()>
{
    let mut cluster = NewCluster::start("signed", &[]).await?;
    cluster.approve().await?;
    let subnet = Subnet::claim()?;
    let spec = NodeSpec {
        image: ImageSpec {
            schematic: None,
            secure_boot: true,
            ..ImageSpec::default()
        },
        ..cluster.blank("signed-cp", &subnet.address(1).to_string())?
    };
    let node = cluster.fleet.add(spec).await?;
    node.hold_etcd(true);

    // The command on the console keeps the fingerprint from before the new address.
    let stale = node.fingerprint();
    node.move_to(subnet.address(2)).await?;
    let console = node.console();
    ensure!(console[1].contains(&format!("--cert-fingerprint '{stale}'")));
    ensure!(console[2].contains(&node.fingerprint()), "{console:?}");
    approve(&cluster, &node, &json!({"maintenanceFingerprint": stale})).await?;
    cluster
        .reports(&node, MAINTENANCE_CERTIFICATE_CHANGED)
        .await?;
    let line = "server certificate issued";
    ensure!(console[2].starts_with(line), "{console:?}");
    cluster.wait_for_message(&node, line).await?;

    approve(&cluster, &node, &json!({})).await?;
    cluster.reports(&node, RENDER_FAILED).await?;
    cluster.wait_for_message(&node, "Secure Boot").await?;
    ensure_eq!(cluster.calls("ApplyConfiguration"), [0]);
    let patch = "{apiVersion: v1alpha1, kind: UnattendedInstallConfig, installer: {image: 'example.com/signed:v1.15.0'}}";
    apply(&json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
        "metadata": {"name": "signed", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "signed"}, "patch": patch},
    }))
    .await?;
    eventually("the Bootstrap", async || {
        Ok((cluster.calls("Bootstrap") == [1]).then_some(()))
    })
    .await?;

    let name = node.name();
    let reset = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": "signed", "namespace": NAMESPACE},
        "spec": {
            "clusterRef": {"name": "signed"}, "kind": "reset",
            "node": {"name": name, "confirm": name, "force": true, "confirmClusterName": "signed"},
        },
    });
    ground().await?.plane.kubectl().create(&reset).await?;
    let client = ground().await?.plane.client().await?;
    let operations: Api<TalosOperation> = Api::namespaced(client, NAMESPACE);
    eventually("the end of the reset", async || {
        let status = operations.get("signed").await?.status.unwrap_or_default();
        ensure!(status.phase == OperationPhase::Completed, "{status:?}");
        Ok(Some(()))
    })
    .await?;
    ensure!(node.in_maintenance());
    Ok(())
}

#[tokio::test]
async fn a_schematic_is_checked_and_registered_before_the_first_installation() -> Result<()> {
    let factory = ImageFactory::start().await?;
    // Workers get the version of the control plane, so the factory must have that version.
    let cluster = NewCluster::start_with(
        talos_1_14("extended"),
        &["extended-cp"],
        ClusterSpec::default(),
        |node| {
            "v1.14.0-rc.1".clone_into(&mut node.talos_version);
        },
    )
    .await?;
    let with = |name: &str| {
        let schematic =
            format!("customization: {{systemExtensions: {{officialExtensions: [{name}]}}}}");
        json!({"bootstrap": true, "talosVersion": "v1.14.3", "imageFactory": factory.url(), "schematic": schematic})
    };
    let node = &cluster.fleet.nodes()[0];
    cluster.approve_in(&with("siderolabs/iscsi")).await?;
    cluster
        .wait_for_message(node, "has no siderolabs/iscsi")
        .await?;
    ensure_eq!(cluster.calls("ApplyConfiguration"), [0]);

    cluster.approve_in(&with("siderolabs/iscsi-tools")).await?;
    cluster.joined().await?;
    let id = factory.schematics().pop().context("a schematic")?;
    let config = node.config().context("a configuration")?;
    ensure!(config.contains(&format!("/metal-installer/{id}:v1.14.3")));
    Box::pin(a_worker_loses_its_extension_only_if_a_script_names_it(
        cluster, &id,
    ))
    .await
}

/// The schematic `shared` of the cluster lacks an extension that two new workers have booted.
async fn a_worker_loses_its_extension_only_if_a_script_names_it(
    mut cluster: NewCluster,
    shared: &str,
) -> Result<()> {
    let kubectl = ground().await?.plane.kubectl();
    let subnet = Subnet::claim()?;
    let own = "ab".repeat(32);
    let mut workers = Vec::new();
    for (number, name) in [(1, "extended-keeps"), (2, "extended-loses")] {
        let spec = NodeSpec {
            image: ImageSpec {
                schematic: Some(own.clone()),
                extensions: vec!["iscsi-tools".to_owned(), "zfs".to_owned()],
                definition: "customization: {systemExtensions: {officialExtensions: [siderolabs/iscsi-tools, siderolabs/zfs]}}".to_owned(),
                ..ImageSpec::default()
            },
            ..NodeSpec::maintenance(name, &subnet.address(number).to_string())?
        };
        let node = cluster.fleet.add(spec).await?;
        let add = format!("machine add {} --cluster extended", node.address());
        let added = run(&kubectl, &add.split(' ').collect::<Vec<_>>(), "").await?;
        check_output(&added, 0, &[])?;
        workers.push(node);
    }
    let approve = async |node: &NodeHandle, flags: &str| {
        let line = format!(
            "machine approve {} --role worker --disk DISK-{} --fingerprint {} {flags}",
            node.uuid().to_lowercase(),
            node.name(),
            node.fingerprint()
        );
        run(&kubectl, &line.split_whitespace().collect::<Vec<_>>(), "").await
    };
    let (keeps, loses) = (&workers[0], &workers[1]);

    let flag = "--accept removeFromImage=zfs";
    let held = approve(keeps, "--accept removeFromImage=iscsi-tools").await?;
    let warning = "lacks extensions that the machine has booted: zfs.";
    check_output(&held, 3, &[warning, "nothing was changed", flag])?;
    let mut lines = held.out.lines().map(str::trim);
    let advice = lines.find(|line| line.starts_with("kubectl patch"));
    let path = plugins(&kubectl)?;
    let mut shell = Command::new("/bin/sh");
    shell.env("PATH", path.path());
    let patched = kubectl
        .exec(shell, &["-c", advice.context("a command")?], "")
        .await?;
    ensure!(patched.ok, "{patched:?}");
    check_output(&approve(keeps, "").await?, 0, &["approved"])?;
    check_output(&approve(loses, flag).await?, 0, &[warning, "approved"])?;

    cluster.joined().await?;
    for (node, schematic) in [(keeps, own.as_str()), (loses, shared)] {
        let config = node.config().context("a configuration")?;
        let image = format!("/metal-installer/{schematic}:");
        ensure!(config.contains(&image), "{} lacks {image}", node.name());
    }
    Ok(())
}

#[tokio::test]
async fn a_missing_installer_is_named_at_stage_installing_and_its_remedy_works() -> Result<()> {
    let cluster = NewCluster::start(talos_1_14("absent"), &["absent-cp"]).await?;
    let node = cluster.fleet.node("absent-cp")?;
    node.fail_first_install(Some("failed to pull image: not found"));
    let older =
        json!({"bootstrap": true, "talosVersion": "v1.13.9", "kubernetesVersion": "v1.36.1"});
    cluster.approve_in(&older).await?;
    let cause = "installation: failed to pull image: not found. Talos tries again";
    cluster.wait_for_message(&node, cause).await?;
    ensure_eq!(node.stage(), Stage::Installing);

    node.power_off();
    node.fail_first_install(None);
    node.power_on();
    cluster
        .wait_for_message(&node, "its installation has failed")
        .await?;
    approve(&cluster, &node, &json!({})).await?;
    cluster.joined().await
}

/// Talos 1.14 goes on from its boot medium, and reports an installation.
#[tokio::test]
async fn a_failed_installer_gets_no_bootstrap_and_its_remedy_works() -> Result<()> {
    let mut cluster = NewCluster::start("unbootable", &[]).await?;
    cluster.approve().await?;
    let subnet = Subnet::claim()?;
    let spec = NodeSpec {
        disks: vec![DiskSpec::virtio("vda", "A"), DiskSpec::sata("sda", "B")],
        ..cluster.blank("unbootable-cp", &subnet.address(1).to_string())?
    };
    let node = cluster.fleet.add(spec).await?;
    let fields = json!({"install": {"diskSelector": {"wwid": node.disks()[1].wwid}}});
    node.break_first_install();
    approve(&cluster, &node, &fields).await?;
    promptly("its services", || node.runtime_ready()).await?;
    let cause = "exit code 7. The disk may not boot";
    cluster.wait_for_message(&node, cause).await?;
    ensure_eq!(cluster.calls("Bootstrap"), [0]);

    node.erase_disk();
    cluster
        .wait_for_message(&node, "its installation has failed")
        .await?;
    approve(&cluster, &node, &fields).await?;
    cluster.joined().await?;
    let installed: Vec<bool> = node.disks().iter().map(|disk| disk.system).collect();
    ensure_eq!(installed, [false, true]);
    Ok(())
}
