//! Tests `ichor adopt` with clusters of Talos's own generator [adopt-what-runs].

mod way_out;

use crate::cli::running::{Running, program};
use crate::cli::terminal::{check_order, check_output, run};
use crate::common::{ichor, world};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::READY;
use ichor_crds::{ADOPTED, TalosCluster, TalosMachine};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::proxy::{Gate, Proxy, Verdict, When};
use ichor_ground::{ExistingCluster, ExistingMachine, Kubectl, Sentinels, ensure_eq, eventually};
use ichor_simulator::{Action, Fault, NodeHandle, NodeSpec, Subnet};
use kube::Api;
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinSet;

const PASSWORD: &str = "correct-horse-battery-staple";
const SOPS: &str = "machine:\n  token: ENC[AES256_GCM,data:abc,type:str]\nsops:\n  mac: ENC[AES256_GCM,data:abc,type:str]\n  version: 3.9.0\n";
/// Patches of all machines.
const SHARED: [&str; 2] = [
    "machine: {time: {servers: [time.example.com]}, sysctls: {vm.swappiness: '10'}}",
    "machine: {registries: {config: {r.example.com: {auth: {username: puller, password: correct-horse-battery-staple}}}}}",
];
const CONTROL_PLANE: [&str; 2] = [
    "cluster: {apiServer: {admissionControl: [{name: PodSecurity, configuration: {exemptions: {namespaces: [storage]}}}]}}",
    "machine: {features: {kubernetesTalosAPIAccess: {enabled: true, allowedRoles: ['os:etcd:backup'], allowedKubernetesNamespaces: [backups]}}}",
];
/// Admission refuses this label in other patches.
const WORKER: [&str; 2] = [
    "machine: {nodeLabels: {node-role.kubernetes.io/worker: ''}, nodeTaints: {example.com/pool: 'batch:NoSchedule'}}",
    "machine: {network: {interfaces: [{interface: eth0, addresses: [ADDRESS/24]}]}}",
];

fn machine(name: &str, contract: &'static str, talos: &'static str) -> ExistingMachine {
    let own = if name.contains("cp") {
        CONTROL_PLANE
    } else {
        WORKER
    };
    ExistingMachine::new(name, contract, talos, &[SHARED, own].concat())
}

/// Starts a control plane and a worker.
async fn pair(name: &str, contract: &'static str, talos: &'static str) -> Result<ExistingCluster> {
    let machines = ["cp", "worker"].map(|it| machine(&format!("{name}-{it}"), contract, talos));
    start(name, &machines).await
}

async fn start(name: &str, machines: &[ExistingMachine]) -> Result<ExistingCluster> {
    ExistingCluster::start(&world().await?.plane, name, machines).await
}

async fn admin() -> Result<Kubectl> {
    Ok(world().await?.plane.kubectl())
}

fn arguments(cluster: &ExistingCluster, flags: &[&str]) -> Vec<String> {
    let talosconfig = format!("--talosconfig={}", cluster.talosconfig().display());
    let own = ["adopt", "--cluster", &cluster.name, &talosconfig];
    own.iter().chain(flags).map(|it| (*it).to_owned()).collect()
}

async fn adopt(cluster: &ExistingCluster, flags: &[&str], input: &str) -> Result<CommandOutput> {
    let arguments = arguments(cluster, flags);
    let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
    run(&admin().await?, &arguments, input).await
}

/// Returns the derived objects of a kind as text.
async fn derived(cluster: &ExistingCluster, kinds: &str, format: &str) -> Result<String> {
    let label = format!("{ADOPTED}={}", cluster.name);
    let get = ["get", kinds, "-n", NAMESPACE, "-l", &label, "-o", format];
    admin().await?.run(&get).await
}

async fn stored(cluster: &ExistingCluster) -> Result<Option<TalosCluster>> {
    let clusters = Api::namespaced(world().await?.plane.client().await?, NAMESPACE);
    Ok(clusters.get_opt(&cluster.name).await?)
}

/// Waits until the controller has found that the machines run what it renders.
async fn matched(nodes: &[NodeHandle]) -> Result<()> {
    let client = world().await?.plane.client().await?;
    let machines: Api<TalosMachine> = Api::namespaced(client, NAMESPACE);
    eventually("the machines to match their objects", async || {
        for node in nodes {
            let status = machines.get(&node.uuid().to_lowercase()).await?.status;
            let status = status.unwrap_or_default();
            let mut conditions = status.conditions.iter();
            let is_ready = conditions.any(|it| it.type_ == READY && it.status == "True");
            let is_known = status.matched_at.is_some() || status.applied_at.is_some();
            ensure!(
                is_ready && is_known,
                "{}: {:?}",
                node.name(),
                status.conditions
            );
        }
        Ok(Some(()))
    })
    .await
}

/// Does the same, and fails if a machine was changed.
async fn unchanged(cluster: &ExistingCluster) -> Result<()> {
    matched(cluster.fleet.nodes()).await?;
    for node in cluster.fleet.nodes() {
        for method in ["ApplyConfiguration", "Bootstrap", "Reboot", "Reset"] {
            ensure!(
                node.calls_of(method).is_empty(),
                "{}: {method}",
                node.name()
            );
        }
    }
    Ok(())
}

fn sentinels(cluster: &ExistingCluster) -> Result<Sentinels> {
    let mut sentinels = Sentinels::default();
    sentinels.add_all("bundle", &cluster.fleet.bundle(&cluster.name)?)?;
    sentinels.add("password", PASSWORD);
    Ok(sentinels)
}

#[tokio::test]
async fn clusters_of_every_contract_are_adopted_without_a_change() -> Result<()> {
    for (contract, talos) in [
        ("v1.3", "v1.9.5"),
        ("v1.9", "v1.9.5"),
        ("v1.10", "v1.14.0"),
        ("v1.11", "v1.11.6"),
        ("v1.12", "v1.13.9"),
        ("v1.13", "v1.14.0"),
    ] {
        let cluster = pair(&format!("from-{}", &contract[3..]), contract, talos).await?;
        let output = adopt(&cluster, &["--yes"], "").await?;
        check_output(&output, 0, &["manages 2 machines"])?;
        // From now on, a patch needs no acceptance.
        let machines: Api<TalosMachine> =
            Api::namespaced(world().await?.plane.client().await?, NAMESPACE);
        for node in cluster.fleet.nodes() {
            let status = machines.get(&node.uuid().to_lowercase()).await?.status;
            ensure!(
                status.is_some_and(|status| status.matched_at.is_some()),
                "{output:?}"
            );
        }
        unchanged(&cluster).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_cluster_of_the_newest_talos_keeps_its_contract() -> Result<()> {
    let machines = ["latest-cp", "latest-worker"]
        .map(|name| ExistingMachine::new(name, "v1.15", "v1.15.0", &[]));
    let cluster = start("latest", &machines).await?;
    let output = adopt(&cluster, &["--yes"], "").await?;
    check_output(&output, 0, &["manages 2 machines"])?;
    let clusters: Api<ichor_crds::TalosCluster> =
        Api::namespaced(world().await?.plane.client().await?, NAMESPACE);
    let contract = clusters.get("latest").await?.spec.version_contract;
    ensure!(contract.as_deref() == Some("v1.15"), "{output:?}");
    unchanged(&cluster).await
}

#[tokio::test]
async fn a_configuration_of_almost_four_mebibytes_is_read_with_a_talosconfig() -> Result<()> {
    let contents = format!("# {}\n", "a".repeat(60)).repeat(54_000);
    let patch = json!({"cluster": {"inlineManifests": [{"name": "large", "contents": contents}]}});
    let cluster = start(
        "large",
        &[ExistingMachine::new(
            "large-cp",
            "v1.13",
            "v1.13.9",
            &[&patch.to_string()],
        )],
    )
    .await?;
    let node = cluster.fleet.node("large-cp")?;
    let (dialer, admin) = crate::released::talos_client(&cluster.fleet, "large")?;
    let read = dialer
        .connect(node.address(), &admin)
        .await?
        .configuration()
        .await?;
    ensure!(read == node.config() && read.is_some_and(|text| text.len() > 3 << 20));
    Ok(())
}

#[tokio::test]
async fn own_patch_files_keep_their_names_and_comments() -> Result<()> {
    let (cluster, folder) = (
        pair("filed", "v1.13", "v1.13.9").await?,
        tempfile::tempdir()?,
    );
    std::fs::create_dir(folder.path().join("all"))?;
    for (name, text) in [
        (
            "all/time.yaml",
            "# the clock in the basement\r\nmachine:\r\n  time:\r\n    servers: [time.example.com]\r\n",
        ),
        ("all/mirror.yaml", SHARED[1]),
        ("all/node.yaml.tpl", "machine: {{ .Node }}"),
        ("all/token.sops.yaml", SOPS),
        (
            "all/unused.yaml",
            "machine: {sysctls: {vm.swappiness: '99'}}",
        ),
    ] {
        std::fs::write(folder.path().join(name), text)?;
    }
    let patches = format!("--patches={}", folder.path().display());
    let output = adopt(&cluster, &[&patches, "--yes"], "").await?;
    check_output(
        &output,
        0,
        &[
            "filed-all-time",
            "all/unused.yaml",
            "node.yaml.tpl",
            "token.sops.yaml",
            "manages 2 machines",
        ],
    )?;
    unchanged(&cluster).await?;
    let stored = derived(&cluster, "talosconfigpatches", "yaml").await?;
    ensure!(
        stored.contains("# the clock in the basement") && stored.contains("filed-all-mirror"),
        "{stored}"
    );
    ensure!(
        !stored.contains(PASSWORD) && !stored.contains("filed-all-unused"),
        "{stored}"
    );
    Ok(())
}

/// [never-show-secrets]
#[tokio::test]
async fn an_upgraded_cluster_is_adopted_and_then_fully_managed() -> Result<()> {
    let machines = [
        machine("grown-cp", "v1.7", "v1.12.11"),
        machine("grown-old", "v1.7", "v1.11.6"),
        machine("grown-new", "v1.13", "v1.13.9"),
    ];
    let (mut cluster, admin) = (start("grown", &machines).await?, admin().await?);
    let plan = [
        "self: Ichor runs in this cluster",
        "grown-cp controlplane",
        "grown-registries-secret: for all machines, in a Secret because the field auth may have a credential",
        "grown-time: for all machines machine.time.servers",
        "grown-controlplane-api-server: for control planes",
    ];
    let dry = adopt(&cluster, &["--dry-run"], "").await?;
    check_output(&dry, 0, &plan)?;
    check_output(
        &adopt(&cluster, &[], "").await?,
        3,
        &["nothing was changed"],
    )?;
    ensure_eq!(
        derived(&cluster, "secrets,talosclusters", "name").await?,
        ""
    );
    let output = adopt(&cluster, &[], "grown\n").await?;
    check_output(&output, 0, &[])?;
    check_order(
        &output,
        &[&plan[..], &["Type grown", "manages 3 machines"]].concat(),
    )?;
    unchanged(&cluster).await?;
    check_output(
        &adopt(&cluster, &[], "").await?,
        0,
        &["nothing was written"],
    )?;

    let edit = json!({"spec": {"patch": "machine: {time: {servers: [clock.example.com]}}"}});
    let edited = admin
        .merge("talosconfigpatch", "grown-time", &edit, &[])
        .await?;
    ensure!(edited.ok, "{edited:?}");
    let has_edit = |node: &NodeHandle| {
        node.config()
            .is_some_and(|it| it.contains("clock.example.com"))
    };
    eventually("the edit on all machines", async || {
        Ok(cluster.fleet.nodes().iter().all(has_edit).then_some(()))
    })
    .await?;

    let spec = NodeSpec::maintenance("grown-joins", &cluster.spare.to_string())?;
    let node = cluster.fleet.add(spec).await?;
    let uuid = node.uuid().to_lowercase();
    let object = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": uuid, "namespace": NAMESPACE},
        "spec": {
            "clusterRef": {"name": "grown"}, "approval": "Approved", "role": "controlplane", "hostname": "grown-joins",
            "identity": {"uuid": uuid, "serial": node.serial(), "macs": node.macs()}, "endpoint": node.address().to_string(),
            "install": {"disk": "/dev/sda"}, "maintenanceFingerprint": node.fingerprint(),
        },
    });
    admin.apply(&object.to_string()).await?;
    matched(std::slice::from_ref(&node)).await?;
    ensure!(has_edit(&node) && node.config().is_some_and(|it| it.contains(PASSWORD)));
    ensure_eq!(cluster.fleet.etcd_members("grown")?.len(), 2);
    ensure!(node.calls_of("Bootstrap").is_empty());

    let sentinels = sentinels(&cluster)?;
    sentinels.ensure_absent("the output", &format!("{dry:?}{output:?}"))?;
    let patches = derived(&cluster, "talosconfigpatches,talosclusters", "json").await?;
    sentinels.ensure_absent("the objects", &patches)?;
    sentinels.ensure_absent("the log", &world().await?.controller.log())
}

#[tokio::test]
async fn files_for_git_adopt_the_cluster_when_they_are_applied() -> Result<()> {
    let cluster = pair("committed", "v1.11", "v1.12.11").await?;
    let folder = cluster.folder().join("git");
    let path = folder.to_str().context("UTF-8")?;
    // Neither Ichor nor a kubeconfig is needed.
    let flags = ["--output-dir", path, "--kubeconfig=/nonexistent"];
    for _ in 0..2 {
        check_output(&adopt(&cluster, &flags, "").await?, 0, &["machines.yaml"])?;
    }
    ensure!(stored(&cluster).await?.is_none());
    let secrets = folder.join("secrets/secrets.yaml").metadata()?;
    ensure_eq!(secrets.permissions().mode() & 0o777, 0o600);
    for name in ["cluster.yaml", "config-patches.yaml", "machines.yaml"] {
        let text = std::fs::read_to_string(folder.join(name))?;
        sentinels(&cluster)?.ensure_absent(name, &text)?;
    }
    Box::pin(validate(&folder)).await?;
    let apply = ["apply", "--server-side", "-R", "-f", path];
    admin().await?.run(&apply).await?;
    std::fs::write(folder.join("machines.yaml"), "# edited")?;
    let output = adopt(&cluster, &flags, "").await?;
    check_output(&output, 1, &["machines.yaml exists with other content"])?;
    unchanged(&cluster).await
}

/// Checks the files as in a pull request, without a kubeconfig.
async fn validate(folder: &std::path::Path) -> Result<()> {
    let nobody = world().await?.plane.kubectl_with("/nonexistent".as_ref());
    let (path, empty) = (folder.to_str().context("UTF-8")?, tempfile::tempdir()?);
    let patches = std::fs::read_to_string(folder.join("config-patches.yaml"))?;
    let mistyped = format!(
        "\u{feff}{}",
        patches
            .replacen("clusterRef", "cluster\u{202e}Ref", 1)
            .replace('\n', "\r\n")
    );
    let line = 1 + patches
        .lines()
        .take_while(|it| !it.contains("clusterRef"))
        .count();
    let at = format!("standard input:{line}: error:");
    for (path, input, code, want) in [
        (
            path,
            "",
            0,
            &[
                "rendered 2 machines: 0 errors",
                "secrets.yaml:2: warning: these secrets are not encrypted",
                "new since the adoption",
            ][..],
        ),
        ("-", &mistyped, 1, &[&at, "did you mean \"clusterRef\"?"]),
        (
            empty.path().to_str().context("UTF-8")?,
            "",
            2,
            &["no object of Ichor was found"],
        ),
        ("/nonexistent", "", 2, &["reading /nonexistent"]),
    ] {
        let output = run(
            &nobody,
            &["config", "validate", "--allow-local-addresses", path],
            input,
        )
        .await?;
        check_output(&output, code, want)?;
        ensure!(
            !output.out.contains('\u{202e}') && !output.out.contains(PASSWORD),
            "{output:?}"
        );
    }
    let strict = [
        "config",
        "validate",
        "--allow-local-addresses",
        "--strict",
        path,
    ];
    check_output(&run(&nobody, &strict, "").await?, 1, &["0 errors"])
}

/// The stored spec is outdated, and has other networks than the machines.
#[tokio::test]
async fn a_watched_cluster_is_taken_over_and_blocked_machines_follow_later() -> Result<()> {
    let machines = ["watched-cp", "watched-a", "watched-off"].map(|name| {
        let networks = "cluster: {network: {podSubnets: [10.60.0.0/16]}}";
        ExistingMachine::new(name, "v1.9", "v1.13.9", &[SHARED[0], networks])
    });
    let (cluster, admin) = (start("watched", &machines).await?, admin().await?);
    let bundle = format!("--bundle={}/secrets.yaml", cluster.folder().display());
    let endpoint = format!("--endpoint={}", world().await?.plane.url());
    let create = ["cluster", "create", "watched", &bundle, &endpoint];
    check_output(&run(&admin, &create, "").await?, 0, &[])?;
    let node = cluster.fleet.node("watched-cp")?;
    let uuid = node.uuid().to_lowercase();
    let object = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": uuid, "namespace": NAMESPACE},
        "spec": {
            "clusterRef": {"name": "watched"}, "approval": "Approved", "role": "controlplane", "hostname": "invented", "adopted": true,
            "identity": {"uuid": uuid, "serial": node.serial(), "macs": node.macs()}, "endpoint": node.address().to_string(),
            "install": {"disk": "/dev/invented"},
        },
    });
    admin.apply(&object.to_string()).await?;

    let off = cluster.fleet.node("watched-off")?;
    off.power_off();
    let nodes = format!("--nodes={},{}", node.address(), off.address());
    let output = adopt(&cluster, &["--yes", &nodes], "").await?;
    let words = [
        "blocked",
        "cannot be read",
        "manages 2 machines",
        "1 machine not adopted",
    ];
    check_output(&output, 3, &words)?;
    let change = json!({"spec": {"manage": false}});
    let refused = admin.merge("taloscluster", "watched", &change, &[]).await?;
    ensure!(
        refused.err.contains("cannot be switched off"),
        "{refused:?}"
    );

    off.power_on();
    eventually("the machine to be adopted", async || {
        let output = adopt(&cluster, &["--yes", &nodes], "").await?;
        check_output(&output, 0, &["manages 3 machines"]).map(Some)
    })
    .await?;
    unchanged(&cluster).await
}

#[tokio::test]
async fn a_load_balancer_does_not_become_the_address_of_a_machine() -> Result<()> {
    let balancer = Subnet::claim()?.address(1);
    let names = format!("machine: {{certSANs: [{balancer}]}}");
    // Without discovery, no list has the machine's own address.
    let patches = [&names, "cluster: {discovery: {enabled: false}}"];
    let machines = [ExistingMachine::new(
        "balanced-cp",
        "v1.11",
        "v1.13.9",
        &patches,
    )];
    let cluster = start("balanced", &machines).await?;
    let own = cluster.fleet.node("balanced-cp")?.address();
    let listener = TcpListener::bind((balancer, ichor_talos::PORT)).await?;
    let mut forwarder = JoinSet::new();
    forwarder.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((mut client, _)) = listener.accept().await {
            connections.spawn(async move {
                let mut machine = TcpStream::connect((own, ichor_talos::PORT)).await?;
                tokio::io::copy_bidirectional(&mut client, &mut machine).await
            });
        }
    });
    let (own, balancer) = (own.to_string(), balancer.to_string());
    let talosconfig = std::fs::read_to_string(cluster.talosconfig())?;
    std::fs::write(cluster.talosconfig(), talosconfig.replace(&own, &balancer))?;
    let nodes = format!("--nodes={balancer}");
    for (name, flags) in [("endpoint", &[][..]), ("nodes", &[nodes.as_str()])] {
        let folder = cluster.folder().join(name);
        let path = folder.to_str().context("UTF-8")?;
        let flags = [flags, &["--output-dir", path, "--kubeconfig=/nonexistent"]].concat();
        check_output(&adopt(&cluster, &flags, "").await?, 0, &[])?;
        let machine = std::fs::read_to_string(folder.join("machines.yaml"))?;
        let machine: Value = serde_saphyr::from_str(&machine)?;
        ensure!(machine["spec"]["endpoint"] == own, "{name}: {machine}");
    }
    Ok(())
}

#[tokio::test]
async fn mistakes_after_an_adoption_are_explained() -> Result<()> {
    let (cluster, admin) = (pair("typed", "v1.13", "v1.13.9").await?, admin().await?);
    check_output(&adopt(&cluster, &["--yes"], "").await?, 0, &[])?;
    let file = cluster.folder().join("patch.yaml");
    std::fs::write(&file, "machine: {sysctls: {vm.typed: '1'}}")?;
    let (no_cluster, no_request) = ("To list the clusters", "To list the requests");
    #[rustfmt::skip]
    let cases = [
        ("config diff --cluster tpyed --patch FILE", 2, no_cluster),
        ("config patch typed-p FILE --cluster tpyed", 1, no_cluster),
        ("talosconfig --cluster tpyed --file -", 1, no_cluster),
        ("kubeconfig --cluster tpyed --file -", 1, no_cluster),
        ("talosconfig --request tpyed --file -", 1, no_request),
        ("access deny tpyed", 1, no_request),
        ("config diff --cluster typed", 0, "typed-worker: in sync"),
        ("config diff --cluster tpyed", 2, no_cluster),
        ("config diff --cluster typed --patch @FILE", 1, "vm.typed"),
        ("config patch typed-p @FILE --cluster typed --machine typed-worker --print", 0, "vm.typed"),
        ("config patch typed-p FILE --cluster typed --machine typed-worker --role controlplane", 1, "another role"),
        ("talosconfig --cluster typed --reason disk --file FILE.talosconfig", 0, "The role is os:admin"),
    ];
    for (command, code, want) in cases {
        let command = command.replace("FILE", file.to_str().context("UTF-8")?);
        let output = run(&admin, &command.split(' ').collect::<Vec<_>>(), "").await?;
        check_output(&output, code, &[want])?;
    }
    Ok(())
}

#[tokio::test]
async fn the_advice_for_a_new_card_or_board_changes_no_machine() -> Result<()> {
    let cluster = pair("repaired", "v1.13", "v1.13.9").await?;
    check_output(&adopt(&cluster, &["--yes"], "").await?, 0, &[])?;
    unchanged(&cluster).await?;
    let worker = &cluster.fleet.nodes()[1];
    let kubectl = admin().await?;
    let old = worker.uuid().to_lowercase();
    for (uuid, mac) in [
        (old.as_str(), "02:00:00:77:00:01"),
        ("5a0e8d7c-7777-4222-8333-000000000002", "02:00:00:77:00:02"),
    ] {
        let serial = (uuid != old).then(|| "new-board".to_owned());
        worker.clear_faults();
        worker.fault(Fault::always(Action::AnswerAs {
            uuid: Some(uuid.to_owned()),
            serial,
            macs: Some(vec![mac.to_owned()]),
        }));
        // Any edit lets the controller read the machine.
        kubectl
            .merge(
                "talosmachine",
                &old,
                &json!({"spec": {"upgradeHold": mac}}),
                &[],
            )
            .await?;
        let message = r#"jsonpath={.status.conditions[?(@.type=="Ready")].message}"#;
        let advice = eventually("the advice", async || {
            let text = kubectl
                .run(&["get", "talosmachine", &old, "-n", NAMESPACE, "-o", message])
                .await?;
            Ok(Some(
                text.split_once("keeps its data: ")
                    .context(text.clone())?
                    .1
                    .to_owned(),
            ))
        })
        .await?;
        for command in advice.split(" && ") {
            match command.split(' ').collect::<Vec<_>>()[..] {
                ["kubectl", ref arguments @ ..] => drop(kubectl.run(arguments).await?),
                ["ichor", "adopt", "--cluster", "repaired"] => {
                    check_output(&adopt(&cluster, &["--yes"], "").await?, 0, &[])?;
                }
                _ => anyhow::bail!("{command}"),
            }
        }
        kubectl
            .run(&[
                "wait",
                "talosmachine",
                uuid,
                "-n",
                NAMESPACE,
                "--for=jsonpath={.status.matchedAt}",
                "--timeout=60s",
            ])
            .await?;
    }
    for method in ["Reset", "Reboot", "ApplyConfiguration"] {
        ensure!(worker.calls_of(method).is_empty(), "{method}");
    }
    Ok(())
}

#[tokio::test]
async fn wrong_secrets_are_an_error() -> Result<()> {
    let lacking = "cluster: {aggregatorCA: {$patch: delete}}";
    let machines = [ExistingMachine::new(
        "keyless-cp",
        "v1.13",
        "v1.13.9",
        &[lacking],
    )];
    let cluster = start("keyless", &machines).await?;
    let words = [
        "the secrets bundle is missing",
        "no certs.k8saggregator.crt",
        "--bundle",
    ];
    check_output(&adopt(&cluster, &["--yes"], "").await?, 1, &words)?;
    let other = cluster.folder().join("other.yaml");
    std::fs::write(
        &other,
        ichor_certs::bundle::create(
            ichor_certs::bundle::CaKeys::P384,
            ichor::runtime::clock::now(),
        )?,
    )?;
    let bundle = format!("--bundle={}", other.display());
    let output = adopt(&cluster, &["--yes", &bundle], "").await?;
    check_output(&output, 1, &["none of its control planes", "machine.ca"])?;
    ensure_eq!(
        derived(&cluster, "secrets,talosclusters", "name").await?,
        ""
    );
    Ok(())
}

#[tokio::test]
async fn record_0136_the_suggested_patch_unblocks_add_machine() -> Result<()> {
    let machines = [
        ExistingMachine::new("added-cp", "v1.13", "v1.14.0", &SHARED),
        ExistingMachine::new("added-worker", "v1.13", "v1.14.0", &SHARED),
    ];
    let (cluster, admin) = (start("added", &machines).await?, admin().await?);
    let worker = cluster.fleet.node("added-worker")?;
    let (address, uuid) = (worker.address().to_string(), worker.uuid().to_lowercase());
    let add = ["adopt", "--cluster", "added", "--add-machine", &address];
    check_output(
        &run(&admin, &add, "").await?,
        1,
        &["TalosCluster added was not found"],
    )?;
    check_output(&adopt(&cluster, &["--yes"], "").await?, 0, &[])?;
    let abandon = "ichor.maesh.dev/abandon=true";
    admin
        .run(&["annotate", "talosmachine", &uuid, "-n", NAMESPACE, abandon])
        .await?;
    admin
        .run(&["delete", "talosmachine", &uuid, "-n", NAMESPACE])
        .await?;

    let output = run(&admin, &add, "").await?;
    let wipe = format!(
        "to start over instead, wipe it with ichor machine reclaim {address} --cluster added (or the UI Reset and add)"
    );
    let words = [
        "blocked",
        "HostnameConfig: hostname",
        "rendered from the deleted TalosMachine",
        &wipe,
    ];
    check_output(&output, 1, &words)?;
    // As if a person had written it.
    let mut patch: Value = serde_saphyr::from_str(&output.out)?;
    patch["metadata"]["labels"] = json!({});
    admin.apply(&patch.to_string()).await?;
    let output = run(&admin, &add, "").await?;
    let words = ["no machine was changed", "kind: TalosMachine"];
    check_output(&output, 0, &words)?;
    ensure!(output.out.is_empty(), "{output:?}");
    unchanged(&cluster).await
}

/// Each run is killed after one more write than the one before. A write that is cut off before the API server has no effect, so that is
/// the same as a kill after the previous one.
#[tokio::test]
async fn an_adoption_that_is_killed_at_each_write_finishes() -> Result<()> {
    let machines = [
        ExistingMachine::new("killed-cp", "v1.9", "v1.13.9", &SHARED),
        ExistingMachine::new("killed-worker", "v1.9", "v1.13.9", &SHARED),
    ];
    let cluster = start("killed", &machines).await?;
    let (plane, admin) = (&world().await?.plane, admin().await?);
    let bind = "create clusterrolebinding killed --clusterrole=cluster-admin --serviceaccount=ichor-system:killed";
    for command in ["create serviceaccount killed -n ichor-system", bind] {
        admin.run(&command.split(' ').collect::<Vec<_>>()).await?;
    }
    let subject = "system:serviceaccount:ichor-system:killed";
    admin.granted(subject, &[], "get", "secrets").await?;
    let token = admin
        .run(&["create", "token", "killed", "-n", NAMESPACE])
        .await?;
    let mut kills = 0;
    while !stored(&cluster).await?.is_some_and(|it| it.spec.manage) {
        kills += 1;
        ensure!(kills < 20, "the adoption does not finish");
        let (gate, reached) = gate(kills);
        let proxy = Proxy::start(plane, gate).await?;
        let path = cluster.folder().join("kubeconfig");
        plane.write_kubeconfig(
            &path,
            "killed",
            &json!({"token": token.trim()}),
            &proxy.url(),
        )?;
        let mut command = program(ichor());
        command.args(arguments(&cluster, &["--yes"]));
        let running = Running::of(command, &plane.kubectl_with(&path), Stdio::piped())?;
        let reached = tokio::time::timeout(std::time::Duration::from_mins(1), reached.notified());
        reached.await.with_context(|| running.output())?;
        running.signal("KILL").await?;
    }
    // A bundle, the cluster twice, three patches, their Secret, and two machines.
    ensure!(kills >= 8, "{kills} kills");
    check_output(
        &adopt(&cluster, &[], "").await?,
        0,
        &["nothing was written"],
    )?;
    let names = derived(&cluster, "secrets,talosconfigpatches", "name").await?;
    ensure!(names.lines().count() == 5, "{names}");
    unchanged(&cluster).await
}

/// Lets `count` writes reach the API server, and never answers the last of them. The notification follows when it is stored, or when the
/// last write of an adoption is.
fn gate(count: usize) -> (Gate, Arc<Notify>) {
    let reached = Arc::new(Notify::new());
    let (notify, counters) = (reached.clone(), Arc::new([0, 0].map(AtomicUsize::new)));
    let gate: Gate = Arc::new(move |seen| {
        let (notify, counters) = (notify.clone(), counters.clone());
        Box::pin(async move {
            if seen.method == "GET" || seen.path.contains("dryRun") {
                return Verdict::Pass;
            }
            let is_after = seen.when == When::After;
            let number = counters[usize::from(is_after)].fetch_add(1, Ordering::SeqCst) + 1;
            let is_last = number == count || seen.json()["spec"]["manage"] == true;
            if is_after && is_last {
                notify.notify_one();
            }
            if number > count || (is_after && is_last) {
                std::future::pending::<()>().await;
            }
            Verdict::Pass
        })
    });
    (gate, reached)
}

/// [migrate-with-proof]
#[tokio::test]
async fn the_note_the_diff_and_the_controller_agree_that_a_migration_reboots_nothing() -> Result<()>
{
    // Five adoptions at once could exceed the time limit of admission on a busy machine.
    for contract in ["v1.9", "v1.10", "v1.11", "v1.12", "v1.13"] {
        Box::pin(migrate_default_cluster(contract)).await?;
    }
    Ok(())
}

async fn migrate_default_cluster(contract: &'static str) -> Result<()> {
    let name = format!("moved-{}", &contract[3..]);
    let machines = ["cp", "worker"]
        .map(|role| ExistingMachine::new(&format!("{name}-{role}"), contract, "v1.14.0", &[]));
    let cluster = start(&name, &machines).await?;
    check_output(
        &adopt(&cluster, &["--yes", "--observe"], "").await?,
        0,
        &["2 machines"],
    )?;
    matched(cluster.fleet.nodes()).await?;
    let kubectl = admin().await?;
    let migrate = [
        "config",
        "migrate",
        "--contract=v1.14",
        "--write",
        "--cluster",
        &name,
    ];
    check_output(
        &run(&kubectl, &migrate, "").await?,
        0,
        &["needs no reboot", "Wrote"],
    )?;
    let diff = run(&kubectl, &["config", "diff", "--cluster", &name], "").await?;
    let said = diff.out.replace("without a reboot", "");
    ensure!(
        said.contains("KubeletConfig") && !said.contains("reboot"),
        "{diff:?}"
    );
    kubectl
        .merge(
            "taloscluster",
            &name,
            &json!({"spec": {"driftPolicy": null}}),
            &[],
        )
        .await?;
    for node in cluster.fleet.nodes() {
        eventually("the new format", async || {
            Ok(node
                .config()
                .filter(|text| text.contains("kind: KubeletConfig")))
        })
        .await?;
        ensure_eq!(node.calls_of("Reboot").len(), 0);
    }
    matched(cluster.fleet.nodes()).await
}

#[tokio::test]
async fn a_cluster_that_admission_would_refuse_is_not_written() -> Result<()> {
    let network = "cluster: {network: {podSubnets: [10.244.7.0/16]}}";
    let cluster = start(
        "host-bits",
        &[ExistingMachine::new(
            "host-bits-cp",
            "v1.13",
            "v1.13.9",
            &[network],
        )],
    )
    .await?;
    let folder = tempfile::tempdir()?;
    let flag = format!("--output-dir={}", folder.path().display());
    check_output(
        &adopt(&cluster, &[&flag], "").await?,
        1,
        &["host bits", "10.244.0.0/16"],
    )?;
    ensure_eq!(std::fs::read_dir(folder.path())?.count(), 0);
    Ok(())
}
