//! The texts that `ichor adopt` prints. They name settings, but never show the values of settings
//! [never-show-secrets].

use crate::actions::cluster::adopt::Adoption;
use crate::actions::text::ichor_command;
use crate::actions::text::rows::{self, Row, visible};
use crate::cli::screen::{Label, Line};
use ichor_core::common::text::listed;
use ichor_core::setup::adopt::{Adopted, Derived, Plan};
use ichor_crds::{AccessMode, MachineRole};
use kube::ResourceExt as _;
use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// The note that explains what Ichor still does for a cluster that is adopted with `--observe`.
pub(super) const OBSERVE_NOTE: &str = "with driftPolicy: warnOnly, Ichor changes the configuration of no running machine, also not for a patch. It still \
    stores the keys, reads the machines, and sets declared labels and taints on Nodes. It also carries out what you request or switch on: operations, \
    backups, policies and the installation of approved machines. To let it manage configurations, remove spec.driftPolicy";

/// Describes the cluster, the machines and the patches that the adoption would create.
pub(super) fn describe_plan(adoption: &Adoption) -> Vec<Line> {
    let plan = &adoption.plan;
    let mut lines = vec![String::new()];
    lines.extend(cluster_rows(adoption).iter().flat_map(Row::lines));
    lines.push("\nMachines, whose rendered configuration equals the one that they run:".to_owned());
    let width = plan
        .machines
        .iter()
        .map(|machine| machine.name.len())
        .max()
        .unwrap_or_default();
    lines.extend(
        plan.machines
            .iter()
            .map(|machine| machine_line(machine, width)),
    );
    if !plan.patches.is_empty() {
        lines.push("\nPatches, for the settings that the specs do not have:".to_owned());
    }
    let names: HashMap<_, _> = plan
        .machines
        .iter()
        .map(|machine| (machine.object.name_any(), &machine.name))
        .collect();
    lines.extend(
        plan.patches
            .iter()
            .flat_map(|patch| patch_lines(patch, &names)),
    );
    if !plan.stale.is_empty() {
        let stale: Vec<_> = plan.stale.iter().map(kube::ResourceExt::name_any).collect();
        let stale = listed(&stale);
        lines.push(format!(
            "\nPatches of an unfinished adoption, which are deleted: {stale}"
        ));
    }
    lines.push(String::new());
    let mut lines: Vec<_> = lines.into_iter().map(Line::Plain).collect();
    lines.extend(note_lines(plan).chain(blocked_lines(plan)));
    lines
}

/// Describes the result after the objects were created.
pub(super) fn describe_result(plan: &Plan) -> Vec<Line> {
    let name = plan.cluster.name_any();
    let namespace = plan.cluster.namespace().unwrap_or_default();
    let verb = if plan.cluster.is_managed() {
        "manages"
    } else {
        "watches"
    };
    let count = machine_count(plan.machines.len() + plan.known.len());
    let text = format!("Ichor {verb} {count} of cluster {name}; no machine was changed");
    let mut lines: Vec<_> = blocked_lines(plan).collect();
    lines.push(Line::step(Label::Done, text));
    if !plan.blocked.is_empty() {
        let count = machine_count(plan.blocked.len());
        let text = format!("{count} not adopted. After fixing the cause, run the command again");
        lines.push(Line::step(Label::Waiting, text));
    }
    let show = ichor_command(&format!("cluster show {name}"), &namespace);
    lines.push(Line::Plain(format!("\nTo see the cluster:\n  {show}")));
    lines
}

/// Describes a plan that adopts no machine. `with_remedies` adds how to unblock each blocked
/// machine. The remedies are not wrapped, because they contain commands.
pub(super) fn describe_unchanged(plan: &Plan, with_remedies: bool) -> Vec<Line> {
    let name = plan.cluster.name_any();
    let namespace = plan.cluster.namespace().unwrap_or_default();
    let mut lines: Vec<_> = note_lines(plan).chain(blocked_lines(plan)).collect();
    if with_remedies {
        let remedies = plan
            .blocked
            .iter()
            .flat_map(|machine| machine.remedies(&name, &namespace));
        lines.extend(remedies.map(|remedy| Line::Plain(format!("          {}", visible(&remedy)))));
    }
    if !plan.known.is_empty() {
        let known = listed(&plan.known);
        let text = format!("cluster {name} already has {known}; nothing was written");
        lines.push(Line::step(Label::Done, text));
    }
    lines
}

/// Lists the files that `--output-dir` has written, and says how to use them.
pub(super) fn list_files(folder: &Path, files: &[PathBuf]) -> Vec<Line> {
    let files = files
        .iter()
        .map(|path| format!("  {}", path.display()))
        .collect::<Vec<_>>()
        .join("\n");
    let folder = folder.display();
    vec![
        Line::step(Label::Done, "no object was created. These files have them:"),
        Line::Plain(format!(
            "{files}\n\nEncrypt the Secrets before you commit them. To create the objects:\n  kubectl apply --server-side -R -f {folder}"
        )),
    ]
}

fn cluster_rows(adoption: &Adoption) -> Vec<Row> {
    let cluster = &adoption.plan.cluster;
    let spec = &cluster.spec;
    let name_and_endpoint = format!("{} at {}", cluster.name_any(), visible(&spec.endpoint));
    let mut summary = vec![rows::row("cluster", name_and_endpoint)];
    // If Ichor already manages the cluster, the TalosCluster and its settings do not change.
    if !adoption.plan.takes_over {
        return summary;
    }
    let versions = format!(
        "Talos {}, Kubernetes {}, contract {}",
        spec.talos_version,
        spec.kubernetes_version,
        spec.version_contract.as_deref().unwrap_or_default()
    );
    let secret = &spec.secrets_bundle_ref.name;
    let secret = match adoption.bundle {
        Some(_) => format!("the cluster's keys are stored in Secret {secret}"),
        None => format!("Secret {secret} has the cluster's keys"),
    };
    let access = match spec.kubernetes_access {
        AccessMode::OwnCluster => "self: Ichor runs in this cluster",
        AccessMode::Bundle => "bundle: Ichor uses the endpoint",
    };
    summary.push(rows::row("versions", visible(&versions)));
    if let Some(image) = &spec.install_image {
        let text = format!("{}, for new machines", visible(image));
        summary.push(rows::row("installer", text));
    }
    summary.push(rows::row("secrets", secret));
    summary.push(rows::row("access", access.to_owned()));
    summary
}

fn machine_line(machine: &Adopted, width: usize) -> String {
    let role = match machine.object.spec.role {
        Some(MachineRole::ControlPlane) => "controlplane",
        _ => "worker",
    };
    let name = &machine.name;
    let address = machine.address;
    let version = &machine.talos_version;
    let uuid = machine.object.name_any();
    format!("  {name:width$}  {role:12}  {address:15}  {version:8}  {uuid}")
}

/// Describes a patch: its name, the machines that it targets, and the paths that it sets. `names`
/// maps the UUID of each machine to the name that the plan shows.
fn patch_lines(patch: &Derived, names: &HashMap<String, &String>) -> Vec<String> {
    let target = patch.object.spec.target.as_ref();
    let targets = match target.map(|target| target.role) {
        None => "all machines".to_owned(),
        Some(Some(MachineRole::ControlPlane)) => "control planes".to_owned(),
        Some(Some(MachineRole::Worker)) => "workers".to_owned(),
        // A target without a role names its machines.
        Some(None) => {
            let machine_names: Vec<_> = patch
                .machines
                .iter()
                .filter_map(|uuid| names.get(uuid))
                .map(|name| (*name).clone())
                .collect();
            listed(&machine_names)
        }
    };
    let secret_note = patch.secret.as_ref().map_or_else(String::new, |secret| {
        visible(&format!(", in a Secret because {}", secret.reason))
    });
    let head = format!("  {}: for {targets}{secret_note}", patch.object.name_any());
    let paths = rows::list("", patch.paths.iter().map(|path| visible(path)))
        .values
        .into_iter()
        .map(|line| format!("      {line}"));
    std::iter::once(head).chain(paths).collect()
}

fn note_lines(plan: &Plan) -> impl Iterator<Item = Line> {
    plan.notes
        .iter()
        .map(|note| Line::step(Label::Warning, visible(note)))
}

fn blocked_lines(plan: &Plan) -> impl Iterator<Item = Line> {
    plan.blocked
        .iter()
        .map(|machine| Line::step(Label::Blocked, visible(&machine.to_string())))
}

fn machine_count(count: usize) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} machine{plural}")
}
