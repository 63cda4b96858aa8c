//! The status of etcd, and the policy for its defragmentation.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The database of a member of etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct EtcdDatabase {
    /// Size of the database file in bytes. etcd refuses writes when it reaches the quota.
    pub size_bytes: i64,
    /// Bytes of the file that are in use. A defragmentation releases the rest.
    pub used_bytes: i64,
    /// Quota in bytes, from the configuration of the machine. Absent if the quota is disabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<i64>,
    /// Active alarms: NOSPACE (etcd refuses writes) or CORRUPT (the data of members differs).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub alarms: Vec<EtcdAlarm>,
    /// Whether the machine's etcd member is the leader. Set only in the status of a TalosMachine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leader: bool,
}

/// An alarm of etcd. It applies to all members until it is disarmed.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "UPPERCASE")]
pub enum EtcdAlarm {
    /// The data of members differs.
    Corrupt,
    /// A database has reached its quota.
    NoSpace,
}

impl EtcdAlarm {
    /// All alarms, the most serious first.
    pub const ALL: [Self; 2] = [Self::Corrupt, Self::NoSpace];

    /// Returns the name that etcd uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Corrupt => "CORRUPT",
            Self::NoSpace => "NOSPACE",
        }
    }
}

/// The dead members of a cluster. The message of the condition `DeadEtcdMembers` is this value as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeadMembers {
    /// Dead members, sorted by ID.
    #[schemars(length(max = 16))]
    pub members: Vec<DeadMember>,
    /// Number of all voting members.
    #[schemars(with = "i32", range(min = 0))]
    pub voters: usize,
    /// Address of a control plane whose etcd works.
    #[schemars(with = "String", length(max = 64))]
    pub listed_by: IpAddr,
}

/// A dead member of etcd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeadMember {
    /// Host name.
    // It comes from a machine, so it is never part of a command.
    #[schemars(length(max = 253))]
    pub name: String,
    /// ID, as talosctl prints it.
    #[schemars(length(max = 32))]
    pub id: String,
    /// Peer address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>", length(max = 64))]
    pub address: Option<IpAddr>,
    /// Approved machine that has this address now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub address_taken_by: Option<String>,
    /// Whether the member is a learner.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub learner: bool,
}

/// A wipe of etcd by a restore.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct EtcdWipe {
    /// Time of the wipe.
    pub wiped_at: Time,
    /// Whether the restore was deleted. If so, restore again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restore_deleted: bool,
}

/// Who starts a defragmentation of etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum DefragmentPolicy {
    /// A person.
    Manual,
    /// Ichor.
    Automatic,
}
