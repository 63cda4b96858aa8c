//! Tests the rotation of CAs, and the restore of snapshots from before one.

mod hand_written;
mod newest;

use super::Desk;
use crate::cli::terminal::{check_output, one_line};
use crate::common::ichor;
use anyhow::{Context as _, Result, ensure};
use ichor_certs::KeyKind;
use ichor_certs::bundle::{CaPair, Part};
use ichor_crds::conditions::{READY, WAITING};
use ichor_crds::{ClusterCa, OperationPhase, TalosMachine, TalosOperation, TalosOperationStatus};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::pki::KubernetesCa;
use ichor_ground::scheduler::bind_daemons;
use ichor_ground::wait::within;
use ichor_ground::{
    ControlPlane, Controller, ExistingCluster, ExistingMachine, World, ensure_eq, eventually,
};
use ichor_machineconfig::{Config, Trust};
use ichor_simulator::{Action, Fault, NodeHandle, Timings};
use ichor_talos::{Dialer, DialerOptions, Talosconfig};
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

const LONG: Duration = Duration::from_mins(5);

/// Leases that outlast the restart of Ichor's own API server with a new CA. On a busy machine, that takes a minute.
const LEASES: [(&str, &str); 3] = [
    ("--lease-duration", "150s"),
    ("--lease-renew-deadline", "140s"),
    ("--lock-duration", "160s"),
];

/// An adopted cluster with a backup. With `start`, Ichor runs in it.
struct Home {
    world: World,
    cluster: ExistingCluster,
    desk: Desk,
}

impl Home {
    async fn start(machines: &[ExistingMachine]) -> Result<Self> {
        let flags = [
            ("--operation-watch-interval", "500ms"),
            ("--operation-silence", "1s"),
            ("--machine-watch-interval", "1s"),
            ("--machine-probe-interval", "5s"),
        ];
        let world = World::start_with(ichor(), &[&flags[..], &LEASES].concat()).await?;
        let cluster = ExistingCluster::start_beating(&world.plane, "home", machines).await?;
        cluster.fleet.set_etcd_data("home", world.plane.etcd())?;
        Self::adopt(world, cluster, machines.len()).await
    }

    async fn adopt(world: World, cluster: ExistingCluster, machines: usize) -> Result<Self> {
        let adopt = [
            "adopt",
            "--cluster=home",
            "--yes",
            &format!("--talosconfig={}", cluster.talosconfig().display()),
        ];
        check_output(
            &crate::cli::terminal::run(&world.plane.kubectl(), &adopt, "").await?,
            0,
            &[],
        )?;
        let desk = Desk::new(&world.plane, "home").await?;
        let home = Self {
            world,
            cluster,
            desk,
        };
        home.converged(machines).await?;
        Ok(home)
    }

    fn node(&self, name: &str) -> Result<NodeHandle> {
        self.cluster.fleet.node(name)
    }

    /// Runs a script until it succeeds. The webhook is away while the controller or the API server restarts.
    async fn ok(&self, script: &str) -> Result<String> {
        eventually(script, async || self.desk.ok(script).await.map(Some)).await
    }

    /// Waits until so many machines run what Ichor renders, and the cluster is ready.
    async fn converged(&self, number: usize) -> Result<()> {
        let waited = eventually("the machines to be ready", async || {
            let all: Api<TalosMachine> =
                Api::namespaced(self.world.plane.client().await?, NAMESPACE);
            let all = all.list(&ListParams::default()).await?;
            ensure_eq!(all.items.len(), number);
            for status in all.into_iter().map(|it| it.status.unwrap_or_default()) {
                let ready = status.conditions.iter().find(|it| it.type_ == READY);
                ensure!(
                    ready.is_some_and(|it| it.reason == "Converged"),
                    "{ready:?}"
                );
            }
            let ready = format!(
                "kubectl wait taloscluster home -n {NAMESPACE} --for=condition=Ready --timeout=1s"
            );
            self.desk.ok(&ready).await.map(|_| Some(()))
        });
        waited
            .await
            .map_err(|it| self.world.controller.explain(&it))
    }

    /// Lets the API server follow the first control plane, and returns the name and the status of the only rotation.
    async fn rotation(&self) -> Result<(String, TalosOperationStatus)> {
        let plane = &self.world.plane;
        plane.follow_cas(&self.node("cp-1")?).await?;
        bind_daemons(plane).await?;
        let all: Api<TalosOperation> = Api::namespaced(plane.client().await?, NAMESPACE);
        let mut all = all.list(&ListParams::default()).await?.into_iter();
        let one = all
            .find(|it| it.spec.ca_rotation.is_some())
            .context("no rotation")?;
        Ok((one.name_any(), one.status.unwrap_or_default()))
    }

    /// Waits until `find` finds something in the status of the rotation.
    async fn until<T>(&self, find: impl Fn(&TalosOperationStatus) -> Option<T>) -> Result<T> {
        let found = within(LONG, "the rotation", async || {
            let (_, status) = self.rotation().await?;
            find(&status)
                .map(Some)
                .with_context(|| format!("{status:?}"))
        });
        found.await.map_err(|it| self.world.controller.explain(&it))
    }

    /// Waits until the rotation is paused because of a machine, and returns its stage.
    async fn paused_for(&self, machine: &str) -> Result<String> {
        self.until(|status| {
            let waiting = status.conditions.iter().find(|it| it.type_ == WAITING)?;
            let is_so = status.phase == OperationPhase::Paused && waiting.message.contains(machine);
            status.stage.clone().filter(|_| is_so)
        })
        .await
    }

    /// Waits until a worker accepts the new Kubernetes CA, and keeps the next pass from it until its faults are cleared. Its calls cannot be
    /// counted for that: while the rotation waits for an API server, a worker may get a pass as a correction, which has a dry run.
    async fn hold_after_fourth_pass(&self, worker: &NodeHandle) -> Result<()> {
        self.until(|_| {
            let config = Config::parse(&worker.config()?).ok()?;
            config.trust(ClusterCa::Kubernetes)?.accepted.pop()
        })
        .await?;
        worker.fault(Fault::on("ApplyConfiguration", Action::Hold));
        Ok(())
    }

    async fn completed(&self) -> Result<()> {
        self.until(|it| (it.phase == OperationPhase::Completed).then_some(()))
            .await
    }

    async fn restart_controller(&mut self) -> Result<()> {
        let first = self.node("cp-1")?;
        let World {
            plane,
            controller,
            options,
        } = &mut self.world;
        controller.kill_with_lease(plane).await?;
        plane.follow_cas(&first).await?;
        *controller = Controller::start(plane, options).await?;
        Ok(())
    }

    /// Kills the controller when the first control plane has carried out this many passes, before it answers.
    async fn crash_in_pass(&mut self, number: usize) -> Result<()> {
        let first = self.node("cp-1")?;
        self.until(|_| (passes(&first) >= number).then_some(()))
            .await?;
        self.restart_controller().await
    }

    /// Completes the stages after the first pass, with a crash in each pass and at the end. In the fifth pass, the controller must live through
    /// the new certificate of its API server, so that crash comes with the workers.
    async fn complete_with_crashes(&mut self) -> Result<()> {
        let first = self.node("cp-1")?;
        for number in 2..=4 {
            self.crash_in_pass(number).await?;
        }
        first.clear_faults();
        let worker = self.node("worker-1")?;
        self.hold_after_fourth_pass(&worker).await?;
        let is_at = |stage| {
            move |it: &TalosOperationStatus| (it.stage.as_deref() == Some(stage)).then_some(())
        };
        self.until(is_at("kubernetes-issue")).await?;
        ensure!(
            self.world.controller.ended()?.is_none(),
            "the controller has lost its lease"
        );
        lose_answers(&first);
        worker.clear_faults();
        self.crash_in_pass(5).await?;
        self.crash_in_pass(6).await?;
        first.clear_faults();
        let control_planes = self.cluster.fleet.nodes()[..3].to_vec();
        for node in &control_planes {
            node.fault(Fault::on("EtcdSnapshot", Action::Hold));
        }
        self.until(is_at("finish")).await?;
        self.restart_controller().await?;
        control_planes.iter().for_each(NodeHandle::clear_faults);
        // A controller that dies during a snapshot of its own cluster cannot tell that from a restore, so it waits for a person.
        let has_stopped = |it: &TalosOperationStatus| {
            let is_over = it.phase == OperationPhase::Completed;
            (is_over || it.failure_reason.is_some()).then_some(is_over)
        };
        if !self.until(has_stopped).await? {
            let (name, _) = self.rotation().await?;
            self.ok(&format!("ichor operation resume {name}")).await?;
        }
        self.completed().await?;
        ensure_eq!(passes(&first), 6);
        Ok(())
    }

    /// Returns the CAs of each machine that is on.
    fn trust(&self, ca: ClusterCa) -> Result<Vec<Trust>> {
        let nodes = self.cluster.fleet.nodes().iter().filter(|it| it.is_on());
        let nodes = nodes.filter(|it| ca != ClusterCa::Etcd || it.name().contains("cp"));
        let of = |node: &NodeHandle| {
            Config::parse(&node.config().unwrap_or_default())?
                .trust(ca)
                .context("no CA")
        };
        nodes.map(of).collect()
    }

    /// Fails unless all machines have only the CAs of a bundle on the desk.
    fn have_only(&self, file: &str) -> Result<()> {
        let bundle = std::fs::read(self.desk.path(file))?;
        for (ca, part) in
            ClusterCa::ALL
                .into_iter()
                .zip([Part::TalosApi, Part::Kubernetes, Part::Etcd])
        {
            let pair = CaPair::read(&bundle, part)?;
            ensure!(
                self.trust(ca)?
                    .iter()
                    .all(|it| pair.is(&it.issuing) && it.accepted.is_empty()),
                "{ca}"
            );
        }
        Ok(())
    }

    /// Returns how many machines accept the client certificate of a talosconfig, when it has the CA of another one.
    async fn accepting(&self, talosconfig: &str, ca_of: &str) -> Result<usize> {
        let [mut mixed, other]: [Value; 2] = [
            serde_saphyr::from_str(talosconfig)?,
            serde_saphyr::from_str(ca_of)?,
        ];
        let ca = other["contexts"]
            .as_object()
            .and_then(|it| it.values().next())
            .context("a context")?;
        for context in mixed["contexts"]
            .as_object_mut()
            .context("contexts")?
            .values_mut()
        {
            context["ca"] = ca["ca"].clone();
        }
        let mixed = mixed.to_string();
        let credential = Talosconfig::parse(&mixed)?.context(None)?;
        let dialer = Dialer::new(DialerOptions {
            allow_local_addresses: true,
            ..DialerOptions::new(Arc::new(ichor::runtime::clock::now))
        });
        let mut number = 0;
        for node in self.cluster.fleet.nodes().iter().filter(|it| it.is_on()) {
            let identity = async {
                dialer
                    .connect(node.address(), &credential)
                    .await?
                    .identity()
                    .await
            };
            number += usize::from(identity.await.is_ok());
        }
        Ok(number)
    }

    /// Fails if a key of a bundle is in the objects, the Events, the log or this `output` [never-show-secrets].
    async fn shows_no_key(&self, file: &str, output: &str) -> Result<()> {
        let objects = self
            .ok(&format!("kubectl get ichor,events -n {NAMESPACE} -o json"))
            .await?;
        let shown = [objects, self.world.controller.log(), output.to_owned()].concat();
        let bundle = std::fs::read_to_string(self.desk.path(file))?;
        for part in [Part::TalosApi, Part::Kubernetes, Part::Etcd] {
            let pair = CaPair::read(bundle.as_bytes(), part)?;
            let line = pair.key().lines().nth(1).context("a key")?;
            let encoded = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, pair.key());
            ensure!(
                !shown.contains(line) && !shown.contains(&encoded),
                "the key of the {part} is shown"
            );
        }
        Ok(())
    }
}

fn lose_answers(node: &NodeHandle) {
    node.fault(Fault::on("ApplyConfiguration", Action::LoseAnswer));
}

/// Returns how many configurations a machine has got, without dry runs.
fn passes(node: &NodeHandle) -> usize {
    let applies = node.applies().into_iter();
    applies.filter(|(_, is_dry_run)| !is_dry_run).count()
}

/// [rotate-in-passes]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_cas_are_rotated_through_crashes_and_an_older_snapshot_restores() -> Result<()> {
    let names = ["cp-1", "cp-2", "cp-3", "worker-1", "worker-2"];
    let mut home =
        Home::start(&names.map(|it| ExistingMachine::new(it, "v1.13", "v1.13.9", &[]))).await?;
    let kubectl = home.world.plane.kubectl();
    let proxy = home
        .node("cp-1")?
        .manifests()
        .into_iter()
        .next()
        .context("kube-proxy")?;
    kubectl.apply(&proxy.to_string()).await?;
    kubectl
        .create_node("stray", "11111111-2222-3333-4444-555555555555")
        .await?;
    std::fs::copy(kubectl.kubeconfig(), home.desk.path("old.kubeconfig"))?;
    let older = home.desk.listed().await?.remove(0);
    home.ok("ichor cluster export --out git").await?;

    let rotate = "ichor cluster rotate-ca home --talos --kubernetes --out new";
    let plan = home.desk.sh(&format!("{rotate} --dry-run"), "").await?;
    check_output(
        &plan,
        0,
        &[
            "Every talosconfig",
            "Every kubeconfig",
            "The Talos CA has Ed25519, and the new one has Ed25519.",
            "no approved TalosMachine: stray",
        ],
    )?;
    ensure!(!home.desk.path("new").exists());
    home.ok("kubectl delete node stray").await?;
    home.node("worker-2")?.power_off();
    lose_answers(&home.node("cp-1")?);
    let started = home.desk.sh(rotate, "home\n").await?;
    check_output(&started, 0, &["NOT ENCRYPTED", "new/kubeconfig"])?;
    ensure_eq!(
        home.ok("stat -c %a new/secrets.yaml new/kubeconfig")
            .await?,
        "600\n600"
    );

    home.crash_in_pass(1).await?;
    ensure_eq!(home.paused_for("worker-2").await?, "talos-accept");
    check_output(
        &home.desk.sh(&format!("{rotate} --yes"), "").await?,
        1,
        &["is not finished"],
    )?;
    let secret = home
        .ok(&format!(
            "kubectl get tc home -n {NAMESPACE} -o jsonpath={{.status.rotatedCAs.talos.secret}}"
        ))
        .await?;
    let deleted = home
        .desk
        .sh(
            &format!("kubectl delete secret {secret} -n {NAMESPACE}"),
            "",
        )
        .await?;
    check_output(&deleted, 1, &["has the keys of cluster home"])?;
    let silent = json!({"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}});
    home.ok(&format!(
        "kubectl patch node worker-2 --subresource=status -p '{silent}'"
    ))
    .await?;
    check_output(
        &home
            .desk
            .sh("ichor machine remove worker-2 --unreachable", "worker-2\n")
            .await?,
        0,
        &[],
    )?;

    home.complete_with_crashes().await?;
    home.have_only("new/secrets.yaml")?;
    home.converged(4).await?;
    let (name, status) = home.rotation().await?;
    let shown = home
        .ok(&format!(
            "ichor operation show {name}; ichor cluster show home"
        ))
        .await?;
    let shown = shown.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(
        status.snapshot.is_some() && shown.contains("snapshot home-") && shown.contains(&secret),
        "{shown}"
    );
    home.ok("kubectl get ds kube-proxy -n kube-system -o yaml | grep restartedAt")
        .await?;
    home.shows_no_key("new/secrets.yaml", &format!("{plan:?}{started:?}{shown}"))
        .await?;

    only_new_credentials_work(&home).await?;
    restores_older(&mut home, &older, "new/secrets.yaml").await?;
    let gone = format!(
        "talosmachine {} -n {NAMESPACE}",
        home.node("worker-2")?.uuid().to_lowercase()
    );
    home.ok(&format!(
        "kubectl annotate {gone} ichor.maesh.dev/abandon=true --overwrite; kubectl delete {gone}"
    ))
    .await?;
    home.converged(4).await?;
    let mut nodes = home.cluster.fleet.nodes().iter();
    ensure!(nodes.all(|it| it.applies().is_empty()));
    home.have_only("new/secrets.yaml")?;
    Box::pin(only_the_new_bundle_renders_offline(&home)).await?;
    Box::pin(leaves_with_the_new_cas(&home)).await
}

/// The folder `git` has the objects and the keys from before the rotation [a-way-out].
async fn only_the_new_bundle_renders_offline(home: &Home) -> Result<()> {
    let offline = "--kubeconfig /nonexistent --objects git/objects.yaml --file made --bundle";
    for command in ["config render cp-1 --show-secrets", "talosconfig"] {
        let refused = home
            .desk
            .sh(&format!("ichor {command} {offline} git/secrets.yaml"), "")
            .await?;
        check_output(&refused, 1, &["has other keys", "--bundle FILE must be"])?;
        ensure!(!home.desk.path("made").exists(), "{command}");
    }
    let name = home.node("cp-1")?.uuid().to_lowercase();
    let wanted = home
        .ok(&format!(
            "kubectl get talosmachine {name} -n {NAMESPACE} -o jsonpath={{.status.configHash}}"
        ))
        .await?;
    home.ok("ichor backup now home").await?;
    let from_backup = format!(
        "--kubeconfig /nonexistent --file made --from {}/backups/prod --ca-file ca.crt --identity key.txt",
        home.desk.s3.endpoint
    );
    for source in [format!("{offline} new/secrets.yaml"), from_backup] {
        let made = home
            .desk
            .sh(
                &format!("rm -f made; ichor config render cp-1 --show-secrets {source}"),
                "",
            )
            .await?;
        check_output(&made, 0, &["the machine runs this configuration"])?;
        let text = std::fs::read_to_string(home.desk.path("made"))?;
        ensure_eq!(ichor_core::config::configuration::hash(&text), wanted);
    }
    Ok(())
}

async fn leaves_with_the_new_cas(home: &Home) -> Result<()> {
    let left = home.desk.sh("ichor cluster leave", "home\n").await?;
    check_output(&left, 0, &["Ichor has left cluster home"])?;
    let talosconfig = std::fs::read_to_string(home.desk.path("home-export/talosconfig"))?;
    ensure_eq!(home.accepting(&talosconfig, &talosconfig).await?, 4);
    let mut nodes = home.cluster.fleet.nodes().iter();
    ensure!(nodes.all(|it| it.applies().is_empty()));
    home.have_only("home-export/secrets.yaml")
}

async fn only_new_credentials_work(home: &Home) -> Result<()> {
    // The Secret of the bundle still has the old CAs.
    let (old, new) = (
        std::fs::read_to_string(home.cluster.talosconfig())?,
        home.ok("ichor talosconfig --file -").await?,
    );
    ensure_eq!(
        (
            home.accepting(&old, &new).await?,
            home.accepting(&new, &new).await?
        ),
        (0, 4)
    );
    home.ok("ichor kubeconfig --file fresh; for it in fresh new/kubeconfig; do kubectl --kubeconfig $it get nodes; done").await?;
    let refused = home
        .desk
        .sh(
            "kubectl --kubeconfig old.kubeconfig --insecure-skip-tls-verify get nodes",
            "",
        )
        .await?;
    check_output(&refused, 1, &["Unauthorized"])
        .or_else(|_| check_output(&refused, 1, &["provide credentials"]))
}

/// Restores a snapshot whose objects know nothing about the rotation.
async fn restores_older(home: &mut Home, snapshot: &str, bundle: &str) -> Result<()> {
    home.world.controller.kill().await?;
    let from = format!(
        "{}/backups/prod --ca-file ca.crt -i key.txt --snapshot {snapshot}",
        home.desk.s3.endpoint
    );
    let restore = format!("ichor backup restore --from {from} --yes");
    check_output(
        &home.desk.sh(&restore, "").await?,
        1,
        &["add --bundle FILE"],
    )?;
    ensure!(
        home.cluster
            .fleet
            .nodes()
            .iter()
            .all(|it| it.calls_of("Reset").is_empty())
    );
    home.cluster
        .fleet
        .nodes()
        .iter()
        .for_each(NodeHandle::forget_calls);
    let restored = home
        .desk
        .sh(&format!("{restore} --bundle {bundle}"), "")
        .await?;
    check_output(&restored, 0, &["etcd is restored"])?;

    ichor_ground::controller::delete_leader_lease(&home.world.plane).await?;
    home.world.controller = Controller::start(&home.world.plane, &home.world.options).await?;
    Ok(())
}

/// The bundle has a Kubernetes CA that the rotation has not reached.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_between_the_two_cas_takes_each_from_the_right_bundle() -> Result<()> {
    let mut home = Home::start(&[ExistingMachine::new("cp-1", "v1.13", "v1.13.9", &[])]).await?;
    let older = home.desk.listed().await?.remove(0);
    // A snapshot takes longer than the time between two looks at it.
    let first = home.node("cp-1")?;
    first.fault(Fault::on("EtcdSnapshot", Action::Slow { ms: 3000 }));
    home.ok("ichor cluster rotate-ca home --talos --yes --out new")
        .await?;
    home.completed().await?;
    first.clear_faults();
    let later = CaPair::create(
        Part::Kubernetes,
        KeyKind::P256,
        ichor::runtime::clock::now(),
    )?;
    let both = later.put_into(&std::fs::read(home.desk.path("new/secrets.yaml"))?, None)?;
    std::fs::write(home.desk.path("both.yaml"), both.as_bytes())?;
    restores_older(&mut home, &older, "both.yaml").await?;
    home.converged(1).await?;
    home.have_only("new/secrets.yaml")
}

/// A new installation has no status that records the rotation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_objects_of_a_snapshot_reach_the_machines_after_a_rotation() -> Result<()> {
    let mut home = Home::start(&[ExistingMachine::new("cp-1", "v1.14", "v1.14.0", &[])]).await?;
    home.ok("ichor cluster rotate-ca home --talos --yes --out new")
        .await?;
    home.completed().await?;
    home.ok("ichor backup now home").await?;
    let from = format!("{}/backups/prod --ca-file ca.crt", home.desk.s3.endpoint);
    home.ok(&format!(
        "git init -q . && ichor backup download --from {from} --identity key.txt --objects objects.json && git check-ignore objects.json"
    ))
    .await?;
    home.world.controller.kill().await?;
    let node = home.node("cp-1")?;
    node.forget_calls();

    let world = World::start_with(ichor(), &[("--machine-watch-interval", "1s")]).await?;
    let kubectl = world.plane.kubectl();
    let objects = std::fs::read_to_string(home.desk.path("objects.json"))?;
    check_output(
        &kubectl.pipe(&["create", "-f", "-"], &objects).await?,
        0,
        &[],
    )?;
    let reason = r#"--for=jsonpath={.status.conditions[?(@.type=="Ready")].reason}=Converged"#;
    let wait = ["wait", "talosmachines", "--all", "-n", NAMESPACE, reason];
    let reached = eventually("the machine", async || kubectl.run(&wait).await.map(Some));
    reached.await.map_err(|it| world.controller.explain(&it))?;
    ensure_eq!(node.applies(), []);
    home.have_only("new/secrets.yaml")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_controller_restores_a_snapshot_from_before_a_rotation() -> Result<()> {
    let flags = [
        ("--operation-watch-interval", "500ms"),
        ("--operation-silence", "1s"),
    ];
    let world = World::start_with(ichor(), &flags).await?;
    let kubernetes = ControlPlane::start_unaudited(KubernetesCa::generate()?).await?;
    // On Talos 1.15, P-384 replaces the old default, and the rotation waits for the controller manager.
    let machines = [ExistingMachine::new("cp-1", "v1.13", "v1.15.0", &[])];
    let timings = Timings {
        heartbeat: 1000,
        ..Timings::default()
    };
    let cluster =
        ExistingCluster::start_behind_vip((&world.plane, &kubernetes), "home", &machines, timings)
            .await?;
    let home = Home::adopt(world, cluster, 1).await?;
    let (first, older) = (home.node("cp-1")?, home.desk.listed().await?.remove(0));
    kubernetes
        .kubectl()
        .run(&["create", "configmap", "later"])
        .await?;

    home.ok("ichor cluster rotate-ca home --talos --kubernetes --yes --out new")
        .await?;
    let done = format!(
        "kubectl wait talosoperations --all -n {NAMESPACE} --for=jsonpath={{.status.phase}}=Completed --timeout=1s"
    );
    let rotated = within(LONG, "the rotation", async || {
        kubernetes.follow_cas(&first).await?;
        home.desk.ok(&done).await.map(Some)
    });
    rotated
        .await
        .map_err(|it| home.world.controller.explain(&it))?;
    let restore = format!("ichor backup restore home -i key.txt --snapshot {older} --yes --watch");
    check_output(
        &home.desk.sh(&restore, "").await?,
        0,
        &["etcd is restored from"],
    )?;
    let later = kubernetes
        .kubectl()
        .run(&["get", "configmap", "later", "--ignore-not-found"])
        .await?;
    ensure_eq!(later.trim(), "");
    let bundle = std::fs::read(home.desk.path("new/secrets.yaml"))?;
    ensure_eq!(
        CaPair::read(&bundle, Part::Kubernetes)?.kind(),
        KeyKind::P384
    );
    home.converged(1).await?;
    home.have_only("new/secrets.yaml")
}

/// The machines of `home` run Talos 1.14, and the rotation of the Kubernetes CA is not finished.
async fn check_plans_for_the_talos_ca(home: &Home) -> Result<()> {
    let only_talos = "ichor cluster rotate-ca home --talos --dry-run";
    let words = ["the rotation of the Kubernetes CA is not finished"];
    check_output(&home.desk.sh(only_talos, "").await?, 0, &words)?;
    let quantum = CaPair::create(
        Part::TalosApi,
        KeyKind::MlDsa65,
        ichor::runtime::clock::now(),
    )?;
    let from_file = format!("{only_talos} --from -");
    let refused = home
        .desk
        .sh(&from_file, &quantum.put_into(b"{}", None)?)
        .await?;
    check_output(&refused, 1, &["needs Talos v1.15"])?;
    Ok(())
}

/// [rotate-in-passes] [keys-never-change]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_rotation_is_continued_and_that_of_another_tool_is_taken_over() -> Result<()> {
    let machines =
        ["cp-1", "worker-1"].map(|name| ExistingMachine::new(name, "v1.14", "v1.14.0", &[]));
    let home = Home::start(&machines).await?;
    let worker = home.node("worker-1")?;
    let rotate = "ichor cluster rotate-ca home --talos --kubernetes --yes";
    let as_operator = home.world.operator("olga").await?;
    let operation = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation", "metadata": {"name": "mine", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "home"}, "kind": "caRotation", "caRotation": {"secretRef": {"name": "mine"}, "talos": true}},
    });
    check_output(
        &as_operator
            .pipe(&["create", "-f", "-"], &operation.to_string())
            .await?,
        1,
        &["olga"],
    )?;

    // The worker misses the second pass, and gets it as a correction.
    home.ok(&format!("{rotate} --out new")).await?;
    home.hold_after_fourth_pass(&worker).await?;
    home.until(|it| it.stage.clone().filter(|it| it != "kubernetes-accept"))
        .await?;
    worker.power_off();
    worker.clear_faults();
    ensure_eq!(home.paused_for("worker-1").await?, "kubernetes-issue");
    home.ok(&format!(
        "kubectl delete talosoperations --all -n {NAMESPACE}"
    ))
    .await?;
    worker.power_on();
    eventually("the correction of the worker", async || {
        let trust = home.trust(ClusterCa::Kubernetes)?;
        Ok(
            (trust.len() == 2 && trust[0] == trust[1] && trust[0].accepted.len() == 1)
                .then_some(()),
        )
    })
    .await?;
    home.converged(2).await?;
    ensure!(
        home.ok("ichor cluster show home")
            .await?
            .contains("unfinished at pass Issue")
    );
    let status = home.desk.sh("ichor status", "").await?;
    ensure!(
        one_line(&status).contains("rotate-ca home --talos --kubernetes"),
        "{status:?}"
    );
    check_plans_for_the_talos_ca(&home).await?;
    let plan = home.desk.sh(&format!("{rotate} --dry-run"), "").await?;
    check_output(
        &plan,
        0,
        &["continues the rotation of the Kubernetes CA at pass Issue"],
    )?;
    home.ok(&format!("{rotate} --out new")).await?;
    home.completed().await?;
    home.have_only("new/secrets.yaml")?;
    home.converged(2).await?;

    let retired = format!(
        "{rotate} --dry-run --from {}/secrets.yaml",
        home.cluster.folder().display()
    );
    check_output(&home.desk.sh(&retired, "").await?, 1, &["has retired"])?;

    // As talosctl rotate-ca leaves them.
    let other = CaPair::create(
        Part::TalosApi,
        KeyKind::Ed25519,
        ichor::runtime::clock::now(),
    )?;
    for node in home.cluster.fleet.nodes() {
        let mut config = Config::parse(&node.config().unwrap_or_default())?;
        let issuing = other.certificate().to_owned();
        config.set_trust(
            ClusterCa::Talos,
            &Trust {
                issuing,
                accepted: Vec::new(),
            },
            other.key(),
        );
        node.edit_config(&config.to_yaml())?;
    }
    let file = other.put_into(&std::fs::read(home.desk.path("new/secrets.yaml"))?, None)?;
    std::fs::write(
        home.desk.path("theirs.yaml"),
        format!("\u{feff}{}", file.replace('\n', "\r\n")),
    )?;
    home.ok(&format!(
        "kubectl delete talosoperations --all -n {NAMESPACE}"
    ))
    .await?;
    home.cluster
        .fleet
        .nodes()
        .iter()
        .for_each(NodeHandle::forget_calls);
    home.ok("ichor cluster rotate-ca home --talos --from theirs.yaml --yes")
        .await?;
    home.completed().await?;
    home.converged(2).await?;
    ensure!(
        home.cluster
            .fleet
            .nodes()
            .iter()
            .all(|it| it.applies().is_empty())
    );
    home.have_only("theirs.yaml")
}
