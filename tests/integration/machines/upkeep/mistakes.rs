//! Tests that ordinary mistakes change no machine [accept-risky-changes] [keys-never-change] [try-network-changes].

use super::{has, sysctl};
use crate::common;
use crate::machines::{NewCluster, Site, ground, machine, own_ground};
use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ichor_crds::conditions::machine::{
    AWAITING_ACCEPTANCE, BUNDLE_DIFFERS, CONVERGED, NETWORK_TRY_FAILED,
};
use ichor_ground::controller::{NAMESPACE, SHORT_DEADLINE};
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::{Mode, NodeHandle, Subnet};
use serde_json::{Value, json};
use tokio::process::Command;

impl NewCluster {
    /// Starts a cluster whose machines run what the objects say, and forgets their calls.
    async fn converged(site: impl Into<Site>, hosts: &[&str]) -> Result<Self> {
        let cluster = Self::joined_with(site, hosts).await?;
        cluster.settled().await?;
        Ok(cluster)
    }

    /// Waits until all machines run what the objects say, and forgets their calls.
    pub(super) async fn settled(&self) -> Result<()> {
        self.all_report(CONVERGED).await?;
        self.fleet.nodes().iter().for_each(NodeHandle::forget_calls);
        Ok(())
    }

    pub(super) async fn all_report(&self, reason: &str) -> Result<()> {
        for node in self.fleet.nodes() {
            self.has_reason(node, reason).await?;
        }
        Ok(())
    }

    /// Fails if a machine got a configuration, even as a dry run.
    fn is_untouched(&self) -> Result<()> {
        let calls = self.calls("ApplyConfiguration");
        ensure!(calls.iter().all(|calls| *calls == 0), "{calls:?}");
        Ok(())
    }

    /// Runs `ichor cluster accept`.
    pub(super) async fn accept(&self, flags: &[&str], typed: &str) -> Result<CommandOutput> {
        let args = [&["cluster", "accept", self.name, "-n", NAMESPACE], flags].concat();
        let kubectl = ground().await?.plane.kubectl();
        let program = Command::new(common::ichor());
        kubectl.exec(program, &args, typed).await
    }

    /// Approves another machine in maintenance mode.
    pub(super) async fn approve_another(&mut self, host: &str) -> Result<NodeHandle> {
        let address = Subnet::claim()?.address(1).to_string();
        let node = self.blank(host, &address)?;
        let node = self.fleet.add(node).await?;
        let approved = machine(self.name, &node).to_string();
        ground().await?.plane.kubectl().apply(&approved).await?;
        Ok(node)
    }
}

/// Returns the modes of the configurations that a machine got, without dry runs.
pub(super) fn sent(node: &NodeHandle) -> Vec<Mode> {
    let real = node.applies().into_iter().filter(|(_, dry_run)| !dry_run);
    let mut modes: Vec<Mode> = real.map(|(mode, _)| mode).collect();
    // A confirmation is repeated if its status could not be written.
    modes.dedup_by(|one, other| [*one, *other] == [Mode::NoReboot; 2]);
    modes
}

#[tokio::test]
async fn a_pruned_vip_and_a_mistyped_endpoint_wait_for_an_acceptance() -> Result<()> {
    let mut cluster = NewCluster::converged("typo", &["typo-cp", "typo-worker"]).await?;
    let vip = Subnet::claim()?.address(100);
    let patch = format!("apiVersion: v1alpha1\nkind: Layer2VIPConfig\nname: {vip}\nlink: eth0\n");
    let object = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": "typo", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "typo"}, "target": {"role": "controlplane"}, "patch": patch},
    });
    let kubectl = ground().await?.plane.kubectl();
    kubectl.apply(&object.to_string()).await?;
    let control_plane = cluster.fleet.node("typo-cp")?;
    cluster.is_saved(&control_plane, "Layer2VIPConfig").await?;
    cluster.settled().await?;

    cluster.delete_patch().await?;
    let removal = format!("removeAddress = {vip}");
    cluster.wait_for_message(&control_plane, &removal).await?;
    let typo = cluster.endpoint.replace(".200:", ".201:");
    cluster.set(&json!({"endpoint": typo})).await?;
    for node in cluster.fleet.nodes() {
        cluster.wait_for_message(node, &typo).await?;
    }
    let new = cluster.approve_another("typo-new").await?;
    cluster.has_reason(&new, AWAITING_ACCEPTANCE).await?;

    let printed = cluster.accept(&["--print"], "").await?;
    let manifest: Value = serde_saphyr::from_str(&printed.out)?;
    let entries =
        json!([{"setting": "endpoint", "value": typo}, {"setting": "removeAddress", "value": vip}]);
    ensure_eq!(manifest, json!({"spec": {"accept": entries}}));
    let unanswered = cluster.accept(&[], "").await?;
    let diff = format!("endpoint: {} -> {typo}", cluster.endpoint);
    let is_shown =
        unanswered.out.contains(&diff) && unanswered.out.contains("typo-cp, typo-new, typo-worker");
    ensure!(is_shown && unanswered.code == Some(3), "{unanswered:?}");
    for text in ["api-audiences:", "No API server of the cluster responds"] {
        ensure!(unanswered.out.contains(text), "{unanswered:?}");
    }
    cluster.is_untouched()?;

    let accepted = cluster.accept(&[], "typo\n").await?;
    ensure!(accepted.ok, "{accepted:?}");
    cluster.all_report(CONVERGED).await?;
    cluster.all_have(&typo).await?;
    ensure!(!has(&control_plane, "Layer2VIPConfig")?, "the VIP stayed");

    // The acceptance covers nothing else.
    cluster.settled().await?;
    let other = typo.replace(":6443", ":6444");
    cluster.set(&json!({"endpoint": other})).await?;
    cluster.all_report(AWAITING_ACCEPTANCE).await?;
    cluster.is_untouched()
}

#[tokio::test]
async fn the_key_of_a_rotated_ca_stays_protected_while_the_cluster_is_not_ready() -> Result<()> {
    let cluster = NewCluster::start("sealed", &[]).await?;
    cluster.approve().await?;
    let kubectl = ground().await?.plane.kubectl();
    kubectl
        .run(&["create", "secret", "generic", "sealed-ca", "-n", NAMESPACE])
        .await?;
    let rotated = json!({"secret": "sealed-ca", "certificate": "new", "previous": "old"});
    crate::machines::set_status(
        "taloscluster",
        "sealed",
        &json!({"rotatedCAs": {"talos": rotated}}),
    )
    .await?;
    let delete = async |name: &str| {
        kubectl
            .try_run(&[
                "delete",
                "secret",
                name,
                "-n",
                NAMESPACE,
                "--dry-run=server",
            ])
            .await
    };
    let unready = [
        "wait",
        "taloscluster/sealed",
        "--for=condition=Ready=False",
        "--timeout=60s",
        "-n",
        NAMESPACE,
    ];
    kubectl.run(&unready).await?;
    eventually("the policy to protect only the rotated CA", async || {
        let is_protected = delete("sealed-ca")
            .await?
            .err
            .contains("has the keys of cluster sealed");
        Ok((is_protected && delete("sealed").await?.ok).then_some(()))
    })
    .await
}

#[tokio::test]
async fn other_keys_in_the_bundle_reach_no_machine() -> Result<()> {
    let mut cluster = NewCluster::converged("rekeyed", &["rekeyed-cp"]).await?;
    let (kubectl, node) = (
        ground().await?.plane.kubectl(),
        cluster.fleet.node("rekeyed-cp")?,
    );
    let delete = ["delete", "secret", "rekeyed", "-n", NAMESPACE];
    let refused = kubectl.try_run(&delete).await?;
    let is_named = refused.err.contains("has the keys of cluster rekeyed");
    ensure!(is_named, "{refused:?}");

    let bundle = cluster.fleet.bundle("rekeyed")?;
    let store = async |text: String| {
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "rekeyed", "namespace": NAMESPACE},
            "stringData": {"bundle": text},
        });
        kubectl.apply(&secret.to_string()).await
    };
    let edited = |field: &str, value: &str| {
        let mut edited: Value = serde_saphyr::from_str(&bundle)?;
        edited["secrets"][field] = json!(value);
        anyhow::Ok(edited.to_string())
    };
    let key = BASE64_STANDARD.encode([7; 32]);
    for (field, value) in [
        ("bootstraptoken", "abcdef.0123456789abcdef"),
        ("secretboxencryptionsecret", &key),
    ] {
        store(edited(field, value)?).await?;
        cluster.wait_for_message(&node, field).await?;
        cluster.has_reason(&node, BUNDLE_DIFFERS).await?;
    }
    let new = cluster.approve_another("rekeyed-cp-2").await?;
    cluster.has_reason(&new, BUNDLE_DIFFERS).await?;
    eventually("the cluster to say that its bundle differs", async || {
        let status = cluster.clusters.get("rekeyed").await?.status;
        let conditions = status.unwrap_or_default().conditions;
        Ok(conditions
            .into_iter()
            .find(|it| it.reason == BUNDLE_DIFFERS))
    })
    .await?;
    cluster.is_untouched()?;

    // A wrong bundle can be replaced, also if it is immutable.
    eventually("the deletion", async || {
        kubectl.run(&delete).await.map(Some)
    })
    .await?;
    store(bundle.clone()).await?;
    cluster.all_report(CONVERGED).await?;
    ensure_eq!(node.applies(), []);
    ensure!(!has(&new, &key)?, "the new machine has the other key");
    Ok(())
}

#[tokio::test]
async fn a_restore_in_any_order_sends_no_configuration() -> Result<()> {
    let cluster = NewCluster::with_kubernetes("order", &["order-cp", "order-worker"]).await?;
    cluster.patch(&sysctl("vm.order")).await?;
    cluster.all_have("vm.order").await?;
    cluster.settled().await?;
    let kubectl = ground().await?.plane.kubectl();
    let machines = cluster.fleet.nodes().iter();
    let machines = machines.map(|node| format!("talosmachine/{}", node.uuid().to_lowercase()));
    let groups = [
        machines.collect::<Vec<_>>().join(" "),
        "taloscluster/order".to_owned(),
        "talosconfigpatch/order".to_owned(),
    ];
    let run = async |line: String| {
        let words: Vec<_> = line.split(' ').chain(["-n", NAMESPACE]).collect();
        kubectl.run(&words).await
    };
    let mut exports = Vec::new();
    for group in &groups {
        exports.push(run(format!("get {group} -o yaml")).await?);
    }
    let lose = async || {
        let owned = groups[..2].join(" ");
        run(format!("annotate {owned} ichor.maesh.dev/abandon=true")).await?;
        run(format!("delete {}", groups.join(" "))).await
    };
    let restore = async |group: usize| {
        let created = kubectl
            .pipe(&["create", "-f", "-"], &exports[group])
            .await?;
        ensure!(created.ok, "{created:?}");
        Ok(())
    };
    for order in [
        [0, 1, 2],
        [0, 2, 1],
        [1, 0, 2],
        [1, 2, 0],
        [2, 0, 1],
        [2, 1, 0],
    ] {
        lose().await?;
        for (step, group) in order.into_iter().enumerate() {
            if (step, group) == (2, 2) {
                // However late the patch is.
                cluster.all_report(AWAITING_ACCEPTANCE).await?;
            }
            restore(group).await?;
        }
        cluster.all_report(CONVERGED).await?;
        // A reading that began before the deletion may still end with a dry run.
        let sent: Vec<_> = cluster.fleet.nodes().iter().flat_map(sent).collect();
        ensure!(sent.is_empty(), "{order:?}: {sent:?}");
    }

    // The patch is gone on purpose.
    lose().await?;
    restore(0).await?;
    restore(1).await?;
    cluster.all_report(AWAITING_ACCEPTANCE).await?;
    let accepted = cluster.accept(&["--yes"], "").await?;
    let is_shown = accepted.out.contains("vm.order") && accepted.out.contains("1 -> (none)");
    ensure!(accepted.ok && is_shown, "{accepted:?}");
    cluster.all_agree("vm.order", false).await
}

/// Returns a firewall that lets only `subnet` reach the Talos API.
pub(super) fn firewall(subnet: &str) -> String {
    format!(
        "apiVersion: v1alpha1\nkind: NetworkDefaultActionConfig\ningress: block\n---\napiVersion: v1alpha1\nkind: NetworkRuleConfig\n\
         name: api\nportSelector: {{ports: [50000, 50001], protocol: tcp}}\ningress: [{{subnet: {subnet}}}]\n"
    )
}

impl NewCluster {
    /// Waits until a machine would boot with a configuration that contains a text.
    pub(super) async fn is_saved(&self, node: &NodeHandle, text: &str) -> Result<()> {
        eventually("the change to be permanent", async || {
            let saved = node.persistent_config().context("a configuration")?;
            ensure!(saved.contains(text), "{:?}", self.ready(node).await?);
            Ok(Some(()))
        })
        .await
    }
}

#[tokio::test]
async fn a_firewall_that_locks_ichor_out_is_reverted_and_stops_the_rollout() -> Result<()> {
    let _ground = own_ground("--machine-try-timeout", SHORT_DEADLINE).await?;
    let hosts = ["locked-cp", "locked-worker-1", "locked-worker-2"];
    let cluster = NewCluster::converged("locked", &hosts).await?;
    let nodes = cluster.fleet.nodes();
    cluster.patch(&firewall("192.0.2.0/24")).await?;
    cluster.all_report(NETWORK_TRY_FAILED).await?;
    let first = nodes.iter().find(|node| !sent(node).is_empty());
    let first = first.context("no machine has tried the change")?;
    cluster.wait_for_message(first, "could not confirm").await?;
    let read = first.calls_of("Version").len();
    eventually("more readings of the machine", async || {
        Ok((first.calls_of("Version").len() > read + 2).then_some(()))
    })
    .await?;
    // Any other call after the try would have cancelled the rollback.
    ensure_eq!(first.applies().pop(), Some((Mode::Try, false)));
    ensure_eq!(nodes.iter().flat_map(sent).collect::<Vec<_>>(), [Mode::Try]);
    cluster.all_agree("NetworkRuleConfig", false).await?;

    nodes.iter().for_each(NodeHandle::forget_calls);
    cluster.patch(&firewall("127.0.0.0/8")).await?;
    // The firewall also closes the port of the API server [ask-the-api-server].
    let control_plane = cluster.fleet.node("locked-cp")?;
    let offer = "the request timed out. Correct the last change. If the port is closed on purpose";
    cluster.wait_for_message(&control_plane, offer).await?;
    let accept = json!({"accept": [{"setting": "closedPort", "value": "6443"}]});
    cluster.set(&accept).await?;
    for node in nodes {
        cluster.is_saved(node, "127.0.0.0/8").await?;
        cluster.has_reason(node, CONVERGED).await?;
        ensure_eq!(sent(node), [Mode::Try, Mode::NoReboot]);
    }
    Ok(())
}

#[tokio::test]
async fn a_new_address_is_confirmed_at_that_address() -> Result<()> {
    let cluster = NewCluster::converged("readdressed", &["readdressed-cp"]).await?;
    let node = cluster.fleet.node("readdressed-cp")?;
    let (old, new) = (node.address(), cluster.endpoint.replace(".200:6443", ".9"));
    let new = new.trim_start_matches("https://");
    let link = format!(
        "apiVersion: v1alpha1\nkind: LinkConfig\nname: eth0\naddresses: [{{address: {new}/24}}]\n"
    );
    cluster.patch(&link).await?;
    cluster.has_reason(&node, AWAITING_ACCEPTANCE).await?;
    cluster.is_untouched()?;

    let accept = json!({"accept": [{"setting": "removeAddress", "value": old}]});
    cluster.set(&accept).await?;
    cluster.is_saved(&node, &format!("{new}/24")).await?;
    cluster.has_reason(&node, CONVERGED).await?;
    ensure_eq!(sent(&node), [Mode::Try, Mode::NoReboot]);
    let stored = cluster.stored(&node).await?;
    ensure_eq!(stored.dial_endpoint(), Some(new));
    Ok(())
}
