//! Reads etcd's storage quota from a configuration, and refuses to lower the quota below the size
//! of the database.

use crate::MachineExt as _;
use ichor_crds::TalosMachine;
use ichor_machineconfig::{Config, argument_number};

/// The quota of an etcd without `quota-backend-bytes`.
pub const DEFAULT_QUOTA: i64 = 2 << 30;

/// Returns the quota in bytes from the configuration of a control plane, or `None` if the quota is
/// disabled. The configuration is the only source, because Talos does not report the quota.
pub fn quota(config: &Config) -> Option<i64> {
    let bytes = config.documents().iter().find_map(|document| {
        let arguments = match document.kind() {
            "v1alpha1" => &document.value()["cluster"]["etcd"]["extraArgs"],
            "EtcdMemberConfig" => &document.value()["extraArgs"],
            _ => return None,
        };
        argument_number(arguments.get("quota-backend-bytes")?)
    });
    match bytes {
        None | Some(0) => Some(DEFAULT_QUOTA),
        Some(bytes) => (bytes > 0).then_some(bytes),
    }
}

/// Returns a refusal if `after` lowers the quota to the size of the machine's database or below.
/// etcd would then refuse all writes.
pub fn quota_below_size(machine: &TalosMachine, before: &Config, after: &Config) -> Option<String> {
    let database = machine.etcd_database()?;
    let new = quota(after)?;
    let is_lowered = quota(before).is_none_or(|old| new < old);
    (is_lowered && new <= database.size_bytes).then(|| {
        format!(
            "the quota of etcd would be {new} bytes, but its database has about {} already, so etcd would refuse all writes. Raise \
             cluster.etcd.extraArgs.quota-backend-bytes, or defragment first",
            database.size_bytes
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_that_etcd_cannot_read_or_has_exceeded_is_refused() {
        let config = |quota: &str| {
            let text =
                format!("cluster: {{etcd: {{extraArgs: {{quota-backend-bytes: {quota}}}}}}}");
            Config::parse(&text).expect("a configuration")
        };
        let mut machine = crate::operations::tests::machine("a", "a", "controlplane");
        machine.status.get_or_insert_default().etcd = Some(Box::new(ichor_crds::EtcdDatabase {
            size_bytes: 128 << 20,
            ..ichor_crds::EtcdDatabase::default()
        }));
        for (before, after, is_unreadable, is_exceeded) in [
            ("'0'", "'8589934592'", false, false),
            ("'0'", "8Gi", true, false),
            ("'0'", "['8Gi', '8589934592']", true, false),
            ("'0'", "'8192'", false, true),
            ("'8192'", "'8192'", false, false),
        ] {
            let findings = ichor_machineconfig::findings(&config(after));
            let is_named = findings
                .iter()
                .any(|found| found.text.contains("a number of bytes"));
            let refusal = quota_below_size(&machine, &config(before), &config(after));
            assert_eq!(
                (is_named, refusal.is_some()),
                (is_unreadable, is_exceeded),
                "{after}"
            );
        }
    }

    #[test]
    fn the_quota_is_read_as_etcd_reads_it() {
        for (arguments, want) in [
            ("{}", Some(DEFAULT_QUOTA)),
            ("{quota-backend-bytes: '0'}", Some(DEFAULT_QUOTA)),
            ("{quota-backend-bytes: '8589934592'}", Some(8 << 30)),
            ("{quota-backend-bytes: ['1', '4096']}", Some(4096)),
            ("{quota-backend-bytes: '-1'}", None),
        ] {
            for text in [
                format!("cluster: {{etcd: {{unknown: 1, extraArgs: {arguments}}}}}"),
                format!("{{apiVersion: v1alpha1, kind: EtcdMemberConfig, extraArgs: {arguments}}}"),
            ] {
                let config = Config::parse(&text).expect("a configuration");
                assert_eq!(quota(&config), want, "{text}");
            }
        }
    }
}
