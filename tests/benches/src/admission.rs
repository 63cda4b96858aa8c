//! Measures admission on one core: Ichor's webhook, a handler that does nothing, and the same rules in Go, with interleaved runs.

use crate::audit::{NewEvents, Requests};
use crate::connect::HOST;
use crate::cores::Cores;
use crate::figures::{median, per_second};
use crate::load::Answered;
use crate::process::{Memory, Server};
use anyhow::{Context, Result, ensure};
use ichor_ground::controller::free_address;
use ichor_ground::pki::KubernetesCa;
use ichor_ground::{Controller, ControllerOptions, World};
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Names of the servers in the report.
pub const ICHOR: &str = "Ichor";
/// The peer.
pub const PEER: &str = "controller-runtime (Go)";

/// Shared by all measurements of admission.
pub struct Ground {
    /// Number of interleaved runs, of which the report has the median.
    pub rounds: usize,
    cores: Cores,
    peer: PathBuf,
    /// Path of this program.
    bench: PathBuf,
    /// Folder with the certificates.
    folder: tempfile::TempDir,
}

impl Ground {
    /// Creates the certificates. `peer` is the webhook in Go.
    pub fn new(rounds: usize, cores: Cores, peer: PathBuf) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let ca = KubernetesCa::generate()?;
        let leaf = ca.server(IpAddr::V4(Ipv4Addr::LOCALHOST), HOST)?;
        for (name, text) in [
            ("ca.crt", &ca.certificate),
            ("tls.crt", &leaf.certificate),
            ("tls.key", &leaf.key),
        ] {
            std::fs::write(folder.path().join(name), text)?;
        }
        Ok(Self {
            rounds,
            cores,
            peer,
            bench: std::env::current_exe()?,
            folder,
        })
    }

    /// Starts a handler that does nothing, with Ichor's own server.
    pub async fn nothing(&self) -> Result<Server> {
        let mut command = self.serve();
        command.arg("--nothing");
        Server::start("axum (empty handler)", command).await
    }

    /// Starts Ichor's webhook without an API server.
    pub async fn ichor(&self) -> Result<Server> {
        let mut command = self.serve();
        // The log is discarded, because some measurements send invalid reviews on purpose, which cause warnings.
        command.stderr(std::process::Stdio::null());
        Server::start(ICHOR, command).await
    }

    /// Starts `ichor webhook` with the API server of `world`, and waits until it is ready. The load then trusts its CA, too.
    pub async fn webhook(&self, world: &World) -> Result<Server> {
        let binary = self.folder.path().join("ichor");
        self.cores.write_script(&binary, &world.options.binary)?;
        let options = ControllerOptions {
            binary,
            role: "webhook",
            webhook: free_address()?,
            name: "webhook".to_owned(),
            ..world.options.clone()
        };
        let webhook = Controller::start(&world.plane, &options).await?;
        let get = [
            "get",
            "validatingwebhookconfiguration",
            "ichor",
            "-o=go-template={{(index .webhooks 0).clientConfig.caBundle | base64decode}}",
        ];
        let bundle = world.plane.kubectl().run(&get).await?;
        let ca = self.folder.path().join("ca.crt");
        std::fs::write(&ca, [std::fs::read_to_string(&ca)?, bundle].join("\n"))?;
        Server::running(ICHOR, options.webhook, webhook)
    }

    /// Starts the peer in Go. Without a kubeconfig, it has no API server.
    pub async fn peer(&self, kubeconfig: Option<&Path>) -> Result<Server> {
        let mut command = self.cores.server(&self.peer);
        command.arg("--addr").arg(free_address()?.to_string());
        command.arg("--cert-dir").arg(self.folder.path());
        match kubeconfig {
            Some(kubeconfig) => command.arg("--kubeconfig").arg(kubeconfig),
            None => command.arg("--stub-access-review"),
        };
        // The output of the peer is not needed. If it fails to start, its ready line is missing.
        command.stderr(std::process::Stdio::null());
        Server::start(PEER, command).await
    }

    fn serve(&self) -> tokio::process::Command {
        let mut command = self.cores.server(&self.bench);
        command
            .arg("serve")
            .arg("--cert-dir")
            .arg(self.folder.path());
        command
    }

    /// Returns a command that runs `program` on the core of the servers, while none of them is busy.
    pub fn pinned(&self, program: &Path) -> tokio::process::Command {
        self.cores.server(program)
    }

    /// Returns a command that runs a part of this program in the same way.
    pub fn alone(&self, part: &str) -> tokio::process::Command {
        let mut command = self.pinned(&self.bench);
        command.arg(part);
        command
    }

    /// Returns a command that runs this program as a client of `server`, on the core of the load.
    pub fn client(&self, part: &str, server: &Server) -> tokio::process::Command {
        let mut command = self.cores.load(&self.bench);
        command.arg(part).arg("--addr").arg(server.addr.to_string());
        command.arg("--ca").arg(self.folder.path().join("ca.crt"));
        command
    }

    /// Returns the output of a client of `server`.
    pub async fn output(
        &self,
        client: &mut tokio::process::Command,
        server: &Server,
    ) -> Result<Vec<u8>> {
        let output = client.output().await.context("start the load")?;
        ensure!(
            output.status.success(),
            "the load on {} failed: {}",
            server.name,
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(output.stdout)
    }

    /// Runs one measurement of `server`.
    async fn measure(&self, server: &Server, load: &Load, series: &Series) -> Result<Run> {
        let mut command = self.client("load", server);
        for path in &load.paths {
            command.arg("--path").arg(path);
        }
        command.arg("--millis").arg(load.millis.to_string());
        command.arg("--streams").arg(load.streams.to_string());
        command.arg("--slow").arg(series.slow.to_string());
        if let Some(rate) = series.rate {
            command.arg("--rate").arg(rate.to_string());
        }
        let events = server.audit_log.as_deref().map(NewEvents::of).transpose()?;
        let before = server.cpu()?;
        let output = self.output(&mut command, server).await?;
        let answered: Answered = serde_json::from_slice(&output)?;
        let cpu = server.cpu()?.saturating_sub(before);
        Ok(Run {
            per_core: per_second(answered.total, cpu),
            requests: events
                .map(NewEvents::count)
                .transpose()?
                .unwrap_or_default(),
            answered,
        })
    }
}

/// The reviews and the duration of a load.
#[derive(Clone, Debug)]
pub struct Load {
    /// Paths of webhooks, to which the reviews are sent in turn.
    pub paths: Vec<String>,
    /// Duration of one measurement.
    pub millis: u64,
    /// Concurrent reviews on each of the eight connections when the peak is measured.
    pub streams: usize,
}

impl Load {
    /// Returns a load that measures the peak and the latencies of one webhook.
    pub fn of(path: &str) -> Self {
        Self {
            paths: vec![path.to_owned()],
            millis: 1200,
            streams: 4,
        }
    }
}

/// The result of one measurement.
#[derive(Debug, Default)]
pub struct Run {
    /// Results of the load generator.
    pub answered: Answered,
    /// Responses per second of the server's CPU time, which does not depend on other load of the machine.
    pub per_core: f64,
    /// Requests to the API server, if there is one.
    pub requests: Requests,
}

/// All measurements of one server at one rate.
#[derive(Debug)]
pub struct Series {
    /// Name of the server.
    pub name: &'static str,
    /// The requested rate, or `None` for the peak.
    pub rate: Option<f64>,
    /// Number of slow clients that hold connections at the same time.
    pub slow: usize,
    /// The runs.
    pub runs: Vec<Run>,
}

impl Series {
    /// Returns the median of a value over the runs.
    pub fn median(&self, of: impl Fn(&Run) -> f64) -> f64 {
        median(self.runs.iter().map(of))
    }

    /// Returns the median of the median latencies, in milliseconds.
    pub fn p50(&self) -> f64 {
        self.median(|run| milliseconds(run.answered.p50))
    }

    /// Returns the median of the 99th percentiles, in milliseconds.
    pub fn p99(&self) -> f64 {
        self.median(|run| milliseconds(run.answered.p99))
    }
}

pub fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

/// All series of one path, and the memory of the servers at the end.
pub struct Measured {
    /// All series, in the order of the measurements.
    pub series: Vec<Series>,
    /// Memory by the name of the server.
    pub memory: Vec<(&'static str, Memory)>,
}

/// Returns the rates (reviews per second) for the latencies, based on the peaks.
pub type Rates = fn(&[Series]) -> Vec<f64>;

/// Measures no latencies.
pub fn no_rates(_: &[Series]) -> Vec<f64> {
    Vec::new()
}

/// Returns half of Ichor's peak and half of its peer's.
pub fn half_of_each(peaks: &[Series]) -> Vec<f64> {
    let named = [ICHOR, PEER].map(|name| peaks.iter().find(|peak| peak.name == name));
    let named = named.into_iter().flatten();
    named.map(|peak| (peak.rate() / 2.0).round()).collect()
}

/// Returns half of the lower peak, which both servers reach.
pub fn half_of_the_lower(peaks: &[Series]) -> Vec<f64> {
    half_of_each(peaks)
        .into_iter()
        .reduce(f64::min)
        .into_iter()
        .collect()
}

/// Measures `servers` in interleaved rounds: each at its peak, and then at those of the `rates` that it can reach.
pub async fn interleaved(
    ground: &Ground,
    servers: &[Server],
    load: &Load,
    rates: Rates,
) -> Result<Measured> {
    let mut series: Vec<Series> = servers
        .iter()
        .map(|server| Series::peak(server.name))
        .collect();
    // This warms everything up and is not part of the result.
    rounds(ground, 1, servers, load, &mut series).await?;
    for one in &mut series {
        one.runs.clear();
    }
    rounds(ground, ground.rounds, servers, load, &mut series).await?;
    let mut tails = Vec::new();
    for rate in rates(&series) {
        let within = series.iter().filter(|one| rate < one.rate() * 0.75);
        tails.extend(within.map(|one| Series::at(one.name, rate, 0)));
    }
    rounds(ground, ground.rounds, servers, load, &mut tails).await?;
    series.append(&mut tails);
    let mut memory = Vec::new();
    for server in servers {
        memory.push((server.name, server.memory()?));
    }
    Ok(Measured { series, memory })
}

/// Adds `rounds` runs to each of the series, in turn.
pub async fn rounds(
    ground: &Ground,
    rounds: usize,
    servers: &[Server],
    load: &Load,
    series: &mut [Series],
) -> Result<()> {
    for _ in 0..rounds {
        for one in series.iter_mut() {
            let server = servers.iter().find(|server| server.name == one.name);
            let server = server.with_context(|| format!("no server {}", one.name))?;
            one.runs.push(ground.measure(server, load, one).await?);
        }
    }
    Ok(())
}

impl Series {
    /// Returns an empty series of a server at its peak.
    pub fn peak(name: &'static str) -> Self {
        Self {
            name,
            rate: None,
            slow: 0,
            runs: Vec::new(),
        }
    }

    /// Returns an empty series of a server at a rate, with slow clients.
    pub fn at(name: &'static str, rate: f64, slow: usize) -> Self {
        Self {
            rate: Some(rate),
            slow,
            ..Self::peak(name)
        }
    }

    /// Returns the median of the responses per second.
    pub fn rate(&self) -> f64 {
        self.median(|run| run.answered.rate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_are_measured_at_half_of_a_peak() {
        let peak = |name, rate| {
            let mut peak = Series::peak(name);
            let answered = Answered {
                rate,
                ..Answered::default()
            };
            peak.runs.push(Run {
                answered,
                per_core: rate,
                ..Run::default()
            });
            peak
        };
        let peaks = [
            peak("nothing", 9_000.0),
            peak(ICHOR, 6_000.0),
            peak(PEER, 1_001.0),
        ];
        assert_eq!(half_of_each(&peaks), [3_000.0, 501.0]);
        assert_eq!(half_of_the_lower(&peaks), [501.0]);
        assert!(half_of_the_lower(&[]).is_empty());
    }
}
