//! `ichor etcd status`: the members of etcd, its leader, and the sizes of its databases.

use super::connect::{KubeArgs, dialer};
use super::objects::Table;
use super::outcome::Outcome;
use super::output;
use crate::actions::api::cluster::find_cluster;
use crate::actions::etcd::{ControlPlane, EtcdReport, read_etcd};
use crate::actions::machine::live::Keyring;
use crate::actions::text::{WIDTH, lay_out};
use crate::runtime::names;
use ichor_core::cluster::database::format_bytes;
use ichor_core::cluster::dead_members;
use ichor_core::cluster::etcd::hex;
use ichor_crds::{EtcdAlarm, EtcdDatabase};
use ichor_talos::{EtcdMember, EtcdStatus};

const COLUMNS: [&str; 8] = [
    "member", "id", "role", "healthy", "size", "in-use", "quota", "alarms",
];
const UNKNOWN: &str = "unknown";
/// The note below a table in which a row comes from a TalosMachine's status, and not from etcd.
const STORED_ROW_NOTE: &str = "A row with ~ is what Ichor has last stored. Its sizes are rounded to 1/64 of the quota, and are at least that large.";

/// Arguments of `ichor etcd status`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "\
It requires the role ichor-inspector or permission to read the cluster's secrets bundle, and a route to port 50000 of the control planes.
Without these, it shows the values that the controller last reported.")]
pub struct EtcdStatusArgs {
    /// Name of the cluster, if there are several.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    #[command(flatten)]
    kube: KubeArgs,
}

/// Prints the members.
pub async fn run(args: &EtcdStatusArgs) -> anyhow::Result<Outcome> {
    let client = args.kube.client().await?;
    let cluster = find_cluster(&client, args.kube.namespace(), args.cluster.as_deref()).await?;
    let report = Box::pin(read_etcd(&client, &cluster, &Keyring::in_home(), &dialer())).await?;
    let mut lines = report_lines(&report);
    let dead = if report.listed.is_empty() {
        dead_members::of(&cluster).cloned()
    } else {
        dead_members::among(&cluster, report.listed.iter().map(|member| hex(member.id)))
    };
    if let Some(dead) = dead {
        lines.push(String::new());
        lines.extend(lay_out(
            &dead_members::paragraphs(&dead, &cluster).join("\n"),
            WIDTH,
        ));
    }
    output::write(&(lines.join("\n") + "\n"))?;
    Ok(Outcome::Done)
}

/// Returns the table of the control planes and of all other members, followed by notes about what
/// could not be read.
fn report_lines(report: &EtcdReport) -> Vec<String> {
    let control_planes = &report.control_planes;
    let is_control_plane = |member: &EtcdMember| {
        control_planes.iter().any(|machine| match &machine.live {
            Some(status) => status.member_id == member.id,
            None => machine.name == member.hostname,
        })
    };
    let other_members = report
        .listed
        .iter()
        .filter(|member| !is_control_plane(member));
    let rows = control_planes
        .iter()
        .map(control_plane_row)
        .chain(other_members.map(other_member_row));
    let mut lines = Table::new(COLUMNS, rows).lines();
    let has_stored_row = control_planes
        .iter()
        .any(|machine| machine.live.is_none() && machine.stored.is_some());
    let stored_note = has_stored_row.then_some(STORED_ROW_NOTE);
    let read_failures = report.gaps.iter().map(String::as_str);
    for note in stored_note.into_iter().chain(read_failures) {
        lines.push(String::new());
        lines.extend(lay_out(note, WIDTH));
    }
    lines
}

fn control_plane_row(machine: &ControlPlane) -> [String; 8] {
    let name = machine.name.as_str();
    match (&machine.live, &machine.stored) {
        (Some(status), stored) => live_row(name, status, stored.as_ref()),
        (None, Some(stored)) => stored_row(name, stored),
        (None, None) => unknown_row(name, UNKNOWN),
    }
}

/// Returns the row of a member that has answered. `stored` only provides the quota.
fn live_row(name: &str, status: &EtcdStatus, stored: Option<&EtcdDatabase>) -> [String; 8] {
    let role = if status.learner {
        "learner"
    } else if status.leader == status.member_id {
        "leader"
    } else {
        "follower"
    };
    [
        name.to_owned(),
        format!("{:016x}", status.member_id),
        role.to_owned(),
        if status.is_healthy() { "yes" } else { "no" }.to_owned(),
        format_bytes(status.db_size),
        format_bytes(status.db_size_in_use),
        stored.map_or_else(|| UNKNOWN.to_owned(), format_quota),
        format_alarms(&status.alarms),
    ]
}

/// Returns the row of a member that could not be read, from its TalosMachine's status. `~` marks
/// the values that may be out of date.
fn stored_row(name: &str, stored: &EtcdDatabase) -> [String; 8] {
    let role = if stored.leader {
        "~leader"
    } else {
        "~follower"
    };
    [
        name.to_owned(),
        UNKNOWN.to_owned(),
        role.to_owned(),
        UNKNOWN.to_owned(),
        format!("~{}", format_bytes(stored.size_bytes)),
        format!("~{}", format_bytes(stored.used_bytes)),
        format_quota(stored),
        format_alarms(&stored.alarms),
    ]
}

/// Returns the row of a member that belongs to no approved control plane. A member that is still
/// joining has no host name yet.
fn other_member_row(member: &EtcdMember) -> [String; 8] {
    let name = if member.hostname.is_empty() {
        UNKNOWN
    } else {
        member.hostname.as_str()
    };
    unknown_row(name, &format!("{:016x}", member.id))
}

fn unknown_row(name: &str, id: &str) -> [String; 8] {
    let mut row = [UNKNOWN; 8];
    row[0] = name;
    row[1] = id;
    row.map(str::to_owned)
}

/// Formats the quota from the TalosMachine's status. The quota is never read from the machine: it
/// is part of the configuration, which the role `os:reader` may not read.
fn format_quota(stored: &EtcdDatabase) -> String {
    stored
        .quota_bytes
        .map_or_else(|| "none".to_owned(), format_bytes)
}

fn format_alarms(raised: &[EtcdAlarm]) -> String {
    if raised.is_empty() {
        return "none".to_owned();
    }
    EtcdAlarm::ALL
        .into_iter()
        .filter(|alarm| raised.contains(alarm))
        .map(EtcdAlarm::name)
        .collect::<Vec<_>>()
        .join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_is_shown_with_what_is_known_about_it() {
        let stored = EtcdDatabase {
            size_bytes: 32 << 20,
            used_bytes: 32 << 20,
            quota_bytes: Some(2 << 30),
            ..EtcdDatabase::default()
        };
        let leader = EtcdStatus {
            member_id: 1,
            leader: 1,
            errors: 1,
            db_size: 4 << 20,
            db_size_in_use: 3 << 20,
            alarms: vec![EtcdAlarm::NoSpace],
            ..EtcdStatus::default()
        };
        let machine = |name: &str, live| ControlPlane {
            name: name.to_owned(),
            live,
            stored: Some(stored.clone()),
        };
        let member = |id| EtcdMember {
            id,
            hostname: format!("cp-{id}"),
            ..EtcdMember::default()
        };
        let report = EtcdReport {
            control_planes: vec![machine("cp-1", Some(leader)), machine("cp-2", None)],
            listed: vec![member(1), member(2), member(3)],
            gaps: vec!["cp-2 cannot be read".to_owned()],
        };
        let text = report_lines(&report).join("\n");
        let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let want = "MEMBER ID ROLE HEALTHY SIZE IN-USE QUOTA ALARMS \
            cp-1 0000000000000001 leader yes 4 MiB 3 MiB 2.0 GiB NOSPACE \
            cp-2 unknown ~follower unknown ~32 MiB ~32 MiB 2.0 GiB none \
            cp-3 0000000000000003 unknown unknown unknown unknown unknown unknown";
        assert_eq!(
            words,
            format!("{want} {STORED_ROW_NOTE} cp-2 cannot be read")
        );
    }
}
