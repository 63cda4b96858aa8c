//! Runs the tests of the web page (`web/e2e`) in a browser, with their own control plane and simulated machines.

use crate::cli::terminal::{check_output, run};
use crate::common;
use anyhow::{Context as _, Result, ensure};
use axum::extract::Path;
use axum::{Json, Router, routing::get};
use ichor_certs::access::PrivateKey;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::paths::workspace;
use ichor_ground::{ClusterSetup, ExistingCluster, ExistingMachine, World};
use ichor_simulator::{ImageFactory, NodeHandle};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::process::Command;

#[tokio::test]
async fn the_page_works_in_a_browser() -> Result<()> {
    let claims = tempfile::TempDir::new()?;
    std::fs::create_dir(claims.path().join("nfs"))?;
    let flags = [
        (
            "--backup-claims-dir",
            claims.path().to_str().context("a path")?,
        ),
        ("--machine-watch-interval", "200ms"),
        ("--operation-watch-interval", "200ms"),
        ("--operation-silence", "1s"),
    ];
    let world = World::start_with(common::ichor(), &flags).await?;
    let cluster = world
        .cluster(&ClusterSetup {
            workers: 1,
            ..ClusterSetup::with_talos_1_14("prod")
        })
        .await?;
    cluster.settled().await?;
    let admin = world.plane.kubectl();
    let factory = ImageFactory::start().await?;
    let change = json!({"spec": {"imageFactory": factory.url()}});
    let merged = admin.merge("taloscluster", "prod", &change, &[]).await?;
    ensure!(merged.ok, "{merged:?}");
    let result = browse(&world, cluster.fleet.nodes(), "watched").await;
    drop(cluster);
    world.stop().await?;
    result
}

#[tokio::test]
async fn the_page_leads_to_the_revert_of_a_failed_change() -> Result<()> {
    let flags = [
        ("--machine-watch-interval", "500ms"),
        ("--machine-quiet-time", "200ms"),
    ];
    let world = World::start_with(common::ichor(), &flags).await?;
    let machines = ["cp-1", "worker-1", "worker-2"]
        .map(|name| ExistingMachine::new(name, "v1.13", "v1.13.9", &[]));
    let cluster = ExistingCluster::start(&world.plane, "prod", &machines).await?;
    let talosconfig = format!("--talosconfig={}", cluster.talosconfig().display());
    let adopt = ["adopt", "--cluster=prod", "--yes", &talosconfig];
    check_output(
        &run(&world.plane.kubectl(), &adopt, "").await?,
        0,
        &["manages 3 machines"],
    )?;
    for node in cluster.fleet.nodes() {
        node.set_controller_pause(Some(std::time::Duration::from_secs(2)));
    }
    let result = browse(&world, cluster.fleet.nodes(), "managed").await;
    drop(cluster);
    world.stop().await?;
    result
}

/// Runs a project of `playwright.config.ts`.
async fn browse(world: &World, nodes: &[NodeHandle], project: &str) -> Result<()> {
    let web = workspace().join("web");
    ensure!(
        web.join("dist/page").exists(),
        "build the page first: make page"
    );
    let admin = world.plane.kubectl();
    admin
        .run(&[
            "create",
            "rolebinding",
            "alice",
            "--clusterrole=ichor-admin",
            "--user=alice",
            "-n",
            NAMESPACE,
        ])
        .await?;

    let (listener, nodes) = (TcpListener::bind("127.0.0.1:0").await?, nodes.to_vec());
    let consoles = format!("http://{}", listener.local_addr()?);
    let visit = async move |Path((name, action)): Path<(String, String)>| {
        Json(
            nodes
                .iter()
                .find(|it| it.name().ends_with(&name))
                .map(|it| console(it, &action)),
        )
    };
    let server = tokio::spawn(
        axum::serve(
            listener,
            Router::new().route("/{name}/{action}", get(visit)),
        )
        .into_future(),
    );
    let output = Command::new(web.join("node_modules/.bin/playwright"))
        .args(["test", &format!("--project={project}")])
        .args(
            std::env::var("PLAYWRIGHT_ARGS")
                .unwrap_or_default()
                .split_whitespace(),
        )
        .current_dir(web)
        .env("ICHOR", common::ichor())
        .env("KUBECTL", admin.bin().join("kubectl"))
        .env("ADMIN", admin.kubeconfig())
        .env("ALICE", world.plane.kubectl_as("alice", &[])?.kubeconfig())
        .env("CONSOLES", consoles)
        .env("CSR", PrivateKey::for_talos()?.signing_request()?)
        .kill_on_drop(true)
        .output()
        .await;
    server.abort();
    let output = output.context("starting Playwright, which `make page` installs")?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    // The summary of a tier shows only the beginning of an error.
    let (results, failures) = text.split_once("\n  1) ").unwrap_or((&text, ""));
    println!("{results}");
    ensure!(output.status.success(), "in the browser: {failures}");
    Ok(())
}

/// Does what a person can do at a machine, and returns what they see there.
fn console(node: &NodeHandle, action: &str) -> Value {
    match action {
        "power-on" => node.power_on(),
        "fail-next-boot" => node.fail_next_boot(),
        "hang-next-boot" => node.delay_boots(std::time::Duration::from_hours(1)),
        "finish-boot" => {
            node.power_off();
            node.delay_boots(std::time::Duration::ZERO);
            node.power_on();
        }
        "fill-disk" => {
            node.set_disk_full(true);
            node.write_log("kubelet", "\x1b[2J<img src=x onerror=alert(1)>\n");
        }
        "free-disk" => node.set_disk_full(false),
        "flood" => drop(tokio::spawn(flood(node.clone()))),
        _ => {}
    }
    json!({
        "followers": node.log_followers(),
        "uuid": node.uuid().to_lowercase(), "address": node.address(), "fingerprint": node.fingerprint(), "on": node.is_on(),
        "disk": node.disks().first().map(|it| &it.serial), "version": node.talos_version(), "resets": node.calls_of("Reset").len(),
    })
}

/// Logs 10,000 lines a second, for five seconds.
async fn flood(node: NodeHandle) {
    let mut ticks = tokio::time::interval(std::time::Duration::from_millis(100));
    for tick in 0..50 {
        ticks.tick().await;
        let lines = (0..1000).map(|at| {
            format!(
                "info: the status of pod default/web was synchronized, number {}\n",
                tick * 1000 + at
            )
        });
        node.write_log("kubelet", &lines.collect::<Vec<_>>().concat());
    }
}

#[tokio::test]
async fn the_chart_runs_the_page_without_a_role() -> Result<()> {
    let render = async |values: &str| {
        let mut helm = Command::new(ichor_ground::paths::helm()?);
        helm.args([
            "template",
            "--kube-version=1.36.0",
            "-n",
            NAMESPACE,
            "--set",
            values,
        ]);
        let output = helm
            .arg(workspace().join("manifests/chart"))
            .output()
            .await?;
        ensure!(output.status.success(), "{output:?}");
        let all: Vec<Value> = serde_saphyr::from_multiple(&String::from_utf8(output.stdout)?)?;
        let own = all
            .into_iter()
            .filter(|it| it.to_string().contains("\"ichor-ui\""));
        Ok(own.collect::<Vec<_>>())
    };
    ensure!(
        render("replicas=1").await?.is_empty(),
        "the page is on by default"
    );
    let objects = render("ui.enabled=true,ui.tlsSecret=tls,ui.hosts={ichor.example.com}").await?;
    let kinds: Vec<_> = objects.iter().map(|it| &it["kind"]).collect();
    ensure!(
        kinds == ["ServiceAccount", "Service", "Deployment"],
        "{kinds:?}"
    );
    let args = objects[2]["spec"]["template"]["spec"]["containers"][0]["args"].as_array();
    let args = args.into_iter().flatten().filter_map(Value::as_str);
    <ichor::cli::Cli as clap::Parser>::try_parse_from(["ichor"].into_iter().chain(args))?;
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string();
    let create = ["create", "--dry-run=server", "--validate=strict", "-f", "-"];
    let created = common::world()
        .await?
        .plane
        .kubectl()
        .pipe(&create, &list)
        .await?;
    ensure!(created.ok, "{created:?}");
    Ok(())
}
