//! `--watch` of `ichor status` and `ichor config patch`: reads the objects regularly, and prints
//! what changes. `ichor_core::overview::watch` decides when to stop.

use super::follow::still_trying;
use super::screen::{Label, Line, Screen};
use crate::actions::api::follow::REFUSALS_AFTER_OUTAGE;
use crate::actions::text::rows::visible;
use crate::actions::view::overview::inventory_with_pending;
use crate::runtime::{clock, duration};
use ichor_core::overview::watch::{End, Entry, Pace, Progress, Subject, Watch};
use ichor_core::overview::{Inventory, Level};
use kube::Client;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Minimum time between two readings.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// Maximum time between two readings.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The flags of a command that can follow the work in progress.
#[derive(Debug, clap::Args)]
pub struct WatchArgs {
    /// Follow the work in progress until it is done or fails. Then print the status, and exit with its code.
    #[arg(long)]
    pub watch: bool,
    /// Time limit for --watch. After it, the exit code is 4.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration::parse, requires = "watch")]
    pub timeout: Duration,
}

/// The objects that a status covers.
pub struct Target<'a> {
    pub client: &'a Client,
    pub namespace: &'a str,
    /// `None` for all clusters.
    pub cluster: Option<&'a str>,
}

/// The result of a watch.
pub struct Watched {
    /// The last reading, unless it has failed.
    pub inventory: Option<Inventory>,
    /// `None` after a timeout.
    pub end: Option<End>,
}

/// Follows the work in progress for at most `limit`. Without a screen, it prints nothing.
pub async fn follow(
    target: &Target<'_>,
    limit: Duration,
    screen: Option<Screen>,
) -> anyhow::Result<Watched> {
    let mut printer = Printer {
        screen,
        began: Instant::now(),
        shown: None,
    };
    let mut inventory = None;
    let reading = Box::pin(read_until_end(target, &mut printer, &mut inventory));
    let end = timeout(limit, reading).await.ok().transpose()?;
    let (label, text) = match end {
        Some(End::AtRest) => (Label::Done, "nothing is in progress"),
        Some(End::Failure) => (Label::Failed, "a change or an operation has failed"),
        Some(End::LastingFault) => (Label::Failed, "a new fault has not gone away"),
        Some(End::ControllerStopped) => (Label::Failed, "Ichor's controller does not run"),
        None => (Label::Waiting, "--timeout has passed, which stops no work"),
    };
    printer.print(&[Line::step(label, text), Line::Plain(String::new())])?;
    Ok(Watched { inventory, end })
}

/// Keeps the last reading in `latest`, where the caller finds it after a timeout, too.
async fn read_until_end(
    target: &Target<'_>,
    printer: &mut Printer,
    latest: &mut Option<Inventory>,
) -> anyhow::Result<End> {
    let mut watch: Option<Watch> = None;
    let mut refusals = 0;
    loop {
        let began = Instant::now();
        match inventory_with_pending(target.client, target.namespace).await {
            Ok((inventory, pending)) => {
                let now = clock::now();
                let progress = Progress::of(&inventory, &pending, target.cluster, now);
                let end = watch
                    .get_or_insert_with(|| Watch::new(&progress))
                    .observe(&progress, now);
                printer.print_changes(progress.entries)?;
                *latest = Some(inventory);
                refusals = 0;
                if let Some(end) = end {
                    return Ok(end);
                }
            }
            Err(error) => {
                refusals += u32::from(!error.is_transient());
                // If even the first reading fails, the kubeconfig is probably wrong.
                match &mut watch {
                    Some(watch) if refusals <= REFUSALS_AFTER_OUTAGE => watch.interrupt(),
                    Some(_) | None => return Err(error.into()),
                }
                if latest.take().is_some() {
                    printer.print(&[still_trying(error)])?;
                }
            }
        }
        // Thousands of machines take long to list, and are read less often to spare the API server.
        sleep((began.elapsed() * 4).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

struct Printer {
    screen: Option<Screen>,
    began: Instant,
    /// The last entry of each object. `None` before the first reading.
    shown: Option<BTreeMap<Subject, Entry>>,
}

impl Printer {
    /// Prints the entries that have changed. The first reading shows only the objects with work.
    fn print_changes(&mut self, entries: BTreeMap<Subject, Entry>) -> std::io::Result<()> {
        let mut changed: Vec<&Entry> = entries
            .iter()
            .filter(|(subject, entry)| match &self.shown {
                Some(shown) => shown
                    .get(*subject)
                    .is_none_or(|last| last.text != entry.text),
                None => entry.pace != Pace::Idle,
            })
            .map(|(_, entry)| entry)
            .collect();
        changed.sort_by_key(|entry| &entry.text);
        let elapsed = Some(self.began.elapsed());
        let lines: Vec<Line> = changed
            .into_iter()
            .map(|entry| Line::Step(label(entry), visible(&entry.text), elapsed))
            .collect();
        self.shown.get_or_insert_default().extend(entries);
        self.print(&lines)?;
        if let Some(screen) = &mut self.screen {
            screen.show_spinner("watching");
        }
        Ok(())
    }

    fn print(&mut self, lines: &[Line]) -> std::io::Result<()> {
        self.screen
            .as_mut()
            .map_or(Ok(()), |screen| screen.print(lines))
    }
}

fn label(entry: &Entry) -> Label {
    if entry.pace != Pace::Idle {
        return Label::Wait;
    }
    match entry.level {
        Level::Broken | Level::NotKnown => Label::Warning,
        Level::Waiting | Level::PoweredOff | Level::InProgress => Label::Waiting,
        Level::Working | Level::Inactive => Label::Done,
    }
}
