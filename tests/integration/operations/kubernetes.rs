//! Tests upgrades of Kubernetes, bootstrap manifests, and upgrades from Git.

use super::{Target, failure, phase};
use crate::cli::terminal::{check_order, check_output, one_line, plugins, run};
use crate::common;
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::{MANIFESTS_DIFFER, READY, VERSIONS_DIFFER};
use ichor_crds::{OperationPhase, RETRY, TalosCluster, TalosMachine, TalosOperation};
use ichor_ground::controller::{NAMESPACE, SHORT_DEADLINE, signal};
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::scheduler::bind_daemons;
use ichor_ground::wait::within;
use ichor_ground::{
    Controller, ExistingCluster, ExistingMachine, World, ensure_eq, eventually, terminal,
};
use ichor_simulator::NodeHandle;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

const MIRROR: &str = "machine: {kubelet: {image: 'mirror.example.com/kubelet:v1.32.3-slim'}}";
const COMPONENTS: [&str; 4] = [
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kube-proxy",
];

/// An adopted cluster in its own control plane.
pub(super) struct Home {
    /// How often a lost change of the configuration was resumed.
    resumed: AtomicUsize,
    pub(super) world: World,
    pub(super) cluster: ExistingCluster,
    client: kube::Client,
}

impl Home {
    /// Starts machines with these names. `deadlines` are the flags of the expiries that the test waits for.
    pub(super) async fn start(names: &[&str], deadlines: &[(&str, &str)]) -> Result<Self> {
        let intervals = [
            ("--operation-watch-interval", "500ms"),
            ("--machine-watch-interval", "1s"),
            ("--machine-probe-interval", "5s"),
        ];
        let flags = [&intervals[..], deadlines].concat();
        let world = World::start_with(common::ichor(), &flags).await?;
        let machine = |name: &&str| ExistingMachine::new(name, "v1.13", "v1.13.9", &[MIRROR]);
        let machines: Vec<_> = names.iter().map(machine).collect();
        let cluster = ExistingCluster::start(&world.plane, "home", &machines).await?;
        let client = world.plane.client().await?;
        let home = Self {
            resumed: AtomicUsize::default(),
            world,
            cluster,
            client,
        };
        let adopt = format!(
            "adopt --cluster home --yes --talosconfig {}",
            home.cluster.talosconfig().display()
        );
        check_output(&home.ichor(&adopt).await?, 0, &[])?;
        home.converged("v1.13.9", "v1.32.3-slim").await?;
        home.create_manifests().await?;
        Ok(home)
    }

    pub(super) async fn ichor(&self, line: &str) -> Result<CommandOutput> {
        run(
            &self.world.plane.kubectl(),
            &line.split(' ').collect::<Vec<_>>(),
            "home\n",
        )
        .await
    }

    pub(super) async fn kubectl(&self, line: &str) -> Result<String> {
        self.world
            .plane
            .kubectl()
            .run(&line.split(' ').collect::<Vec<_>>())
            .await
    }

    /// Creates the objects that do not exist as Talos before v1.13 does, and lists them in its inventory.
    async fn create_manifests(&self) -> Result<()> {
        let (kubectl, mut keys) = (self.world.plane.kubectl(), json!({}));
        for object in self.cluster.fleet.node("cp-1")?.manifests() {
            let text = |it: &Value| it.as_str().unwrap_or_default().to_owned();
            let (kind, name) = (text(&object["kind"]), text(&object["metadata"]["name"]));
            keys[format!(
                "kube-system_{name}_{}_{kind}",
                if kind == "DaemonSet" { "apps" } else { "" }
            )] = "".into();
            if !kubectl
                .try_run(&["get", "-n", "kube-system", &kind, &name])
                .await?
                .ok
            {
                let created = kubectl
                    .pipe(
                        &["create", "--field-manager=talos", "-f", "-"],
                        &object.to_string(),
                    )
                    .await?;
                ensure!(created.ok, "{created:?}");
            }
        }
        let metadata =
            json!({"name": "talos-bootstrap-manifests-inventory", "namespace": "kube-system"});
        let inventory =
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": keys});
        kubectl.apply(&inventory.to_string()).await.map(drop)
    }

    /// Waits until all machines are ready with these versions, and so run what Ichor renders.
    pub(super) async fn converged(&self, talos: &str, kubernetes: &str) -> Result<()> {
        let machines: Api<TalosMachine> = Api::namespaced(self.client.clone(), NAMESPACE);
        eventually("the machines to be ready", async || {
            for machine in machines.list(&ListParams::default()).await? {
                let status = machine.status.context("a status")?;
                let is_ready = status
                    .conditions
                    .iter()
                    .any(|it| it.type_ == READY && it.reason == "Converged");
                let runs = (
                    status.talos_version.as_deref(),
                    status.kubernetes_version.as_deref(),
                );
                ensure!(
                    is_ready && runs == (Some(talos), Some(kubernetes)),
                    "{status:?}"
                );
            }
            Ok(Some(()))
        })
        .await
    }

    pub(super) async fn set(&self, spec: Value) -> Result<()> {
        let change = json!({"spec": spec});
        eventually("the change to be admitted", async || {
            let merged = self
                .world
                .plane
                .kubectl()
                .merge("taloscluster", "home", &change, &[])
                .await?;
            ensure!(merged.ok, "{merged:?}");
            Ok(Some(()))
        })
        .await
    }

    /// Waits until a condition of the cluster has this text, or is gone.
    async fn reports(&self, kind: &str, text: Option<&str>) -> Result<()> {
        let clusters: Api<TalosCluster> = Api::namespaced(self.client.clone(), NAMESPACE);
        eventually(kind, async || {
            let conditions = clusters
                .get("home")
                .await?
                .status
                .context("a status")?
                .conditions;
            let found = conditions.iter().find(|it| it.type_ == kind);
            ensure!(
                found.map(|it| text.is_some_and(|text| it.message.contains(text)))
                    == text.map(|_| true),
                "{found:?}"
            );
            Ok(Some(()))
        })
        .await
    }

    pub(super) async fn operations(&self) -> Result<Vec<TalosOperation>> {
        let operations: Api<TalosOperation> = Api::namespaced(self.client.clone(), NAMESPACE);
        Ok(operations.list(&ListParams::default()).await?.items)
    }

    /// Kills the controller at each step of the first control plane and the first worker, until both upgrades are completed. Once, the API server
    /// is away for longer than the lease instead. A person resumes a step whose call was lost.
    async fn upgrade_with_crashes(&mut self) -> Result<BTreeSet<String>> {
        let mut killed = BTreeSet::new();
        loop {
            let reached = within(Duration::from_mins(5), "the next step", async || {
                self.next_step(&killed).await
            })
            .await;
            let Some(step) = reached.map_err(|error| self.world.controller.explain(&error))? else {
                return Ok(killed);
            };
            let World {
                plane,
                controller,
                options,
            } = &mut self.world;
            if step == "cp-1 updating kube-apiserver" {
                signal(plane.api_server()?, "STOP").await?;
                let ended = controller.wait_for_exit().await;
                signal(plane.api_server()?, "CONT").await?;
                ended?;
                ichor_ground::controller::delete_leader_lease(plane).await?;
            } else {
                controller.kill_with_lease(plane).await?;
            }
            *controller = Controller::start(plane, options).await?;
            killed.insert(step);
        }
    }

    /// Makes the API servers slow to start. Ends with an error as soon as two of them are down [ask-the-api-server].
    fn watch_api_servers(&self) -> impl Future<Output = anyhow::Error> + use<> {
        let control_planes = self.cluster.fleet.nodes()[..3].to_vec();
        for node in &control_planes {
            node.delay_api_server(Duration::from_secs(3));
        }
        async move {
            loop {
                let down = control_planes.iter().filter(|it| !it.runs_api_server());
                let down: Vec<_> = down.map(NodeHandle::name).collect();
                if down.len() > 1 {
                    return anyhow::anyhow!("the API servers of {down:?} are down at once");
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }

    async fn next_step(&self, killed: &BTreeSet<String>) -> Result<Option<Option<String>>> {
        let all = self.operations().await?;
        for operation in &all {
            if let Some(why) =
                failure(operation).filter(|_| !operation.annotations().contains_key(RETRY))
            {
                ensure!(
                    why.contains("recorded, not observed") || why.contains("has installed nothing"),
                    "{why}"
                );
                self.kubectl(&format!(
                    "annotate talosoperation {} -n {NAMESPACE} {RETRY}=true",
                    operation.name_any()
                ))
                .await?;
                let is_lost = why.contains("the configuration of the machine does not have");
                self.resumed.fetch_add(is_lost.into(), Relaxed);
            }
            let entries = operation.status.iter().flat_map(|it| &it.machines);
            let mut steps = entries
                .filter_map(|it| Some(format!("{} {}", it.hostname.as_ref()?, it.step.as_ref()?)));
            if let Some(step) = steps.find(|it| it.contains("-1 ") && !killed.contains(it)) {
                return Ok(Some(Some(step)));
            }
        }
        let completed = all
            .iter()
            .filter(|it| phase(it) == OperationPhase::Completed);
        ensure!(
            completed.count() == 2,
            "{:?}",
            all.iter().map(|it| &it.status).collect::<Vec<_>>()
        );
        Ok(Some(None))
    }

    /// Returns the names of the machines that got a call, in the order of the calls.
    fn order(&self, method: &str) -> Vec<String> {
        let of = |node: &NodeHandle| {
            node.calls_of(method)
                .into_iter()
                .filter(|it| !it.is_dry_run())
                .map(|it| (it.time, node.name().to_owned()))
                .collect::<Vec<_>>()
        };
        let mut calls: Vec<_> = self.cluster.fleet.nodes().iter().flat_map(of).collect();
        calls.sort();
        calls.into_iter().map(|it| it.1).collect()
    }

    /// Stores inline manifests with ConfigMaps of these names and values, and waits until the control planes have them.
    async fn inline(&self, maps: &[(&str, &str)]) -> Result<()> {
        let manifests = maps.iter().map(|(name, value)| {
            let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "kube-system"}, "data": {*value: ""}});
            let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
            let object = if *name == "space" { namespace } else { map };
            json!({"name": name, "contents": object.to_string()})
        });
        let text =
            json!({"cluster": {"inlineManifests": manifests.collect::<Vec<_>>()}}).to_string();
        let spec = json!({"clusterRef": {"name": "home"}, "target": {"role": "controlplane"}, "patch": text});
        let patch = json!({"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": "inline", "namespace": NAMESPACE}, "spec": spec});
        self.world.plane.kubectl().apply(&patch.to_string()).await?;
        eventually("the new manifests", async || {
            let mut nodes = self.cluster.fleet.nodes().iter().take(3);
            Ok(nodes
                .all(|it| it.config().is_some_and(|text| text.contains(maps[0].1)))
                .then_some(()))
        })
        .await
    }
}

/// Returns the machines of a plan that have this step, in order.
fn planned(plan: &CommandOutput, step: &str) -> Vec<String> {
    let mut has_step = false;
    let rows = plan.out.lines().filter_map(|line| {
        let mut cells = line.split("  ").map(str::trim).filter(|it| !it.is_empty());
        cells.next()?.parse::<u32>().ok()?;
        let (machines, steps) = (cells.next()?, cells.next()?);
        if steps != "the same" {
            has_step = steps.contains(step);
        }
        has_step.then(|| machines.to_owned())
    });
    rows.collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_follows_its_spec_although_the_controller_is_killed_at_each_step() -> Result<()> {
    // A call or an installation that was lost with the controller ends at these deadlines.
    let deadlines = [
        ("--operation-observe-timeout", SHORT_DEADLINE),
        ("--operation-return-timeout", "30s"),
    ];
    let names = ["cp-1", "cp-2", "cp-3", "worker-1", "worker-2", "worker-3"];
    let mut home = Home::start(&names, &deadlines).await?;
    let talos = home.ichor("upgrade talos v1.14.3 --dry-run").await?;
    let kubernetes = home.ichor("upgrade kubernetes 1.33.1 --dry-run").await?;
    check_order(
        &kubernetes,
        &[
            &["spec.kubernetesVersion to v1.33.1"][..],
            &COMPONENTS,
            &["mirror.example.com/kubelet:v1.33.1-slim"],
        ]
        .concat(),
    )?;
    let refused = home.ichor("upgrade kubernetes 1.34.0 --dry-run").await?;
    check_output(&refused, 1, &["first to v1.33.0 or"])?;

    // A version that is reverted before its window upgrades nothing.
    let never = json!([{"schedule": "0 0 29 2 *", "duration": "1m"}]);
    home.set(json!({"upgradePolicy": "automatic", "talosVersion": "v1.14.2", "maintenanceWindows": never})).await?;
    home.reports(VERSIONS_DIFFER, Some("is not finished"))
        .await?;
    home.set(json!({"talosVersion": "v1.13.9", "maintenanceWindows": null}))
        .await?;
    let first = home.operations().await?.remove(0).name_any();
    check_output(
        &home.ichor(&format!("operation follow {first}")).await?,
        0,
        &["no longer asks for it"],
    )?;
    let shown = home.ichor(&format!("operation show {first}")).await?;
    check_output(&shown, 0, &["Cancelled"])?;
    home.kubectl(&format!("delete talosoperation {first} -n {NAMESPACE}"))
        .await?;
    ensure_eq!(home.order("Upgrade").len(), 0);

    home.set(json!({"talosVersion": "v1.14.3", "kubernetesVersion": "v1.33.1"}))
        .await?;
    let outage = home.watch_api_servers();
    let killed = tokio::select! {
        killed = Box::pin(home.upgrade_with_crashes()) => killed?,
        error = outage => return Err(error),
    };
    ensure!(killed.len() >= 10, "{killed:?}");
    home.converged("v1.14.3", "v1.33.1-slim").await?;
    let mut installed = home.order("Upgrade");
    installed.dedup();
    ensure_eq!(installed, planned(&talos, "installing"));
    ensure!(
        home.cluster
            .fleet
            .nodes()
            .iter()
            .all(|it| it.installs().len() == 1)
    );
    // Drift correction has sent nothing. A call that was lost with the controller is repeated only by a resume.
    let mut applied = home.order("ApplyConfiguration");
    let sent = applied.len();
    applied.dedup();
    ensure_eq!(applied, planned(&kubernetes, "updating"));
    let calls = home.cluster.fleet.nodes()[0].calls_of("ApplyConfiguration");
    ensure!(
        sent - applied.len() <= home.resumed.load(Relaxed),
        "{calls:#?}"
    );
    let proxy = home.kubectl("get daemonset kube-proxy -n kube-system -o jsonpath={.spec.template.spec.containers[0].image}").await?;
    ensure_eq!(proxy, "registry.k8s.io/kube-proxy:v1.33.1");
    home.reports(VERSIONS_DIFFER, None).await?;

    home.set(json!({"kubernetesVersion": "v1.33.0"})).await?;
    home.reports(VERSIONS_DIFFER, Some("never downgrades"))
        .await?;
    ensure_eq!(home.operations().await?.len(), 2);
    let contract = home.ichor("config diff --contract v1.14").await?;
    check_output(
        &contract,
        2,
        &[
            "error: TalosConfigPatch home-kubelet",
            "ichor config migrate also",
        ],
    )?;
    Box::pin(manifests_are_applied_and_pruned_on_request(&home)).await?;
    home.world.stop().await
}

async fn manifests_are_applied_and_pruned_on_request(home: &Home) -> Result<()> {
    home.inline(&[
        ("changed", "first"),
        ("dropped", "first"),
        ("helm", "first"),
        ("space", "first"),
    ])
    .await?;
    home.create_manifests().await?;
    home.kubectl("annotate configmap helm -n kube-system meta.helm.sh/release-name=own")
        .await?;
    home.inline(&[("changed", "second"), ("helm", "second")])
        .await?;
    let list = "Outdated: ConfigMap kube-system/changed; Obsolete: ConfigMap kube-system/dropped";
    home.reports(MANIFESTS_DIFFER, Some(list)).await?;
    let applied = home.ichor("upgrade manifests --watch").await?;
    check_output(
        &applied,
        0,
        &[
            "updated ConfigMap kube-system/changed; left to another tool: ConfigMap kube-system/helm",
        ],
    )?;
    let data = home
        .kubectl("get configmap changed dropped helm -n kube-system -o jsonpath={.items[*].data}")
        .await?;
    ensure_eq!(data, r#"{"second":""} {"first":""} {"first":""}"#);
    home.reports(MANIFESTS_DIFFER, Some("applyManifests does. Obsolete"))
        .await?;
    let prune = "upgrade manifests --prune --watch";
    let piped = home.ichor(prune).await?;
    check_output(
        &piped,
        3,
        &["nothing was changed", "data in Namespace space."],
    )?;
    let mut command = tokio::process::Command::new(common::ichor());
    command.args(prune.split(' '));
    let pruned = terminal::run(&home.world.plane.kubectl(), command, Some("home")).await?;
    check_order(
        &pruned,
        &[
            "obsolete: ConfigMap kube-system/dropped",
            "deleted ConfigMap kube-system/dropped",
        ],
    )?;
    let left = home
        .kubectl("get configmap -n kube-system -o jsonpath={..name}{..data}")
        .await?;
    ensure!(!left.contains("dropped"), "{}", one_line(&pruned));
    home.reports(MANIFESTS_DIFFER, None).await
}

/// No scheduler runs, so a new Pod stays unready until the test binds it.
#[tokio::test]
async fn a_workload_that_stays_unready_fails_the_manifests_and_the_advice_repairs_it() -> Result<()>
{
    let home = Home::start(&["cp-1"], &[("--operation-return-timeout", "30s")]).await?;
    let node = home.cluster.fleet.node("cp-1")?;
    // The simulated kube-proxy tolerates no taint.
    home.kubectl(r#"patch node cp-1 -p {"spec":{"taints":null}}"#)
        .await?;
    let proxy = async |field: &str| {
        home.kubectl(&format!(
            "get daemonset kube-proxy -n kube-system -o jsonpath={{{field}}}"
        ))
        .await
    };
    eventually("kube-proxy to be ready", async || {
        bind_daemons(&home.world.plane).await?;
        Ok((proxy(".status.numberReady").await? == "1").then_some(()))
    })
    .await?;
    let runs = async |is_patched: bool| {
        eventually("the configuration", async || {
            let config = node.config().context("a configuration")?;
            Ok((config.contains("missing/kube-proxy") == is_patched).then_some(()))
        })
        .await
    };
    let text = "cluster: {proxy: {image: 'missing/kube-proxy:v1.32.3'}}";
    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": "proxy", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "home"}, "target": {"role": "controlplane"}, "patch": text},
    });
    home.world.plane.kubectl().apply(&patch.to_string()).await?;
    runs(true).await?;

    let failed = one_line(&home.ichor("upgrade manifests --watch").await?);
    let name = home.operations().await?.remove(0).name_any();
    let resume = format!("operation resume {name}");
    for text in [
        "DaemonSet.apps kube-system/kube-proxy are not ready",
        "revert or correct it",
        &resume,
    ] {
        ensure!(failed.contains(text), "{failed}");
    }

    home.kubectl(&format!("delete talosconfigpatch proxy -n {NAMESPACE}"))
        .await?;
    runs(false).await?;
    eventually("the operation to be completed", async || {
        bind_daemons(&home.world.plane).await?;
        let operation = home.operations().await?.remove(0);
        // On a busy computer, the short limit of this world may pass a second time.
        if failure(&operation).is_some() && !operation.annotations().contains_key(RETRY) {
            check_output(&home.ichor(&resume).await?, 0, &[])?;
        }
        ensure!(
            phase(&operation) == OperationPhase::Completed,
            "{:?}",
            operation.status
        );
        Ok(Some(()))
    })
    .await?;
    ensure_eq!(
        proxy("..image").await?,
        "registry.k8s.io/kube-proxy:v1.32.3"
    );
    Box::pin(a_service_that_is_deleted_as_advised_is_created_again(&home)).await?;
    home.world.stop().await
}

async fn a_service_that_is_deleted_as_advised_is_created_again(home: &Home) -> Result<()> {
    let kubectl = home.world.plane.kubectl();
    let first_address = home
        .kubectl("get service kubernetes -n default -o jsonpath={.spec.clusterIP}")
        .await?;
    let (network, _) = first_address.rsplit_once('.').context("an address")?;
    let (old, new) = (format!("{network}.53"), format!("{network}.10"));
    let service = |address: &str| {
        json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"name": "kube-dns", "namespace": "kube-system"},
            "spec": {"clusterIP": address, "ports": [{"port": 53}]},
        })
    };
    kubectl.create(&service(&old)).await?;
    let manifests = json!([{"name": "dns", "contents": service(&new).to_string()}]);
    let text = json!({"cluster": {"inlineManifests": manifests}}).to_string();
    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": "dns", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "home"}, "target": {"role": "controlplane"}, "patch": text},
    });
    kubectl.apply(&patch.to_string()).await?;
    home.reports(MANIFESTS_DIFFER, Some("Service kube-system/kube-dns"))
        .await?;
    // An object that was deleted on purpose stays deleted.
    home.kubectl("delete daemonset kube-proxy -n kube-system")
        .await?;

    let failed = home.ichor("upgrade kubernetes 1.32.4 --watch").await?;
    let delete = "delete service kube-dns -n kube-system";
    let change = format!("address then changes from {old} to {new}");
    check_order(
        &failed,
        &[
            &change,
            &format!("--kubeconfig /dev/stdin {delete}"),
            "operation resume",
        ],
    )?;
    let operations = home.operations().await?;
    let upgrade = operations.iter().find(|it| failure(it).is_some());
    let upgrade = upgrade.context("the failed upgrade")?;
    let why = failure(upgrade).unwrap_or_default();
    let (_, advice) = why.split_once("Run: ").context("a command")?;
    let search_path = plugins(&kubectl)?;
    let mut shell = tokio::process::Command::new("/bin/sh");
    shell.env("PATH", search_path.path());
    let pasted = kubectl.exec(shell, &["-c", advice], "").await?;
    ensure!(pasted.ok, "{advice}: {pasted:?}");
    let name = upgrade.name_any();
    let resumed = home
        .ichor(&format!("operation resume {name} --watch"))
        .await?;
    check_output(&resumed, 0, &["created Service kube-system/kube-dns"])?;
    let address = home
        .kubectl("get service kube-dns -n kube-system -o jsonpath={.spec.clusterIP}")
        .await?;
    ensure_eq!(address, new);
    let left = home
        .kubectl("get daemonset,configmap -n kube-system -o name")
        .await?;
    ensure!(
        !left.contains("kube-proxy") && !left.contains("to-replace"),
        "{left}"
    );
    home.reports(MANIFESTS_DIFFER, None).await
}

/// Ichor only watches this cluster.
#[tokio::test]
async fn nothing_changes_before_all_machines_are_checked_and_a_deleted_upgrade_continues()
-> Result<()> {
    let target = Target::start("halfway", 2, 1).await?;
    let nodes = target.cluster.fleet.nodes();
    let bases: Vec<_> = nodes
        .iter()
        .map(|it| it.config().unwrap_or_default())
        .collect();
    let configure = |at: usize, kubelet: &str| {
        let others = ["apiServer", "controllerManager", "scheduler"]
            .map(|it| format!("  {it}: {{image: '{it}:v1.36.0'}}\n"));
        let text = bases[at].replacen(
            "\nmachine:\n",
            &format!("\nmachine:\n  kubelet: {{{kubelet}}}\n"),
            1,
        );
        let text = format!("\n{text}").replacen(
            "\ncluster:\n",
            &format!(
                "\ncluster:\n{}",
                others.concat() + "  proxy: {disabled: true}\n"
            ),
            1,
        );
        nodes[at].edit_config(&text)
    };
    let upgrade = json!({"kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": "v1.37.2"}});
    let sent = || {
        nodes
            .iter()
            .map(|it| it.calls_of("ApplyConfiguration").len())
            .collect::<Vec<_>>()
    };
    let fails = async |text: &str| {
        target
            .seen("halfway", |it| {
                failure(it).is_some_and(|why| why.contains(text))
            })
            .await
    };
    (0..2).try_for_each(|at| configure(at, "image: 'kubelet:v1.36.0'"))?;
    configure(
        2,
        "image: 'missing/kubelet:v1.36.0', extraArgs: {containerd: a}",
    )?;
    target.request("halfway", upgrade.clone()).await?;
    fails("halfway-worker-1: kubelet v1.37 would not start with the flag --containerd").await?;
    configure(2, "image: 'missing/kubelet:v1.36.0'")?;
    target.retry("halfway").await?;
    fails("could not pull missing/kubelet:v1.37.2").await?;
    ensure_eq!(sent(), [0, 0, 0]);

    configure(2, "image: 'kubelet:v1.36.0'")?;
    nodes[0].hold_api_server(true);
    target.retry("halfway").await?;
    let waits = |it: &TalosOperation| {
        format!("{:?}", it.status).contains("kube-apiserver to become ready with v1.37.2")
    };
    target.seen("halfway", waits).await?;
    target
        .cluster
        .kubectl()
        .run(&["delete", "talosoperation", "halfway", "-n", NAMESPACE])
        .await?;
    target.request("halfway-again", upgrade).await?;
    target.seen("halfway-again", waits).await?;
    ensure_eq!(sent(), [1, 0, 0]);
    nodes[0].hold_api_server(false);
    target.completed("halfway-again").await?;
    ensure_eq!(sent(), [4, 4, 1]);
    Ok(())
}
