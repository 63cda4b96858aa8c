//! A cluster grows from one control plane to three, and loses the first, whose address is its endpoint [endpoint-survives].

use super::{NewCluster, ground, has, registered_in};
use crate::cli::terminal::{check_output, run};
use anyhow::{Result, ensure};
use ichor_crds::TalosOperation;
use ichor_crds::conditions::machine::{AWAITING_ACCEPTANCE, CHANGE_PENDING};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::relay::Relay;
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::{Action, Fault, NodeHandle};
use kube::Api;
use kube::api::ListParams;
use serde_json::json;

/// Three control planes. The first two lead to the Kubernetes API.
struct Grown {
    cluster: NewCluster,
    first: NodeHandle,
    others: Vec<NodeHandle>,
    old: Relay,
    new: Relay,
}

#[tokio::test]
async fn the_first_control_plane_leaves_after_the_others_have_a_new_endpoint() -> Result<()> {
    let grown = Box::pin(Grown::start("grown")).await?;
    check_output(
        &grown.remove("--watch").await?,
        1,
        &["spec.endpoint", "kubeconfig"],
    )?;
    grown.edit_endpoint().await?;
    grown.first.fault(Fault::on("Reset", Action::Hold));
    let accepted = async {
        grown.operation_waits().await?;
        grown.accept().await?;
        eventually("the reset", async || {
            Ok(grown.first.calls_of("Reset").pop())
        })
        .await?;
        for other in &grown.others {
            ensure!(
                has(other, &grown.new.url())?,
                "{} has the old endpoint",
                other.name()
            );
        }
        grown.first.clear_faults();
        Ok(())
    };
    let (removed, ()) = tokio::try_join!(grown.remove("--watch"), accepted)?;
    check_output(
        &removed,
        0,
        &["grown-cp-1 stays until", "is wiped and removed"],
    )?;
    grown.check_end().await
}

#[tokio::test]
async fn a_sick_first_control_plane_leaves_before_the_others_have_a_new_endpoint() -> Result<()> {
    let grown = Box::pin(Grown::start("ailing")).await?;
    grown.first.stop_etcd();
    grown.old.close();
    grown
        .cluster
        .wait_for_message(&grown.first, "etcd is not running")
        .await?;
    check_output(
        &grown.remove("--dry-run").await?,
        0,
        &["spec.endpoint", "kubeconfig"],
    )?;
    grown.edit_endpoint().await?;
    grown.accept().await?;
    check_output(
        &grown.remove("--watch").await?,
        0,
        &["is wiped and removed"],
    )?;
    grown.check_end().await
}

impl Grown {
    async fn start(name: &'static str) -> Result<Self> {
        let plane = &ground().await?.plane;
        let host = format!("{name}-cp-1");
        let mut cluster = NewCluster::start_as(name, &[&host], registered_in(plane)?).await?;
        let first = cluster.fleet.node(&host)?;
        cluster.endpoint = Relay::url_of(first.address());
        cluster.approve().await?;
        cluster.joined().await?;
        // A cluster whose endpoint responds would get no Bootstrap.
        let old = Relay::start(plane, first.address()).await?;
        let mut others = Vec::new();
        for number in [2, 3] {
            others.push(
                cluster
                    .approve_another(&format!("{name}-cp-{number}"))
                    .await?,
            );
        }
        cluster.settled().await?;
        let new = Relay::start(plane, others[0].address()).await?;
        Ok(Self {
            cluster,
            first,
            others,
            old,
            new,
        })
    }

    async fn remove(&self, flag: &str) -> Result<CommandOutput> {
        let name = self.first.name();
        let line = ["machine", "remove", name, flag];
        run(
            &ground().await?.plane.kubectl(),
            &line,
            &format!("{name}\n"),
        )
        .await
    }

    /// Follows the guide, up to the acceptance.
    async fn edit_endpoint(&self) -> Result<()> {
        self.cluster
            .set(&json!({"endpoint": self.new.url()}))
            .await?;
        let issuer = json!({
            "apiVersion": "v1alpha1", "kind": "KubeAPIServerConfig",
            "extraArgs": {"service-account-issuer": self.old.url(), "api-audiences": self.old.url()},
        });
        self.cluster
            .patch_role("controlplane", &issuer.to_string())
            .await?;
        self.cluster
            .reports(&self.others[0], AWAITING_ACCEPTANCE)
            .await
    }

    async fn accept(&self) -> Result<()> {
        eventually("the acceptance", async || {
            self.cluster.accept(&["--yes"], "").await?;
            Ok(self
                .cluster
                .clusters
                .get(self.cluster.name)
                .await?
                .spec
                .accept
                .pop()
                .map(drop))
        })
        .await
    }

    async fn operation_waits(&self) -> Result<()> {
        let client = ground().await?.plane.client().await?;
        let operations: Api<TalosOperation> = Api::namespaced(client, NAMESPACE);
        let own =
            ListParams::default().fields(&format!("spec.clusterRef.name={}", self.cluster.name));
        eventually("the wait for the new endpoint", async || {
            let found = operations.list(&own).await?.items.pop();
            let status = found
                .and_then(|operation| operation.status)
                .unwrap_or_default();
            let waits = status
                .conditions
                .iter()
                .any(|one| one.reason == CHANGE_PENDING);
            ensure!(waits && status.machines.is_empty(), "{status:?}");
            Ok(Some(()))
        })
        .await
    }

    /// Checks that the others use the new endpoint, and that kubectl works with a new kubeconfig.
    async fn check_end(&self) -> Result<()> {
        self.old.close();
        ensure_eq!(self.first.calls_of("Reset").len(), 1);
        for other in &self.others {
            eventually("the new endpoint", async || {
                Ok(has(other, &self.new.url())?.then_some(()))
            })
            .await?;
        }
        let folder = tempfile::tempdir()?;
        let file = folder.path().join("kubeconfig").display().to_string();
        let kubectl = ground().await?.plane.kubectl();
        let line = [
            "kubeconfig",
            "--cluster",
            self.cluster.name,
            "--file",
            &file,
        ];
        check_output(&run(&kubectl, &line, "").await?, 0, &[])?;
        ensure!(std::fs::read_to_string(&file)?.contains(&self.new.url()));
        let context = format!("admin@{}", self.cluster.name);
        let nodes = kubectl
            .run(&["get", "nodes", "--kubeconfig", &file, "--context", &context])
            .await?;
        ensure!(
            nodes.contains(self.others[0].name()) && !nodes.contains(self.first.name()),
            "{nodes}"
        );
        Ok(())
    }
}
