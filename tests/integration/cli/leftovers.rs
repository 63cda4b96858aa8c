//! Secrets of `--talosconfig` contain an administrator's key of another cluster. The command deletes or reports each of them, even if
//! responses of the API server are lost.

use crate::cli::running::{Running, find_word, is_post, lab, lab_of, secret, user_behind_proxy};
use crate::cli::terminal::{check_output, one_line, run};
use crate::common::world;
use anyhow::{Result, ensure};
use ichor_ground::ClusterSetup;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::proxy::{Gate, Seen, Verdict, When};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Returns a gate for a load balancer that forwards the first creation of this resource and loses the response. Then it sends `verdict`,
/// which is an error or a second attempt.
async fn lose_response(user: &str, resource: &'static str, verdict: Verdict) -> Result<Gate> {
    let admin = world().await?.plane.kubectl();
    let person = format!("--as=system:serviceaccount:{NAMESPACE}:{user}");
    let lost = Arc::new(AtomicBool::new(false));
    Ok(Arc::new(move |seen| {
        let (admin, person, lost) = (admin.clone(), person.clone(), lost.clone());
        Box::pin(async move {
            let first =
                is_post(&seen, When::Before, resource) && !lost.swap(true, Ordering::Relaxed);
            if !first {
                return Verdict::Pass;
            }
            let object = String::from_utf8_lossy(&seen.body);
            let stored = admin.pipe(&["create", "-f", "-", &person], &object).await;
            let stored = stored.is_ok_and(|output| output.ok);
            assert!(stored, "the API server rejected the first creation");
            verdict
        })
    }))
}

fn answer_with(verdict: fn(&Seen) -> Verdict) -> Gate {
    Arc::new(move |seen| Box::pin(async move { verdict(&seen) }))
}

#[tokio::test]
async fn a_secret_whose_creation_was_sent_twice_is_deleted() -> Result<()> {
    let (cluster, _folder, address, file) = lab("lost-secret").await?;
    let args = ["machine", "reclaim", &address, "--talosconfig", &file];
    for verdict in [Verdict::Answer(504), Verdict::Pass] {
        let gate = lose_response("lost-secret", "/secrets", verdict).await?;
        let (person, _proxy) = user_behind_proxy("lost-secret", gate).await?;
        let output = run(&person, &args, "").await?;
        check_output(&output, 1, &["was deleted again"])?;
        let name = find_word(&one_line(&output), "reclaim-talosconfig-")?;
        ensure!(
            secret(&cluster, &name).await?.is_none(),
            "{name}: {output:?}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn a_request_whose_creation_was_sent_twice_is_followed() -> Result<()> {
    let (cluster, _folder, address, file) = lab("lost-request").await?;
    let args = ["machine", "reclaim", &address, "--talosconfig", &file];
    for verdict in [Verdict::Answer(504), Verdict::Pass] {
        let gate = lose_response("lost-request", "/machinereclaims", verdict).await?;
        let (person, _proxy) = user_behind_proxy("lost-request", gate).await?;
        let output = run(&person, &args, "").await?;
        check_output(&output, 3, &["created as", "Type the machine's UUID"])?;
        let stored = find_word(&one_line(&output), "reclaim-talosconfig-")?;
        ensure!(secret(&cluster, &stored).await?.is_some(), "{output:?}");
        let request = find_word(&one_line(&output), "reclaim-")?;
        let delete = ["delete", "machinereclaim", &request, "-n", NAMESPACE];
        cluster.kubectl().run(&delete).await?;
    }

    // Nothing was stored, but the API server might still store the request.
    let gate = answer_with(|seen| {
        if is_post(seen, When::Before, "/machinereclaims") {
            Verdict::Answer(504)
        } else {
            Verdict::Pass
        }
    });
    let (person, _proxy) = user_behind_proxy("lost-request", gate).await?;
    let output = run(&person, &args, "").await?;
    let words = [
        "it is not known whether machinereclaim/reclaim-",
        "kubectl delete machinereclaim reclaim-",
        "was deleted again",
    ];
    check_output(&output, 1, &words)
}

#[tokio::test]
async fn a_consent_that_may_be_stored_is_not_called_harmless() -> Result<()> {
    let (cluster, _folder, address, file) = lab("lost-consent").await?;
    let gate = answer_with(|seen| {
        if seen.method == "PATCH" && seen.path.contains("/machinereclaims/") {
            Verdict::Answer(500)
        } else {
            Verdict::Pass
        }
    });
    let (person, _proxy) = user_behind_proxy("lost-consent", gate).await?;
    let args = ["machine", "reclaim", &address, "--talosconfig", &file];
    let output = run(&person, &args, cluster.node("orphan-1")?.uuid()).await?;
    let words = [
        "it is not known whether the API server received the consent",
        "ichor machine reclaim --request reclaim-",
    ];
    check_output(&output, 1, &words)?;
    let text = one_line(&output);
    ensure!(!text.contains("nothing was wiped"), "{text}");
    Ok(())
}

/// The Secret could not get an owner reference, so it is not deleted with the request.
#[tokio::test]
async fn a_secret_without_owner_is_reported_or_deleted() -> Result<()> {
    let setup = ClusterSetup {
        orphans: 2,
        ..ClusterSetup::new("untied")
    };
    let (cluster, _folder, address, file) = lab_of(&setup).await?;
    let gate = answer_with(|seen| {
        if seen.method == "PATCH" && seen.path.contains("/secrets/") {
            Verdict::Answer(500)
        } else {
            Verdict::Pass
        }
    });
    let (person, _proxy) = user_behind_proxy("untied", gate).await?;
    let args = ["machine", "reclaim", &address, "--talosconfig", &file];
    let output = run(&person, &args, "").await?;
    check_output(&output, 3, &["is not deleted together with the request"])?;
    let stored = find_word(&one_line(&output), "reclaim-talosconfig-")?;
    let request = find_word(&one_line(&output), "reclaim-")?;
    let again = ["machine", "reclaim", "--request", &request];
    let output = run(&person, &again, cluster.node("orphan-1")?.uuid()).await?;
    let removal = format!("kubectl delete secret {stored} -n {NAMESPACE}");
    check_output(&output, 0, &["done", "has no owner", &removal])?;
    ensure!(secret(&cluster, &stored).await?.is_some(), "{output:?}");

    // The request is deleted while the command that stored the Secret waits for an answer.
    let address = cluster.node("orphan-2")?.address().to_string();
    let command = Running::start(&person, &[&address, "--talosconfig", &file], Stdio::piped())?;
    command.wait_for_output("Type the machine's UUID").await?;
    let output = command.output();
    let stored = find_word(&output, "reclaim-talosconfig-")?;
    ensure!(secret(&cluster, &stored).await?.is_some(), "{output}");
    let delete = [
        "delete",
        "machinereclaim",
        &find_word(&output, "reclaim-")?,
        "-n",
        NAMESPACE,
    ];
    cluster.kubectl().run(&delete).await?;
    command
        .wait_for_output("was deleted before anything was sent")
        .await?;
    command.expect_exit(1, &[]).await?;
    ensure!(
        secret(&cluster, &stored).await?.is_none(),
        "{stored} was not deleted"
    );
    Ok(())
}
