//! Interprets the sizes of the database of etcd, and puts them in words.

use ichor_crds::EtcdDatabase;
use ichor_machineconfig::Config;
use serde_json::Value;

pub(crate) const MIB: i64 = 1 << 20;
/// The quota of an etcd without `quota-backend-bytes`.
pub const DEFAULT_QUOTA: i64 = 2048 * MIB;
/// Share of the quota from which a database is nearly full, as in the alert.
const NEARLY_FULL_PERCENT: i64 = 80;

/// Returns the quota in the configuration of a control plane; `None` if it is switched off. Talos does not report the quota that etcd runs with.
pub fn quota(config: &Config) -> Option<i64> {
    let mut documents = config.documents().iter();
    let main = documents.find(|it| it.kind() == "v1alpha1");
    let pointer = "/cluster/etcd/extraArgs/quota-backend-bytes";
    let bytes = main.and_then(|it| number(it.value().pointer(pointer)?));
    match bytes {
        None | Some(0) => Some(DEFAULT_QUOTA),
        Some(bytes) => (bytes > 0).then_some(bytes),
    }
}

/// Reads the value of an argument. Of a repeated one, etcd takes the last.
fn number(value: &Value) -> Option<i64> {
    match value {
        Value::Array(all) => number(all.last()?),
        Value::String(text) => text.parse().ok(),
        other => other.as_i64(),
    }
}

/// Returns the bytes that a defragmentation would release.
pub fn unused(database: &EtcdDatabase) -> i64 {
    database.size_bytes.saturating_sub(database.used_bytes)
}

/// Returns the size of the file in percent of the quota; 0 without a quota.
pub fn percent_of_quota(database: &EtcdDatabase) -> i64 {
    let size = database.size_bytes.saturating_mul(100);
    let percent = database.quota_bytes.and_then(|it| size.checked_div(it));
    percent.unwrap_or_default()
}

/// Whether the file is close to the quota.
pub fn is_nearly_full(database: &EtcdDatabase) -> bool {
    percent_of_quota(database) >= NEARLY_FULL_PERCENT
}

/// `640 MiB of a quota of 2.0 GiB, 256 MiB in use`
pub fn describe(database: &EtcdDatabase) -> String {
    let quota = database.quota_bytes.map_or_else(
        || "without a quota".to_owned(),
        |it| format!("of a quota of {}", format_bytes(it)),
    );
    let size = format_bytes(database.size_bytes);
    format!(
        "{size} {quota}, {} in use",
        format_bytes(database.used_bytes)
    )
}

/// Formats a size with powers of 1024, as the documentation of etcd does.
pub fn format_bytes(bytes: i64) -> String {
    match bytes / MIB {
        0 => format!("{} KiB", bytes / 1024),
        mib @ ..1024 => format!("{mib} MiB"),
        mib => format!("{}.{} GiB", mib / 1024, mib % 1024 * 10 / 1024),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quota_is_read_as_etcd_reads_it() {
        for (arguments, want) in [
            ("{}", Some(DEFAULT_QUOTA)),
            ("{quota-backend-bytes: '0'}", Some(DEFAULT_QUOTA)),
            ("{quota-backend-bytes: '8589934592'}", Some(8 << 30)),
            ("{quota-backend-bytes: ['1', '4096']}", Some(4096)),
            ("{quota-backend-bytes: '-1'}", None),
        ] {
            let text = format!("cluster: {{etcd: {{extraArgs: {arguments}}}}}");
            let config = Config::parse(&text).expect("a configuration");
            assert_eq!(quota(&config), want, "{arguments}");
        }
    }
}
