//! Reads one machine's vitals, resources and logs for the support archive. The client certificate
//! has the role `os:reader`, so Talos itself withholds sensitive resources.

use super::archive::file_name;
use crate::actions::config::ConfigError;
use crate::actions::machine::live::{self, KERNEL, Monitor, ReadAccess};
use crate::actions::text::rows::Row;
use crate::actions::view::vitals_rows;
use crate::runtime::clock;
use ichor_crds::TalosMachine;
use ichor_talos::Connection;

/// Maximum size of a log, in bytes. Talos keeps about 1 MiB.
const LOG_MAX_BYTES: usize = 4 << 20;
/// Maximum number of logs of a machine.
const LOG_COUNT_MAX: usize = 64;
/// The namespaces and types of the resources that help to find a fault.
const RESOURCES: [(&str, &str); 18] = [
    ("runtime", "MachineStatuses.runtime.talos.dev"),
    ("runtime", "Versions.runtime.talos.dev"),
    ("runtime", "ExtensionStatuses.runtime.talos.dev"),
    ("runtime", "Diagnostics.runtime.talos.dev"),
    ("runtime", "Services.v1alpha1.talos.dev"),
    ("runtime", "TimeStatuses.v1alpha1.talos.dev"),
    ("runtime", "Disks.block.talos.dev"),
    ("runtime", "DiscoveredVolumes.block.talos.dev"),
    ("runtime", "VolumeStatuses.block.talos.dev"),
    ("hardware", "SystemInformations.hardware.talos.dev"),
    ("network", "AddressStatuses.net.talos.dev"),
    ("network", "RouteStatuses.net.talos.dev"),
    ("network", "ResolverStatuses.net.talos.dev"),
    ("network", "HostnameStatuses.net.talos.dev"),
    ("cluster", "Members.cluster.talos.dev"),
    ("etcd", "EtcdMembershipStatuses.etcd.talos.dev"),
    ("k8s", "Nodenames.kubernetes.talos.dev"),
    ("k8s", "StaticPodStatuses.kubernetes.talos.dev"),
];

/// The path of a file in the archive, and its text or the error from reading it.
pub(super) type File = (String, Result<String, ConfigError>);

/// Reads all files for a machine. Fails only if the connection fails; other errors are returned
/// with their file.
pub(super) async fn read(access: &ReadAccess, machine: &TalosMachine) -> anyhow::Result<Vec<File>> {
    let allow_local_addresses = true;
    let connection = access
        .connect(machine, &live::dialer(allow_local_addresses))
        .await?;
    let mut files = vec![("summary.txt".to_owned(), read_summary(&connection).await)];
    for (namespace, kind) in RESOURCES {
        let text = read_resources(&connection, namespace, kind).await;
        files.push((format!("resources/{kind}.yaml"), text));
    }
    match live::log_names(&connection).await {
        Ok(names) => {
            for name in names.iter().take(LOG_COUNT_MAX) {
                files.push((
                    format!("logs/{}.log", file_name(name)),
                    read_log(&connection, name).await,
                ));
            }
        }
        Err(error) => files.push(("logs".to_owned(), Err(error))),
    }
    Ok(files)
}

async fn read_summary(connection: &Connection) -> Result<String, ConfigError> {
    let vitals = Monitor::start(connection.clone()).await?.read().await?;
    let lines: Vec<_> = vitals_rows(&vitals, clock::now())
        .iter()
        .flat_map(Row::lines)
        .collect();
    Ok(lines.join("\n") + "\n")
}

async fn read_resources(
    connection: &Connection,
    namespace: &'static str,
    kind: &'static str,
) -> Result<String, ConfigError> {
    let resources = connection.resources_as_yaml(namespace, kind).await?;
    let documents: Vec<_> = resources
        .iter()
        .map(|(id, yaml)| format!("--- # {id}\n{yaml}"))
        .collect();
    Ok(documents.concat())
}

/// Reads a log without escaping it or shortening its lines, because the redactor only recognizes
/// whole secrets. A log that is too long is cut at the end of a line.
async fn read_log(connection: &Connection, name: &str) -> Result<String, ConfigError> {
    let mut log = match name {
        // Read all earlier lines, and do not follow the log.
        KERNEL => connection.kernel_log(true, false),
        _ => connection.service_log(name, None, false),
    };
    let mut bytes = Vec::new();
    while let Some(chunk) = log.chunk().await? {
        bytes.extend(chunk);
        if bytes.len() > LOG_MAX_BYTES {
            let last_newline = bytes.iter().rposition(|byte| *byte == b'\n');
            bytes.truncate(last_newline.unwrap_or_default());
            bytes.extend(b"\n(the rest is left out)\n");
            break;
        }
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
