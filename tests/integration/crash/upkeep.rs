//! A control plane that Ichor keeps at what the objects say. Either somebody has changed its configuration by hand, or a patch needs a reboot or a
//! try. If the reboot or the try is lost, a person repeats it, as the condition says.

use crate::crash::new_machine::timings;
use crate::crash::objects::{
    apply, configure, control_plane, merge, operation, secret, wait_until_nothing_is_staged,
    wait_until_unlocked,
};
use crate::crash::points::Scenario;
use crate::crash::work::{End, Work, describe};
use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use ichor_core::operations::is_over;
use ichor_crds::conditions::{READY, machine as reason};
use ichor_crds::{AUTOMATIC, RiskyChange, TalosCluster, TalosMachine, TalosOperation};
use ichor_ground::NEWEST_TALOS;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ControlPlane, Kubectl, Replicas, ensure_eq, eventually};
use ichor_simulator::pki::{Algorithm, Authority, Bundle};
use ichor_simulator::{ClusterSpec, Fleet, FleetSpec, Mode, NodeHandle, NodeSpec, Role, Subnet};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Name of a setting that only the patch contains.
pub const SETTING: &str = "crash_test";

/// A cluster with one control plane, which has joined it.
pub struct Upkeep {
    scenario: Scenario,
    cluster: String,
    fleet: Fleet,
    node: NodeHandle,
    patch: Value,
    kubectl: Kubectl,
    machines: Api<TalosMachine>,
    operations: Api<TalosOperation>,
    nodes: Api<Node>,
    leases: Api<Lease>,
}

impl Upkeep {
    /// Starts the cluster, and waits until the controller has nothing to do for it.
    pub async fn prepare(replicas: &Replicas, scenario: Scenario, name: &str) -> Result<Self> {
        let plane = &replicas.plane;
        let fleet = start(plane, name, &[("cp", Role::ControlPlane)]).await?;
        let client = plane.client().await?;
        let upkeep = Self {
            scenario,
            cluster: name.to_owned(),
            node: fleet.node(&format!("{name}-cp"))?,
            fleet,
            patch: patch(scenario, name),
            kubectl: plane.kubectl(),
            machines: Api::namespaced(client.clone(), NAMESPACE),
            operations: Api::namespaced(client.clone(), NAMESPACE),
            nodes: Api::all(client.clone()),
            leases: Api::namespaced(client.clone(), NAMESPACE),
        };
        upkeep.declare(plane.url()).await?;
        let clusters: Api<TalosCluster> = Api::namespaced(client, NAMESPACE);
        eventually("the cluster and the Node", async || {
            let status = clusters.get(name).await?.status.unwrap_or_default();
            let bootstrap = status.bootstrap.unwrap_or_default();
            let node = upkeep.nodes.get_opt(upkeep.node.name()).await?;
            Ok(bootstrap.completed_at.and(node).map(drop))
        })
        .await?;
        Ok(upkeep)
    }

    /// Creates the objects of a machine that already runs what they say. For [`Scenario::Drift`], its configuration is changed afterwards.
    async fn declare(&self, endpoint: &str) -> Result<()> {
        let name = &self.cluster;
        let drifts = self.scenario == Scenario::Drift;
        let mut cluster = cluster(name, endpoint);
        cluster["spec"]["driftPolicy"] = json!(if drifts { "warnOnly" } else { "correct" });
        cluster["spec"]["rebootPolicy"] = json!("rolling");
        let (machine, bundle) = (control_plane(name, &self.node), self.fleet.bundle(name)?);
        configure(&self.node, &bundle, &cluster, &machine, None)?;
        for object in [&secret(name, &bundle), &cluster, &machine] {
            apply(&self.kubectl, object).await?;
        }
        self.has_reason(reason::CONVERGED).await?;
        if drifts {
            let patch = Some(&self.patch);
            configure(&self.node, &bundle, &cluster, &machine, patch)?;
            self.look_again().await?;
            self.has_reason(reason::NODE_DRIFTED).await?;
        }
        Ok(())
    }

    /// Wakes the controller. Otherwise, it would read the machine after an hour.
    async fn look_again(&self) -> Result<()> {
        let name = self.node.uuid().to_lowercase();
        let label = json!({"metadata": {"labels": {"look": "again"}}});
        merge(&self.kubectl, "talosmachine", &name, &label).await
    }

    async fn has_reason(&self, wanted: &str) -> Result<()> {
        eventually(wanted, async || {
            let seen = self.reason().await?;
            ensure!(seen == wanted, "the reason is {seen}");
            Ok(Some(()))
        })
        .await
    }

    /// Returns the reason of the condition `Ready`.
    async fn reason(&self) -> Result<String> {
        let machine = self.machines.get(&self.node.uuid().to_lowercase()).await?;
        let conditions = machine.status.unwrap_or_default().conditions;
        let ready = conditions.into_iter().find(|one| one.type_ == READY);
        Ok(ready.context("no condition Ready")?.reason)
    }

    /// Returns the end. Before that, returns an error with the current reason.
    async fn end(&self) -> Result<End> {
        match self.reason().await?.as_str() {
            reason::CONVERGED if self.runs_what_is_declared() && self.has_completed().await? => {
                Ok(End::Done)
            }
            reason::REBOOT_REQUIRED if self.has_completed().await? => {
                Ok(End::Lost(reason::REBOOT_REQUIRED))
            }
            reason::NETWORK_TRY_FAILED => Ok(End::Lost(reason::NETWORK_TRY_FAILED)),
            other => bail!("the reason is {other}"),
        }
    }

    /// Whether all operations are completed. The reboot policy must not start two.
    async fn has_completed(&self) -> Result<bool> {
        let own = ListParams::default().fields(&format!("spec.clusterRef.name={}", self.cluster));
        let all = self.operations.list(&own).await?.items;
        let automatic = all.iter().filter(|it| it.labels().contains_key(AUTOMATIC));
        ensure!(automatic.count() <= 1, "{all:?}");
        Ok(all.iter().all(is_over))
    }

    /// A process does not know whether the last one has applied the change. Each has its own certificate.
    fn check_applied_once(&self) -> Result<()> {
        let applied = self.node.calls_of("ApplyConfiguration").into_iter();
        let applied = applied.filter(|call| describe(call) == "ApplyConfiguration");
        let applied: Vec<_> = applied.map(|call| call.certificate).collect();
        let senders: BTreeSet<_> = applied.iter().collect();
        ensure!(
            senders.len() == applied.len(),
            "a process has applied the change more than once: {applied:?}"
        );
        Ok(())
    }

    fn runs_what_is_declared(&self) -> bool {
        let config = self.node.config();
        let is_patched = config.is_some_and(|config| config.contains(SETTING));
        match self.scenario {
            Scenario::Drift => !is_patched,
            Scenario::Try => is_patched && self.node.persistent_config() == self.node.config(),
            _ => is_patched && self.node.waits_for_boot().is_empty(),
        }
    }
}

/// Returns a TalosCluster whose machines Ichor configures.
pub fn cluster(name: &str, endpoint: &str) -> Value {
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster",
        "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": {
            "endpoint": endpoint, "talosVersion": NEWEST_TALOS, "kubernetesVersion": "v1.37.2",
            "secretsBundleRef": {"name": format!("{name}-bundle")},
            "kubernetesAccess": "self", "bootstrap": true,
        },
    })
}

/// Starts the machines `NAME-SHORT`. Their Nodes are registered in the control plane of the test, where Ichor runs.
pub async fn start(plane: &ControlPlane, name: &str, machines: &[(&str, Role)]) -> Result<Fleet> {
    let kubernetes_ca = Authority {
        certificate: plane.ca.certificate.clone(),
        key: plane.ca.key.clone(),
    };
    let os_ca = Authority::new(Algorithm::P384, Some("talos"))?;
    let subnet = Subnet::claim()?;
    let nodes = machines.iter().zip(1..).map(|((short, role), number)| {
        let address = subnet.address(number).to_string();
        anyhow::Ok(NodeSpec {
            talos_version: NEWEST_TALOS.to_owned(),
            ..NodeSpec::member(&format!("{name}-{short}"), &address, name, *role)?
        })
    });
    Fleet::start(FleetSpec {
        clusters: vec![ClusterSpec {
            name: name.to_owned(),
            bundle: Some(Bundle::around(&os_ca, &kubernetes_ca)?.yaml()?),
            kubeconfig: Some(plane.admin_kubeconfig().display().to_string()),
            ..ClusterSpec::default()
        }],
        nodes: nodes.collect::<Result<_, _>>()?,
        timings: timings(),
        ..FleetSpec::default()
    })
    .await
}

/// Returns a patch that needs a reboot or a try, or that takes effect at once.
pub fn patch(scenario: Scenario, name: &str) -> Value {
    let patch = match scenario {
        Scenario::Reboot | Scenario::CancelledReboot => {
            format!("machine: {{env: {{{SETTING}: \"1\"}}}}")
        }
        Scenario::Try => format!(
            "{{apiVersion: v1alpha1, kind: NetworkRuleConfig, name: {SETTING}, portSelector: {{ports: [9100], protocol: tcp}}, \
             ingress: [{{subnet: 192.0.2.0/24}}]}}"
        ),
        _ => format!("machine: {{sysctls: {{vm.{SETTING}: \"1\"}}}}"),
    };
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
        "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": name}, "patch": patch},
    })
}

#[async_trait(?Send)]
impl Work for Upkeep {
    fn cluster(&self) -> &str {
        &self.cluster
    }

    fn fleet(&self) -> &Fleet {
        &self.fleet
    }

    async fn run(&self) -> Result<End> {
        if self.scenario == Scenario::Drift {
            let correct = json!({"spec": {"driftPolicy": "correct"}});
            merge(&self.kubectl, "taloscluster", &self.cluster, &correct).await?;
        } else {
            apply(&self.kubectl, &self.patch).await?;
        }
        eventually("the end", async || self.end().await.map(Some)).await
    }

    async fn check(&self, end: End) -> Result<()> {
        ensure_eq!(self.runs_what_is_declared(), end == End::Done);
        let reboots = self.node.calls_of("Reboot");
        ensure!(
            reboots.len() <= 1,
            "more than one reboot was requested: {reboots:?}"
        );
        if self.scenario == Scenario::Try {
            let tries = self.node.applies().into_iter();
            ensure!(tries.filter(|(mode, _)| *mode == Mode::Try).count() <= 1);
            ensure!(!self.node.is_trying(), "the rollback is still due");
            ensure_eq!(self.node.persistent_config(), self.node.config());
            // The confirmation may be repeated.
            return Ok(());
        }
        if self.scenario == Scenario::Reboot {
            // Also a reboot that was lost must not leave its change on the disk. A withdrawal may be repeated.
            wait_until_nothing_is_staged(self.fleet.nodes()).await?;
        } else {
            self.check_applied_once()?;
        }
        let node = self.nodes.get(self.node.name()).await?;
        let is_cordoned = node.spec.and_then(|spec| spec.unschedulable);
        ensure!(is_cordoned != Some(true), "the Node is still cordoned");
        wait_until_unlocked(&self.leases, &self.cluster).await
    }

    async fn start_again(&self, _: &'static str) -> Result<()> {
        // The next calls are those of another attempt.
        self.node.forget_calls();
        if self.scenario == Scenario::Try {
            let machine = self.machines.get(&self.node.uuid().to_lowercase()).await?;
            let again = machine.status.unwrap_or_default().awaiting_acceptance;
            let again: Vec<_> = again.iter().map(RiskyChange::acceptance).collect();
            let accept = json!({"spec": {"accept": again}});
            merge(&self.kubectl, "taloscluster", &self.cluster, &accept).await?;
        } else {
            let spec = json!({"clusterRef": {"name": self.cluster}, "kind": "reboot", "node": {"name": self.node.name()}});
            apply(&self.kubectl, &operation(&self.cluster, &spec)).await?;
        }
        eventually("the work to be done", async || {
            ensure_eq!(self.end().await?, End::Done);
            Ok(Some(()))
        })
        .await?;
        self.check(End::Done).await
    }
}
