//! A signal stops a command. The command then deletes the objects that it created, or prints the commands that delete them. The tests send
//! real signals to the program while a proxy holds the response of the API server.

use crate::cli::running::{Held, RequestFilter, Running, find_word, is_post, lab, program, secret};
use crate::cli::terminal::plugins;
use crate::common::world;
use anyhow::{Context, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::proxy::{Seen, Verdict, When};
use ichor_ground::{ClusterSetup, eventually};
use serde_json::Value;
use std::process::Stdio;

#[tokio::test]
async fn a_signal_while_the_secret_is_created_deletes_it() -> Result<()> {
    let (cluster, _folder, address, file) = lab("stopped").await?;
    let args = [&address, "--talosconfig", &file].map(|text: &str| text);
    for (signal, code, word) in [
        ("INT", 130, "Interrupted;"),
        ("TERM", 143, "Terminated;"),
        ("HUP", 129, "Hung up;"),
    ] {
        let mut held =
            Held::at("stop-after", |seen| is_post(seen, When::After, "/secrets")).await?;
        let command = held.start(&args)?;
        held.reached().await?;
        command.signal(signal).await?;
        let output = command
            .expect_exit(code, &[word, "with the talosconfig was deleted again"])
            .await?;
        let name = find_word(&output, "reclaim-talosconfig-")?;
        ensure!(secret(&cluster, &name).await?.is_none(), "{output}");
    }
    // The API server has not stored the Secret yet, so the command prints its name. After a second signal, the command waits for no
    // response.
    for (signals, words) in [
        (1, "the API server may still create it"),
        (
            2,
            "may still exist: the API server did not respond to its deletion",
        ),
    ] {
        let mut held = Held::at("stop-before", |seen| {
            is_post(seen, When::Before, "/secrets")
        })
        .await?;
        let mut command = held.start(&args)?;
        held.reached().await?;
        command.signal("INT").await?;
        if signals == 2 {
            command.signal_until_it_ends("INT").await?;
        }
        let output = command
            .expect_exit(130, &[words, "kubectl delete secret reclaim-talosconfig-"])
            .await?;
        find_word(&output, "reclaim-talosconfig-")?;
        held.release.send_replace(true);
    }
    // The Secret cannot be deleted, so the command prints its name.
    let refuse = |seen: &Seen| match seen.method.as_str() {
        "DELETE" => Verdict::Answer(403),
        _ => Verdict::Pass,
    };
    let filter: RequestFilter = |seen| is_post(seen, When::After, "/secrets");
    let mut held = Held::behind("stop-refused", filter, refuse).await?;
    let command = held.start(&args)?;
    held.reached().await?;
    command.signal("INT").await?;
    let words = [
        "could not be deleted",
        "Somebody who may delete Secrets",
        "kubectl delete secret",
    ];
    let output = command.expect_exit(130, &words).await?;
    let left = secret(&cluster, &find_word(&output, "reclaim-talosconfig-")?).await?;
    ensure!(left.is_some(), "{output}");
    Ok(())
}

#[tokio::test]
async fn a_signal_while_the_request_is_created_leaves_no_secret_without_owner() -> Result<()> {
    let (cluster, _folder, address, file) = lab("stopped-later").await?;
    let args = [&address, "--talosconfig", &file].map(|text: &str| text);
    let mut held = Held::at("request-after", |seen| {
        is_post(seen, When::After, "/machinereclaims")
    })
    .await?;
    let command = held.start(&args)?;
    held.reached().await?;
    command.signal("INT").await?;
    let words = [
        "Interrupted;",
        "nothing is wiped before somebody types the UUID",
        "ichor machine reclaim --request",
        "kubectl delete secret reclaim-talosconfig-",
    ];
    let output = command.expect_exit(4, &words).await?;
    let name = find_word(&output, "reclaim-")?;
    let get = [
        "get",
        "machinereclaim",
        &name,
        "-n",
        NAMESPACE,
        "-o",
        "json",
    ];
    let request: Value = serde_json::from_str(&cluster.kubectl().run(&get).await?)?;
    let stored = request["spec"]["credentialSecretRef"]["name"]
        .as_str()
        .context("a Secret")?;
    let stored = secret(&cluster, stored).await?.context("the Secret")?;
    ensure!(
        stored["metadata"]["ownerReferences"][0]["uid"] == request["metadata"]["uid"],
        "{output}"
    );
    cluster
        .kubectl()
        .run(&["delete", "machinereclaim", &name, "-n", NAMESPACE])
        .await?;

    let mut held = Held::at("request-before", |seen| {
        is_post(seen, When::Before, "/machinereclaims")
    })
    .await?;
    let command = held.start(&args)?;
    held.reached().await?;
    command.signal("TERM").await?;
    let words = [
        "Terminated;",
        "it is not known whether machinereclaim/reclaim-",
        "kubectl delete machinereclaim reclaim-",
        "was deleted again",
    ];
    let output = command.expect_exit(143, &words).await?;
    let name = find_word(&output, "reclaim-talosconfig-")?;
    ensure!(secret(&cluster, &name).await?.is_none(), "{output}");
    ensure!(cluster.resets() == 0);
    Ok(())
}

/// The reclaim is done, but the API server does not respond to the deletion of the Secret.
#[tokio::test]
async fn a_signal_while_the_secret_is_deleted_reports_it() -> Result<()> {
    let (cluster, _folder, address, file) = lab("stopped-done").await?;
    let filter: RequestFilter = |seen| {
        seen.when == When::Before && seen.method == "DELETE" && seen.path.contains("/secrets/")
    };
    let mut held = Held::at("delete-before", filter).await?;
    let mut command = held.start(&[&address, "--talosconfig", &file])?;
    command.wait_for_output("Type the machine's UUID").await?;
    command.type_line(cluster.node("orphan-1")?.uuid()).await?;
    held.reached().await?;
    command.signal("INT").await?;
    let words = [
        "the API server did not respond to its deletion",
        "kubectl delete secret reclaim-talosconfig-",
    ];
    command.expect_exit(0, &words).await.map(drop)
}

/// After these signals, an address may or may not be registered, and a request of `kubectl create machinereclaim` may or may not exist.
#[tokio::test]
async fn a_signal_after_the_wipe_or_to_the_plugin_reports_unknown_results() -> Result<()> {
    let cluster = world()
        .await?
        .cluster(&ClusterSetup::new("stopped-last"))
        .await?;
    let orphan = cluster.node("orphan-1")?;
    let address = orphan.address().to_string();
    let filter: RequestFilter = |seen| {
        seen.when == When::After && seen.method == "PATCH" && seen.path.contains("/talosclusters/")
    };
    let mut held = Held::at("stop-last", filter).await?;
    let mut command = held.start(&[&address, "--cluster", "stopped-last"])?;
    command.wait_for_output("Type the machine's UUID").await?;
    command.type_line(orphan.uuid()).await?;
    held.reached().await?;
    command.signal("INT").await?;
    let words = [
        "Interrupted; the machine is wiped",
        "ichor machine reclaim --request reclaim-",
    ];
    command.expect_exit(130, &words).await?;

    let filter: RequestFilter = |seen| is_post(seen, When::Before, "/machinereclaims");
    let mut held = Held::at("stop-plugin", filter).await?;
    let folder = plugins(&held.kubectl)?;
    let mut plugin = program(folder.path().join("kubectl-create-machinereclaim"));
    plugin.args([&address, "--cluster", "stopped-last"]);
    let command = Running::of(plugin, &held.kubectl, Stdio::piped())?;
    held.reached().await?;
    command.signal("TERM").await?;
    let words = [
        "Terminated; it is not known whether the request was created",
        "kubectl get machinereclaims -n ichor-system",
    ];
    command.expect_exit(143, &words).await.map(drop)
}

#[tokio::test]
async fn a_signal_after_the_request_is_created_explains_how_to_continue() -> Result<()> {
    let setup = ClusterSetup {
        orphans: 4,
        ..ClusterSetup::new("going-on")
    };
    let cluster = world().await?.cluster(&setup).await?;
    let filter: RequestFilter = |seen| {
        seen.when == When::After
            && seen.method == "PATCH"
            && seen.path.contains("/machinereclaims/")
    };
    let mut held = Held::at("going-on", filter).await?;
    let [first, second, third] =
        ["orphan-1", "orphan-2", "orphan-3"].map(|name| cluster.node(name));
    let (first, second, third) = (first?, second?, third?);
    let of = |node: &ichor_simulator::NodeHandle| node.address().to_string();

    // The command waits for the inspection.
    first.power_off();
    let command = held.start(&[&of(&first), "--cluster", "going-on"])?;
    command.wait_for_output("created as").await?;
    command.signal("HUP").await?;
    command
        .expect_exit(
            4,
            &[
                "Hung up;",
                "nothing is wiped before",
                "ichor machine reclaim --request reclaim-",
            ],
        )
        .await?;

    // The command waits for an answer.
    let command = held.start(&[&of(&second), "--cluster", "going-on"])?;
    command.wait_for_output("Type the machine's UUID").await?;
    command.signal("TERM").await?;
    command
        .expect_exit(
            3,
            &[
                "Terminated; nothing was wiped",
                "kubectl delete machinereclaim reclaim-",
            ],
        )
        .await?;
    ensure!(cluster.resets() == 0);

    // The reader of standard output is closed.
    let (reader, writer) = std::io::pipe()?;
    drop(reader);
    let fourth = of(&cluster.node("orphan-4")?);
    let args = [&fourth, "--cluster", "going-on"];
    let command = Running::start(&held.kubectl, &args, writer.into())?;
    let words = [
        "Broken pipe",
        "nothing is wiped before",
        "ichor machine reclaim --request reclaim-",
    ];
    command.expect_exit(1, &words).await?;

    // The consent is stored, but the response is held.
    let mut command = held.start(&[&of(&third), "--cluster", "going-on"])?;
    command.wait_for_output("Type the machine's UUID").await?;
    command.type_line(third.uuid()).await?;
    held.reached().await?;
    command.signal("INT").await?;
    command
        .expect_exit(
            4,
            &[
                "whether the API server received the consent",
                "ichor machine reclaim --request",
                "kubectl delete machinereclaim reclaim-",
            ],
        )
        .await?;
    eventually("the machine to be wiped without the command", async || {
        Ok(third.in_maintenance().then_some(()))
    })
    .await
}
