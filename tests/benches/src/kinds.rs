//! Measures creations of every kind with Ichor and its peer. Each creation consists of a mutating and a validating review, which are sent
//! in turn.

use crate::admission::{
    Ground, ICHOR, Load, Measured, PEER, Run, Series, half_of_the_lower, interleaved,
};
use crate::audit::Requests;
use crate::figures::number;
use crate::process::Server;
use crate::report::{Table, thousands};
use crate::review::KINDS;
use anyhow::Result;

/// The results.
#[derive(Debug)]
pub struct Kinds {
    rows: Vec<Row>,
    /// Peak memory of Ichor and its peer after all kinds, in MiB.
    memory: [f64; 2],
}

/// The results for one kind.
#[derive(Debug)]
struct Row {
    kind: &'static str,
    ichor: Side,
    peer: Side,
    /// Half of the lower peak, in reviews per second.
    half: f64,
}

/// The results of one server.
#[derive(Debug)]
struct Side {
    /// Reviews per second at its peak.
    rate: f64,
    /// Reviews per second of CPU time.
    per_core: f64,
    /// Latency at half of the lower peak, in milliseconds.
    p99: f64,
    /// Requests to the API server for one creation, by verb and resource.
    requests: Vec<(String, f64)>,
}

/// Measures Ichor and its peer (`servers`, in this order), one kind after the other.
pub async fn measure(ground: &Ground, servers: &[Server; 2], streams: usize) -> Result<Kinds> {
    let mut rows = Vec::new();
    for kind in KINDS {
        let load = Load {
            paths: kind.paths().to_vec(),
            millis: 720,
            streams,
        };
        let measured = interleaved(ground, servers, &load, half_of_the_lower).await?;
        let rate = measured.series.iter().find_map(|one| one.rate);
        rows.push(Row {
            kind: kind.name,
            ichor: side(&measured, ICHOR),
            peer: side(&measured, PEER),
            half: rate.unwrap_or(f64::NAN),
        });
    }
    let [ichor, peer] = servers;
    Ok(Kinds {
        rows,
        memory: [ichor.memory()?.peak, peer.memory()?.peak],
    })
}

fn side(measured: &Measured, name: &str) -> Side {
    let of = |rated: bool| {
        let mut series = measured.series.iter();
        series.find(|one| one.name == name && one.rate.is_some() == rated)
    };
    let (peak, rated) = (of(false), of(true));
    Side {
        rate: peak.map_or(f64::NAN, Series::rate),
        per_core: peak.map_or(f64::NAN, |peak| peak.median(|run| run.per_core)),
        p99: rated.map_or(f64::NAN, Series::p99),
        requests: peak.map_or_default(|peak| per_creation(&peak.runs)),
    }
}

/// Returns the requests to the API server for one creation, which has two reviews. The few that do not depend on reviews are left out.
fn per_creation(runs: &[Run]) -> Vec<(String, f64)> {
    let reviews: usize = runs.iter().map(|run| run.answered.total).sum();
    let mut all = Requests::new();
    for (what, times) in runs.iter().flat_map(|run| &run.requests) {
        *all.entry(what.clone()).or_default() += times;
    }
    let each = all.into_iter();
    let each = each.map(|(what, times)| (what, 2.0 * number(times) / number(reviews)));
    each.filter(|(_, times)| *times >= 0.05).collect()
}

impl Side {
    /// Returns the number of requests to the API server for one creation.
    fn request_count(&self) -> f64 {
        let each = self.requests.iter();
        each.fold(0.0, |sum, (_, times)| sum + times)
    }

    fn request_list(&self) -> String {
        let each = self.requests.iter();
        let each = each.map(|(what, times)| format!("{times:.1} × {what}"));
        each.collect::<Vec<_>>().join(", ")
    }
}

impl Row {
    fn faster(&self) -> f64 {
        self.ichor.per_core / self.peer.per_core
    }

    fn tail(&self) -> f64 {
        self.ichor.p99 / self.peer.p99
    }
}

/// Returns the table with the speed and the memory. `asked` says whether the servers use an API server.
pub fn table(kinds: &Kinds, asked: &str) -> Table {
    let [ichor, peer] = kinds.memory;
    let cells = kinds.rows.iter().map(|row| {
        vec![
            row.kind.to_owned(),
            thousands(row.ichor.per_core),
            thousands(row.peer.per_core),
            format!("{:.2}", row.faster()),
            thousands(row.ichor.rate),
            thousands(row.peer.rate),
            thousands(row.half),
            format!("{:.2}", row.ichor.p99),
            format!("{:.2}", row.peer.p99),
            format!("{:.2}", row.tail()),
        ]
    });
    Table {
        title: format!("Creations of all kinds, {asked}"),
        summary: format!(
            "{} After all kinds, its peak memory is {:.2} times as high: {ichor:.0} MiB against {peer:.0} MiB.",
            summary(&kinds.rows),
            ichor / peer
        ),
        head: vec![
            "kind",
            "Ichor, reviews per CPU second",
            "Go",
            "Ichor ÷ Go",
            "Ichor, peak in reviews/s",
            "Go",
            "half of the lower peak",
            "Ichor, p99 in ms",
            "Go",
            "Ichor ÷ Go",
        ],
        rows: cells.collect(),
    }
}

/// Returns the table with the requests to the API server.
pub fn requests(kinds: &Kinds) -> Table {
    let all = extremes(&kinds.rows, |row| row.ichor.request_count());
    let rows = kinds.rows.iter().map(|row| {
        vec![
            row.kind.to_owned(),
            row.ichor.request_list(),
            row.peer.request_list(),
        ]
    });
    Table {
        title: "Requests to the API server for one creation".to_owned(),
        summary: format!("Ichor sends {all} requests."),
        head: vec!["kind", "Ichor", "Go"],
        rows: rows.collect(),
    }
}

/// Returns the lowest and the highest ratio, with their kinds.
fn summary(rows: &[Row]) -> String {
    let (faster, tail) = (extremes(rows, Row::faster), extremes(rows, Row::tail));
    format!(
        "Per second of CPU time, Ichor answers {faster} times as many reviews as controller-runtime. At half of the lower peak, \
         its p99 is {tail} times as long."
    )
}

fn extremes(rows: &[Row], of: fn(&Row) -> f64) -> String {
    let mut ratios: Vec<(f64, &str)> = rows.iter().map(|row| (of(row), row.kind)).collect();
    ratios.sort_by(|(one, _), (other, _)| one.total_cmp(other));
    let words = |(ratio, kind): &(f64, &str)| format!("{ratio:.2} ({kind})");
    let ends = [ratios.first(), ratios.last()].into_iter().flatten();
    ends.map(words).collect::<Vec<_>>().join(" to ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::Answered;

    fn row(kind: &'static str, ichor: f64, peer: f64, p99: f64) -> Row {
        let side = |per_core, p99| Side {
            rate: per_core,
            per_core,
            p99,
            requests: Vec::new(),
        };
        Row {
            kind,
            ichor: side(ichor, p99),
            peer: side(peer, 2.0),
            half: ichor.min(peer) / 2.0,
        }
    }

    #[test]
    fn the_summary_has_the_extremes() {
        let rows = [
            row("TalosMachine", 4000.0, 1000.0, 1.0),
            row("TalosStorage", 3000.0, 1000.0, 3.0),
            row("TalosCluster", 500.0, 1000.0, 2.0),
        ];
        assert_eq!(
            summary(&rows),
            "Per second of CPU time, Ichor answers 0.50 (TalosCluster) to 4.00 (TalosMachine) times as many reviews as \
             controller-runtime. At half of the lower peak, its p99 is 0.50 (TalosMachine) to 1.50 (TalosStorage) times as long."
        );
    }

    #[test]
    fn each_kind_is_a_row() {
        let kinds = Kinds {
            rows: vec![row("TalosCluster", 500.0, 1000.0, 3.0)],
            memory: [20.0, 80.0],
        };
        let table = table(&kinds, "stubbed");
        let want = [
            "TalosCluster",
            "500",
            "1,000",
            "0.50",
            "500",
            "1,000",
            "250",
            "3.00",
            "2.00",
            "1.50",
        ];
        assert_eq!(table.rows, [want]);
        assert_eq!(table.head.len(), want.len());
        let memory = "its peak memory is 0.25 times as high: 20 MiB against 80 MiB.";
        assert!(table.summary.ends_with(memory), "{}", table.summary);
    }

    #[test]
    fn a_creation_has_two_reviews() {
        let run = |total, times| Run {
            answered: Answered {
                total,
                ..Answered::default()
            },
            per_core: 1.0,
            requests: [("get secrets", times), ("update leases", 1)]
                .map(|(what, times)| (what.to_owned(), times))
                .into(),
        };
        let each = per_creation(&[run(100, 50), run(300, 150)]);
        assert_eq!(each, [("get secrets".to_owned(), 1.0)]);
    }
}
