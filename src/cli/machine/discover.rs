//! `ichor machine discover` and `ichor machine add`.

use crate::actions::machine::discovery::{self, Found};
use crate::actions::machine::register::register_address;
use crate::actions::text::rows;
use crate::actions::text::{WIDTH, ichor_command, lay_out, machine_words};
use crate::cli::connect::KubeArgs;
use crate::cli::follow::{Follower, update};
use crate::cli::outcome::Outcome;
use crate::cli::scope;
use crate::cli::screen::{Label, Line, Screen};
use crate::runtime::{duration, names};
use ichor_core::Parsed;
use ichor_core::cluster::roles::{Suggestion, max_control_planes};
use ichor_core::setup::discovery::{is_missing, settings};
use ichor_crds::{NodeAddress, TalosCluster, TalosMachine};
use kube::{Client, ResourceExt as _};
use std::time::Duration;
use tokio::time::Instant;

/// Arguments of `ichor machine discover`.
#[derive(Debug, clap::Args)]
#[command(
    after_long_help = "Exit codes: 0 done, 1 refused or failed, 2 wrong usage, 4 --timeout passed, but discovery continues."
)]
pub struct DiscoverArgs {
    /// Cluster for the new machines, if there are several.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    /// Maximum time to wait for the result.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    timeout: Duration,
    #[command(flatten)]
    kube: KubeArgs,
}

/// Arguments of `ichor machine add`.
#[derive(Debug, clap::Args)]
pub struct AddArgs {
    /// IP address of the machine.
    #[arg(value_name = "ADDRESS")]
    address: NodeAddress,
    #[command(flatten)]
    discover: DiscoverArgs,
}

/// Adds an address to the discovery of a cluster, and runs the discovery.
pub async fn add(args: &AddArgs) -> anyhow::Result<Outcome> {
    let AddArgs { address, discover } = args;
    let client = discover.kube.client().await?;
    let namespace = discover.kube.namespace();
    let cluster =
        &scope::given_or_only_cluster(&client, namespace, discover.cluster.as_deref()).await?;
    let registration = register_address(&client, namespace, cluster, *address).await?;
    let text = registration.describe(&address.to_string(), cluster);
    let mut screen = Screen::on_stdout();
    screen.print(&[Line::step(Label::Request, text)])?;
    run(&client, discover, cluster, screen, Some(*address)).await
}

/// Runs the discovery of a cluster at once, and lists what it found.
pub async fn discover(args: &DiscoverArgs) -> anyhow::Result<Outcome> {
    let client = args.kube.client().await?;
    let cluster =
        scope::given_or_only_cluster(&client, args.kube.namespace(), args.cluster.as_deref())
            .await?;
    run(&client, args, &cluster, Screen::on_stdout(), None).await
}

/// Runs the discovery. `added` is an address that was added for it.
async fn run(
    client: &Client,
    args: &DiscoverArgs,
    cluster: &str,
    mut screen: Screen,
    added: Option<NodeAddress>,
) -> anyhow::Result<Outcome> {
    let namespace = args.kube.namespace();
    let deadline = Instant::now() + args.timeout;
    let mut seen = discovery::request(client, namespace, cluster).await?;
    let mut follower = Follower::new(client, &seen);
    let name = format!("TalosCluster {cluster}");
    screen.show_spinner("looking for machines");
    while discovery::is_requested(&seen) {
        if !update(&mut follower, &mut seen, &name, &mut screen, deadline).await? {
            let list = ichor_command(&format!("machine list --cluster {cluster}"), namespace);
            let text = format!("Timed out; discovery continues. To see new machines later: {list}");
            screen.print(&[Line::step(Label::Note, text)])?;
            return Ok(Outcome::Continues);
        }
    }
    let found = discovery::found(client, namespace, cluster, added).await?;
    screen.print(&report(&found, &seen, added))?;
    Ok(Outcome::Done)
}

fn report(found: &Found, cluster: &TalosCluster, added: Option<NodeAddress>) -> Vec<Line> {
    let notes = found.notes.iter();
    let notes = notes.map(|note| Line::step(Label::Warning, note.as_str()));
    let mut lines: Vec<_> = found.pending.iter().map(machine).chain(notes).collect();
    if found.pending.is_empty() {
        let at = added.map_or_default(|it| format!(" at {it}"));
        let text = format!("no machine{at} is waiting for approval");
        lines.push(Line::step(Label::Done, text));
    }
    let (what, command) = next(found, cluster, added);
    let command = ichor_command(&command, &cluster.namespace().unwrap_or_default());
    let what = lay_out(&format!("{what}:"), WIDTH).join("\n");
    lines.push(Line::Plain(format!("\n{what}\n  {command}")));
    lines
}

/// Returns what a person can do next, and the command for it.
fn next(found: &Found, cluster: &TalosCluster, added: Option<NodeAddress>) -> (String, String) {
    let name = cluster.name_any();
    if let Some(first) = found.pending.iter().find(|machine| !is_missing(machine)) {
        return approval(first, found, cluster);
    }
    let add = format!("machine add ADDRESS --cluster {name}");
    let discovery = cluster.spec.discovery.clone().unwrap_or_default();
    if discovery.addresses.is_empty() && discovery.cidrs.is_empty() {
        let what = "The cluster has no addresses for discovery. To add one";
        return (what.to_owned(), add);
    }
    if settings(cluster).is_none() {
        let what = "Ichor does not look for machines of this cluster. To see why";
        return (what.to_owned(), format!("cluster show {name}"));
    }
    let Some(address) = added else {
        let what =
            "If a machine is missing, check that it is in maintenance mode, and add its address";
        return (what.to_owned(), add);
    };
    let what = format!(
        "If the machine is missing, check that it is in maintenance mode, and that Ichor can reach port 50000 at {address}. To look again"
    );
    (what, format!("machine discover --cluster {name}"))
}

/// Returns the step that approves a machine. A role in its spec is kept.
fn approval(
    machine: &Parsed<TalosMachine>,
    found: &Found,
    cluster: &TalosCluster,
) -> (String, String) {
    const APPROVE: &str = "To approve a machine";
    let command = format!("machine approve {}", machine_words(machine));
    if machine.spec.role.is_some() {
        return (APPROVE.to_owned(), command);
    }
    let max = max_control_planes(cluster);
    let suggestion = Suggestion::with_lost(found.control_planes, found.lost_control_planes, max);
    let suggestion = match suggestion {
        // A cluster that Ichor did not create has control planes, even if none is approved.
        Suggestion::FirstControlPlane if !cluster.spec.bootstrap => Suggestion::Worker,
        suggestion => suggestion,
    };
    let command = format!("{command} --role {}", suggestion.role());
    (suggestion.explain(APPROVE), command)
}

/// `found     10.5.1.18   4c4c4544-…   Dell PowerEdge R640, serial 5B5RF18`
fn machine(machine: &Parsed<TalosMachine>) -> Line {
    let address = machine.dial_endpoint().unwrap_or("no address");
    let about = String::from_iter(rows::machine(machine).values);
    if !is_missing(machine) {
        return Line::step(Label::Found, format!("{address}   {about}"));
    }
    let text = format!(
        "{address}   {about}: it was found earlier, and does not respond in maintenance mode now"
    );
    Line::step(Label::Warning, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463138";

    /// A new cluster that looks for machines at one address.
    fn cluster() -> TalosCluster {
        let cluster = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster",
            "metadata": {"name": "prod", "namespace": "ichor-system"},
            "spec": {
                "endpoint": "https://10.5.0.10:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.0",
                "secretsBundleRef": {"name": "prod-bundle"}, "kubernetesAccess": "bundle", "bootstrap": true,
                "discovery": {"addresses": ["10.5.1.18"]},
            },
        });
        serde_json::from_value(cluster).expect("a cluster")
    }

    fn found(has_machine: bool, control_planes: usize) -> Found {
        let machine = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": UUID},
            "spec": {"approval": "Pending", "endpoint": "10.5.1.18", "identity": {"uuid": UUID, "serial": "5B5RF18"}},
        });
        let pending = Parsed::read(&machine).filter(|_| has_machine);
        Found {
            pending: pending.into_iter().collect(),
            notes: vec!["the machine at 10.5.1.19 has a configuration".to_owned()],
            control_planes,
            lost_control_planes: 0,
        }
    }

    fn text(found: &Found, cluster: &TalosCluster, added: Option<NodeAddress>) -> String {
        let lines = report(found, cluster, added);
        let lines: Vec<_> = lines.iter().map(|line| line.render(false)).collect();
        lines.join("\n")
    }

    #[test]
    fn found_machines_are_listed_with_the_command_to_approve_them() {
        let want = "\
found     10.5.1.18   4c4c4544-0042-3510-8052-b4c04f463138   serial 5B5RF18
warning   the machine at 10.5.1.19 has a configuration

To approve a machine:
  ichor machine approve 4c4c4544-0042-3510-8052-b4c04f463138 --role worker";
        assert_eq!(text(&found(true, 1), &cluster(), None), want);
        // A new cluster starts with a control plane, and an existing one has some.
        let mut existing = cluster();
        existing.spec.bootstrap = false;
        for (cluster, role) in [(cluster(), "controlplane"), (existing, "worker")] {
            let text = text(&found(true, 0), &cluster, None);
            assert!(text.contains(&format!("--role {role}")), "{text}");
        }
    }

    #[test]
    fn the_third_control_plane_is_suggested_unless_the_machine_has_a_role() {
        let mut found = found(true, 2);
        let third = text(&found, &cluster(), None).replace('\n', " ");
        assert!(third.contains("use --role worker instead"), "{third}");
        assert!(third.ends_with("--role controlplane"), "{third}");

        let mut worker = TalosMachine::clone(&found.pending[0]);
        worker.spec.role = Some(ichor_crds::MachineRole::Worker);
        found.pending = vec![worker.into()];
        let declared = text(&found, &cluster(), None);
        assert!(!declared.contains("--role"), "{declared}");
    }

    #[test]
    fn a_machine_that_is_off_is_not_offered_for_approval() {
        let mut found = found(true, 1);
        let mut off = TalosMachine::clone(&found.pending[0]);
        off.status.get_or_insert_default().stage = Some("unknown".to_owned());
        found.pending = vec![off.into()];
        let text = text(&found, &cluster(), None);
        assert!(text.contains("does not respond"), "{text}");
        assert!(
            !text.starts_with("found") && !text.contains("approve"),
            "{text}"
        );
    }

    #[test]
    fn a_missing_machine_has_a_next_step() {
        let want = "\
warning   the machine at 10.5.1.19 has a configuration
done      no machine is waiting for approval

If a machine is missing, check that it is in maintenance mode, and add its address:
  ichor machine add ADDRESS --cluster prod";
        assert_eq!(text(&found(false, 0), &cluster(), None), want);

        let added = "10.5.1.18".parse().expect("an address");
        let again = text(&found(false, 0), &cluster(), Some(added));
        assert!(again.contains("50000 at 10.5.1.18"), "{again}");
        assert!(again.ends_with("  ichor machine discover --cluster prod"));

        let mut silent = cluster();
        silent.spec.discovery = None;
        let text = |cluster: &TalosCluster| text(&found(false, 0), cluster, None);
        assert!(text(&silent).contains("no addresses for discovery"));
        // Two clusters have the same secrets.
        let mut conflict = cluster();
        let condition = json!({
            "type": "Ready", "status": "False", "reason": "Conflict", "message": "x", "lastTransitionTime": "2026-12-01T00:00:00Z",
        });
        let status = json!({"conditions": [condition]});
        conflict.status = serde_json::from_value(status).expect("a status");
        assert!(text(&conflict).ends_with("  ichor cluster show prod"));
    }
}
