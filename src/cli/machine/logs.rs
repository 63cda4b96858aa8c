//! `ichor machine logs`.

use crate::actions::config::ConfigError;
use crate::actions::machine::live::{self, KERNEL, Keyring, LogReader};
use crate::cli::connect::{KubeArgs, dialer};
use crate::cli::direct;
use crate::cli::objects::{find_machine, machine_name, remark};
use crate::cli::outcome::Outcome;
use crate::runtime::{clock, names};
use anyhow::Context as _;
use ichor_talos::Connection;
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;
use std::time::Duration;

/// Minimum time between two certificates, whatever the clocks say.
const RENEWAL_MIN: Duration = Duration::from_mins(1);

/// Arguments of `ichor machine logs`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "\
It requires the role ichor-inspector or permission to read the cluster's secrets bundle, and a route to port 50000 of the machine.
Talos loses its logs at a reboot.")]
pub struct LogsArgs {
    /// Name of the machine: its UUID, its host name, or the name or address of its Kubernetes Node.
    #[arg(value_name = "NAME", value_parser = machine_name)]
    name: String,
    /// Service of Talos, such as kubelet, etcd or controller-runtime.
    #[arg(value_name = "SERVICE", default_value = KERNEL)]
    service: String,
    /// Keep printing new lines, until the machine reboots.
    #[arg(short, long)]
    follow: bool,
    /// Start with this number of the last lines [default: all].
    #[arg(long, value_name = "LINES")]
    tail: Option<u32>,
    /// Cluster of the machine, if several clusters have a machine with this name.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    /// Use no API server, but this talosconfig. NAME is then an address.
    #[arg(long, value_name = "FILE")]
    talosconfig: Option<PathBuf>,
    #[command(flatten)]
    kube: KubeArgs,
}

/// Prints a log of a machine.
pub async fn logs(args: &LogsArgs) -> anyhow::Result<Outcome> {
    let talosconfig = match &args.talosconfig {
        Some(file) => Some(file.clone()),
        None => Box::pin(direct::fallback(&args.name, &args.kube)).await,
    };
    if let Some(talosconfig) = &talosconfig {
        let connection = direct::connect(&args.name, talosconfig).await?;
        let log = LogReader::open(&connection, &args.service, args.tail, args.follow).await?;
        if args.follow {
            return follow(log, &connection).await;
        }
        return print(log).await.map(|_| Outcome::Done);
    }
    let (client, namespace) = (args.kube.client().await?, args.kube.namespace());
    let machine = find_machine(&client, namespace, args.cluster.as_deref(), &args.name).await?;
    let mut tail = args.tail;
    loop {
        let access = live::access_to(&client, &machine, &Keyring::in_home()).await?;
        let connection = access.connect(&machine, &dialer()).await?;
        let log = LogReader::open(&connection, &args.service, tail, args.follow).await?;
        if !args.follow {
            return print(log).await.map(|_| Outcome::Done);
        }
        // Talos keeps the connection open, so the rights of the caller are checked again here.
        let left = clock::elapsed(clock::now(), access.expires_at).max(RENEWAL_MIN);
        if let Ok(ended) = tokio::time::timeout(left, follow(log, &connection)).await {
            return ended;
        }
        tail = Some(0);
    }
}

/// Prints a log until the machine ends it. A reboot ends the log, or closes its connection.
async fn follow(log: LogReader, connection: &Connection) -> anyhow::Result<Outcome> {
    match print(log).await {
        Ok(ClosedBy::Reader) => return Ok(Outcome::Done),
        Ok(ClosedBy::Machine) => {}
        Err(error) => {
            let is_closed = error.is::<ConfigError>() && connection.log_names().await.is_err();
            if !is_closed {
                return Err(error);
            }
        }
    }
    remark(
        "The machine has ended the log or the connection, as it does when it reboots. To read on, run the command again.",
    );
    Ok(Outcome::Done)
}

/// The side that has ended a log.
enum ClosedBy {
    Machine,
    Reader,
}

async fn print(mut log: LogReader) -> anyhow::Result<ClosedBy> {
    while let Some(lines) = log.lines().await? {
        let text: String = lines.iter().flat_map(|line| [line, "\n"]).collect();
        match std::io::stdout().write_all(text.as_bytes()) {
            // The reader may not need the rest, like head.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(ClosedBy::Reader),
            written => written.context("writing to standard output")?,
        }
    }
    Ok(ClosedBy::Machine)
}
