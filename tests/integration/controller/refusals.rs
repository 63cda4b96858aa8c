//! Tests reclaims that the controller refuses or delays, and that delayed ones continue without help (record 0060). Refusals by admission
//! are in `tests/integration/admission`, and those of record 0136 (an approved machine, quorum, the last control plane) in `record_0136.rs`.

use crate::common::{alice, ichor, world};
use anyhow::{Result, ensure};
use ichor_crds::{MachineReclaimStatus, ReclaimPhase, conditions};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::request::has_condition;
use ichor_ground::world::operator;
use ichor_ground::{
    ClusterSetup, Controller, GroundCluster, Request, World, ensure_eq, eventually,
};
use ichor_simulator::pki::Algorithm;
use ichor_simulator::{Action, Defect, Fault, Timings};
use serde_json::json;

/// Returns the message of the condition `Waiting` if it has this reason.
fn waiting<'a>(status: &'a MachineReclaimStatus, reason: &str) -> Option<&'a str> {
    let mut conditions = status.conditions.iter();
    conditions
        .find(|c| c.type_ == conditions::WAITING && c.status == "True" && c.reason == reason)
        .map(|c| c.message.as_str())
}

/// Waits for the condition `Waiting` with this reason and all of `words` in its message.
async fn wait_for_condition(
    request: &Request,
    reason: &str,
    words: &[&str],
) -> Result<MachineReclaimStatus> {
    let what = format!("the condition Waiting with reason {reason} and {words:?}");
    let matches = |status: &MachineReclaimStatus| {
        waiting(status, reason).is_some_and(|text| words.iter().all(|word| text.contains(word)))
    };
    request.until(&what, matches).await
}

/// [name-bundle-defects]: the condition names each defect of a bundle, and no machine is dialled. When the bundle is fixed, the request
/// continues.
#[tokio::test]
async fn bundle_defects_are_reported_until_they_are_fixed() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world
        .cluster(&ClusterSetup {
            control_planes: 0,
            ..ClusterSetup::new("defects")
        })
        .await?;
    let orphan = cluster.node("orphan-1")?;
    let part = "Talos API CA (certs.os)";
    let defects: [(Defect, &[&str]); 7] = [
        (Defect::NoCa, &[part, "has no"]),
        (
            Defect::CertificateAsKey,
            &[part, "is a certificate, not a private key"],
        ),
        (
            Defect::ExpiredCa,
            &[part, "expired at", "talosctl rotate-ca"],
        ),
        (
            Defect::FutureCa,
            &[part, "valid only from", "check the clock"],
        ),
        (
            Defect::KeyMismatch,
            &[part, "does not match the certificate"],
        ),
        (Defect::NotBase64, &[part, "is not base64"]),
        (Defect::NotPem, &[part, "is not PEM"]),
    ];
    cluster
        .replace_bundle(&cluster.bundle.with_defect(Defect::NoCa)?)
        .await?;
    let request = Request::create(&alice, orphan.address(), "defects").await?;
    for (defect, words) in defects {
        cluster
            .replace_bundle(&cluster.bundle.with_defect(defect)?)
            .await?;
        let status = wait_for_condition(
            &request,
            conditions::reclaim::SECRETS_BUNDLE_UNAVAILABLE,
            words,
        )
        .await?;
        ensure!(
            format!("{status:?}").contains("defects-bundle"),
            "{status:?}"
        );
        ensure!(
            status.inspection.is_none() && !status.phase.is_final(),
            "{status:?}"
        );
    }
    cluster.kubectl().delete_bundle("defects").await?;
    wait_for_condition(
        &request,
        conditions::reclaim::SECRETS_BUNDLE_UNAVAILABLE,
        &["defects-bundle", "does not exist"],
    )
    .await?;
    ensure!(orphan.calls().is_empty(), "{:?}", orphan.calls());

    cluster.replace_bundle(&cluster.bundle.yaml()?).await?;
    request.inspected().await?;
    Ok(())
}

/// [name-bundle-defects] (talos#10668): a reclaim works with ECDSA and RSA CAs.
#[tokio::test]
async fn machines_of_clusters_with_ecdsa_and_rsa_cas_are_reclaimed() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    for (name, os_ca) in [("ecdsa", Algorithm::Ecdsa), ("rsa", Algorithm::Rsa)] {
        let setup = ClusterSetup {
            os_ca,
            ..ClusterSetup::new(name)
        };
        let cluster = world.cluster(&setup).await?;
        let orphan = cluster.node("orphan-1")?;
        let request = Request::create(&alice, orphan.address(), name).await?;
        request.confirm_and_finish(orphan.uuid()).await?;
        ensure_eq!(
            (name, orphan.in_maintenance(), cluster.resets()),
            (name, true, 1)
        );
    }
    Ok(())
}

/// A machine of another managed cluster is refused (record 0136, "Credentials"). With the credentials of the request's cluster, it cannot
/// be dialled. With a talosconfig of its own cluster, it is refused as well.
#[tokio::test]
async fn a_machine_of_another_managed_cluster_is_refused_with_any_credential() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let mine = world.cluster(&ClusterSetup::new("this")).await?;
    let other = world.cluster(&ClusterSetup::new("that")).await?;
    let stranger = other.node("orphan-1")?;
    let request = Request::create(&alice, stranger.address(), "this").await?;
    let refused = request.reaches(ReclaimPhase::Refused).await?;
    ensure!(
        refused.inspection.is_none(),
        "the machine was read: {refused:?}"
    );
    let text = refused.result.unwrap_or_default();
    ensure!(text.contains("has a certificate of another CA"), "{text}");
    ensure!(stranger.calls().is_empty(), "{:?}", stranger.calls());

    let admin = mine.kubectl();
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "type": ichor_crds::TALOSCONFIG_SECRET_TYPE,
        "metadata": {"name": "opens-that", "namespace": NAMESPACE},
        "stringData": {"talosconfig": other.fleet.admin_talosconfig("that")?},
    });
    admin.apply(&secret.to_string()).await?;
    let spec = json!({"address": stranger.address().to_string(), "clusterRef": {"name": "this"}, "credentialSecretRef": {"name": "opens-that"}});
    let request = Request::create_with_spec(admin, &spec).await?;
    let refused = request.reaches(ReclaimPhase::Refused).await?;
    let text = refused.result.clone().unwrap_or_default();
    ensure!(
        text.contains("is a machine of cluster that, not of this")
            && text.contains("ichor machine reclaim")
            && text.contains("--cluster that"),
        "{text}"
    );
    ensure_eq!((other.resets(), mine.resets()), (0, 0));
    Ok(())
}

/// [poll-what-time-fixes]: a machine that is not reachable before its reset was recorded is dialled again.
#[tokio::test]
async fn an_unreachable_machine_is_dialled_again() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("dark")).await?;
    let orphan = cluster.node("orphan-1")?;
    orphan.power_off();
    let request = Request::create(&alice, orphan.address(), "dark").await?;
    wait_for_condition(
        &request,
        conditions::reclaim::UNREACHABLE,
        &[&orphan.address().to_string(), "port 50000"],
    )
    .await?;
    orphan.power_on();
    request.inspected().await?;
    // The same applies between the inspection and the reset.
    orphan.power_off();
    request.confirm(orphan.uuid()).await?;
    wait_for_condition(&request, conditions::reclaim::UNREACHABLE, &["port 50000"]).await?;
    ensure!(cluster.resets() == 0);
    orphan.power_on();
    request.reaches(ReclaimPhase::Done).await?;
    ensure!(cluster.resets() == 1);
    Ok(())
}

/// [ca-decides]: a machine waits if the bundle of its cluster cannot be read. If it were treated as a machine of an unknown cluster, it
/// would be wiped without the lock, and its Node would not be deleted.
#[tokio::test]
async fn a_machine_waits_while_the_bundle_of_its_cluster_is_unreadable() -> Result<()> {
    let world = world().await?;
    let cluster = world.cluster(&ClusterSetup::new("unread")).await?;
    let (admin, orphan) = (cluster.kubectl(), cluster.node("orphan-1")?);
    let ready = [
        "wait",
        "taloscluster/unread",
        "-n",
        NAMESPACE,
        "--for=condition=Ready",
        "--timeout=60s",
    ];
    admin.run(&ready).await?;
    cluster.replace_bundle("garbage").await?;
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "type": ichor_crds::TALOSCONFIG_SECRET_TYPE,
        "metadata": {"name": "opens-unread", "namespace": NAMESPACE},
        "stringData": {"talosconfig": cluster.fleet.admin_talosconfig("unread")?},
    });
    admin.apply(&secret.to_string()).await?;
    let address = orphan.address().to_string();
    let pasted = json!({"address": address, "credentialSecretRef": {"name": "opens-unread"}});
    let request = Request::create_with_spec(admin, &pasted).await?;
    let unread = conditions::reclaim::SECRETS_BUNDLE_UNAVAILABLE;
    let status = wait_for_condition(&request, unread, &["may belong to cluster unread"]).await?;
    ensure!(
        status.inspection.is_none() && cluster.resets() == 0,
        "{status:?}"
    );
    cluster.replace_bundle(&cluster.bundle.yaml()?).await?;
    let seen = request.inspected().await?;
    ensure!(
        seen.managed_cluster.as_deref() == Some("unread"),
        "{seen:?}"
    );
    Ok(())
}

/// [deadline-for-every-call]: every call has a deadline, and the TLS handshake as well.
#[tokio::test]
async fn a_call_to_a_hanging_machine_times_out_and_is_retried() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world
        .cluster(&ClusterSetup {
            orphans: 2,
            ..ClusterSetup::new("hanging")
        })
        .await?;
    let (silent, stuck) = (cluster.node("orphan-1")?, cluster.node("orphan-2")?);
    silent.fault(Fault::always(Action::BlackHole));
    stuck.fault(Fault::always(Action::Hang));
    let first = Request::create(&alice, silent.address(), "hanging").await?;
    let second = Request::create(&alice, stuck.address(), "hanging").await?;
    wait_for_condition(
        &first,
        conditions::reclaim::NOT_READY,
        &["accepted the connection but sent nothing"],
    )
    .await?;
    let gave_up = |status: &MachineReclaimStatus| {
        [
            conditions::reclaim::NOT_READY,
            conditions::reclaim::UNREACHABLE,
        ]
        .iter()
        .any(|reason| waiting(status, reason).is_some())
    };
    second
        .until("the hanging call to time out", gave_up)
        .await?;
    silent.clear_faults();
    stuck.clear_faults();
    first.inspected().await?;
    second.inspected().await?;
    Ok(())
}

/// [tolerate-clock-skew] (topf#27, talos#2889): certificates are backdated, so that a clock may be some minutes behind. If a clock is hours
/// off, the error names the clocks.
#[tokio::test]
async fn clock_skew_is_reported() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world.cluster(&ClusterSetup::new("clocks")).await?;
    let orphan = cluster.node("orphan-1")?;
    orphan.set_clock_offset(-3600).await?;
    let request = Request::create(&alice, orphan.address(), "clocks").await?;
    let words = ["it is valid by the clock here", "compare the clocks", "NTP"];
    wait_for_condition(&request, conditions::reclaim::TALOS_CONNECT_FAILED, &words).await?;
    orphan.set_clock_offset(3 * 86_400).await?;
    let words = [
        "has a certificate that is not valid before",
        "compare the clocks",
    ];
    wait_for_condition(&request, conditions::reclaim::TALOS_CONNECT_FAILED, &words).await?;
    // Certificates are backdated by ten minutes, so eight minutes are accepted.
    orphan.set_clock_offset(-480).await?;
    request.inspected().await?;
    Ok(())
}

/// [reset-when-booting-or-running] [name-what-is-wiped]
#[tokio::test]
async fn a_machine_that_is_stuck_in_its_boot_is_wiped_with_its_separate_partitions() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let timings = Timings {
        ready: 3_600_000,
        ..Timings::default()
    };
    let cluster = world
        .cluster(&ClusterSetup {
            timings,
            adjust: |node| node.separate_partitions = vec!["LOG".to_owned()],
            ..ClusterSetup::new("booting")
        })
        .await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), "booting").await?;
    request.inspected().await?;
    orphan.power_off();
    request.confirm(orphan.uuid()).await?;
    wait_for_condition(&request, conditions::reclaim::UNREACHABLE, &[]).await?;
    orphan.power_on();
    request.reaches(ReclaimPhase::Done).await?;
    ensure!(cluster.resets() == 1);
    let wiped = orphan.wiped();
    ensure!(wiped == ["STATE", "EPHEMERAL", "LOG"], "{wiped:?}");
    Ok(())
}

/// [same-connection] (omni#888): if another machine answers at the address after the consent, no reset is sent.
#[tokio::test]
async fn a_machine_that_replaced_the_confirmed_one_is_refused() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let cluster = world
        .cluster(&ClusterSetup {
            orphans: 2,
            ..ClusterSetup::new("exchanged")
        })
        .await?;
    let (orphan, other) = (cluster.node("orphan-1")?, cluster.node("orphan-2")?);
    let request = Request::create(&alice, orphan.address(), "exchanged").await?;
    request.inspected().await?;
    let (first, second) = (orphan.address(), other.address());
    orphan.power_off();
    other.move_to(first).await?;
    orphan.move_to(second).await?;
    orphan.power_on();
    request.confirm(orphan.uuid()).await?;
    let refused = request.reaches(ReclaimPhase::Refused).await?;
    ensure!(
        has_condition(
            &refused,
            conditions::FAILED,
            conditions::reclaim::CHANGED_AFTER_CONSENT
        ),
        "{refused:?}"
    );
    ensure!(refused.result.is_some_and(
        |text| text.contains("is another machine") && text.contains("nothing was sent")
    ));
    ensure!(cluster.resets() == 0);
    Ok(())
}

/// [no-local-addresses]: the webhook and the controller refuse loopback addresses without `--allow-local-addresses`.
#[tokio::test]
async fn local_addresses_are_dialled_only_if_allowed() -> Result<()> {
    let (plane, mut options) = World::exclusive(ichor()).await?;
    let mut allowing = Controller::start(&plane, &options).await?;
    // The cluster is created while local addresses are allowed, because its endpoint is one.
    let setup = ClusterSetup {
        control_planes: 0,
        ..ClusterSetup::new("local")
    };
    let cluster = GroundCluster::start(&plane, &plane, &setup).await?;
    allowing.terminate().await?;
    options
        .flags
        .retain(|flag| flag != "--allow-local-addresses");
    let _controller = Controller::start(&plane, &options).await?;
    let orphan = cluster.node("orphan-1")?;
    let alice = operator(&plane, "alice").await?;
    let refused = Request::create(&alice, orphan.address(), "local").await;
    let text = refused.err().map_or_default(|error| error.to_string());
    ensure!(
        text.contains("spec.address: Invalid value") && text.contains("--allow-local-addresses"),
        "{text}"
    );

    for kind in [
        "validatingwebhookconfiguration",
        "mutatingwebhookconfiguration",
    ] {
        plane.kubectl().run(&["delete", kind, "ichor"]).await?;
    }
    let request = eventually("the API server to stop calling the webhook", async || {
        Ok(Request::create(&alice, orphan.address(), "local")
            .await
            .ok())
    })
    .await?;
    let refused = request.reaches(ReclaimPhase::Refused).await?;
    ensure!(
        has_condition(
            &refused,
            conditions::FAILED,
            conditions::reclaim::LOCAL_ADDRESS
        ),
        "{refused:?}"
    );
    ensure!(orphan.calls().is_empty());
    Ok(())
}
