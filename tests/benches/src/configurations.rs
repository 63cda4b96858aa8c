//! Measures how many machine configurations are rendered per second, compared with Talos's own Go library, and how much memory a comparison
//! of two long configurations needs.

use crate::admission::Ground;
use crate::figures::{median, number};
use crate::process::{memory, output, repeat};
use crate::report::{Table, thousands};
use crate::review::WORKER;
use anyhow::{Result, ensure};
use ichor_crds::{TalosCluster, TalosMachineSpec};
use ichor_ground::paths;
use ichor_machineconfig::{Config, Input, Running, Secrets, diff};
use serde_json::json;
use std::fmt::Write;
use std::hint::black_box;

const ROLES: [&str; 2] = ["controlplane", "worker"];
/// A secrets bundle that both libraries read.
const BUNDLE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../machineconfig/tests/golden/v1.13/secrets.yaml"
);
/// The options of Talos's library for the configuration of [`Objects`].
const TALOS: [&str; 13] = [
    "gen-config",
    "--contract",
    "v1.13",
    "--secrets",
    BUNDLE,
    "--cluster",
    "prod",
    "--endpoint",
    "https://10.5.0.2:6443",
    "--kubernetes-version",
    "v1.35.4",
    "--install-disk",
    "/dev/sda",
];
/// Number of lines in a long configuration.
const LINES: usize = 80_000;

#[derive(clap::Args)]
pub struct Args {
    /// Role of the machine.
    role: String,
}

/// Everything that determines a configuration.
struct Objects {
    cluster: TalosCluster,
    machine: TalosMachineSpec,
    secrets: Secrets,
}

impl Objects {
    fn new(role: &str) -> Result<Self> {
        let cluster = json!({
            "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.13.5", "versionContract": "v1.13",
            "kubernetesVersion": "v1.35.4", "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "self",
        });
        let machine = json!({
            "approval": "Approved", "role": role, "identity": {"uuid": WORKER}, "install": {"disk": "/dev/sda"},
        });
        Ok(Self {
            cluster: TalosCluster::new("prod", serde_json::from_value(cluster)?),
            machine: serde_json::from_value(machine)?,
            secrets: Secrets::parse(&std::fs::read_to_string(BUNDLE)?)?,
        })
    }

    fn render(&self) -> Result<Config> {
        let config = ichor_machineconfig::render(&Input {
            cluster: &self.cluster,
            machine: &self.machine,
            secrets: &self.secrets,
            running: Running::default(),
            volumes: &[],
            patches: &[],
        })?;
        Ok(config)
    }
}

/// Renders the configuration of a machine repeatedly, and prints how often per second of CPU time.
pub fn render(args: &Args) -> Result<()> {
    let objects = Objects::new(&args.role)?;
    let rate = repeat(|| {
        black_box(objects.render()?.to_yaml());
        Ok(())
    });
    println!("{}", rate?);
    Ok(())
}

/// Compares two configurations that differ in every line, and prints the peak memory of this process in MiB.
pub fn compare() -> Result<()> {
    let (one, other) = (long("a")?, long("b")?);
    let found = diff(&one, &other).len();
    ensure!(found > 0, "no difference");
    println!("{}", memory(std::process::id())?.peak);
    Ok(())
}

fn long(value: &str) -> Result<Config> {
    let mut text = "machine:\n  sysctls:\n".to_owned();
    for line in 0..LINES {
        writeln!(text, "    net.x{line}: \"{value}{line}\"")?;
    }
    Ok(Config::parse(&text)?)
}

/// The results.
#[derive(Debug)]
pub struct Configurations {
    rates: Vec<Rate>,
    /// Peak memory of a comparison in MiB.
    compared: f64,
}

/// Configurations per second of CPU time.
#[derive(Debug)]
struct Rate {
    role: &'static str,
    ichor: f64,
    talos: f64,
}

/// Renders with both libraries in turn, then compares two long configurations in a process of its own.
pub async fn measure(ground: &Ground) -> Result<Configurations> {
    let oracle = paths::oracle()?;
    let mut rates = Vec::new();
    for role in ROLES {
        let (mut ichor, mut talos) = (Vec::new(), Vec::new());
        for _ in 0..ground.rounds {
            ichor.push(output(ground.alone("render").arg(role)).await?);
            let mut generator = ground.pinned(&oracle);
            generator.args(TALOS);
            generator.args(["--role", role, "--repeat", "500ms"]);
            talos.push(output(&mut generator).await?);
        }
        rates.push(Rate {
            role,
            ichor: median(ichor),
            talos: median(talos),
        });
    }
    Ok(Configurations {
        rates,
        compared: output(&mut ground.alone("compare")).await?,
    })
}

/// Returns the tables of the report.
pub fn tables(measured: &Configurations) -> [Table; 2] {
    let faster = |rate: &Rate| rate.ichor / rate.talos;
    let summary = measured.rates.iter();
    let summary = summary.map(|rate| format!("{:.1} ({})", faster(rate), rate.role));
    let rows = measured.rates.iter().map(|rate| {
        vec![
            rate.role.to_owned(),
            thousands(rate.ichor),
            thousands(rate.talos),
            format!("{:.1}", faster(rate)),
        ]
    });
    let rendered = Table {
        title: "Machine configurations".to_owned(),
        summary: format!(
            "Per second of CPU time, Ichor renders {} times as many configurations as Talos's Go library.",
            summary.collect::<Vec<_>>().join(" and ")
        ),
        head: vec![
            "role",
            "Ichor, configurations per CPU second",
            "Talos's Go library",
            "Ichor ÷ Go",
        ],
        rows: rows.collect(),
    };
    let (lines, peak) = (
        thousands(number(LINES)),
        format!("{:.0}", measured.compared),
    );
    let compared = Table {
        title: format!("Comparison of two configurations with {lines} lines"),
        summary: format!("A process that compares them needs {peak} MiB at most."),
        head: vec!["peak memory, MiB"],
        rows: vec![vec![peak]],
    };
    [rendered, compared]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn both_libraries_render_the_same_configuration() {
        for role in ROLES {
            let arguments = [&TALOS[..], &["--role", role]].concat();
            let (_, generated) = ichor_ground::oracle::run(&arguments).await.expect("JSON");
            let generated = generated["text"].as_str().expect("a text");
            let generated = Config::parse(generated).expect("a configuration");
            let rendered = Objects::new(role).and_then(|objects| objects.render());
            let rendered = rendered.expect("a configuration");
            assert!(
                rendered.same_meaning(&generated),
                "{role}: {:#?}",
                diff(&generated, &rendered)
            );
        }
    }

    #[test]
    fn the_summary_compares_both_libraries() {
        let rate = |role, ichor| Rate {
            role,
            ichor,
            talos: 500.0,
        };
        let [rendered, _] = tables(&Configurations {
            rates: vec![rate("controlplane", 6_000.0), rate("worker", 10_250.0)],
            compared: 80.0,
        });
        assert_eq!(
            rendered.summary,
            "Per second of CPU time, Ichor renders 12.0 (controlplane) and 20.5 (worker) times as many configurations as Talos's Go library."
        );
        assert_eq!(rendered.rows[1], ["worker", "10,250", "500", "20.5"]);
    }
}
