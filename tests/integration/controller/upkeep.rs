//! Tests of the controller's own maintenance and start: its serving Secret, pruning of old requests, and its roles.

use crate::common::ichor;
use anyhow::{Result, ensure};
use ichor_certs::access::PrivateKey;
use ichor_crds::ReclaimPhase;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::world::operator;
use ichor_ground::{
    ClusterSetup, Controller, GroundCluster, Kubectl, Request, World, ensure_eq, eventually,
};
use ichor_simulator::Subnet;
use serde_json::json;
use std::sync::Arc;
use tokio::io::{copy, sink};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

const ACCESS: &str = "talosaccessrequest";
const OPERATION: &str = "talosoperation";

/// [stay-up-when-unready] (tuppr#93, #95): an incomplete serving Secret does not keep the controller from becoming ready.
#[tokio::test]
async fn an_incomplete_serving_secret_is_replaced() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let half = json!({
        "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls",
        "metadata": {"name": "ichor-webhook-tls", "namespace": NAMESPACE},
        "stringData": {"tls.crt": "half", "tls.key": ""},
    });
    plane.kubectl().apply(&half.to_string()).await?;
    // The controller is ready when its certificate verifies against the stored caBundle.
    let _controller = Controller::start(&plane, &options).await?;
    let cluster = GroundCluster::start(&plane, &plane, &ClusterSetup::new("mended")).await?;
    let alice = operator(&plane, "alice").await?;
    Request::create(&alice, cluster.node("orphan-1")?.address(), "mended").await?;
    Ok(())
}

/// [keep-ended-requests]: ended requests are kept for their history and then pruned. Active requests are not pruned.
#[tokio::test]
async fn ended_requests_are_pruned() -> Result<()> {
    let (plane, mut options) = World::exclusive(ichor()).await?;
    options.flags.push("--reclaim-history=2s".to_owned());
    options.flags.push("--inspection-history=2s".to_owned());
    options.flags.push("--operation-history=2s".to_owned());
    let options = options.with("--operation-watch-interval", "500ms");
    let _controller = Controller::start(&plane, &options).await?;
    let setup = ClusterSetup {
        workers: 1,
        ..ClusterSetup::new("pruned")
    };
    let cluster = GroundCluster::start(&plane, &plane, &setup).await?;
    let alice = operator(&plane, "alice").await?;
    let waits = Request::create(&alice, cluster.node("orphan-1")?.address(), "pruned").await?;
    waits.inspected().await?;
    let ends = Request::create(&alice, cluster.node("worker-1")?.address(), "pruned").await?;
    let admin = plane.kubectl();
    inspect(&admin, "valid").await?;
    inspect(&admin, "expired").await?;
    let expiry = json!({"status": {"expiresAt": "2026-01-01T00:00:00Z"}});
    let as_controller = [
        "--subresource=status",
        "--as=system:serviceaccount:ichor-system:ichor-controller",
        "--as-group=system:masters",
    ];
    let merged = admin.merge(ACCESS, "expired", &expiry, &as_controller);
    ensure!(merged.await?.ok);
    let generated = reboot_twice(&cluster).await?;
    for (kind, name) in [
        ("machinereclaim", ends.name.as_str()),
        (ACCESS, "expired"),
        (OPERATION, &generated),
    ] {
        eventually("the ended request to be pruned", async || {
            let found = alice.try_run(&["get", kind, name, "-n", NAMESPACE]).await?;
            Ok(found.err.contains("NotFound").then_some(()))
        })
        .await?;
    }
    ensure!(waits.status().await?.phase == ReclaimPhase::AwaitingConfirmation);
    for (kind, name) in [(ACCESS, "valid"), (OPERATION, "applied")] {
        admin.run(&["get", kind, name, "-n", NAMESPACE]).await?;
    }
    Ok(())
}

/// Completes the operation `applied`, and then creates one with a generated name, which it returns.
async fn reboot_twice(cluster: &GroundCluster) -> Result<String> {
    let worker = cluster.node("worker-1")?.hostname();
    let mut reboot = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": "applied", "generateName": "once-", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": cluster.name}, "kind": "reboot", "node": {"name": worker}},
    });
    let admin = cluster.kubectl();
    admin.apply(&reboot.to_string()).await?;
    let wait = format!(
        "wait {OPERATION} applied -n {NAMESPACE} --for=jsonpath={{.status.phase}}=Completed --timeout=4m"
    );
    admin.run(&wait.split(' ').collect::<Vec<_>>()).await?;
    reboot["metadata"] = json!({"generateName": "once-", "namespace": NAMESPACE});
    Ok(kube::ResourceExt::name_any(&admin.create(&reboot).await?))
}

/// Requests an inspection of the cluster `pruned`, and waits for its certificate.
async fn inspect(admin: &Kubectl, name: &str) -> Result<()> {
    let request = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosAccessRequest",
        "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": {
            "clusterRef": {"name": "pruned"}, "role": "os:reader", "reason": "logs", "duration": "1h", "inspect": true,
            "csr": PrivateKey::for_talos()?.signing_request()?,
        },
    });
    let created = admin
        .pipe(&["create", "-f", "-"], &request.to_string())
        .await?;
    ensure!(created.ok, "{created:?}");
    let wait = format!("wait {ACCESS} {name} -n {NAMESPACE} --for=condition=Ready --timeout=4m");
    let wait: Vec<_> = wait.split(' ').collect();
    admin.run(&wait).await.map(drop)
}

/// The machines accept connections and never answer, so each dial takes until its deadline.
#[tokio::test]
async fn hanging_machines_do_not_delay_other_requests() -> Result<()> {
    const HANGING: u8 = 24;
    let (plane, options) = World::exclusive(ichor()).await?;
    let _controller = Controller::start(&plane, &options).await?;
    let cluster = GroundCluster::start(&plane, &plane, &ClusterSetup::new("hanging")).await?;
    let alice = operator(&plane, "alice").await?;
    let subnet = Subnet::claim()?;
    let (mut listeners, mut requests) = (JoinSet::new(), Vec::new());
    let open = Arc::new(());
    for number in 1..=HANGING {
        let address = subnet.address(number);
        let listener = TcpListener::bind((address, 50_000)).await?;
        let open = Arc::downgrade(&open);
        listeners.spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _counted = open.upgrade();
                let _closed = copy(&mut stream, &mut sink()).await;
            }
        });
        requests.push(json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "MachineReclaim",
            "metadata": {"name": format!("hanging-{number}"), "namespace": NAMESPACE},
            "spec": {"address": address, "clusterRef": {"name": "hanging"}, "clusterCredentials": true},
        }));
    }
    let list = json!({"apiVersion": "v1", "kind": "List", "items": requests});
    let created = alice
        .pipe(&["create", "-f", "-"], &list.to_string())
        .await?;
    ensure!(created.ok, "{}", created.err);
    // A few workers that wait for one machine each would never get there.
    eventually("most machines to be dialled at once", async || {
        Ok((Arc::strong_count(&open) > usize::from(HANGING / 2)).then_some(()))
    })
    .await?;
    let ordinary = Request::create(&alice, cluster.node("orphan-1")?.address(), "hanging").await?;
    ordinary.inspected().await.map(drop)
}

/// Proxy variables of a Pod are meant for other programs or for traffic that leaves the network. The controller dials the API server and
/// the machines directly.
#[tokio::test]
async fn the_controller_ignores_proxy_variables() -> Result<()> {
    let (plane, mut options) = World::exclusive(ichor()).await?;
    for name in ["HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY"] {
        let nobody = "http://127.0.0.1:1".to_owned();
        options.env.push((name.to_owned(), nobody));
    }
    let _controller = Controller::start(&plane, &options).await?;
    let cluster = GroundCluster::start(&plane, &plane, &ClusterSetup::new("proxied")).await?;
    let alice = operator(&plane, "alice").await?;
    let address = cluster.node("orphan-1")?.address();
    let request = Request::create(&alice, address, "proxied").await?;
    request.inspected().await?;
    Ok(())
}

/// [roles-run-alone]: `ichor webhook` only answers admission requests and maintains its certificate.
#[tokio::test]
async fn the_webhook_role_runs_no_reconciler() -> Result<()> {
    let (plane, mut options) = World::exclusive(ichor()).await?;
    options.role = "webhook";
    // These flags belong to the reconcilers. `ichor webhook` rejects them.
    let flags = ["lease", "lock", "recheck", "reclaim", "machine"];
    options.flags.retain(|flag| {
        let name = flag.trim_start_matches('-');
        !flags.iter().any(|of| name.starts_with(of))
    });
    let webhook = Controller::start(&plane, &options).await?;
    let cluster = GroundCluster::start(&plane, &plane, &ClusterSetup::new("judged")).await?;
    let orphan = cluster.node("orphan-1")?;
    let alice = operator(&plane, "alice").await?;
    let request = Request::create(&alice, orphan.address(), "judged").await?;
    let unknown = Request::create(&alice, orphan.address(), "unknown").await;
    ensure!(unknown.is_err_and(|error| format!("{error:#}").contains("Not found: \"unknown\"")));
    let kubectl = plane.kubectl();
    let leases = kubectl.run(&["get", "lease", "-n", NAMESPACE]).await?;
    ensure!(
        !leases.contains("ichor"),
        "a webhook alone must not take the lease"
    );
    let (_, metrics) = webhook.get("/metrics").await?;
    ensure_eq!(
        (
            metrics.contains("ichor_admission_decisions_total{"),
            orphan.calls().len()
        ),
        (true, 0)
    );

    options.role = "controller";
    options.name = "controller".to_owned();
    options.webhook = ichor_ground::controller::free_address()?;
    let _controller = Controller::start(&plane, &options).await?;
    request.inspected().await?;
    Ok(())
}
