//! Stores the dead members in the status of a cluster, and words the advice that every view gives
//! about them.

use super::join::{describe_joins, has_never_started, label, living_voters};
use crate::cluster::quorum::majority;
use crate::common::text::namespace_flag;
use ichor_crds::conditions::DEAD_ETCD_MEMBERS;
use ichor_crds::{DeadMember, DeadMembers, TalosCluster, TalosClusterStatus, condition};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::fmt::Display;

/// One thing that a person may do about a dead member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advice {
    /// What to do, or when to run the command.
    pub text: String,
    /// The whole command line.
    pub command: Option<String>,
}

/// Stores the dead members, and derives the condition `DeadEtcdMembers`.
pub fn report(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    dead: Option<&DeadMembers>,
    now: Timestamp,
) {
    status.dead_etcd_members = dead.cloned().map(Box::new);
    let Some(dead) = dead else {
        status
            .conditions
            .retain(|stored| stored.type_ != DEAD_ETCD_MEMBERS);
        return;
    };
    condition(
        &mut status.conditions,
        DEAD_ETCD_MEMBERS,
        true,
        DEAD_ETCD_MEMBERS,
        &serde_json::json!(dead).to_string(),
        cluster.metadata.generation,
        now,
    );
}

/// Returns the dead members in the status of a cluster.
pub fn of(cluster: &TalosCluster) -> Option<&DeadMembers> {
    cluster.status.as_ref()?.dead_etcd_members.as_deref()
}

/// Like [`of`], but keeps only the members with these IDs, because the status may be a
/// minute behind. The IDs are hexadecimal, and may lack their leading zeros.
pub fn among(
    cluster: &TalosCluster,
    ids: impl Iterator<Item = impl Display>,
) -> Option<DeadMembers> {
    let ids: Vec<String> = ids.map(|id| format!("{id:0>16}")).collect();
    let mut dead = of(cluster)?.clone();
    dead.members.retain(|member| ids.contains(&member.id));
    (!dead.members.is_empty()).then_some(dead)
}

/// Names the members, and says what they mean for the quorum and for a new control plane.
pub fn describe(dead: &DeadMembers) -> String {
    let mut sentences = Vec::new();
    for member in &dead.members {
        if has_never_started(member) {
            sentences.push(format!("etcd learner {} has never started", member.id));
            continue;
        }
        let kind = if member.learner { "learner" } else { "member" };
        sentences.push(format!(
            "etcd {kind} {} has no approved machine and no ready Node",
            label(member)
        ));
        if let Some(machine) = &member.address_taken_by {
            sentences.push(format!(
                "Machine {machine} has its address now, and no control plane can join etcd at that address. Talos tries for 30 minutes, and then needs a reboot"
            ));
        }
    }
    if living_voters(dead) < dead.voters {
        sentences.push(describe_quorum(dead));
    }
    sentences.push(describe_joins(dead).to_owned());
    sentences.join(". ")
}

fn describe_quorum(dead: &DeadMembers) -> String {
    let needed = majority(dead.voters);
    let left = living_voters(dead);
    let failures = match left.saturating_sub(needed) {
        0 => "no further failure".to_owned(),
        1 => "only one further failure".to_owned(),
        more => format!("only {more} further failures"),
    };
    format!(
        "The quorum needs {needed} of {} voting members, and {left} are left, so etcd survives {failures}",
        dead.voters
    )
}

/// Returns the advice, the safest first.
pub fn advice(dead: &DeadMembers, cluster: &TalosCluster) -> Vec<Advice> {
    let name = cluster.name_any();
    let flag = namespace_flag(cluster.metadata.namespace.as_deref());
    let mut advice = Vec::new();
    for member in dead
        .members
        .iter()
        .filter(|member| !has_never_started(member))
    {
        let place = if member.address_taken_by.is_some() {
            " at another address"
        } else {
            ""
        };
        let address = match member.address {
            Some(address) if member.address_taken_by.is_none() => address.to_string(),
            Some(_) | None => "ADDRESS".to_owned(),
        };
        advice.push(Advice {
            text: format!(
                "If {} still exists, power it on{place}, and adopt it",
                name_or_id(member)
            ),
            command: Some(if cluster.is_managed() {
                format!("ichor adopt --cluster {name} --add-machine {address}{flag}")
            } else {
                format!("ichor adopt --cluster {name}{flag}")
            }),
        });
    }
    let had_machine = !advice.is_empty();
    let verb = if had_machine { "Otherwise, get" } else { "Get" };
    advice.push(Advice {
        text: format!("{verb} a talosconfig for the next command"),
        command: Some(format!(
            "ichor talosconfig --cluster {name} --role os:admin{flag}"
        )),
    });
    let through = dead.listed_by;
    advice.extend(dead.members.iter().map(|member| Advice {
        text: if has_never_started(member) {
            format!("Remove {} from etcd. It has no data", member.id)
        } else {
            format!(
                "Remove {} from etcd only if it is gone for good",
                name_or_id(member)
            )
        },
        command: Some(format!(
            "talosctl etcd remove-member {} -e {through} -n {through}",
            member.id
        )),
    }));
    let last_step = if had_machine {
        // A command for kubectl could reach the cluster in which Ichor runs, instead of this one.
        "Delete the old Node if it remains, and approve a new machine with --role controlplane"
    } else {
        "Reboot a control plane that has waited to join for more than 30 minutes"
    };
    advice.push(Advice {
        text: format!("This report ends within a minute after that. {last_step}"),
        command: None,
    });
    advice
}

/// Returns the description and the advice, each as a paragraph without a full stop.
pub fn paragraphs(dead: &DeadMembers, cluster: &TalosCluster) -> Vec<String> {
    let steps = advice(dead, cluster)
        .into_iter()
        .map(|advice| match advice.command {
            Some(command) => format!("{}: {command}", advice.text),
            None => advice.text,
        });
    std::iter::once(describe(dead)).chain(steps).collect()
}

/// Returns the name of a member, or its ID if it has none.
fn name_or_id(member: &DeadMember) -> &str {
    if member.name.is_empty() {
        &member.id
    } else {
        &member.name
    }
}
