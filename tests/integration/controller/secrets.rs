//! [never-show-secrets] (talm dc95e9a, topf#43): no output contains a key, token or secret of a bundle, of a talosconfig or of the
//! controller. The outputs are logs, traces, Events, statuses, metrics, admission responses, the audit log, and what kubectl and the
//! command line print. The reclaims succeed, are refused, or fail because a bundle is malformed.

use crate::common;
use crate::common::collector::Collector;
use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ichor_crds::{ReclaimPhase, conditions};
use ichor_ground::controller::{NAMESPACE, SHORT_DEADLINE};
use ichor_ground::{
    ClusterSetup, ControlPlane, Controller, GroundCluster, Kubectl, Request, Sentinels, World,
};
use ichor_simulator::{Action, Fault};
use serde_json::{Value, json};

/// The output of all commands.
#[derive(Default)]
struct Transcript(String);

impl Transcript {
    fn add(&mut self, output: &ichor_ground::kubectl::CommandOutput) {
        self.0.push_str(&output.out);
        self.0.push_str(&output.err);
    }

    /// Creates a request. If it is refused, only the output is kept.
    async fn create(&mut self, kubectl: &Kubectl, spec: &Value) -> Result<Option<Request>> {
        let output = Request::try_create(kubectl, spec).await?;
        self.add(&output);
        let name = output.out.trim().rsplit('/').next().unwrap_or_default();
        Ok(output.ok.then(|| Request::named(kubectl, name)))
    }
}

fn by_cluster(cluster: &GroundCluster, short: &str) -> Result<Value> {
    let address = cluster.node(short)?.address().to_string();
    let name = &cluster.name;
    Ok(json!({"address": address, "clusterRef": {"name": name}, "clusterCredentials": true}))
}

fn by_secret(cluster: &GroundCluster, short: &str, secret: &str) -> Result<Value> {
    let address = cluster.node(short)?.address().to_string();
    Ok(json!({"address": address, "credentialSecretRef": {"name": secret}}))
}

fn talosconfig_secret(name: &str, text: &str) -> String {
    json!({
        "apiVersion": "v1", "kind": "Secret", "type": "ichor.maesh.dev/talosconfig",
        "metadata": {"name": name, "namespace": NAMESPACE}, "stringData": {"talosconfig": text},
    })
    .to_string()
}

/// Returns malformed bundles, each with a secret in the malformed part.
fn malformed_bundles(cluster: &GroundCluster, sentinels: &mut Sentinels) -> Result<Vec<String>> {
    let good = cluster.bundle.yaml()?;
    let value: Value = serde_saphyr::from_str(&good)?;
    let key = value["certs"]["os"]["key"].as_str().context("a key")?;
    let pem = String::from_utf8(STANDARD.decode(key)?)?;
    let half = STANDARD.encode(&pem[..pem.len() / 2]);
    let other = STANDARD.encode(pem.replace("PRIVATE KEY", "SECRET SENTINEL KEY"));
    let plain = "SENTINEL-KEY-THAT-IS-NO-BASE64-%%%";
    let bundles: Vec<String> = [half.as_str(), &other, plain]
        .into_iter()
        .map(|wrong| {
            sentinels.add("a broken key", wrong);
            good.replace(key, wrong)
        })
        .collect();
    let text = "SENTINEL-TEXT-THAT-IS-NO-BUNDLE";
    sentinels.add("garbage", text);
    Ok([
        bundles,
        vec![format!("{{{text}: [{text}"), format!("certs: {text}")],
    ]
    .concat())
}

/// The environment of the test, and the output so far.
struct Scenario<'a> {
    plane: &'a ControlPlane,
    cluster: GroundCluster,
    alice: Kubectl,
    admin: Kubectl,
    talosconfig: String,
    sentinels: Sentinels,
    output: Transcript,
}

impl Scenario<'_> {
    /// Reclaims succeed with both kinds of credentials.
    async fn reclaims_succeed(&mut self) -> Result<()> {
        let pasted = talosconfig_secret("pasted", &self.talosconfig);
        let applied = self.admin.pipe(&["apply", "-f", "-"], &pasted).await?;
        self.output.add(&applied);
        ensure!(applied.ok, "{}", applied.err);
        for (short, spec) in [
            ("orphan-1", by_cluster(&self.cluster, "orphan-1")?),
            ("orphan-2", by_secret(&self.cluster, "orphan-2", "pasted")?),
        ] {
            let request = self.output.create(&self.admin, &spec).await?;
            let uuid = self.cluster.node(short)?.uuid().to_owned();
            request
                .context("admitted")?
                .confirm_and_finish(&uuid)
                .await?;
        }
        Ok(())
    }

    /// The same reclaims succeed from the command line, with the talosconfig in a file.
    async fn reclaims_from_the_command_line_succeed(&mut self) -> Result<()> {
        let file = self.plane.folder().join("talosconfig");
        std::fs::write(&file, &self.talosconfig)?;
        let file = file.to_str().context("a path that is UTF-8")?;
        for (who, short, flags) in [
            (&self.alice, "orphan-5", vec![]),
            (&self.admin, "orphan-6", vec!["--talosconfig", file]),
        ] {
            let node = self.cluster.node(short)?;
            let address = node.address().to_string();
            let args = ["machine", "reclaim", &address, "--cluster", "sentinel"];
            let program = tokio::process::Command::new(common::ichor());
            let typed = format!("{}\n", node.uuid());
            let output = who
                .exec(program, &[&args[..], &flags].concat(), &typed)
                .await?;
            ensure!(output.ok && node.in_maintenance(), "{short}: {output:?}");
            self.output.add(&output);
        }
        Ok(())
    }

    /// Requests are refused: without the reclaim verb, without the right to get the Secret, and with two credentials.
    async fn requests_are_refused(&mut self) -> Result<()> {
        let mallory = self.plane.kubectl_as("mallory", &[])?;
        let both = json!({"address": "10.5.0.9", "clusterRef": {"name": "sentinel"}, "clusterCredentials": true,
            "credentialSecretRef": {"name": "pasted"}});
        for (who, spec) in [
            (&mallory, by_cluster(&self.cluster, "orphan-3")?),
            (&self.alice, by_secret(&self.cluster, "orphan-3", "pasted")?),
            (&self.alice, both),
        ] {
            ensure!(self.output.create(who, &spec).await?.is_none(), "{spec}");
        }
        Ok(())
    }

    /// Requests wait while their credentials are malformed: a talosconfig, then several bundles.
    async fn requests_wait_for_credentials(&mut self) -> Result<()> {
        let text = "context: SENTINEL-NO-TALOSCONFIG\ncontexts: [SENTINEL-NO-TALOSCONFIG";
        self.sentinels
            .add("a broken talosconfig", "SENTINEL-NO-TALOSCONFIG");
        let secret = talosconfig_secret("broken", text);
        self.admin.apply(&secret).await?;
        let spec = by_secret(&self.cluster, "orphan-3", "broken")?;
        self.expect_unusable(&spec).await?;
        for bundle in malformed_bundles(&self.cluster, &mut self.sentinels)? {
            self.cluster.replace_bundle(&bundle).await?;
            let spec = by_cluster(&self.cluster, "orphan-3")?;
            self.expect_unusable(&spec).await?;
        }
        let good = self.cluster.bundle.yaml()?;
        self.cluster.replace_bundle(&good).await
    }

    /// Creates a request, waits until it reports that its credentials are unusable, and deletes it.
    async fn expect_unusable(&mut self, spec: &Value) -> Result<()> {
        let Some(request) = self.output.create(&self.admin, spec).await? else {
            return Ok(());
        };
        request
            .until("the condition Waiting before an inspection", |status| {
                status
                    .conditions
                    .iter()
                    .any(|one| one.type_ == conditions::WAITING)
                    && status.inspection.is_none()
            })
            .await?;
        let delete = ["delete", "machinereclaim", &request.name, "-n", NAMESPACE];
        self.admin.run(&delete).await.map(drop)
    }

    /// A request fails after a wrong UUID and a reset without effect.
    async fn a_reclaim_fails(&mut self) -> Result<()> {
        let orphan = self.cluster.node("orphan-4")?;
        let spec = by_cluster(&self.cluster, "orphan-4")?;
        let request = self.output.create(&self.alice, &spec).await?;
        let request = request.context("admitted")?;
        request.inspected().await?;
        let wrong = json!({"confirmUUID": "11111111-2222-4333-8444-555555555555"});
        self.output.add(&request.patch(wrong).await?);
        orphan.fault(Fault::on("Reset", Action::DropBefore));
        request.confirm(orphan.uuid()).await?;
        request.reaches(ReclaimPhase::Failed).await.map(drop)
    }

    /// Checks everything that can be read.
    async fn check_outputs(&self, controller: &Controller) -> Result<()> {
        const KINDS: &str = "talosclusters,talosmachines,machinereclaims,events,nodes,leases";
        const WEBHOOKS: &str = "validatingwebhookconfigurations,mutatingwebhookconfigurations";
        for (place, args) in [
            ("objects", vec!["get", KINDS, "-A", "-o", "yaml"]),
            ("descriptions", vec!["describe", KINDS, "-n", NAMESPACE]),
            ("webhooks", vec!["get", WEBHOOKS, "-o", "yaml"]),
        ] {
            let text = self.admin.run(&args).await?;
            self.sentinels.ensure_absent(place, &text)?;
        }
        let (_, metrics) = controller.get("/metrics").await?;
        let audit = std::fs::read_to_string(self.plane.audit_log())?;
        for (place, text) in [
            ("the output of commands", &self.output.0),
            ("the controller's log", &controller.log()),
            ("the metrics", &metrics),
            ("the audit log", &audit),
        ] {
            self.sentinels.ensure_absent(place, text)?;
        }
        Ok(())
    }
}

#[tokio::test]
async fn no_output_contains_secrets() -> Result<()> {
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let traces = Collector::start().await?;
    let options = options
        // `a_reclaim_fails` waits for this deadline.
        .with("--reclaim-observe-timeout", SHORT_DEADLINE)
        .with("--log-filter", "debug")
        .with("--otlp-endpoint", traces.url());
    let mut controller = Controller::start(&plane, &options).await?;
    let setup = ClusterSetup {
        orphans: 6,
        ..ClusterSetup::new("sentinel")
    };
    let cluster = GroundCluster::start(&plane, &plane, &setup).await?;
    let talosconfig = cluster.fleet.admin_talosconfig("sentinel")?;
    let kubeconfig = plane.folder().join(format!("{}.kubeconfig", options.name));
    let kubeconfig: Value = serde_json::from_str(&std::fs::read_to_string(kubeconfig)?)?;
    let token = kubeconfig["users"][0]["user"]["token"].as_str();

    let mut sentinels = Sentinels::default();
    sentinels.add_all("bundle", &cluster.bundle.yaml()?)?;
    sentinels.add_all("talosconfig", &talosconfig)?;
    sentinels.add("the controller's token", token.context("a token")?);
    ensure!(sentinels.0.len() > 20, "{:?}", sentinels.0.keys());
    let mut scenario = Scenario {
        alice: ichor_ground::world::operator(&plane, "alice").await?,
        admin: plane.kubectl(),
        plane: &plane,
        cluster,
        talosconfig,
        sentinels,
        output: Transcript::default(),
    };
    scenario.reclaims_succeed().await?;
    scenario.reclaims_from_the_command_line_succeed().await?;
    scenario.requests_are_refused().await?;
    scenario.requests_wait_for_credentials().await?;
    scenario.a_reclaim_fails().await?;
    scenario.check_outputs(&controller).await?;
    // The last spans are sent at the end of the process.
    controller.terminate().await?;
    ensure!(traces.spans().iter().any(|span| span.name == "talos call"));
    scenario
        .sentinels
        .ensure_absent("the traces", &traces.text())
}
