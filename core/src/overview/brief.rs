//! Turns items into what `ichor status` prints: one cause and one command each.
//!
//! The command follows from the kind and the reason. Where there is none, the cause is the stored message, which has its own remedy.

use super::machine::{AWAITS_APPROVAL, UNREACHABLE};
use super::{Assessment, Inventory, Item, Level, QUORUM_LOST, SCHEDULED};
use ichor_crds::conditions::machine as reason;
use k8s_openapi::jiff::Timestamp;

/// One or several items with the same cause and the same command. The texts are not escaped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Brief {
    /// How urgent it is.
    pub level: Level,
    /// That state in words.
    pub heading: String,
    /// What it is about.
    pub subjects: Vec<String>,
    /// The cause.
    pub cause: String,
    /// What the command is for, and its arguments after `ichor`.
    pub command: Option<(&'static str, String)>,
}

/// Returns the briefs of items. The agenda has the operations that wait for a window.
pub fn briefs(items: &[Item], inventory: &Inventory) -> Vec<Brief> {
    let mut all: Vec<Brief> = Vec::new();
    for item in items {
        let state = &item.assessment;
        let heading = match (state.word, item.kind) {
            (SCHEDULED, "TalosOperation") => continue,
            (SCHEDULED, _) => state.in_words(),
            _ => Assessment::new(state.level, "", "").in_words(),
        };
        let new = Brief {
            level: state.level,
            heading,
            subjects: subjects(item, inventory),
            cause: state.cause().to_owned(),
            command: command(item, inventory)
                .map(|(usual, arguments)| (state.purpose.unwrap_or(usual), arguments)),
        };
        match all.iter_mut().find(|known| {
            (&known.heading, &known.cause, &known.command)
                == (&new.heading, &new.cause, &new.command)
        }) {
            Some(known) => known.subjects.extend(new.subjects),
            None => all.push(new),
        }
    }
    all
}

fn subjects(item: &Item, inventory: &Inventory) -> Vec<String> {
    let mut all = match item.kind {
        "TalosCluster" => return vec![item.subject.clone()],
        "TalosMachine" if !item.names.is_empty() => item
            .names
            .iter()
            .map(|name| inventory.label(name).to_owned())
            .collect(),
        // JSON keeps the released subject, but a reset is another command.
        "MachineReclaim" => vec![item.subject.replacen("Reset", "Reclaim", 1)],
        _ => vec![item.subject.clone()],
    };
    if let Some(first) = all
        .first_mut()
        .filter(|_| inventory.clusters.len() > 1 && !item.cluster.is_empty())
    {
        *first = format!("{}: {first}", item.cluster);
    }
    all
}

fn command(item: &Item, inventory: &Inventory) -> Option<(&'static str, String)> {
    let name = item.names.first()?;
    let cluster = &item.cluster;
    // Another cluster may have a machine with the same host name.
    let show = || format!("machine show {} --cluster {cluster}", inventory.label(name));
    Some(match (item.kind, item.assessment.reason.as_str()) {
        ("TalosCluster", "NoBackup") => ("To create one", "backup create --help".to_owned()),
        ("TalosCluster", "NoMachines" | "NoControlPlane") => (
            "To look for machines",
            format!("machine discover {cluster}"),
        ),
        ("TalosCluster", "Orphans") => ("To adopt them", format!("adopt {cluster}")),
        ("TalosCluster", QUORUM_LOST) => ("To see the members", format!("etcd status {cluster}")),
        (
            "TalosMachine",
            reason::NODE_DRIFTED
            | reason::INSTALL_TIME_ONLY_CHANGE
            | reason::RENDER_FAILED
            | reason::APPLY_FAILED,
        ) => ("To see the change", format!("config diff {name}")),
        ("TalosMachine", AWAITS_APPROVAL) => {
            ("To see and approve it", format!("machine show {name}"))
        }
        ("TalosMachine", reason::AWAITING_ACCEPTANCE) => {
            ("To review it", format!("cluster accept {cluster}"))
        }
        ("TalosMachine", reason::REBOOT_REQUIRED)
            if inventory.machine(name, Timestamp::MAX).cause.is_some() =>
        {
            ("To reboot", format!("cluster reboot {cluster} --required"))
        }
        (
            "TalosMachine",
            UNREACHABLE
            | reason::UNHEALTHY
            | reason::NOT_RUNNING
            | reason::TALOS_CONNECT_FAILED
            | reason::JOINING,
        ) if item.assessment.level == Level::Broken => ("To see why", show()),
        ("TalosOperation", "Failed") => ("To try again", format!("operation resume {name}")),
        ("TalosOperation", "Paused") => ("To continue", format!("operation resume {name}")),
        ("TalosOperation", "Unconfirmed") => {
            ("To go on anyway", format!("operation confirm {name}"))
        }
        ("TalosOperation", "ShutDown") => (
            "If a machine never stops or never returns",
            format!("operation cancel {name}"),
        ),
        ("TalosOperation", _) => ("To follow it", format!("operation follow {name}")),
        ("MachineReclaim", _) => {
            let purpose = if item.assessment.level == Level::Waiting {
                "To review and confirm it"
            } else {
                "To follow it"
            };
            (purpose, format!("machine reclaim --request {name}"))
        }
        ("TalosAccessRequest", "Pending") => ("To approve it", format!("access approve {name}")),
        _ => return None,
    })
}
