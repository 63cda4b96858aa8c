//! Tests the exit codes of the command line [scriptable-exit-codes].

use crate::cli::running::Running;
use crate::cli::terminal::{check_order, check_output, one_line, reclaim, run};
use crate::common::{alice, world};
use anyhow::{Context, Result, ensure};
use ichor_ground::{ClusterSetup, Request, ensure_eq};
use serde_json::Value;
use std::process::Stdio;

/// [say-what-works]: exit code 1 for a refusal. The message names the machine, the reason and the command to use instead. A refusal by
/// admission has the same format as in kubectl.
#[tokio::test]
async fn refusals_exit_with_code_1_and_name_a_remedy() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world
        .cluster(&ClusterSetup {
            workers: 1,
            ..ClusterSetup::new("refusing")
        })
        .await?;
    let worker = cluster.node("worker-1")?;
    let output = reclaim(&alice, &worker, "refusing", &[], "").await?;
    let words = [
        &format!(
            "refused {} is the approved machine {} (refusing-worker-1) of cluster refusing, so check the address.",
            worker.address(),
            worker.uuid()
        ),
        "Use Remove node only if you mean to wipe refusing-worker-1: ichor machine remove refusing-worker-1",
    ]
    .map(ToString::to_string);
    check_output(&output, 1, &words.each_ref().map(String::as_str))?;
    ensure!(!one_line(&output).contains("adopt"), "{output:?}");
    let order = ["refused", "hostname", "would wipe STATE, EPHEMERAL"];
    check_order(&output, &order)?;
    ensure!(!one_line(&output).contains("will be"), "{output:?}");

    let orphan = cluster.node("orphan-1")?;
    let output = reclaim(&alice, &orphan, "refsing", &[], "").await?;
    check_output(
        &output,
        1,
        &["error: unknown cluster \"refsing\"", "refusing"],
    )?;
    let stranger = world.plane.kubectl_as("stranger", &[])?;
    let output = reclaim(&stranger, &orphan, "refusing", &[], "").await?;
    check_output(&output, 1, &["Error from server (Forbidden):", "stranger"])?;
    ensure!(cluster.resets() == 0);
    Ok(())
}

/// Exit code 2 for invalid usage. No request is sent.
#[tokio::test]
async fn invalid_usage_exits_with_code_2() -> Result<()> {
    // The usage is checked before the kubeconfig is read, so this one need not exist.
    let without_kubeconfig = world().await?.plane.kubectl_with("/nonexistent".as_ref());
    for line in [
        "machine reclaim",
        "machine reclaim 127.0.0.1",
        "machine reclaim worker-7 --cluster prod",
        "machine reclaim 10.5.0.7:50000 --cluster prod",
        "machine reclaim 10.5.0.7 --cluster prod --yes",
        "machine reclaim 10.5.0.7 --cluster prod --timeout soon",
        "machine reclaim 10.5.0.7 --request x",
        "machine reclaim --request ../../../../api/v1/secrets",
        "machine wipe 10.5.0.7",
        "completion tcsh-ish",
    ] {
        let args: Vec<&str> = line.split(' ').collect();
        let output = run(&without_kubeconfig, &args, "").await?;
        check_output(&output, 2, &["error:"])?;
        ensure!(
            output.err.contains("Usage:") || output.err.contains("--help"),
            "{line}: {output:?}"
        );
    }
    Ok(())
}

/// [scriptable-exit-codes]: exit code 3 if an answer is missing. The message says how to continue, and `--request` continues from any
/// terminal.
#[tokio::test]
async fn a_missing_answer_exits_with_code_3_and_the_request_can_be_continued() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("later")).await?;
    let orphan = cluster.node("orphan-1")?;
    let output = reclaim(&alice, &orphan, "later", &["-o", "name"], "").await?;
    let object = output.out.trim().to_owned();
    let name = object
        .strip_prefix("machinereclaim.ichor.maesh.dev/")
        .context("a name")?;
    check_output(
        &output,
        3,
        &[
            "nothing was wiped",
            &format!("ichor machine reclaim --request {name}"),
            &format!("kubectl patch machinereclaim {name} -n ichor-system --type merge"),
            &format!("kubectl delete machinereclaim {name} -n ichor-system"),
        ],
    )?;
    ensure!(cluster.resets() == 0);
    let output = run(
        &alice,
        &["machine", "reclaim", "--request", name],
        orphan.uuid(),
    )
    .await?;
    check_output(
        &output,
        0,
        &["created by alice", "done", "added to discovery of later"],
    )?;
    ensure!(cluster.resets() == 1);
    // For a finished request, the command prints the same report from the status, without questions and without another reset.
    let output = run(
        &alice,
        &["machine", "reclaim", "--request", name, "-o", "yaml"],
        "",
    )
    .await?;
    check_output(&output, 0, &["reset sent (graceful)", "phase: Done"])?;
    ensure!(
        output.err.contains("done") && output.out.contains("kind: MachineReclaim"),
        "{output:?}"
    );
    ensure!(cluster.resets() == 1);
    Ok(())
}

/// Exit code 4 after a timeout. The reclaim continues, and the message says how to follow it.
#[tokio::test]
async fn a_timeout_exits_with_code_4_and_the_reclaim_continues() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("slow")).await?;
    let orphan = cluster.node("orphan-1")?;
    orphan.power_off();
    let output = reclaim(&alice, &orphan, "slow", &["--timeout", "1s"], "").await?;
    let words = [
        "Timed out",
        "nothing is wiped before somebody types the UUID",
        "ichor machine reclaim --request reclaim-",
    ];
    check_output(&output, 4, &words)?;
    // The controller may need longer than the timeout to report why it waits.
    let text = one_line(&output);
    let name = text
        .split(' ')
        .skip_while(|word| *word != "--request")
        .nth(1)
        .context("the name of the request")?;
    Request::named(&alice, name)
        .until("the condition that the machine is unreachable", |status| {
            let mut conditions = status.conditions.iter();
            conditions.any(|one| one.message.contains("port 50000"))
        })
        .await?;
    let again = ["machine", "reclaim", "--request", name, "--timeout", "1s"];
    let output = run(&alice, &again, "").await?;
    check_output(&output, 4, &["Timed out", "port 50000"])
}

/// `--timeout` also limits the wait for an answer from standard input, unless it is a terminal.
#[tokio::test]
async fn the_timeout_applies_to_standard_input_without_data() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("silent")).await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), "silent").await?;
    request.inspected().await?;
    let args = ["--request", &request.name, "--timeout", "3s", "-o", "name"];
    let command = Running::start(&alice, &args, Stdio::piped())?;
    let words = [
        "Standard input is not a terminal",
        "Timed out; nothing was wiped",
    ];
    command.expect_exit(3, &words).await.map(drop)
}

/// After a wrong UUID, the command asks again, up to three times, and does not change the request.
#[tokio::test]
async fn the_command_asks_again_after_a_wrong_uuid() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world
        .cluster(&ClusterSetup {
            orphans: 2,
            ..ClusterSetup::new("again")
        })
        .await?;
    let (first, second) = (cluster.node("orphan-1")?, cluster.node("orphan-2")?);
    let output = reclaim(
        &alice,
        &first,
        "again",
        &[],
        "yes\n\n4c4c4544-0042-3510-8052-b4c04f463133\n",
    )
    .await?;
    check_output(
        &output,
        3,
        &["that is not the machine's UUID", "Mistyped three times"],
    )?;
    ensure!(cluster.resets() == 0);
    let typed = format!("yes\n{}\n", second.uuid().to_uppercase());
    let output = reclaim(&alice, &second, "again", &["-o", "json"], &typed).await?;
    check_output(&output, 0, &["that is not the machine's UUID"])?;
    let object: Value =
        serde_json::from_str(&output.out).context("only the object on standard output")?;
    ensure!(
        object["status"]["phase"] == "Done"
            && object["spec"]["confirmUUID"] == second.uuid().to_lowercase(),
        "{object}"
    );
    ensure!(
        object["spec"]["clusterCredentials"] == true
            && object["spec"]["clusterRef"]["name"] == "again",
        "{object}"
    );
    ensure_eq!(
        (
            object["metadata"].get("managedFields").is_none(),
            cluster.resets()
        ),
        (true, 1)
    );
    Ok(())
}
