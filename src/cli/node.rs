//! `ichor node`: operations on one machine (record 0095).

use crate::actions::operation::NodeRequest;
use crate::actions::rows::Row;
use crate::actions::text::{WIDTH, lay_out};
use crate::actions::view::machine_view;
use crate::cli::objects::{find_machine, machine_name};
use crate::cli::operation::{EXIT_CODES, Plan, Question, StartArgs, start};
use crate::cli::outcome::Outcome;
use crate::cli::screen::Line;
use crate::runtime::names;
use anyhow::Context as _;
use ichor_crds::{OperationKind, TalosMachine};
use kube::ResourceExt as _;

/// The subcommands for the machines of a cluster.
#[derive(Debug, clap::Subcommand)]
pub enum NodeCommand {
    /// Drain a machine and reboot it.
    Reboot(PowerArgs),
    /// Drain a machine and wipe it, so that it comes back in maintenance mode.
    Reset(ResetArgs),
    /// Remove a machine from its cluster and wipe it.
    Remove(RemoveArgs),
    /// Drain a machine and power it off.
    PowerOff(PowerArgs),
    /// Replace a control plane with another machine, and wipe it.
    Replace(ReplaceArgs),
}

/// Arguments of all these commands.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXIT_CODES)]
pub struct NodeArgs {
    /// Name of the machine: its UUID, its host name, or the name or address of its Kubernetes Node.
    #[arg(value_name = "NAME", value_parser = machine_name)]
    name: String,
    /// Cluster of the machine, if several clusters have a machine with this name.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    #[command(flatten)]
    start: StartArgs,
}

/// Arguments of `ichor node reboot` and `ichor node power-off`.
#[derive(Debug, clap::Args)]
pub struct PowerArgs {
    /// Do not ask for the name of the machine.
    #[arg(long)]
    yes: bool,
    /// Do not evict its Pods first, for example while the Kubernetes API is down.
    #[arg(long)]
    no_drain: bool,
    #[command(flatten)]
    node: NodeArgs,
}

/// Arguments of `ichor node reset`.
#[derive(Debug, clap::Args)]
pub struct ResetArgs {
    /// Continue even if etcd loses its quorum or its last control plane; you must also type the name of the cluster.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    node: NodeArgs,
}

/// Arguments of `ichor node remove`.
#[derive(Debug, clap::Args)]
pub struct RemoveArgs {
    /// Remove a machine that is gone, without wiping it. Power it off first.
    #[arg(long)]
    unreachable: bool,
    #[command(flatten)]
    reset: ResetArgs,
}

/// Arguments of `ichor node replace`.
#[derive(Debug, clap::Args)]
pub struct ReplaceArgs {
    /// Name of the new machine, which must be approved as a control plane of the cluster.
    #[arg(long = "with", value_name = "NAME", value_parser = machine_name)]
    replacement: String,
    /// Replace a machine that is gone, without wiping it. Power it off first.
    #[arg(long)]
    unreachable: bool,
    #[command(flatten)]
    node: NodeArgs,
}

/// Starts an operation on one machine.
pub async fn run(command: &NodeCommand) -> anyhow::Result<Outcome> {
    use OperationKind::{PowerOff, Reboot, Remove, ReplaceControlPlane, Reset};
    let (kind, args, yes, force, unreachable) = match command {
        NodeCommand::Reboot(args) => (Reboot, &args.node, args.yes, false, false),
        NodeCommand::PowerOff(args) => (PowerOff, &args.node, args.yes, false, false),
        NodeCommand::Reset(args) => (Reset, &args.node, false, args.force, false),
        NodeCommand::Remove(args) => {
            let reset = &args.reset;
            (Remove, &reset.node, false, reset.force, args.unreachable)
        }
        NodeCommand::Replace(args) => (
            ReplaceControlPlane,
            &args.node,
            false,
            false,
            args.unreachable,
        ),
    };
    let kube = &args.start.watch.end.kube;
    let (client, namespace) = (kube.client().await?, kube.namespace());
    let machine = find_machine(&client, namespace, args.cluster.as_deref(), &args.name).await?;
    let cluster = machine.spec.cluster_ref.as_ref();
    let request = NodeRequest {
        kind,
        name: &args.name,
        machine: &machine.name_any(),
        cluster: &cluster.context("the machine has no cluster")?.name,
        force,
        unreachable,
        no_drain: matches!(command, NodeCommand::Reboot(args) | NodeCommand::PowerOff(args) if args.no_drain),
    };
    let operation = match command {
        NodeCommand::Replace(args) => {
            let new =
                find_machine(&client, namespace, Some(request.cluster), &args.replacement).await?;
            request.replace(&new.name_any(), namespace)
        }
        _ => request.build(namespace),
    };
    let plan = Plan {
        operation,
        about: about(&machine, &request),
        questions: if yes { Vec::new() } else { questions(&request) },
    };
    Box::pin(start(&client, &plan, &args.start)).await
}

/// Describes the machine, and what happens to it.
fn about(machine: &TalosMachine, request: &NodeRequest<'_>) -> Vec<Line> {
    let text = match request.kind {
        OperationKind::Reboot if request.no_drain => {
            "Ichor reboots the machine WITHOUT A DRAIN, and waits until it is back."
        }
        OperationKind::PowerOff if request.no_drain => {
            "Ichor powers the machine off WITHOUT A DRAIN. It stays off until you start it again."
        }
        OperationKind::Reboot => {
            "Ichor drains the machine, reboots it, and waits until it is back."
        }
        OperationKind::PowerOff => {
            "Ichor drains the machine and powers it off. It stays off until you start it again."
        }
        OperationKind::Reset => {
            "Ichor drains the machine and wipes it: everything on STATE and EPHEMERAL will be destroyed, and so will separate \
             partitions ETCD, KUBELET, CRI and LOG. A control plane leaves etcd first. \
             Its Node is deleted, and the machine comes back in maintenance mode. If Ichor created the cluster or adopted it, the machine joins it again \
             when you have approved its new certificate. Otherwise, configure it with talosctl apply-config."
        }
        _ if request.unreachable => {
            "POWER THE MACHINE OFF FIRST: Kubernetes starts its Pods on other machines, and they must not run twice. Ichor deletes its Node and \
             its TalosMachine, and removes a control plane from etcd. Nothing is wiped, so its disks still contain the keys of the cluster."
        }
        _ => {
            "Ichor drains the machine, wipes it, and deletes its Node and its TalosMachine. Everything on STATE and EPHEMERAL will be \
             destroyed, and so will separate partitions ETCD, KUBELET, CRI and LOG. A control plane leaves etcd first."
        }
    };
    let forced =
        "With --force, this happens even if etcd loses its quorum or its last control plane.";
    let order = if request.unreachable {
        "The new control plane joins afterwards, because etcd admits no member while one is down."
    } else {
        "Before that, it waits until the new control plane votes in etcd and is healthy."
    };
    let order = (request.kind == OperationKind::ReplaceControlPlane).then_some(order);
    let texts = [Some(text), order, request.force.then_some(forced)];
    let texts = texts.into_iter().flatten();
    let rows = machine_view(machine).rows;
    let mut lines: Vec<_> = rows.iter().flat_map(Row::lines).collect();
    lines.push(String::new());
    lines.extend(texts.flat_map(|text| lay_out(text, WIDTH)));
    lines.into_iter().map(Line::Plain).collect()
}

/// Returns the questions of the command: "the reset and remove confirmations accept the machine's own name or the name the caller used"
/// (record 0095).
fn questions(request: &NodeRequest<'_>) -> Vec<Question> {
    let action = match request.kind {
        OperationKind::Reboot => "reboot it",
        OperationKind::PowerOff => "power it off",
        OperationKind::Reset => "wipe it",
        OperationKind::ReplaceControlPlane => "replace it",
        _ => "remove it",
    };
    let mut names = vec![request.name.to_owned(), request.machine.to_owned()];
    names.dedup();
    let machine = Question {
        text: format!("Type {} to {action}: ", request.name),
        names,
    };
    let cluster = request.force.then(|| Question {
        text: "Type the name of its cluster to force it: ".to_owned(),
        names: vec![request.cluster.to_owned()],
    });
    std::iter::once(machine).chain(cluster).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";

    fn request(kind: OperationKind, force: bool, unreachable: bool) -> NodeRequest<'static> {
        NodeRequest {
            kind,
            name: "worker-7",
            machine: UUID,
            cluster: "prod",
            force,
            unreachable,
            no_drain: false,
        }
    }

    #[test]
    fn a_person_sees_the_machine_and_what_happens_to_it() {
        let machine = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": UUID},
            "spec": {"approval": "Approved", "role": "worker", "hostname": "worker-7", "clusterRef": {"name": "prod"},
                "identity": {"uuid": UUID}, "endpoint": "10.5.0.7"},
        });
        let machine = serde_json::from_value(machine).expect("a machine");
        for (request, words) in [
            (
                request(OperationKind::Reboot, false, false),
                "reboots it, and waits",
            ),
            (
                request(OperationKind::PowerOff, false, false),
                "stays off until you start it again",
            ),
            (
                request(OperationKind::Reset, false, false),
                "STATE and EPHEMERAL will be destroyed",
            ),
            (
                request(OperationKind::Reset, false, false),
                "If Ichor created the cluster",
            ),
            (
                request(OperationKind::Remove, false, false),
                "deletes its Node and its TalosMachine",
            ),
            (
                request(OperationKind::Remove, false, true),
                "its disks still contain the keys of the cluster",
            ),
            (
                request(OperationKind::Remove, true, false),
                "even if etcd loses its quorum",
            ),
        ] {
            let lines = about(&machine, &request);
            let lines: Vec<_> = lines.iter().map(|line| line.render(false)).collect();
            let text = lines.join(" ");
            assert!(text.contains("worker, cluster prod"), "{text}");
            assert!(text.contains(words), "{words}: {text}");
        }
    }

    #[test]
    fn record_0095_either_name_of_the_machine_confirms() {
        let reset = questions(&request(OperationKind::Reset, true, false));
        let [machine, cluster] = reset.as_slice() else {
            panic!("{reset:?}");
        };
        assert_eq!(machine.text, "Type worker-7 to wipe it: ");
        assert_eq!(machine.names, ["worker-7", UUID]);
        assert_eq!(cluster.names, ["prod"]);
        let mut named = request(OperationKind::Reboot, false, false);
        named.name = UUID;
        let reboot = questions(&named);
        assert_eq!(reboot.len(), 1);
        assert_eq!(reboot[0].names, [UUID]);
    }
}
