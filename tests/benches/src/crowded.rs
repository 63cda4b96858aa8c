//! Measures the effect of a thousand slow clients on normal reviews, and when the server closes their connections.

use crate::admission::{Ground, ICHOR, Load, PEER, Series, milliseconds, rounds};
use crate::figures::number;
use crate::hold::{Held, TIMEOUT};
use crate::process::{Memory, Server};
use crate::report::{Table, thousands};
use crate::slow::allow_files;
use anyhow::{Context, Result};
use ichor_webhook::VALIDATE_MACHINERECLAIMS;
use std::time::Duration;

/// Number of slow clients.
const SLOW: usize = 1_000;
/// Duration of the observation without other load. It is longer than either server waits for a handshake or a header.
const WATCHED: Duration = Duration::from_mins(2);
/// Number of files that the servers may open. Ichor uses at most a quarter of them for connections.
const OPEN_FILES: u64 = 6_000;

/// The results.
pub struct Crowded {
    /// Each server at each rate, first without slow clients and then with them.
    series: Vec<Series>,
    /// By server: memory at rest, peak memory with the slow clients, and the results of all clients.
    held: Vec<(&'static str, Memory, Memory, Held)>,
}

/// Measures Ichor and its peer: first the latencies in turn, and then both at the same time with only the slow clients, because they are
/// nearly idle then.
pub async fn measure(ground: &Ground) -> Result<Crowded> {
    allow_files(OPEN_FILES)?;
    let servers = [ground.ichor().await?, ground.peer(None).await?];
    let rest = [servers[0].memory()?, servers[1].memory()?];
    let load = Load::of(VALIDATE_MACHINERECLAIMS);
    let mut peaks = [Series::peak(ICHOR), Series::peak(PEER)];
    rounds(ground, ground.rounds.min(3), &servers, &load, &mut peaks).await?;
    let [ichor, peer] = peaks.map(|peak| (peak.rate() / 2.0).round());
    let rates = [(ICHOR, peer), (PEER, peer), (ICHOR, ichor)];
    let mut series: Vec<Series> = rates
        .into_iter()
        .flat_map(|(name, rate)| [0, SLOW].map(|slow| Series::at(name, rate, slow)))
        .collect();
    rounds(ground, ground.rounds, &servers, &load, &mut series).await?;
    let (one, other) = tokio::try_join!(hold(ground, &servers[0]), hold(ground, &servers[1]))?;
    let mut held = Vec::new();
    for ((server, rest), watched) in servers.iter().zip(rest).zip([one, other]) {
        held.push((server.name, rest, server.memory()?, watched));
    }
    Ok(Crowded { series, held })
}

async fn hold(ground: &Ground, server: &Server) -> Result<Held> {
    let mut command = ground.client("hold", server);
    command.arg("--path").arg(VALIDATE_MACHINERECLAIMS);
    command.arg("--slow").arg(SLOW.to_string());
    command.arg("--seconds").arg(WATCHED.as_secs().to_string());
    let output = ground.output(&mut command, server).await?;
    serde_json::from_slice(&output).context("read the results of the slow clients")
}

/// Returns the tables of the report.
pub fn tables(crowded: &Crowded) -> [Table; 3] {
    [
        latency(&crowded.series),
        dropped(&crowded.held),
        newcomers(&crowded.held),
    ]
}

fn latency(series: &[Series]) -> Table {
    let mut summary = Vec::new();
    let mut rows = Vec::new();
    for pair in series.as_chunks::<2>().0 {
        let (without, with) = (&pair[0], &pair[1]);
        let rate = thousands(without.rate.unwrap_or_default());
        let ratio = with.p99() / without.p99();
        summary.push(format!("{ratio:.2} for {} at {rate} reviews/s", with.name));
        rows.push(vec![
            with.name.to_owned(),
            rate,
            format!("{:.2}", without.p50()),
            format!("{:.2}", with.p50()),
            format!("{:.2}", without.p99()),
            format!("{:.2}", with.p99()),
            format!("{ratio:.2}"),
            thousands(with.median(|run| number(run.answered.held))),
            thousands(with.median(|run| number(run.answered.anew))),
        ]);
    }
    Table {
        title: format!("Reviews on open connections, with and without {SLOW} slow clients"),
        summary: format!(
            "The p99 with slow clients, divided by the p99 without them: {}.",
            summary.join(", ")
        ),
        head: vec![
            "server on one core",
            "reviews/s",
            "p50 without, ms",
            "p50 with, ms",
            "p99 without, ms",
            "p99 with, ms",
            "p99 with ÷ without",
            "slow clients still connected",
            "reopened connections",
        ],
        rows,
    }
}

fn dropped(held: &[(&'static str, Memory, Memory, Held)]) -> Table {
    let seconds = WATCHED.as_secs();
    let mut summary = Vec::new();
    let mut rows = Vec::new();
    for (server, _, _, held) in held {
        let (all, gone) = held.slow.iter().fold((0, 0), |(all, gone), it| {
            (all + it.count, gone + it.dropped)
        });
        summary.push(format!("{server} {gone} of {all}"));
        for it in &held.slow {
            let after = match it.dropped {
                0 => "-".to_owned(),
                _ => format!("{:.0}", it.half_after.as_secs_f64()),
            };
            rows.push(vec![
                (*server).to_owned(),
                it.behaviour.words().to_owned(),
                it.count.to_string(),
                it.dropped.to_string(),
                after,
            ]);
        }
    }
    Table {
        title: format!("Slow clients that are disconnected within {seconds} s"),
        summary: format!("Disconnected clients: {}.", summary.join(", ")),
        head: vec![
            "server",
            "slow clients that",
            "clients",
            "disconnected",
            "median time until then, s",
        ],
        rows,
    }
}

fn newcomers(held: &[(&'static str, Memory, Memory, Held)]) -> Table {
    let patience = TIMEOUT.as_secs();
    let mut summary = Vec::new();
    let rows = held.iter().map(|(server, rest, with, held)| {
        summary.push(format!(
            "{server} answers {} of {}, the slowest after {:.0} ms",
            held.answered,
            held.new,
            milliseconds(held.worst)
        ));
        vec![
            (*server).to_owned(),
            format!("{} of {}", held.answered, held.new),
            format!("{:.1}", milliseconds(held.p50)),
            format!("{:.1}", milliseconds(held.worst)),
            format!("{:.0}", rest.now),
            format!("{:.0}", with.peak),
        ]
    });
    let rows = rows.collect();
    Table {
        title: format!("New clients, one per second, with {SLOW} slow clients"),
        summary: format!(
            "Within {patience} s, the timeout of an API server: {}.",
            summary.join(", ")
        ),
        head: vec![
            "server",
            "answered",
            "median latency, ms",
            "maximum, ms",
            "memory at rest, MiB",
            "peak memory, MiB",
        ],
        rows,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::Run;
    use crate::load::Answered;
    use crate::slow::{Behaviour, BehaviourResult};

    fn series(slow: usize, p99: u64) -> Series {
        let mut series = Series::at(ICHOR, 4_000.0, slow);
        let answered = Answered {
            total: 1,
            rate: 4_000.0,
            p50: Duration::from_millis(1),
            p99: Duration::from_millis(p99),
            held: slow,
            anew: slow / 500,
        };
        series.runs.push(Run {
            answered,
            per_core: 1.0,
            ..Run::default()
        });
        series
    }

    #[test]
    fn latencies_with_and_without_slow_clients_share_a_row() {
        let table = latency(&[series(0, 2), series(SLOW, 3)]);
        let want = [
            "Ichor", "4,000", "1.00", "1.00", "2.00", "3.00", "1.50", "1,000", "2",
        ];
        assert_eq!(table.rows, [want]);
        assert_eq!(
            table.summary,
            "The p99 with slow clients, divided by the p99 without them: 1.50 for Ichor at 4,000 reviews/s."
        );
    }

    #[test]
    fn tables_show_closed_connections_and_served_clients() {
        let memory = Memory {
            now: 9.0,
            peak: 20.0,
        };
        let result = |behaviour, dropped| BehaviourResult {
            behaviour,
            count: 250,
            dropped,
            half_after: Duration::from_secs(5),
        };
        let held = Held {
            slow: vec![
                result(Behaviour::Handshake, 250),
                result(Behaviour::Idle, 0),
            ],
            new: 35,
            answered: 30,
            p50: Duration::from_millis(2),
            worst: Duration::from_millis(40),
        };
        let held = [("Ichor", memory, memory, held)];
        let (gone, new) = (dropped(&held), newcomers(&held));
        assert_eq!(gone.rows[0][2..], ["250", "250", "5"]);
        assert_eq!(gone.rows[1][2..], ["250", "0", "-"]);
        assert!(
            gone.summary.ends_with("Ichor 250 of 500."),
            "{}",
            gone.summary
        );
        assert_eq!(new.rows, [["Ichor", "30 of 35", "2.0", "40.0", "9", "20"]]);
        assert!(
            new.summary.ends_with("30 of 35, the slowest after 40 ms."),
            "{}",
            new.summary
        );
    }
}
