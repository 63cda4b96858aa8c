//! Tests names of machines and clusters with invisible or bidirectional control characters. The characters are escaped before the names are
//! stored, logged or printed.

use crate::cli::talosconfig::operator_with;
use crate::cli::terminal::{check_output, one_line, reclaim, run};
use crate::common::world;
use anyhow::{Context, Result, ensure};
use ichor_crds::text::is_hidden;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, Kubectl};
use ichor_simulator::{
    Action, ClusterSpec, DiskSpec, Fault, Fleet, FleetSpec, NodeSpec, Role, Subnet,
};
use serde_json::Value;
use tempfile::TempDir;

/// Right-to-left override, zero width space, line separator, a tag, private use, unassigned, a terminal escape.
const BAD: &str = "x\u{202e}\u{200b}\u{2028}\u{e0041}\u{e000}\u{e0080}\u{1b}[2Jy";
/// The same text escaped.
const SHOWN: &str = r"x\u{202e}\u{200b}\u{2028}\u{e0041}\u{e000}\u{e0080}\u{1b}[2Jy";

fn adjust(node: &mut NodeSpec) {
    if !node.name.ends_with("orphan-1") {
        return;
    }
    let bad = |name: &str| format!("{name}{BAD}");
    node.hostname = Some(bad("host"));
    node.serial = Some(bad("serial"));
    node.manufacturer = bad("maker");
    node.product = bad("product");
    node.user_volumes = vec![bad("volume")];
    node.kubernetes_node.skip = true;
    let disk = |name: &str, system| DiskSpec {
        name: name.to_owned(),
        size: 1 << 40,
        model: bad("model"),
        serial: bad("disk"),
        system,
        ..DiskSpec::default()
    };
    node.disks = vec![disk("sda", true), disk("sdb", false)];
}

/// Fails if a text contains a hidden character other than a line break.
fn check_visible(what: &str, text: &str) -> Result<()> {
    let hidden: Vec<char> = text
        .chars()
        .filter(|c| *c != '\n' && is_hidden(*c))
        .collect();
    ensure!(hidden.is_empty(), "{what} contains {hidden:?}: {text:?}");
    Ok(())
}

/// Checks every text of an object.
fn check_texts(what: &str, value: &Value) -> Result<()> {
    match value {
        Value::String(text) => check_visible(what, text),
        Value::Array(values) => values.iter().try_for_each(|value| check_texts(what, value)),
        Value::Object(fields) => fields
            .iter()
            .try_for_each(|(key, value)| check_texts(&format!("{what}.{key}"), value)),
        _ => Ok(()),
    }
}

async fn check_objects(admin: &Kubectl) -> Result<()> {
    for kind in ["machinereclaims", "events", "events.v1.events.k8s.io"] {
        let text = admin
            .run(&["get", kind, "-n", NAMESPACE, "-o", "json"])
            .await?;
        check_texts(kind, &serde_json::from_str(&text)?)?;
        let table = admin
            .run(&["get", kind, "-n", NAMESPACE, "-o", "wide"])
            .await?;
        check_visible(kind, &table.replace('\t', " "))?;
    }
    Ok(())
}

#[tokio::test]
async fn hidden_characters_from_a_machine_are_escaped() -> Result<()> {
    let world = world().await?;
    let person = world.operator("reader").await?;
    let setup = ClusterSetup {
        adjust,
        ..ClusterSetup::new("hidden")
    };
    let cluster = world.cluster(&setup).await?;
    let orphan = cluster.node("orphan-1")?;
    // Error messages are logged.
    let refuse = Action::Refuse {
        code: 9,
        message: format!("error{BAD}"),
    };
    orphan.fault(Fault::on("Version", refuse).times(1));
    let output = reclaim(&person, &orphan, "hidden", &["-o", "yaml"], orphan.uuid()).await?;
    check_output(&output, 0, &["done"])?;
    for shown in ["host", "serial", "maker", "product", "volume", "model"] {
        ensure!(
            one_line(&output).contains(&format!("{shown}{SHOWN}")),
            "{shown}: {output:?}"
        );
    }
    check_visible("standard output", &output.out)?;
    check_visible("standard error", &output.err)?;
    ensure!(
        orphan.in_maintenance(),
        "the wiped machine was not recognised by its serial number"
    );
    check_objects(cluster.kubectl()).await?;
    let log = world.controller.log();
    ensure!(log.contains("errorx"), "the error is not logged");
    check_visible("the log", &log)?;
    Ok(())
}

/// An unmanaged cluster may have any name. With `--force`, the name is typed in its escaped form.
#[tokio::test]
async fn a_cluster_name_is_typed_in_its_escaped_form() -> Result<()> {
    let person = operator_with("typist", "create,get,patch,delete").await?;
    let name = format!("my  lab{BAD} ");
    let address = Subnet::claim()?.address(1).to_string();
    let fleet = Fleet::start(FleetSpec {
        clusters: vec![ClusterSpec {
            name: name.clone(),
            ..ClusterSpec::default()
        }],
        nodes: vec![NodeSpec::member(
            "typed-cp-1",
            &address,
            &name,
            Role::ControlPlane,
        )?],
        ..FleetSpec::default()
    })
    .await?;
    let folder = TempDir::new()?;
    let file = folder.path().join("talosconfig");
    std::fs::write(&file, fleet.admin_talosconfig(&name)?)?;
    let file = file.to_str().context("UTF-8")?;
    let node = fleet.node("typed-cp-1")?;
    let args = ["machine", "reclaim", &address, "--talosconfig", file];
    let typed = format!("{}\nmy lab\nmy lab{SHOWN}\n", node.uuid());
    let output = run(&person, &[&args[..], &["--force"]].concat(), &typed).await?;
    let wrong = format!("that is not the cluster's name, which is my lab{SHOWN}");
    check_output(&output, 0, &[&wrong, "done"])?;
    ensure!(
        node.in_maintenance(),
        "the machine was not wiped: {output:?}"
    );
    Ok(())
}

/// Names of contexts in a talosconfig, and the path of a kubeconfig, may also contain hidden characters.
#[tokio::test]
async fn hidden_characters_from_a_file_are_escaped() -> Result<()> {
    let person = world().await?.operator("reader").await?;
    let folder = TempDir::new()?;
    let file = folder.path().join("talosconfig");
    let context = serde_json::to_string(&format!("context{BAD}"))?;
    std::fs::write(
        &file,
        format!("contexts: {{{context}: {{ca: x}}, b: {{ca: x}}}}"),
    )?;
    let file = file.to_str().context("UTF-8")?;
    let args = ["machine", "reclaim", "127.0.0.1", "--talosconfig", file];
    let output = run(&person, &args, "").await?;
    check_output(&output, 1, &[&format!("context{SHOWN}")])?;
    check_visible("standard error", &output.err)?;
    let kubeconfig = folder.path().join(format!("file{BAD}"));
    let kubeconfig = kubeconfig.to_str().context("UTF-8")?;
    let args = [
        "machine",
        "reclaim",
        "127.0.0.1",
        "--cluster",
        "a",
        "--kubeconfig",
        kubeconfig,
    ];
    let output = run(&person, &args, "").await?;
    check_output(&output, 1, &[&format!("file{SHOWN}")])?;
    check_visible("standard error", &output.err)?;
    Ok(())
}
