//! Tests that the lists, `show`, `ichor status` and the API of the web UI give each machine the same state [one-state]. The test has its own
//! control plane, because it reads a whole namespace, and edits a CRD.

use super::status::{ichor_as, status_with};
use super::terminal::{check_output, one_line, run};
use crate::common::ichor;
use anyhow::{Context as _, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ExistingCluster, ExistingMachine, Kubectl, World, eventually, terminal};
use serde_json::{Value, json};
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

/// A host name, its state for people, its word in a piped list, and its level in `ichor status` if it has an item.
type Row = (
    &'static str,
    &'static str,
    &'static str,
    Option<&'static str>,
);

const FAILED: Row = (
    "failed",
    "unreachable, needs repair",
    "Broken",
    Some("Broken"),
);
const OFF: Row = (
    "off",
    "powered off, waits for power",
    "PoweredOff",
    Some("PoweredOff"),
);

#[tokio::test]
async fn all_views_give_each_machine_the_same_state() -> Result<()> {
    let flags = [
        ("--machine-probe-interval", "1s"),
        ("--operation-watch-interval", "200ms"),
        ("--operation-silence", "1s"),
    ];
    let world = World::start_with(ichor(), &flags).await?;
    let machines = [
        ("cp", "v1.13.9"),
        ("outdated", "v1.12.11"),
        ("failed", "v1.13.9"),
        ("off", "v1.13.9"),
    ];
    let machines = machines.map(|(name, talos)| ExistingMachine::new(name, "v1.12", talos, &[]));
    let home = ExistingCluster::start_beating(&world.plane, "home", &machines).await?;
    let admin = world.plane.kubectl();
    for line in [
        "create rolebinding viewer --clusterrole=ichor-viewer --user=viewer",
        "create role no-clusters --verb=get,list,watch --resource=talosmachines,talosoperations,leases",
        "create rolebinding no-clusters --role=no-clusters --user=no-clusters",
    ] {
        kubectl(&admin, line).await?;
    }
    let adopt = format!(
        "adopt home --yes --talosconfig {}",
        home.talosconfig().display()
    );
    for line in [adopt.as_str(), "machine power-off off --yes --watch"] {
        check_output(&ichor_as(&admin, line).await?, 0, &[])?;
    }
    home.fleet.node("failed")?.power_off();
    let viewer = world.plane.kubectl_as("viewer", &[])?;
    status_with(&viewer, "BROKEN failed Unreachable").await?;

    let current = ("cp", "healthy, up to date", "Working", None);
    let outdated = (
        "outdated",
        "healthy, Talos v1.12.11 instead of v1.13.9",
        "Working",
        None,
    );
    compare_views(&viewer, &[current, outdated, FAILED, OFF]).await?;
    let status = status_with(&viewer, "outdated runs Talos v1.12.11, not v1.13.9").await?;
    ensure!(
        status
            .out
            .contains("ichor upgrade talos v1.13.9 --cluster home"),
        "{status:?}"
    );

    let limited = world.plane.kubectl_as("no-clusters", &[])?;
    let [current, outdated] =
        ["cp", "outdated"].map(|name| (name, "healthy, spec not known", "Working", None));
    compare_views(&limited, &[current, outdated, FAILED, OFF]).await?;
    let status = ichor_as(&limited, "status").await?;
    check_output(&status, 1, &["TalosCluster objects cannot be read"])?;
    ensure!(!status.out.contains("up to date"), "{status:?}");

    mistakes_get_advice(&admin, &viewer).await?;
    the_removal_of_a_dead_machine_has_advice_that_works(&admin).await?;
    an_old_crd_gets_an_event(&admin).await?;
    drop(home);
    world.stop().await
}

async fn compare_views(user: &Kubectl, rows: &[Row]) -> Result<()> {
    eventually("the views to agree", async || {
        compare_once(user, rows).await.map(Some)
    })
    .await
}

async fn compare_once(user: &Kubectl, rows: &[Row]) -> Result<()> {
    let mut list = Command::new(ichor());
    list.args(["machine", "list"]);
    let for_people = terminal::run(user, list, None).await?.out;
    let piped = ichor_as(user, "machine list").await?.out;
    let status: Value = serde_json::from_str(&ichor_as(user, "status -o json").await?.out)?;
    let details = rows.iter().map(|row| {
        (
            "GetObject",
            json!({"object": {"kind": "TalosMachine", "name": row.0}}),
        )
    });
    let responses = call_ui(
        user,
        std::iter::once(("ListObjects", json!({}))).chain(details),
    )
    .await?;
    for (&(name, standing, word, level), details) in rows.iter().zip(&responses[1..]) {
        ensure!(
            line_of(&for_people, 0, name).ends_with(&standing.replace(',', "")),
            "{name}: {for_people}"
        );
        ensure!(
            line_of(&piped, 1, name).contains(&format!(" {word} v1.")),
            "{name}: {piped}"
        );

        let shown = ichor_as(user, &format!("machine show {name}")).await?;
        check_output(&shown, 0, &[&format!("state {standing} ready")])?;
        ensure!(
            one_line(&shown).contains("Nothing to do") == standing.ends_with("up to date"),
            "{shown:?}"
        );

        ensure!(
            entry(&status["items"], "subject", name)["state"].as_str() == level,
            "{name}: {status}"
        );

        let state = &entry(&responses[0]["objects"]["machines"], "hostname", name)["state"];
        let texts =
            ["healthText", "progressText"].map(|field| state[field].as_str().unwrap_or_default());
        ensure!(
            texts.join(", ") == standing && state["word"] == word,
            "{name}: {state}"
        );
        ensure!(
            details["next"]
                .as_str()
                .context("a next step")?
                .lines()
                .all(|step| one_line(&shown).contains(step)),
            "{details}"
        );
    }
    Ok(())
}

async fn mistakes_get_advice(admin: &Kubectl, viewer: &Kubectl) -> Result<()> {
    for (line, code, advice) in [
        (
            "backup now home",
            1,
            "cluster home has no backup. To create one: ichor backup create --help",
        ),
        ("config diff home", 2, "take --cluster home"),
        ("config diff ntp.yaml", 2, "use --patch FILE"),
    ] {
        check_output(&ichor_as(admin, line).await?, code, &[advice])?;
    }
    let destination = json!({"volume": {"claimName": "snapshots"}});
    let spec = json!({"clusterRef": {"name": "home"}, "schedule": "0 3 * * *", "suspend": true, "destination": destination, "noEncryption": true});
    admin.put(&json!({"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosEtcdBackup", "metadata": {"name": "nightly"}, "spec": spec})).await?;
    check_output(
        &ichor_as(admin, "backup list home").await?,
        1,
        &["Name one of its backups: nightly"],
    )?;
    check_output(
        &ichor_as(viewer, "backup now home").await?,
        1,
        &["\"nightly\"", "for the role ichor-operator"],
    )?;
    kubectl(admin, "delete talosetcdbackup nightly").await?;
    for (line, role) in [
        ("talosconfig --cluster home", "ichor-operator"),
        ("config diff cp", "ichor-admin"),
        ("machine reboot cp --dry-run", "ichor-operator"),
        ("cluster leave home", "ichor-admin"),
    ] {
        let refused = one_line(&ichor_as(viewer, line).await?);
        let is_asked = refused.contains("--reason") || refused.contains("Type ");
        ensure!(
            refused.contains(&format!("for the role {role}")) && !is_asked,
            "{line}: {refused}"
        );
    }
    kubectl(
        admin,
        "label taloscluster home kustomize.toolkit.fluxcd.io/name=apps",
    )
    .await?;
    let shown = ichor_as(viewer, "cluster show home").await?;
    ensure!(shown.ok && !shown.out.contains("overrides"), "{shown:?}");
    Ok(())
}

async fn the_removal_of_a_dead_machine_has_advice_that_works(admin: &Kubectl) -> Result<()> {
    let advice = [
        "its Pods may run twice",
        "cancel this operation",
        "without a wipe: ichor machine remove",
    ];
    let remove = async |flags: &[&str]| {
        run(
            admin,
            &[&["machine", "remove", "failed"], flags].concat(),
            "failed\n",
        )
        .await
    };
    check_output(&remove(&[]).await?, 0, &advice)?;
    check_output(
        &status_with(admin, "its Pods may run twice").await?,
        1,
        &advice,
    )?;
    check_output(
        &ichor_as(admin, "machine show failed").await?,
        0,
        &["To keep the machine, cancel that before"],
    )?;
    let refused = remove(&["--unreachable"]).await?;
    check_output(
        &refused,
        1,
        &["cancel it first: ichor operation cancel remove-"],
    )?;
    let name = refused.err.split_whitespace().last().context("a name")?;
    check_output(
        &ichor_as(admin, &format!("operation cancel {name} --yes")).await?,
        0,
        &[],
    )?;
    check_output(&remove(&["--unreachable"]).await?, 0, &["created"])
}

async fn an_old_crd_gets_an_event(admin: &Kubectl) -> Result<()> {
    let path =
        "/spec/versions/0/schema/openAPIV3Schema/properties/status/properties/configHash/maxLength";
    let shorter = json!([{"op": "add", "path": path, "value": 1}]);
    kubectl(
        admin,
        &format!("patch crd talosmachines.ichor.maesh.dev --type=json -p {shorter}"),
    )
    .await?;
    let machine = kubectl(
        admin,
        "get talosmachines --field-selector=spec.hostname=cp -o name",
    )
    .await?;
    let status = json!({"status": {"configHash": "ab"}});
    let trial = format!(
        "patch {} --subresource=status --dry-run=server --type=merge -p {status}",
        machine.trim()
    );
    eventually("the API server to use the edited CRD", async || {
        Ok(kubectl(admin, &trial)
            .await
            .err()
            .filter(|error| error.to_string().contains("Too long")))
    })
    .await?;
    let spec = json!({"clusterRef": {"name": "home"}, "patch": "machine: {sysctls: {vm.swappiness: '1'}}"});
    admin.put(&json!({"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": "swap"}, "spec": spec})).await?;
    let note = eventually("an Event about the refused status", async || {
        let notes = kubectl(
            admin,
            "get events --field-selector=reason=StatusRefused -o jsonpath={.items[*].message}",
        )
        .await?;
        Ok((!notes.is_empty()).then_some(notes))
    })
    .await?;
    ensure!(
        note.contains("status.configHash of TalosMachine") && note.contains("Apply the CRDs"),
        "{note}"
    );
    Ok(())
}

/// Starts `ichor ui` for a user, and returns the responses to these calls of `ObjectService`.
async fn call_ui(user: &Kubectl, calls: impl Iterator<Item = (&str, Value)>) -> Result<Vec<Value>> {
    let mut server = Command::new(ichor())
        .args(["ui", "--listen=127.0.0.1:0", "--kubeconfig"])
        .arg(user.kubeconfig())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(server.stdout.take().context("no output")?).lines();
    let mut link = String::new();
    while !link.starts_with("http") {
        link = lines.next_line().await?.context("ichor ui has ended")?;
    }
    let (base, code) = link.split_once("#login=").context("a code")?;
    let client = reqwest::Client::builder().no_proxy().build()?;
    let post = |method: &str, body: &Value| {
        client
            .post(format!("{base}ichor.v1alpha1.{method}"))
            .header("content-type", "application/json")
            .body(body.to_string())
    };
    let login = post("SessionService/Login", &json!({"code": code}))
        .send()
        .await?;
    let login: Value = serde_json::from_slice(&login.bytes().await?)?;
    let token = login["token"].as_str().context("a token")?;
    let mut responses = Vec::new();
    for (method, body) in calls {
        let response = post(&format!("ObjectService/{method}"), &body)
            .bearer_auth(token)
            .send()
            .await?;
        responses.push(serde_json::from_slice(&response.bytes().await?)?);
    }
    Ok(responses)
}

async fn kubectl(user: &Kubectl, line: &str) -> Result<String> {
    user.run(&line.split(' ').chain(["-n", NAMESPACE]).collect::<Vec<_>>())
        .await
}

/// Returns the row of a table that has this name in a column, with single spaces.
fn line_of(table: &str, column: usize, name: &str) -> String {
    let mut rows = table
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>());
    rows.find(|cells| cells.get(column) == Some(&name))
        .unwrap_or_default()
        .join(" ")
}

fn entry<'a>(list: &'a Value, field: &str, value: &str) -> &'a Value {
    let mut entries = list.as_array().into_iter().flatten();
    entries
        .find(|entry| entry[field] == value)
        .unwrap_or(&Value::Null)
}
