//! `ichor cluster shutdown` (record 0067).

use crate::actions::object::{self, of_cluster};
use crate::actions::operation::new_operation;
use crate::actions::rows;
use crate::actions::text::{WIDTH, lay_out};
use crate::cli::operation::{EXIT_CODES, Plan, Question, StartArgs, start};
use crate::cli::outcome::Outcome;
use crate::cli::screen::Line;
use crate::runtime::names;
use ichor_core::Parsed;
use ichor_crds::{MachineRole, OperationKind, TalosMachine};
use kube::ResourceExt as _;

/// Arguments of `ichor cluster shutdown`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXIT_CODES)]
pub struct ShutdownArgs {
    /// Name of the cluster.
    #[arg(value_name = "NAME", value_parser = names::object)]
    name: String,
    /// Do not ask for the name of the cluster.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    start: StartArgs,
}

/// Shuts down a cluster.
pub async fn shutdown(args: &ShutdownArgs) -> anyhow::Result<Outcome> {
    let (name, kube) = (&args.name, &args.start.watch.end.kube);
    let (client, namespace) = (kube.client().await?, kube.namespace());
    let machines = object::list::<TalosMachine>(&client, namespace, &of_cluster(name)).await?;
    let machines = machines.iter().filter_map(object::parsed::<TalosMachine>);
    let question = Question {
        text: format!("Type {name} to shut it down: "),
        names: vec![name.clone()],
    };
    let plan = Plan {
        operation: new_operation(OperationKind::Shutdown, name, namespace, None),
        about: stages(name, &machines.collect::<Vec<_>>()),
        questions: if args.yes { Vec::new() } else { vec![question] },
    };
    Box::pin(start(&client, &plan, &args.start)).await
}

/// Lists the stages of the shutdown with their machines.
fn stages(cluster: &str, machines: &[Parsed<TalosMachine>]) -> Vec<Line> {
    let text = format!(
        "SHUT DOWN cluster {cluster}. Every machine is POWERED OFF and stays off until you start it again: the workers first, drained and \
         stopped together, then the control planes at once. If Ichor runs in this cluster, its own machine is the last one. A Node that is \
         not listed here has no approved TalosMachine, and keeps running. If a PodDisruptionBudget blocks a drain, Talos waits five minutes, and then \
         stops the Pod anyway."
    );
    let of_role = |role| {
        let machines = machines.iter().filter(|machine| machine.is_approved());
        let machines = machines.filter(move |machine| machine.spec.role == Some(role));
        machines.map(|machine| {
            let name = machine.name_any();
            rows::visible(machine.spec.hostname.as_ref().unwrap_or(&name))
        })
    };
    let stages = [
        rows::list("1.", of_role(MachineRole::Worker)),
        rows::list("2.", of_role(MachineRole::ControlPlane)),
    ];
    let stages = stages.iter().flat_map(rows::Row::lines);
    let lines = lay_out(&text, WIDTH).into_iter().chain(stages);
    lines.map(Line::Plain).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn record_0067_the_stages_are_listed_with_their_machines() {
        let machine = |name: &str, approval: &str, role: &str| {
            let machine = json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": "4c4c4544"},
                "spec": {"approval": approval, "role": role, "hostname": name, "identity": {"uuid": "4c4c4544"}},
            });
            Parsed::read(&machine).expect("a machine")
        };
        let machines = [
            machine("cp-1", "Approved", "controlplane"),
            machine("worker-1", "Approved", "worker"),
            machine("cp-2", "Approved", "controlplane"),
            machine("worker-2", "Approved", "worker"),
            machine("worker-3", "Pending", "worker"),
        ];
        let lines = stages("prod", &machines);
        let lines: Vec<_> = lines.iter().map(|line| line.render(false)).collect();
        let want = [
            "SHUT DOWN cluster prod. Every machine is POWERED OFF and stays off until you start it",
            "again: the workers first, drained and stopped together, then the control planes at once.",
            "If Ichor runs in this cluster, its own machine is the last one. A Node that is not",
            "listed here has no approved TalosMachine, and keeps running. If a PodDisruptionBudget",
            "blocks a drain, Talos waits five minutes, and then stops the Pod anyway.",
            "  1.          worker-1, worker-2",
            "  2.          cp-1, cp-2",
        ];
        assert_eq!(lines, want);
    }
}
