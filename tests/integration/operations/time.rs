//! Tests that Ichor asks the time servers before it reboots a machine [ask-talos-about-use].

use super::Target;
use crate::cli::terminal::{check_output, run};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::OperationPhase;
use ichor_crds::conditions::operation::FINDING_UNCONFIRMED;
use ichor_ground::{ClusterSetup, ensure_eq, eventually};
use ichor_simulator::{Action, Fault, NodeHandle, Stage};
use kube::ResourceExt as _;
use kube::api::ListParams;
use serde_json::json;

const NO_TIME: &str = "none of its time servers responds";

impl Target {
    async fn start_single(name: &str) -> Result<Self> {
        let setup = ClusterSetup {
            orphans: 0,
            kubernetes: "v1.35.0",
            adjust: |node| "v1.14.0".clone_into(&mut node.talos_version),
            ..ClusterSetup::with_talos_1_14(name)
        };
        Self::start_as(&setup).await
    }

    /// Lets the policy start an upgrade, and returns its name when the time servers hold it.
    async fn held_upgrade(&self, version: &str) -> Result<String> {
        self.set(json!({"upgradePolicy": "automatic", "talosVersion": version}))
            .await?;
        let name = eventually("the automatic upgrade", async || {
            let operations = self.operations.list(&ListParams::default()).await?;
            let open = operations.into_iter().find(|operation| {
                operation.spec.cluster_ref.name == self.cluster.name
                    && super::phase(operation) != OperationPhase::Completed
            });
            Ok(open.map(|operation| operation.name_any()))
        })
        .await?;
        self.waits(&name, FINDING_UNCONFIRMED, NO_TIME).await?;
        Ok(name)
    }

    async fn plan_of_reboot(&self, node: &NodeHandle) -> Result<String> {
        self.printed_plan(&["machine", "reboot", &node.hostname(), "--dry-run"])
            .await
    }

    async fn printed_plan(&self, words: &[&str]) -> Result<String> {
        let plan = run(self.cluster.kubectl(), words, "").await?;
        check_output(&plan, 0, &[])?;
        let text = format!("{} {}", plan.out, plan.err);
        Ok(text.split_whitespace().collect::<Vec<_>>().join(" "))
    }
}

#[tokio::test]
async fn an_automatic_upgrade_waits_until_the_time_server_returns() -> Result<()> {
    let target = Target::start_single("timeless").await?;
    let node = target.cluster.node("cp-1")?;
    node.set_servers(true, false);
    let upgrade = target.held_upgrade("v1.14.3").await?;
    ensure_eq!(target.reboots(), [0]);
    ensure!(!target.is_cordoned(&node).await?, "it was cordoned");

    node.set_servers(true, true);
    target.completed(&upgrade).await?;
    ensure_eq!(node.talos_version(), "v1.14.3");
    Ok(())
}

#[tokio::test]
async fn a_plan_judges_the_time_servers_as_the_next_boot_uses_them() -> Result<()> {
    let setup = ClusterSetup {
        orphans: 0,
        kubernetes: "v1.35.0",
        adjust: |node| {
            "v1.13.5".clone_into(&mut node.talos_version);
            node.dhcp_time_server = None;
        },
        ..ClusterSetup::with_talos_1_14("nts")
    };
    let target = Target::start_as(&setup).await?;
    target.set(json!({"driftPolicy": "warnOnly"})).await?;
    let node = target.cluster.node("cp-1")?;
    let upgrade = [
        "upgrade",
        "talos",
        "v1.14.3",
        "--cluster",
        "nts",
        "--dry-run",
    ];
    let plan = target.printed_plan(&upgrade).await?;
    ensure!(plan.contains("TCP port 4460"), "{plan}");

    let config = node.config().context("a configuration")?;
    let set_server = |server: &str| {
        node.edit_config(&format!(
            "{config}\n---\n{{apiVersion: v1alpha1, kind: TimeSyncConfig, ntp: {{servers: ['{server}']}}}}"
        ))
    };
    set_server("time.cloudflare.com")?;
    let plan = target.printed_plan(&upgrade).await?;
    ensure!(!plan.contains("4460") && !plan.contains(NO_TIME), "{plan}");

    let kiss = Action::Refuse {
        code: 2,
        message: "error validating NTP response: kiss of death received".to_owned(),
    };
    node.fault(Fault::on("TimeCheck", kiss));
    let plan = target.plan_of_reboot(&node).await?;
    ensure!(
        plan.contains("limits its rate") && !plan.contains(NO_TIME),
        "{plan}"
    );
    node.clear_faults();

    // The lookup of the name outlasts the call.
    node.set_servers(true, false);
    node.fault(Fault::on("TimeCheck", Action::Hang).times(1));
    let plan = target.plan_of_reboot(&node).await?;
    ensure!(plan.contains(NO_TIME), "{plan}");

    node.set_servers(true, true);
    set_server("ntp.example:123")?;
    let plan = target.plan_of_reboot(&node).await?;
    ensure!(plan.contains(NO_TIME), "{plan}");
    Ok(())
}

/// Returns the name of the reboot [scripts-name-findings].
async fn a_script_reboots_with_the_printed_flag(
    target: &Target,
    node: &NodeHandle,
) -> Result<String> {
    let host = node.hostname();
    let reboot = async |flags: &str, answer: &str| {
        let line = format!("machine reboot {host} --no-drain -o name {flags}");
        let words: Vec<_> = line.split_whitespace().collect();
        run(target.cluster.kubectl(), &words, answer).await
    };
    let flag = format!("--accept failingController={host}");
    let other = "--accept failingController=another";
    for (flags, answer) in [("--yes", ""), (other, host.as_str())] {
        let stopped = reboot(flags, answer).await?;
        check_output(&stopped, 3, &[NO_TIME, "nothing was changed"])?;
        ensure_eq!(
            stopped.err.lines().last().map(str::trim),
            Some(flag.as_str())
        );
    }
    let own = ListParams::default().fields("spec.clusterRef.name=unsynced");
    ensure_eq!(target.operations.list(&own).await?.items.len(), 0);

    let started = reboot(&format!("--yes {flag} {other}"), "").await?;
    check_output(
        &started,
        0,
        &[&format!("a later check fails: {other} request")],
    )?;
    let name = started.out.trim().rsplit('/').next().context("a name")?;
    Ok(name.to_owned())
}

#[tokio::test]
async fn a_plan_warns_of_dead_time_servers_only_if_a_reboot_would_make_the_machine_hang()
-> Result<()> {
    let target = Target::start("unsynced", 1, 1).await?;
    target.set(json!({"driftPolicy": "warnOnly"})).await?;
    let node = target.cluster.node("worker-1")?;
    node.set_servers(true, false);
    let plan = target.plan_of_reboot(&node).await?;
    ensure!(plan.contains(NO_TIME), "{plan}");
    ensure_eq!(node.calls_of("TimeCheck").len(), 3);

    let config = node.config().context("a configuration")?;
    for settings in [
        "enabled: false",
        "bootTimeout: 2m",
        "ntp: {servers: [nts.example], useNTS: true}",
        "ntp: {servers: [ntp.example, spare.example]}",
    ] {
        let document = format!("{{apiVersion: v1alpha1, kind: TimeSyncConfig, {settings}}}");
        node.edit_config(&format!("{config}\n---\n{document}"))?;
        let plan = target.plan_of_reboot(&node).await?;
        ensure!(!plan.contains("time servers"), "{settings}: {plan}");
    }
    node.edit_config(&config)?;

    node.fault(Fault::on(
        "TimeCheck",
        Action::Refuse {
            code: 13,
            message: "internal error".to_owned(),
        },
    ));
    let plan = target.plan_of_reboot(&node).await?;
    ensure!(plan.contains("whether the time servers"), "{plan}");
    node.clear_faults();

    let reboot = a_script_reboots_with_the_printed_flag(&target, &node).await?;
    await_hanging_boot(&node).await?;
    node.set_servers(true, true);
    target.completed(&reboot).await?;

    node.set_servers(true, false);
    node.power_off();
    node.power_on();
    await_hanging_boot(&node).await?;
    let plan = target.plan_of_reboot(&node).await?;
    ensure!(!plan.contains(NO_TIME), "{plan}");
    ensure_eq!(node.stage(), Stage::Booting);
    Ok(())
}

async fn await_hanging_boot(node: &NodeHandle) -> Result<()> {
    eventually("the boot to wait for the time", async || {
        Ok(node.awaits_time().then_some(()))
    })
    .await
}
