//! The sizes and alarms of etcd, EtcdDefragment and EtcdAlarmDisarm, as in `v1alpha1_server.go` of Talos.

use tonic::Status;

use super::empty;
use crate::data::{Database, EtcdData};
use crate::node::Node;
use crate::proto::machine as pb;
use crate::proto::machine::etcd_member_alarm::AlarmType;
use crate::serve::Reply;

/// Bytes that are in use in an invented database. Its file is twice as large until it is defragmented.
const IN_USE: i64 = 4 << 20;

/// Returns the database of the machine's member.
pub async fn read(node: &Node, action: &str) -> Result<Database, Status> {
    let real = with_data(node, action, |data| data.database()).await?;
    Ok(real.unwrap_or_else(|| invented(node)))
}

/// Returns the database of a member whose cluster has no [`EtcdData`] with one.
pub fn invented(node: &Node) -> Database {
    let id = node.read(|state| state.member).unwrap_or_default();
    let is_compact = node.with_etcd(|etcd| etcd.defragmented.contains(&id));
    Database {
        size: if is_compact { IN_USE } else { 2 * IN_USE },
        size_in_use: IN_USE,
        alarms: Vec::new(),
    }
}

/// Defragments only the machine's own member, checks nothing, and answers when it is done. It disarms no alarm.
pub async fn defragment(node: &Node) -> Result<Reply, Status> {
    with_data(node, "defragment etcd", |data| data.defragment()).await?;
    let id = node.read(|state| state.member).unwrap_or_default();
    node.with_etcd(|etcd| etcd.defragmented.insert(id));
    Ok(empty())
}

/// Lists the alarms of all members.
pub async fn list_alarms(node: &Node) -> Result<Reply, Status> {
    Ok(reply(&read(node, "list etcd alarms").await?))
}

/// Disarms every alarm of every member, whatever its type, and lists them.
pub async fn disarm(node: &Node) -> Result<Reply, Status> {
    let action = "disarm etcd alarm";
    let before = read(node, action).await?;
    with_data(node, action, |data| data.disarm()).await?;
    Ok(reply(&before))
}

fn reply(database: &Database) -> Reply {
    let alarm = |text: &String| {
        let field = |name| text.split_whitespace().find_map(|it| it.strip_prefix(name));
        let id = field("memberID:").and_then(|it| it.parse().ok());
        let alarm = field("alarm:").and_then(AlarmType::from_str_name);
        pb::EtcdMemberAlarm {
            member_id: id.unwrap_or_default(),
            alarm: alarm.unwrap_or(AlarmType::None).into(),
        }
    };
    Reply::one(&pb::EtcdAlarmResponse {
        messages: vec![pb::EtcdAlarm {
            metadata: None,
            member_alarms: database.alarms.iter().map(alarm).collect(),
        }],
    })
}

/// Calls the data of the cluster, if a test has set it. `action` completes Talos's "failed to".
async fn with_data<T: Default + Send + 'static>(
    node: &Node,
    action: &str,
    call: fn(&dyn EtcdData) -> anyhow::Result<T>,
) -> Result<T, Status> {
    let Some(data) = node.etcd_data() else {
        return Ok(T::default());
    };
    let ended = tokio::task::spawn_blocking(move || call(&*data)).await;
    let result = ended.map_err(anyhow::Error::from).flatten();
    result.map_err(|error| Status::unknown(format!("failed to {action}: {error:#}")))
}
