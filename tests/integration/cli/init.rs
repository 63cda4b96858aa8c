//! `ichor init` with simulated machines, a real API server and the real Helm. There is no kubelet, so the test plays the Deployment.

use crate::cilium::kubelet::Kubelet;
use crate::common::ichor;
use crate::conformance::egress::Egress;
use anyhow::{Context, Result, bail, ensure};
use ichor_certs::{KeyKind, SecretsBundle};
use ichor_ground::controller::{NAMESPACE, free_address};
use ichor_ground::pki::KubernetesCa;
use ichor_ground::proxy::{Gate, Proxy, Verdict, When};
use ichor_ground::{
    ControlPlane, Controller, ControllerOptions, Kubectl, NEWEST_TALOS, Sentinels, ensure_eq,
    eventually, paths, promptly, wait::TIMEOUT,
};
use ichor_simulator::{Action, ClusterSpec, Fault, Fleet, FleetSpec, NodeHandle, NodeSpec, Subnet};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use tempfile::TempDir;
use tokio::process::{Child, Command};

const APPLY: &str = "ApplyConfiguration";
const IMAGE: &str = "registry.internal/ichor:v0.0.1";
const PASSWORD: &str = "a-password-for-the-registry";

/// The computer of the user.
struct User {
    home: TempDir,
    /// The arguments of every run.
    args: Vec<String>,
    /// The output of all runs but the last.
    earlier: String,
}

impl User {
    fn new() -> Result<Self> {
        let user = Self {
            home: TempDir::new()?,
            args: Vec::new(),
            earlier: String::new(),
        };
        let auth = format!("{{auth: {{username: ichor, password: {PASSWORD}}}}}");
        let patch = format!("machine: {{registries: {{config: {{registry.internal: {auth}}}}}}}");
        fs::write(user.path("registry.yaml"), patch)?;
        Ok(user)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Sets the arguments as a script would. Machines with "cp" in their names become control planes.
    fn choose(&mut self, nodes: &[NodeHandle], endpoint: &TcpListener) -> Result<()> {
        let endpoint = endpoint.local_addr()?;
        let mut words = vec![format!(
            "init lab --image {IMAGE} --endpoint https://{endpoint} --patch registry.yaml --allow-local-addresses"
        )];
        for node in nodes {
            let (address, name, print) = (node.address(), node.name(), node.fingerprint());
            let role = if name.contains("cp") {
                "control-planes"
            } else {
                "workers"
            };
            let disk = node.disks().first().context("a disk")?.serial.clone();
            words.push(format!(
                "--{role} {address} --hostname {address}={name} --disk {address}={disk} --fingerprint {address}={print}"
            ));
        }
        self.args = words.join(" ").split(' ').map(str::to_owned).collect();
        Ok(())
    }

    fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(program);
        command.env_clear().env("HOME", self.home.path());
        command.current_dir(self.home.path()).stdin(Stdio::null());
        command.kill_on_drop(true);
        command
    }

    fn start(&mut self, flags: &[&str]) -> Result<Child> {
        self.earlier += &self.output();
        let log = File::create(self.path("log"))?;
        let mut command = self.command(ichor());
        command.args(&self.args).args(flags);
        Ok(command.stdout(log.try_clone()?).stderr(log).spawn()?)
    }

    /// Returns the output of the last run as one line.
    fn output(&self) -> String {
        let text = fs::read_to_string(self.path("log")).unwrap_or_default();
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    async fn run(&mut self, flags: &[&str], code: i32, words: &str) -> Result<()> {
        let ended = tokio::time::timeout(TIMEOUT, self.start(flags)?.wait()).await;
        let (ended, output) = (ended.with_context(|| self.output())??, self.output());
        ensure!(
            ended.code() == Some(code) && output.contains(words),
            "expected {code} and {words:?}: {ended}: {output}"
        );
        Ok(())
    }

    /// Runs the command, and kills it as soon as the condition holds. Returns false if it has succeeded before.
    async fn kill_when(&mut self, flags: &[&str], is_due: impl Fn(&Self) -> bool) -> Result<bool> {
        let mut child = self.start(flags)?;
        tokio::select! {
            due = promptly("the point to kill at", || is_due(self)) => due.with_context(|| self.output())?,
            ended = child.wait() => {
                ensure!(ended?.success(), "{}", self.output());
                return Ok(false);
            }
        }
        child.kill().await?;
        Ok(true)
    }

    /// Kills the command while a machine does not answer a call.
    async fn kill_at(
        &mut self,
        node: &NodeHandle,
        method: &str,
        is_due: impl Fn() -> bool,
        (action, flags): (Action, &[&str]),
    ) -> Result<()> {
        node.fault(Fault::on(method, action).times(1));
        ensure!(self.kill_when(flags, |_| is_due()).await?, "no {method}");
        Ok(())
    }

    /// Makes all records old, instead of waiting for minutes.
    fn age_records(&self) -> Result<()> {
        let path = self.path("ichor-lab/state.json");
        let text = fs::read_to_string(&path)?;
        let old = r#""at": "2020-01-01T00:00:00Z""#;
        let lines = text.lines();
        let lines = lines.map(|line| if line.contains("\"at\":") { old } else { line });
        Ok(fs::write(path, lines.collect::<String>())?)
    }
}

async fn machines(names: &[&str], bundle: Option<&str>) -> Result<Fleet> {
    let subnet = Subnet::claim()?;
    let nodes = (1..).zip(names).map(|(number, name)| NodeSpec {
        name: (*name).to_owned(),
        address: subnet.address(number),
        talos_version: NEWEST_TALOS.to_owned(),
        ..NodeSpec::default()
    });
    let cluster = bundle.map(|bundle| ClusterSpec {
        name: "lab".to_owned(),
        bundle: Some(bundle.to_owned()),
        bootstrapped: Some(false),
        ..ClusterSpec::default()
    });
    let fleet = Fleet::start(FleetSpec {
        clusters: cluster.into_iter().collect(),
        nodes: nodes.collect(),
        ..FleetSpec::default()
    });
    fleet.await
}

/// Returns the bundle. No keys exist before the confirmation, and no machine gets them before they are saved [compare-at-the-console].
async fn keys_are_saved_first(user: &mut User, endpoint: &TcpListener) -> Result<String> {
    let fleet = machines(&["broken-cp"], None).await?;
    let (node, path) = (
        fleet.node("broken-cp")?,
        user.path("ichor-lab/secrets.yaml"),
    );
    user.choose(fleet.nodes(), endpoint)?;
    node.renew_certificate()?;
    user.run(&[], 1, "this is not the fingerprint").await?;
    ensure!(!path.exists() && node.calls_of(APPLY).is_empty());

    user.choose(fleet.nodes(), endpoint)?;
    let (code, message) = (3, format!("unknown key with {PASSWORD}"));
    node.fault(Fault::on(APPLY, Action::Refuse { code, message }));
    user.run(&[], 1, "did not accept its configuration").await?;
    ensure!(fs::metadata(&path)?.permissions().mode() & 0o077 == 0);
    // These files are missing after a kill between the first two writes.
    for file in [
        &path,
        &user.path(".talos/config"),
        &user.path(".kube/config"),
    ] {
        fs::remove_file(file)?;
    }
    user.run(&[], 1, "did not accept its configuration").await?;
    Ok(fs::read_to_string(path)?)
}

/// Kills the command before and after each call has an effect. Only a person repeats a call [at-most-once].
async fn talos_is_installed_once(user: &mut User, fleet: &Fleet) -> Result<()> {
    let first = fleet.node("cp-1")?;
    for method in [APPLY, "Bootstrap"] {
        let calls = || first.calls_of(method).len();
        user.kill_at(&first, method, || calls() == 1, (Action::Hang, &[]))
            .await?;
        user.age_records()?;
        user.run(&[], 3, "add --retry").await?;
        ensure!(calls() == 1, "{method} was repeated");
        let has_effect = || match method {
            APPLY => first.config().is_some(),
            _ => first.etcd_member_id().is_some(),
        };
        let lost = (Action::LoseAnswer, &["--retry"][..]);
        user.kill_at(&first, method, has_effect, lost).await?;
    }
    for node in &fleet.nodes()[1..] {
        let has_effect = || node.config().is_some();
        user.kill_at(node, APPLY, has_effect, (Action::LoseAnswer, &[]))
            .await?;
    }
    user.run(&["--dns-domain=other.local"], 1, "another configuration")
        .await?;
    let (bundle, moved) = (user.path("ichor-lab/secrets.yaml"), user.path("moved"));
    fs::rename(&bundle, &moved)?;
    user.run(&[], 1, "secrets.yaml is missing").await?;
    Ok(fs::rename(moved, bundle)?)
}

/// Returns a gate that never answers the first request for each write, and sets `held` when the API server has carried it out. Manifests are
/// written in one loop, so only the first of each kind counts.
fn hold_new_writes(held: Arc<AtomicBool>) -> Gate {
    let known = Mutex::new(BTreeSet::new());
    Arc::new(move |seen| {
        let is_manifest = seen.path.contains("fieldManager=helm");
        let name = (!is_manifest).then(|| {
            (
                seen.path.clone(),
                seen.json()["metadata"]["name"].to_string(),
            )
        });
        let is_write = seen.when == When::After && seen.method != "GET";
        let mut known = known.lock().unwrap_or_else(PoisonError::into_inner);
        let is_new = is_write && known.insert((seen.label(), name));
        held.fetch_or(is_new, Ordering::SeqCst);
        Box::pin(async move {
            if is_new {
                std::future::pending::<()>().await;
            }
            Verdict::Pass
        })
    })
}

async fn get(kubectl: &Kubectl, what: &str) -> Result<Value> {
    let words = format!("get {what} -n {NAMESPACE} -o json");
    let text = kubectl.run(&words.split(' ').collect::<Vec<_>>()).await?;
    Ok(serde_json::from_str(&text)?)
}

/// Starts the controller behind its Service, and reports the replica.
async fn play_deployment(plane: &ControlPlane, egress: &Egress) -> Result<Controller> {
    let kubectl = plane.kubectl();
    let options = ControllerOptions::new(ichor(), free_address()?);
    let controller = Controller::start(plane, &options).await?;
    let service = get(&kubectl, "service/ichor-webhook").await?;
    let address = service["spec"]["clusterIP"]
        .as_str()
        .context("an address")?;
    egress.route(format!("{address}:443"), options.webhook);
    let status = json!({"status": {"replicas": 1, "readyReplicas": 1, "availableReplicas": 1}});
    let patch = format!(
        "patch deployment/ichor-controller -n {NAMESPACE} --subresource=status --type=merge -p {status}"
    );
    kubectl.run(&patch.split(' ').collect::<Vec<_>>()).await?;
    Ok(controller)
}

/// Runs the command of docs/guides/init.md with the kubeconfig from `ichor init`. The proxy does not verify its certificate, but the API server does.
async fn helm_takes_over(user: &User, plane: &ControlPlane) -> Result<()> {
    let guide = fs::read_to_string(paths::workspace().join("docs/guides/init.md"))?;
    let mut lines = guide.lines().filter_map(|line| line.strip_prefix("helm "));
    // The packaged chart differs from this folder only in its image.
    let packaged = concat!("ichor-", env!("CARGO_PKG_VERSION"), ".tgz");
    let line = lines.next().context("a command of Helm")?;
    let line = line.replace(
        packaged,
        "manifests/chart --set image.repository=registry.internal/ichor",
    );
    let words = line.split(' ');
    let mut helm = user.command(paths::helm()?);
    helm.current_dir(paths::workspace()).args(words);
    let ended = helm
        .args(["--kube-apiserver", plane.url()])
        .output()
        .await?;
    if !ended.status.success() {
        bail!("{}", String::from_utf8_lossy(&ended.stderr));
    }
    Ok(())
}

async fn image(kubectl: &Kubectl) -> Result<Value> {
    let deployment = get(kubectl, "deployment/ichor-controller").await?;
    Ok(deployment["spec"]["template"]["spec"]["containers"][0]["image"].clone())
}

/// [survive-every-crash-point] [never-show-secrets]
#[tokio::test(flavor = "multi_thread")]
async fn init_is_killed_at_each_write_and_helm_takes_the_installation_over() -> Result<()> {
    let (mut user, endpoint) = (User::new()?, TcpListener::bind("127.0.0.1:0")?);
    let bundle = keys_are_saved_first(&mut user, &endpoint).await?;
    let fleet = machines(&["cp-1", "cp-2", "cp-3", "worker-1"], Some(&bundle)).await?;
    user.choose(fleet.nodes(), &endpoint)?;
    talos_is_installed_once(&mut user, &fleet).await?;

    let parsed = SecretsBundle::parse(bundle.as_bytes())?;
    let ca = parsed.kubernetes_ca(ichor::runtime::clock::now())?;
    let (certificate, key) = (ca.certificate_pem(), ca.key_pem().to_string());
    let (egress, ca) = (Egress::start()?, KubernetesCa { certificate, key });
    let plane = ControlPlane::start_behind(ca, &egress.socket()).await?;
    let (kubectl, admin) = (plane.kubectl(), plane.admin_kubeconfig().display());
    fleet
        .maintain_kubernetes_nodes("lab", &admin.to_string())
        .await?;
    let held = Arc::<AtomicBool>::default();
    let _proxy = Proxy::start_as_admin(&plane, endpoint, hold_new_writes(held.clone())).await?;
    let is_held = |_: &User| held.load(Ordering::SeqCst);
    let waits = |user: &User| user.output().contains("Ichor is not ready");
    while !waits(&user) {
        user.kill_when(&[], |it| is_held(it) || waits(it)).await?;
        held.store(false, Ordering::SeqCst);
    }
    ensure!(image(&kubectl).await? == IMAGE);
    let controller = play_deployment(&plane, &egress).await?;
    let mut kills = 0;
    while user.kill_when(&[], is_held).await? {
        held.store(false, Ordering::SeqCst);
        kills += 1;
    }
    ensure!(kills > fleet.nodes().len(), "only {kills} writes");
    ensure!(
        user.output().contains("manages itself"),
        "{}",
        user.output()
    );

    let ready = eventually("four ready machines", async || {
        let machines = get(&kubectl, "talosmachines").await?;
        let machines = machines["items"].as_array().context("a list")?.iter();
        let conditions = machines.filter_map(|it| it["status"]["conditions"].as_array());
        let ready = conditions.flatten().filter(|it| it["type"] == "Ready");
        let reasons: Vec<_> = ready.map(|it| &it["reason"]).collect();
        ensure!(reasons == [&json!("Converged"); 4], "{reasons:?}");
        Ok(Some(()))
    });
    ready.await.map_err(|error| controller.explain(&error))?;
    let cluster = get(&kubectl, "taloscluster/lab").await?;
    ensure!(cluster["spec"]["manage"] == true && cluster["spec"]["kubernetesAccess"] == "self");
    ensure!(cluster["spec"]["drain"]["deleteEmptyDirData"] == true);
    let count = |node: &NodeHandle| [APPLY, "Bootstrap"].map(|it| node.calls_of(it).len());
    let calls: Vec<_> = fleet.nodes().iter().map(count).collect();
    ensure!(calls == [[2, 2], [1, 0], [1, 0], [1, 0]], "{calls:?}");
    ensure!(fleet.etcd_members("lab")?.len() == 3);

    helm_takes_over(&user, &plane).await?;
    user.run(&[], 0, "nothing was changed").await?;
    // A run that was killed before its last write leaves the release alone.
    let path = user.path("ichor-lab/state.json");
    let state = fs::read_to_string(&path)?;
    fs::write(
        &path,
        state.replace("\"finished\": true", "\"finished\": false"),
    )?;
    user.run(&[], 0, "Helm manages Ichor").await?;
    let (released, version) = (image(&kubectl).await?, env!("CARGO_PKG_VERSION"));
    ensure!(
        released == format!("registry.internal/ichor:v{version}"),
        "{released}"
    );

    let mut sentinels = Sentinels::default();
    sentinels.add_all("bundle", &bundle)?;
    sentinels.add("password", PASSWORD);
    sentinels.ensure_absent("the output", &(user.output() + &user.earlier))?;
    sentinels.ensure_absent("the state", &state)?;
    sentinels.ensure_absent("the log", &controller.log())?;
    let objects = get(&kubectl, "ichor").await?;
    sentinels.ensure_absent("the objects", &objects.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn init_installs_cilium_before_ichor() -> Result<()> {
    let (mut user, endpoint) = (User::new()?, TcpListener::bind("127.0.0.1:0")?);
    let bundle = keys_are_saved_first(&mut user, &endpoint).await?;
    let fleet = machines(&["cp-1"], Some(&bundle)).await?;
    fleet.node("cp-1")?.set_pod_network(false);
    user.choose(fleet.nodes(), &endpoint)?;
    let parsed = SecretsBundle::parse(bundle.as_bytes())?;
    let ca = parsed.kubernetes_ca(ichor::runtime::clock::now())?;
    let (egress, ca) = (
        Egress::start()?,
        KubernetesCa {
            certificate: ca.certificate_pem(),
            key: ca.key_pem().to_string(),
        },
    );
    let plane = ControlPlane::start_behind(ca, &egress.socket()).await?;
    fleet
        .maintain_kubernetes_nodes("lab", &plane.admin_kubeconfig().display().to_string())
        .await?;
    let _proxy = Proxy::start_as_admin(
        &plane,
        endpoint,
        Arc::new(|_| Box::pin(async { Verdict::Pass })),
    )
    .await?;
    let (kubelet, kubectl) = (
        Kubelet::start(&plane, fleet.nodes()).await?,
        plane.kubectl(),
    );
    let flags = [
        "--cni=cilium",
        "--cilium-version=1.18.1",
        "--cilium-values=cilium.yaml",
        "--cilium-chart",
        &kubelet.repository,
    ];

    user.run(
        &["--cni=flannel", "--cilium-version=1.18.1"],
        1,
        "need --cni cilium",
    )
    .await?;
    for (values, code, words) in [
        ("- note", 2, "must be a YAML mapping"),
        ("note: 1", 1, "want string"),
    ] {
        fs::write(user.path("cilium.yaml"), values)?;
        user.run(&flags, code, words).await?;
    }
    ensure!(get(&kubectl, "deployment/ichor-controller").await.is_err());
    fs::write(user.path("cilium.yaml"), "note: mine")?;
    ensure!(
        user.kill_when(&flags, |it| it.output().contains("Ichor is not ready"))
            .await?
    );
    let _controller = play_deployment(&plane, &egress).await?;
    user.run(&flags, 0, "manages itself").await?;
    // The machines have booted a newer Talos than the default.
    ensure_eq!(
        parsed.os_ca(ichor::runtime::clock::now())?.kind(),
        KeyKind::P384
    );
    let cluster = get(&kubectl, "taloscluster/lab").await?;
    ensure_eq!(cluster["spec"]["versionContract"], json!("v1.15"));
    eventually("the condition", async || {
        Ok(get(&kubectl, "taloscluster/lab")
            .await?
            .to_string()
            .contains("CiliumInstalled")
            .then_some(()))
    })
    .await?;
    let values: Value = serde_json::from_str(
        &kubelet
            .helm("get values cilium -n kube-system -o json")
            .await?,
    )?;
    let got = [
        &values["note"],
        &values["operator"]["replicas"],
        &values["k8sServiceHost"],
        &values["k8sServicePort"],
    ];
    ensure!(
        got == [
            &json!("mine"),
            &json!(1),
            &json!("localhost"),
            &json!("7445")
        ],
        "{values}"
    );
    Ok(())
}
