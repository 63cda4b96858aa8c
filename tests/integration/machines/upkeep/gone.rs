//! Tests that the printed advice leads back to a healthy cluster after a VM is rebuilt
//! [report-dead-members] [remedies-are-values].

use super::{NewCluster, ground};
use crate::cli::terminal::{check_order, check_output, one_line, run};
use crate::machines::machine;
use crate::released::talos_client;
use anyhow::{Context as _, Result, bail, ensure};
use futures::StreamExt as _;
use ichor_core::HasConditions as _;
use ichor_crds::ABANDON;
use ichor_crds::conditions::DEAD_ETCD_MEMBERS;
use ichor_crds::conditions::machine::{
    CONVERGED, CURRENT_CONFIG_UNAVAILABLE, IDENTITY_MISMATCH, JOINING,
};
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::NodeHandle;
use kube::api::{DeleteParams, PostParams};
use kube::runtime::{WatchStreamExt as _, watcher};
use serde_json::json;

const NAME: &str = "rebuilt";

/// Runs `work`, and fails if the cluster reports a dead member at any time meanwhile.
pub(super) async fn without_dead_members(
    cluster: &str,
    work: impl Future<Output = Result<()>>,
) -> Result<()> {
    let client = ground().await?.plane.client().await?;
    let clusters = kube::Api::<ichor_crds::TalosCluster>::all(client);
    let named = watcher::Config::default().fields(&format!("metadata.name={cluster}"));
    let mut versions = watcher(clusters, named)
        .default_backoff()
        .applied_objects()
        .boxed();
    let reported = async {
        while let Some(version) = versions.next().await {
            // After an error, the watcher starts again by itself.
            if let Ok(version) = version {
                ensure_eq!(version.condition(DEAD_ETCD_MEMBERS), None);
            }
        }
        bail!("the watch has ended")
    };
    tokio::select! {
        done = work => done,
        failed = reported => failed,
    }
}

/// Runs a line that begins with `ichor`, and types `answer` if it asks.
async fn paste(line: &str, answer: &str) -> Result<CommandOutput> {
    let words: Vec<_> = line.split(' ').skip(1).collect();
    run(
        &ground().await?.plane.kubectl(),
        &words,
        &format!("{answer}\n"),
    )
    .await
}

/// Repeats a command until it prints these texts in this order.
async fn prints(line: &str, texts: &[&str]) -> Result<CommandOutput> {
    eventually(line, async || {
        let output = paste(line, "").await?;
        check_order(&output, texts)?;
        Ok(Some(output))
    })
    .await
}

/// Cancels the operation that a command has just created, when it shows these texts.
async fn cancel_when_it_says(created: &CommandOutput, texts: &[&str]) -> Result<()> {
    let text = one_line(created);
    let name = text
        .split(' ')
        .find_map(|word| word.strip_prefix("talosoperation.ichor.maesh.dev/"))
        .with_context(|| format!("no operation: {text}"))?;
    prints(&format!("ichor operation show {name}"), texts).await?;
    check_output(
        &paste(&format!("ichor operation cancel {name}"), NAME).await?,
        0,
        &[],
    )
}

/// Destroys a VM, and starts another one in maintenance mode at its address.
async fn rebuild(cluster: &mut NewCluster, old: &NodeHandle) -> Result<NodeHandle> {
    old.power_off();
    cluster.has_reason(old, CURRENT_CONFIG_UNAVAILABLE).await?;
    // The control plane of the tests does not notice a silent kubelet by itself.
    let silent = json!({"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}});
    let kubectl = ground().await?.plane.kubectl();
    let merged = kubectl
        .merge("node", old.name(), &silent, &["--subresource=status"])
        .await?;
    ensure!(merged.ok, "{merged:?}");
    let spec = cluster.blank(&format!("{}b", old.name()), &old.address().to_string())?;
    let new = cluster.fleet.add(spec).await?;
    cluster.has_reason(old, IDENTITY_MISMATCH).await?;
    Ok(new)
}

async fn approve(cluster: &NewCluster, node: &NodeHandle) -> Result<()> {
    let object = serde_json::from_value(machine(NAME, node))?;
    cluster
        .machines
        .create(&PostParams::default(), &object)
        .await?;
    Ok(())
}

/// Finds a machine, and approves it with the command that is printed. Returns the printed role.
async fn approve_as_printed(cluster: &NewCluster, node: &NodeHandle) -> Result<String> {
    let start = format!(
        "ichor machine approve {} --role ",
        node.uuid().to_lowercase()
    );
    let add = format!("ichor machine add {} --cluster {NAME}", node.address());
    let found = one_line(&prints(&add, &[&start]).await?);
    let (_, rest) = found.split_once(&start).context("the command")?;
    let role = rest.split(' ').next().context("a role")?;
    let command = format!("{start}{role}");
    prints("ichor status rebuilt", &[&command]).await?;
    cluster.wait_for_message(node, &command).await?;
    let answers = format!(
        "--hostname {} --disk DISK-{} --fingerprint {}",
        node.name(),
        node.name(),
        node.fingerprint()
    );
    check_output(&paste(&format!("{command} {answers}"), "").await?, 0, &[])?;
    Ok(role.to_owned())
}

fn check_three_members(cluster: &NewCluster) -> Result<()> {
    let members = cluster.fleet.etcd_members(NAME)?;
    ensure!(
        members.len() == 3
            && members
                .iter()
                .all(|member| member.running && !member.learner),
        "{members:?}"
    );
    Ok(())
}

async fn each_starting_point_leads_to_the_removal(
    cluster: &mut NewCluster,
    host: &str,
) -> Result<()> {
    let old = cluster.fleet.node(host)?;
    let new = rebuild(cluster, &old).await?;
    let remove = format!("ichor machine remove {host} --cluster {NAME} --unreachable");
    // The cache of the webhook may lag behind the status.
    eventually("the advice of admission", async || {
        let refusal = approve(cluster, &new).await.err();
        let refusal = refusal.context("the address is taken")?;
        ensure!(refusal.to_string().contains(&remove), "{refusal}");
        Ok(Some(()))
    })
    .await?;
    let deletion = cluster
        .machines
        .delete(&old.uuid().to_lowercase(), &DeleteParams::default())
        .await;
    let refusal = deletion
        .err()
        .context("the machine is approved")?
        .to_string();
    ensure!(
        refusal.contains(&format!("ichor machine remove {host} --unreachable")),
        "{refusal}"
    );
    let waiting = paste(&format!("ichor machine remove {host}"), host).await?;
    check_output(&waiting, 0, &[&remove])?;
    cancel_when_it_says(&waiting, &[&remove, "ichor operation cancel"]).await?;
    prints("ichor status rebuilt", &["Correct spec.endpoint", &remove]).await?;

    let removed = paste(&format!("{remove} --watch"), host).await?;
    check_output(&removed, 0, &["is removed"])?;
    let is_control_plane = host.contains("cp");
    ensure_eq!(
        one_line(&removed).contains("A control plane is missing"),
        is_control_plane
    );
    let role = if is_control_plane {
        "controlplane"
    } else {
        "worker"
    };
    ensure_eq!(approve_as_printed(cluster, &new).await?, role);
    cluster.has_reason(&new, CONVERGED).await?;
    check_three_members(cluster)
}

async fn cold_start(cluster: &NewCluster) -> Result<()> {
    cluster.fleet.nodes().iter().for_each(NodeHandle::power_off);
    cluster.all_report(CURRENT_CONFIG_UNAVAILABLE).await?;
    cluster.fleet.nodes().iter().for_each(NodeHandle::power_on);
    cluster.all_report(CONVERGED).await
}

async fn an_abandoned_member_is_named_until_a_person_removes_it(
    cluster: &mut NewCluster,
) -> Result<()> {
    let old = cluster.fleet.node("rebuilt-cp-2")?;
    let id = old.etcd_member_id().context("a member")?;
    let new = rebuild(cluster, &old).await?;
    let name = old.uuid().to_lowercase();
    let abandon = json!({"metadata": {"annotations": {ABANDON: "true"}}});
    let kubectl = ground().await?.plane.kubectl();
    let merged = kubectl.merge("talosmachine", &name, &abandon, &[]).await?;
    ensure!(merged.ok, "{merged:?}");
    cluster
        .machines
        .delete(&name, &DeleteParams::default())
        .await?;

    let member = format!("etcd member rebuilt-cp-2 ({id:016x})");
    let command = format!("talosctl etcd remove-member {id:016x} -e ");
    let advice = [
        &member,
        "no further failure",
        "ichor adopt",
        "only if it is gone for good",
        &command,
    ];
    eventually("the status of a degraded cluster", async || {
        let status = paste("ichor status rebuilt", "").await?;
        check_order(&status, &advice)?;
        check_output(&status, 3, &["degraded"]).map(Some)
    })
    .await?;
    prints("ichor etcd status rebuilt", &advice).await?;
    prints("ichor cluster show rebuilt", &advice).await?;
    cancel_when_it_says(
        &paste("ichor machine reboot rebuilt-cp-1 --yes", "").await?,
        &advice,
    )
    .await?;

    let dead = format!("rebuilt-cp-2 ({id:016x})");
    let removal = paste("ichor machine remove rebuilt-cp-1", "rebuilt-cp-1").await?;
    cancel_when_it_says(&removal, &[&dead, "Repair or replace", "with force"]).await?;

    ensure_eq!(approve_as_printed(cluster, &new).await?, "controlplane");
    let refusal = format!("etcd refuses the machine because of the dead member {dead}");
    cluster.wait_for_message(&new, &refusal).await?;
    cluster.has_reason(&new, JOINING).await?;
    let status = eventually("the status with the refusal", async || {
        let status = paste("ichor status rebuilt", "").await?;
        check_order(
            &status,
            &[&member, "rebuilt-cp-2b has its address", &command],
        )?;
        check_output(&status, 3, &[&refusal])?;
        Ok(Some(status))
    })
    .await?;
    ensure_eq!(new.etcd_member_id(), None);
    let text = one_line(&status);
    let (_, rest) = text.split_once(&command).context("the command")?;
    let through = rest.split(' ').next().context("an address")?.parse()?;
    let (dialer, admin) = talos_client(&cluster.fleet, NAME)?;
    dialer
        .connect(through, &admin)
        .await?
        .etcd_remove_member(id)
        .await?;
    cluster.has_reason(&new, CONVERGED).await?;
    eventually("the end of the report", async || {
        let stored = cluster.clusters.get(NAME).await?;
        Ok(stored.condition(DEAD_ETCD_MEMBERS).is_none().then_some(()))
    })
    .await?;
    check_three_members(cluster)
}

#[tokio::test]
async fn after_a_rebuild_the_printed_commands_lead_to_three_healthy_members() -> Result<()> {
    let hosts = [
        "rebuilt-cp-1",
        "rebuilt-cp-2",
        "rebuilt-cp-3",
        "rebuilt-worker",
    ];
    let mut cluster = NewCluster::with_kubernetes(NAME, &hosts).await?;
    cluster.settled().await?;
    let orderly = async {
        cold_start(&cluster).await?;
        for host in ["rebuilt-worker", "rebuilt-cp-3"] {
            each_starting_point_leads_to_the_removal(&mut cluster, host).await?;
        }
        Ok(())
    };
    without_dead_members(NAME, Box::pin(orderly)).await?;
    Box::pin(an_abandoned_member_is_named_until_a_person_removes_it(
        &mut cluster,
    ))
    .await
}
