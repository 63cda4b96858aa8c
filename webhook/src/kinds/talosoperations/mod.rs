//! Admission of talosoperations (records 0067 and 0095).

mod candidates;
mod consent;
mod node;
mod reference;
mod repeat;
mod shape;
#[cfg(test)]
mod tests;
mod upgrade;
mod warning;

use crate::lookups::{ClusterLookup, Found, Lookups, Permission, Secret};
use crate::paths::{Paths, paths};
use crate::ports::Selector;
use crate::request::{AdmissionKind, DefaultValue, FieldRule, Rule, WarningRule, warnings};
use crate::review::denial::FailedLookup;
use crate::review::object_names::{machine_name, named};
use crate::rules::blank;
use crate::rules::common::{self, cluster_exists};
use crate::rules::{applied_annotations, copies};
use candidates::Candidates;
use ichor_core::operations::{Kind, Request, Verb, wipe};
use ichor_crds::{
    MachineTarget, OperationKind, TalosCluster, TalosEtcdBackup, TalosMachine, TalosOperation,
    TalosOperationSpec, is_object_name,
};
use serde_json::Value;
use tokio::try_join;

type Facts = crate::request::Facts<TalosOperation>;
type Snapshot = crate::request::Snapshot<TalosOperation>;

/// The findings for the rules. Only new operations require them.
#[derive(Default)]
pub(crate) struct Findings {
    cluster: Option<ClusterLookup>,
    /// Machines of the cluster for an upgrade, or both control planes of a replacement.
    machines: Found<TalosMachine>,
    /// The machines that `spec.node.name` may refer to.
    candidates: Option<Candidates>,
    /// The operations of the cluster, including completed ones.
    operations: Found<TalosOperation>,
    /// The backup to restore.
    backup: Option<TalosEtcdBackup>,
    /// The Secret with the identity that decrypts the snapshot, and its type.
    identity: Option<Secret<Option<String>>>,
    /// The Secret with new CAs, and its type.
    new_cas: Option<Secret<Option<String>>>,
}

impl AdmissionKind for TalosOperation {
    const KIND: &'static str = "TalosOperation";
    const PATHS: Paths = paths!("talosoperations");
    const IS_ACTION: bool = true;
    type Findings = Findings;

    const FIELDS: &'static [FieldRule<Self>] = &[
        shape::reference_names,
        shape::block_of_the_kind,
        blank::target,
        consent::confirmation,
        consent::claim_names,
        consent::accepted_settings,
        applied_annotations::of_wipe,
    ];
    const RULES: &'static [Rule<Self>] = &[
        cluster_exists,
        node::resolves_to_one_machine,
        upgrade::talos,
        upgrade::kubernetes,
        upgrade::cilium,
        reference::control_planes,
        reference::backup,
        reference::identity,
        reference::new_cas,
    ];
    const WARNINGS: &'static [WarningRule<Self>] = warnings![
        blank::wide_target,
        warning::waits,
        warning::unreachable,
        warning::quorum,
        warning::snapshot,
        warning::retry,
        warning::retry_value,
        warning::applied,
        upgrade::installer,
        copies::copied,
    ];

    /// To start a copy, a caller needs the verb for new operations of the kind, or `update`. To confirm a finding or to resume a wipe, it
    /// needs the verb, too.
    fn permission(facts: &Facts) -> Option<Permission> {
        let update = || Permission {
            verb: "update",
            resource: Self::RESOURCE,
            name: facts.name.clone(),
            action: "start copied operations",
            role: "ichor-operator",
        };
        if facts.is_started {
            return Some(facts.spec().and_then(permission).unwrap_or_else(update));
        }
        let confirms = facts.change_of_spec().filter(|(new, old)| {
            new.confirm_data_loss != old.confirm_data_loss || new.accept != old.accept
        });
        facts
            .created()
            .or(confirms.map(|it| it.0))
            .or(resumed_wipe(facts))
            .and_then(permission)
    }

    async fn gather(facts: &Facts, lookups: &Lookups<'_>) -> Result<Findings, FailedLookup> {
        let Some(spec) = facts.created() else {
            return Ok(Findings::default());
        };
        let restore = Request::of(spec).restore();
        let identity = restore.and_then(|restore| restore.identity_secret_ref.as_ref());
        let (cluster, machines, candidates, operations, backup, identity, new_cas) = try_join!(
            lookups.cluster(Some(&spec.cluster_ref)),
            lookups.list("which machines the cluster has", machines(spec)),
            candidates::find(spec, lookups),
            lookups.list("whether a TalosOperation is under way", of_cluster(spec)),
            reference::look_up_backup(spec, lookups),
            lookups.secret_type(identity),
            lookups.secret_type(Request::of(spec).rotation().map(|it| &it.secret_ref)),
        )?;
        Ok(Findings {
            cluster,
            machines,
            candidates,
            operations,
            backup,
            identity,
            new_cas,
        })
    }

    fn target(spec: &TalosOperationSpec) -> Option<&MachineTarget> {
        Kind::of(spec).target()
    }

    fn cluster(findings: &Findings) -> Option<&ClusterLookup> {
        findings.cluster.as_ref()
    }

    /// Whether the operation wipes a machine, replaces the data of etcd, or downgrades Talos: these require a verb of their own.
    fn is_consent(facts: &Facts) -> bool {
        facts.created().and_then(permission).is_some()
    }

    /// Whether the request lets the operation go on after a failure, a pause, a closed window or a finding.
    fn decides(facts: &Facts) -> bool {
        let resumes = facts.change_of_spec().is_some_and(|(new, old)| {
            let unpauses = old.paused == Some(true) && new.paused != Some(true);
            let ignores_windows = new.ignore_maintenance_windows == Some(true)
                && old.ignore_maintenance_windows != Some(true);
            unpauses
                || ignores_windows
                || has_new_entry(&new.accept, &old.accept)
                || has_new_entry(&new.confirm_data_loss, &old.confirm_data_loss)
        });
        resumes || facts.retried.is_some()
    }

    fn defaults(facts: &Facts) -> Vec<DefaultValue> {
        let machine = node::kept(facts).map(|name| ("/node/machine", Value::String(name)));
        machine.into_iter().collect()
    }

    /// Sets the machine that `spec.node.name` refers to, if it is unique.
    async fn looked_up_default(facts: &Facts, lookups: &Lookups<'_>) -> Option<DefaultValue> {
        let found = candidates::find(facts.created()?, lookups).await.ok()??;
        let [one] = found.machines.as_slice() else {
            return None;
        };
        Some(("/node/machine", Value::from(one.metadata.name.as_deref())))
    }

    async fn is_repeated(facts: &Facts, lookups: &Lookups<'_>) -> Result<bool, FailedLookup> {
        repeat::is_repeated(facts, lookups).await
    }

    fn audit(facts: &Facts) -> Vec<(&'static str, String)> {
        let Some(spec) = facts.spec() else {
            return Vec::new();
        };
        let mut audit = vec![
            ("cluster", spec.cluster_ref.name.clone()),
            ("kind", kind_name(spec.kind)),
            ("paused", (spec.paused == Some(true)).to_string()),
        ];
        let request = Request::of(spec);
        if let Some(node) = request.kind().node() {
            audit.push(("node", node.name.clone()));
            audit.push(("force", (node.force == Some(true)).to_string()));
            audit.push(("unreachable", (node.unreachable == Some(true)).to_string()));
            audit.extend(node.machine.clone().map(|machine| ("machine", machine)));
        }
        audit.extend(
            request
                .kind()
                .version
                .map(|version| ("version", version.to_owned())),
        );
        if let Some(restore) = request.restore() {
            audit.push((
                "snapshot",
                format!("{}/{}", restore.backup_ref.name, restore.snapshot),
            ));
        }
        audit.extend(
            request
                .rotation()
                .map(|it| ("secret", it.secret_ref.name.clone())),
        );
        audit
    }
}

/// Selects the machines of the cluster for an upgrade, or both control planes of a replacement.
fn machines(spec: &TalosOperationSpec) -> Vec<Selector> {
    let kind = Kind::of(spec);
    if let Some(block) = kind.replacement() {
        let names = [&block.machine, &block.replacement].map(|name| machine_name(name));
        let names = names.into_iter().filter(|name| is_object_name(name));
        return names.map(Selector::name).collect();
    }
    if kind.skips_held {
        return of_cluster(spec);
    }
    Vec::new()
}

/// Selects objects of the operation's cluster.
fn of_cluster(spec: &TalosOperationSpec) -> Vec<Selector> {
    let name = named(Some(&spec.cluster_ref));
    let selector = name.map(|name| Selector::Field("spec.clusterRef.name", name.to_owned()));
    selector.into_iter().collect()
}

/// Returns the spec of a wipe for which the request asks for a retry, or lifts the pause. That is a new consent [consent-expires].
fn resumed_wipe(facts: &Facts) -> Option<&TalosOperationSpec> {
    let unpaused = facts
        .change_of_spec()
        .filter(|(new, old)| old.paused == Some(true) && new.paused != Some(true));
    let (spec, status) = match facts.retried.as_deref() {
        Some((spec, status)) => (spec, status),
        None => (unpaused?.1, facts.status()?),
    };
    wipe::guards_resume(spec, status.stage.as_deref()).then_some(spec)
}

fn has_new_entry<T: PartialEq>(list: &[T], old: &[T]) -> bool {
    list.iter().any(|entry| !old.contains(entry))
}

/// Returns the permission that a kind needs beside `create` [dedicated-verbs].
fn permission(spec: &TalosOperationSpec) -> Option<Permission> {
    let kind = Kind::of(spec);
    if matches!(Request::of(spec), Request::TalosUpgrade(block) if block.downgrade == Some(true)) {
        return Some(Permission {
            verb: "update",
            resource: TalosCluster::RESOURCE,
            name: spec.cluster_ref.name.clone(),
            action: "downgrade Talos",
            role: "ichor-admin",
        });
    }
    let action = match kind.verb {
        Verb::Create => return None,
        Verb::Wipe(action) => action,
    };
    Some(Permission {
        verb: "wipe",
        resource: TalosMachine::RESOURCE,
        name: kind.machine().map_or_default(machine_name),
        action,
        role: "ichor-admin",
    })
}

/// The name of the kind in the API.
fn kind_name(kind: OperationKind) -> String {
    common::written(&kind)
}
