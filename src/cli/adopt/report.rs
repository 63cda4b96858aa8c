//! The texts of `ichor adopt`. They name settings, and never show their values [never-show-secrets].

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

/// What `--observe` leaves to Ichor.
pub(super) const OBSERVING: &str = "with driftPolicy: warnOnly, Ichor changes the configuration of no running machine, also not for a patch. It still \
    stores the keys, reads the machines, and sets declared labels and taints on Nodes. It also carries out what you request or switch on: operations, \
    backups, policies and the installation of approved machines. To let it manage configurations, remove spec.driftPolicy";

/// Describes what would be written.
pub(super) fn plan(adoption: &Adoption) -> Vec<Line> {
    let plan = &adoption.plan;
    let mut lines = vec![String::new()];
    lines.extend(cluster(adoption).iter().flat_map(Row::lines));
    lines.push("\nMachines, whose rendered configuration equals the one that they run:".to_owned());
    let width = plan.machines.iter().map(|it| it.name.len()).max();
    let machines = plan.machines.iter();
    lines.extend(machines.map(|it| machine(it, width.unwrap_or_default())));
    if !plan.patches.is_empty() {
        lines.push("\nPatches, for the settings that the specs do not have:".to_owned());
    }
    let names = plan.machines.iter();
    let names: HashMap<_, _> = names.map(|it| (it.object.name_any(), &it.name)).collect();
    lines.extend(plan.patches.iter().flat_map(|it| patch(it, &names)));
    if !plan.stale.is_empty() {
        let stale: Vec<_> = plan.stale.iter().map(kube::ResourceExt::name_any).collect();
        let stale = listed(&stale);
        lines.push(format!(
            "\nPatches of an unfinished adoption, which are deleted: {stale}"
        ));
    }
    lines.push(String::new());
    let mut lines: Vec<_> = lines.into_iter().map(Line::Plain).collect();
    lines.extend(notes(plan).chain(blocked(plan)));
    lines
}

/// Describes the result.
pub(super) fn written(plan: &Plan) -> Vec<Line> {
    let name = plan.cluster.name_any();
    let namespace = plan.cluster.namespace().unwrap_or_default();
    let verb = if plan.cluster.is_managed() {
        "manages"
    } else {
        "watches"
    };
    let count = machines(plan.machines.len() + plan.known.len());
    let text = format!("Ichor {verb} {count} of cluster {name}; no machine was changed");
    let mut lines: Vec<_> = blocked(plan).collect();
    lines.push(Line::step(Label::Done, text));
    if !plan.blocked.is_empty() {
        let count = machines(plan.blocked.len());
        let text = format!("{count} not adopted. After fixing the cause, run the command again");
        lines.push(Line::step(Label::Waiting, text));
    }
    let show = ichor_command(&format!("cluster show {name}"), &namespace);
    lines.push(Line::Plain(format!("\nTo see the cluster:\n  {show}")));
    lines
}

/// Describes a plan without machines to write. The remedies are not wrapped, because they contain commands.
pub(super) fn unchanged(plan: &Plan, with_remedies: bool) -> Vec<Line> {
    let name = plan.cluster.name_any();
    let namespace = plan.cluster.namespace().unwrap_or_default();
    let mut lines: Vec<_> = notes(plan).chain(blocked(plan)).collect();
    let remedies = plan.blocked.iter().filter(|_| with_remedies);
    let remedies = remedies.flat_map(|it| it.remedies(&name, &namespace));
    lines.extend(remedies.map(|it| Line::Plain(format!("          {}", visible(&it)))));
    if !plan.known.is_empty() {
        let known = listed(&plan.known);
        let text = format!("cluster {name} already has {known}; nothing was written");
        lines.push(Line::step(Label::Done, text));
    }
    lines
}

/// Lists the files, and says how to use them.
pub(super) fn files(folder: &Path, files: &[PathBuf]) -> Vec<Line> {
    let files = files.iter().map(|it| format!("  {}", it.display()));
    let files = files.collect::<Vec<_>>().join("\n");
    let folder = folder.display();
    vec![
        Line::step(Label::Done, "no object was created. These files have them:"),
        Line::Plain(format!(
            "{files}\n\nEncrypt the Secrets before you commit them. To create the objects:\n  kubectl apply --server-side -R -f {folder}"
        )),
    ]
}

fn cluster(adoption: &Adoption) -> Vec<Row> {
    let (cluster, spec) = (&adoption.plan.cluster, &adoption.plan.cluster.spec);
    let place = format!("{} at {}", cluster.name_any(), visible(&spec.endpoint));
    let mut all = vec![rows::row("cluster", place)];
    if !adoption.plan.takes_over {
        return all;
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
    let image = spec.install_image.as_deref().map(visible);
    all.push(rows::row("versions", visible(&versions)));
    all.extend(image.map(|it| rows::row("installer", format!("{it}, for new machines"))));
    all.push(rows::row("secrets", secret));
    all.push(rows::row("access", access.to_owned()));
    all
}

fn machine(machine: &Adopted, width: usize) -> String {
    let role = match machine.object.spec.role {
        Some(MachineRole::ControlPlane) => "controlplane",
        _ => "worker",
    };
    let (name, version) = (&machine.name, &machine.talos_version);
    let (address, uuid) = (machine.address, machine.object.name_any());
    format!("  {name:width$}  {role:12}  {address:15}  {version:8}  {uuid}")
}

fn patch(patch: &Derived, names: &HashMap<String, &String>) -> Vec<String> {
    let target = patch.object.spec.target.as_ref();
    let whom = match target.map(|it| it.role) {
        None => "all machines".to_owned(),
        Some(Some(MachineRole::ControlPlane)) => "control planes".to_owned(),
        Some(Some(MachineRole::Worker)) => "workers".to_owned(),
        Some(None) => {
            let known = patch.machines.iter().filter_map(|it| names.get(it));
            listed(&known.map(|it| (*it).clone()).collect::<Vec<_>>())
        }
    };
    let stored = patch.secret.as_ref().map_or_else(String::new, |secret| {
        visible(&format!(", in a Secret because {}", secret.reason))
    });
    let head = format!("  {}: for {whom}{stored}", patch.object.name_any());
    let paths = rows::list("", patch.paths.iter().map(|it| visible(it))).values;
    let paths = paths.into_iter().map(|it| format!("      {it}"));
    std::iter::once(head).chain(paths).collect()
}

fn notes(plan: &Plan) -> impl Iterator<Item = Line> {
    let notes = plan.notes.iter();
    notes.map(|it| Line::step(Label::Warning, visible(it)))
}

fn blocked(plan: &Plan) -> impl Iterator<Item = Line> {
    let blocked = plan.blocked.iter();
    blocked.map(|it| Line::step(Label::Blocked, visible(&it.to_string())))
}

fn machines(count: usize) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} machine{plural}")
}
