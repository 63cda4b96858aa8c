//! Tests `ichor config render`, `diff` and `patch`.

use crate::cli::talosconfig::{operator_with, talosconfig};
use crate::cli::terminal::{check_output, run};
use crate::common::{alice, world};
use anyhow::{Context, Result, ensure};
use ichor::runtime::clock;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ClusterSetup, GroundCluster, eventually};
use ichor_simulator::NodeHandle;
use ichor_talos::{ApplyMode, Dialer, DialerOptions, Talosconfig};
use k8s_openapi::ByteString;
use serde_json::{Value, json};
use std::sync::Arc;

/// The password in a patch.
const PASSWORD: &str = "hunter2";

async fn cluster(name: &str) -> Result<GroundCluster> {
    let setup = ClusterSetup {
        workers: 1,
        ..ClusterSetup::with_talos_1_14(name)
    };
    let cluster = world().await?.cluster(&setup).await?;
    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
        "metadata": {"name": name, "namespace": "ichor-system"},
        "spec": {"clusterRef": {"name": name}, "patch": format!("machine: {{env: {{PASSWORD: {PASSWORD}}}}}")},
    });
    cluster.kubectl().apply(&patch.to_string()).await?;
    Ok(cluster)
}

/// Fails if the output contains a secret of the cluster, or the password.
fn check_no_secret(cluster: &GroundCluster, output: &CommandOutput) -> Result<()> {
    fn texts(value: &Value) -> Vec<&str> {
        match value {
            Value::String(text) => vec![text.as_str()],
            Value::Object(fields) => fields.values().flat_map(texts).collect(),
            _ => Vec::new(),
        }
    }
    // Long texts are wrapped.
    let text: String = format!("{}{}", output.out, output.err);
    let text: String = text.split_whitespace().collect();
    let bundle = serde_json::to_value(&cluster.bundle)?;
    let mut secrets = texts(&bundle);
    ensure!(secrets.len() > 10, "only {} secrets", secrets.len());
    secrets.extend([PASSWORD, "PRIVATEKEY"]);
    let shown = secrets.iter().find(|secret| text.contains(**secret));
    ensure!(shown.is_none(), "{shown:?} is in {output:?}");
    Ok(())
}

#[tokio::test]
async fn a_configuration_is_rendered_without_secrets() -> Result<()> {
    let (alice, rita) = (alice().await?, operator_with("rita", "get").await?);
    let cluster = cluster("rendered").await?;
    let hostname = cluster.node("worker-1")?.hostname();
    let render = ["config", "render", &hostname];
    let output = run(&rita, &render, "").await?;
    let structure = ["type: worker", &hostname, "PASSWORD: (hidden)"];
    check_output(&output, 0, &structure)?;
    check_no_secret(&cluster, &output)?;
    let all = [&render[..], &["--show-secrets"]].concat();
    let token = cluster.bundle.machine_token();
    check_output(&run(&rita, &all, "").await?, 0, &[token, PASSWORD])?;

    // An operator may not read the bundle.
    let missing = [
        "you may not get Secret rendered-bundle in namespace ichor-system",
        "use --talosconfig",
    ];
    for (command, code) in [("render", 1), ("diff", 2)] {
        let output = run(&alice, &["config", command, &hostname], "").await?;
        check_output(&output, code, &missing)?;
        ensure!(output.out.is_empty(), "{output:?}");
        let output = run(&alice, &["config", command, "nobody"], "").await?;
        check_output(&output, code, &["TalosMachine nobody not found"])?;
    }
    let (_folder, file) = talosconfig(&cluster)?;
    let own = [&render[..], &["--talosconfig", &file]].concat();
    let output = run(&alice, &own, "").await?;
    check_output(&output, 0, &structure)?;
    check_no_secret(&cluster, &output)
}

/// Applies a configuration as talosctl does.
async fn apply(cluster: &GroundCluster, node: &NodeHandle, config: &str) -> Result<()> {
    let talosconfig = cluster.fleet.admin_talosconfig(&cluster.name)?;
    let credential = Talosconfig::parse(&talosconfig)?.context(None)?;
    let dialer = Dialer::new(DialerOptions {
        allow_local_addresses: true,
        ..DialerOptions::new(Arc::new(clock::now))
    });
    let connection = dialer.connect(node.address(), &credential).await?;
    let applied = connection.apply_configuration(config.as_bytes(), ApplyMode::NoReboot);
    applied.await.map(drop).context("apply the configuration")
}

#[tokio::test]
async fn a_configuration_is_compared_with_that_of_the_machine() -> Result<()> {
    let (alice, dora) = (alice().await?, operator_with("dora", "get").await?);
    let cluster = cluster("unequal").await?;
    let node = cluster.node("worker-1")?;
    let name = node.uuid().to_lowercase();
    let diff = ["config", "diff", &name];
    let (folder, file) = talosconfig(&cluster)?;
    let own = [&diff[..], &["--talosconfig", &file]].concat();
    for output in [run(&dora, &diff, "").await?, run(&alice, &own, "").await?] {
        let kubelet = "document KubeletConfig: (none) -> (present)";
        check_output(&output, 1, &[kubelet])?;
        check_no_secret(&cluster, &output)?;
    }

    let render = ["config", "render", &name, "--show-secrets"];
    let rendered = run(&dora, &render, "").await?;
    apply(&cluster, &node, &rendered.out).await?;
    let output = run(&dora, &diff, "").await?;
    check_output(&output, 0, &[])?;
    ensure!(output.out.is_empty(), "{output:?}");
    // The control plane still differs.
    let output = run(&dora, &["config", "diff", "--cluster", "unequal"], "").await?;
    check_output(&output, 1, &["document KubeletConfig", "in sync"])?;
    let output = run(&alice, &own, "").await?;
    check_output(&output, 0, &["secrets are not compared"])?;
    ensure!(output.out.is_empty(), "{output:?}");

    // The machine keeps its installer image.
    let kubectl = cluster.kubectl();
    let image = "example.com/other-installer";
    let change = json!({"spec": {"installImage": format!("{image}:v1.14.0")}});
    let edited = kubectl
        .merge("taloscluster", "unequal", &change, &[])
        .await?;
    ensure!(edited.ok, "{edited:?}");
    let output = run(&dora, &render, "").await?;
    ensure!(output.out == rendered.out, "{output:?}");

    let patch = folder.path().join("patch.yaml");
    std::fs::write(&patch, "machine: {certSANs: [a.example.com]}")?;
    let patch = patch.to_str().context("UTF-8")?;
    let output = run(&dora, &[&diff[..], &["--patch", patch]].concat(), "").await?;
    check_output(
        &output,
        1,
        &["machine.certSANs[0]: (none) -> a.example.com"],
    )?;
    std::fs::write(patch, "machine: {certSANs: [1.1.1]}")?;
    let output = run(kubectl, &[&diff[..], &["--patch", patch]].concat(), "").await?;
    check_output(&output, 1, &["certSANs has a value that Talos accepts"])?;
    std::fs::write(patch, "machine: {token: a}")?;
    let output = run(&dora, &[&diff[..], &["--patch", patch]].concat(), "").await?;
    check_output(&output, 2, &["it may not change machine.token"])?;

    node.power_off();
    let output = run(&dora, &render, "").await?;
    check_output(&output, 0, &["no configuration was read", image])?;
    ensure!(!output.err.contains("would not send"), "{output:?}");
    let selector = "{apiVersion: v1alpha1, kind: UnattendedInstallConfig, provisioning: {diskSelector: {match: disk.rotational}}}";
    std::fs::write(patch, selector)?;
    let output = run(&dora, &[&render[..], &["--patch", patch]].concat(), "").await?;
    check_output(&output, 0, &["would not send", "installation disk"])?;
    let output = run(&dora, &diff, "").await?;
    let address = node.address().to_string();
    check_output(&output, 2, &[&address, "port 50000"])?;
    let orphan = cluster.node("orphan-1")?.address().to_string();
    let moved = json!({"spec": {"endpoint": orphan}});
    let moved = kubectl.merge("talosmachine", &name, &moved, &[]).await?;
    ensure!(moved.ok, "{moved:?}");
    let output = run(&dora, &diff, "").await?;
    check_output(&output, 2, &["is the address of another machine"])?;

    // The address at which the machine was found takes precedence (record 0086).
    let found = json!({"status": {"observedEndpoint": address, "observedEndpointFor": orphan}});
    let flags = [
        "--subresource=status",
        "--as=system:serviceaccount:ichor-system:ichor-controller",
        "--as-group=system:masters",
    ];
    // The controller writes this status as well.
    eventually("the observed address to be dialled", async || {
        let merged = kubectl.merge("talosmachine", &name, &found, &flags).await?;
        ensure!(merged.ok, "{merged:?}");
        let output = run(&dora, &diff, "").await?;
        check_output(&output, 2, &[&address, "port 50000"]).map(Some)
    })
    .await
}

/// The API server tests the patch, but does not store it.
#[tokio::test]
async fn a_patch_is_shown_on_the_machines_of_a_cluster() -> Result<()> {
    let cluster = cluster("viewed").await?;
    let admin = cluster.kubectl();
    let worker = cluster.node("worker-1")?.hostname();
    let diff = ["config", "diff", "--cluster", "viewed", "--patch", "-"];
    let one = [&diff[..], &["--machine", &worker]].concat();

    let output = run(admin, &one, "machine: {sysctls: {vm.x: 1}}").await?;
    let lines = format!("{worker}: no reboot required machine.sysctls.vm.x: (none) -> 1");
    check_output(&output, 1, &[&lines])?;
    let stored = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": "viewed"},
        "spec": {"clusterRef": {"name": "viewed"}, "patch": format!("machine: {{env: {{OTHER: {PASSWORD}}}}}")},
    });
    let output = run(admin, &diff, &stored.to_string()).await?;
    let changes = [
        "requires a reboot",
        "machine.env.OTHER: (none) -> (hidden)",
        "machine.env.PASSWORD: (hidden) -> (none)",
    ];
    check_output(&output, 1, &changes)?;
    check_no_secret(&cluster, &output)?;

    let output = run(admin, &diff, "machine: {token: a}").await?;
    let refused = ["* patch: may not change", "machine.token"];
    check_output(&output, 2, &refused)?;
    let output = run(&alice().await?, &diff, "machine: {token: a}").await?;
    check_output(&output, 2, &["Forbidden", "cannot create resource"])?;
    let all = [
        "get",
        "talosconfigpatches",
        "-n",
        "ichor-system",
        "-o",
        "name",
    ];
    let all = admin.run(&all).await?;
    ensure!(!all.contains("diff-"), "{all}");
    a_plain_patch_is_stored(&cluster).await?;
    a_patch_from_a_secret_stays_hidden(&cluster).await?;
    a_credential_goes_into_a_secret(&cluster).await
}

/// [never-show-secrets]
async fn a_credential_goes_into_a_secret(cluster: &GroundCluster) -> Result<()> {
    let admin = cluster.kubectl();
    let login = |password: &str| {
        format!(
            "machine: {{registries: {{config: {{r.example: {{auth: {{username: a, password: {password}}}}}}}}}}}"
        )
    };
    let store = async |name: &str, flag: &str, text: &str, code: i32, want: &str| {
        let line = ["config", "patch", name, "-", "--cluster=viewed", flag];
        let output = run(admin, &line, text).await?;
        check_output(&output, code, &[want])?;
        check_no_secret(cluster, &output)
    };
    let get = async |kind: &str, name: &str, format: &str| {
        let line = ["get", kind, name, "-n", "ichor-system", "-o", format];
        admin.run(&line).await
    };
    // An inline patch that kubectl has applied, and has copied into an annotation.
    let inline = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
        "metadata": {"name": "viewed-old", "namespace": "ichor-system"},
        "spec": {"clusterRef": {"name": "viewed"}, "patch": login(PASSWORD)},
    });
    let applied = admin
        .pipe(&["apply", "-f", "-"], &inline.to_string())
        .await?;
    check_output(&applied, 0, &[])?;
    let bundle = get(
        "taloscluster",
        "viewed",
        "jsonpath={.spec.secretsBundleRef.name}",
    )
    .await?;
    let text = login(PASSWORD);
    store("viewed-new", "--print", &text, 1, "without --print").await?;
    store(bundle.trim(), "--yes", &text, 1, "Ichor has not created").await?;
    store(
        "viewed-new",
        "--yes",
        &login("first"),
        0,
        "Secret viewed-new",
    )
    .await?;
    store("viewed-new", "--yes", &text, 0, "configured").await?;
    store("viewed-new", "--yes", &text, 0, "unchanged").await?;
    store("viewed-old", "--yes", &text, 0, "no difference").await?;
    store("viewed-vm", "--yes", &text, 0, "Secret viewed-vm").await?;
    for name in ["viewed-new", "viewed-old", "viewed-vm"] {
        let object = get("talosconfigpatch", name, "json").await?;
        ensure!(
            object.contains("secretRef") && !object.contains(PASSWORD),
            "{object}"
        );
        let data = get("secret", name, "jsonpath={.data.patch}").await?;
        ensure!(
            data.trim() == json!(ByteString(text.clone().into())),
            "{name}"
        );
    }
    Ok(())
}

async fn a_plain_patch_is_stored(cluster: &GroundCluster) -> Result<()> {
    let (admin, worker) = (cluster.kubectl(), cluster.node("worker-1")?.hostname());
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("patch.yaml");
    std::fs::write(&file, "machine: {sysctls: {vm.x: 1}}\n")?;
    let file = file.to_str().context("UTF-8")?;
    let first = ["config", "patch", "viewed-vm", file, "--cluster", "viewed"];
    let first = [&first[..], &["--machine", &worker, "--priority", "7"]].concat();
    let diff = format!("{worker}: no reboot required machine.sysctls.vm.x: (none) -> 1");
    check_output(
        &run(admin, &first, "").await?,
        3,
        &[&diff, "nothing was changed"],
    )?;
    let printed = run(admin, &[&first[..], &["--print"]].concat(), "").await?;
    check_output(&printed, 0, &[&diff])?;
    let both = run(admin, &[&first[..], &["--print", "--watch"]].concat(), "").await?;
    check_output(&both, 2, &["cannot be used with"])?;
    let stored = run(admin, &first, "viewed-vm\n").await?;
    check_output(&stored, 0, &[&diff, "talosconfigpatch/viewed-vm created"])?;

    // The stored patch keeps its cluster, its target and its priority.
    let again = ["config", "patch", "viewed-vm", "-", "--yes"];
    #[rustfmt::skip]
    let cases = [
        ("machine: {sysctls: {vm.x: 1}}\n", 0, "unchanged"),
        ("machine: {sysctls: {vm.x: 2}}\n", 0, "vm.x: 1 -> 2 done talosconfigpatch/viewed-vm configured"),
        ("machine: {token: a}", 1, "machine.token"),
        (&printed.out, 1, "not a plain Talos patch"),
    ];
    for (text, code, want) in cases {
        check_output(&run(admin, &again, text).await?, code, &[want])?;
    }
    check_output(&run(admin, &again[..4], "").await?, 1, &["add --yes"])?;
    admin.apply(&printed.out).await.map(drop)
}

async fn a_patch_from_a_secret_stays_hidden(cluster: &GroundCluster) -> Result<()> {
    let (admin, worker) = (cluster.kubectl(), cluster.node("worker-1")?.hostname());
    let metadata = json!({"name": "viewed-secret", "namespace": "ichor-system"});
    let text = format!("machine: {{sysctls: {{vm.secret: {PASSWORD}}}}}");
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"text": text}});
    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": metadata,
        "spec": {"clusterRef": {"name": "viewed"}, "secretRef": {"name": "viewed-secret", "key": "text"}},
    });
    admin.apply(&secret.to_string()).await?;
    let preview = ["config", "diff", "--cluster", "viewed", "--patch", "-"];
    let previewed = run(admin, &preview, &patch.to_string()).await?;
    admin.apply(&patch.to_string()).await?;
    let render = ["config", "render", &worker];
    for (output, code, want) in [
        (previewed, 1, "vm.secret: (none) -> (hidden)"),
        (
            run(admin, &["config", "diff", &worker], "").await?,
            1,
            "vm.secret: (none) -> (hidden)",
        ),
        (run(admin, &render, "").await?, 0, "vm.secret:"),
    ] {
        check_output(&output, code, &[want])?;
        check_no_secret(cluster, &output)?;
    }
    let all = [&render[..], &["--show-secrets"]].concat();
    check_output(
        &run(admin, &all, "").await?,
        0,
        &[&format!("vm.secret: {PASSWORD}")],
    )?;
    let denied = run(&alice().await?, &render, "").await?;
    check_output(&denied, 1, &["you may not get Secret viewed-secret"])?;
    let replace = ["config", "patch", "viewed-secret", "-", "--yes"];
    check_output(&run(admin, &replace, &text).await?, 1, &["edit the Secret"])
}
