//! `ichor talosconfig`, `ichor kubeconfig` and `ichor access`.

mod decide;
mod kubeconfig;
mod talosconfig;

pub use decide::{AccessCommand, run};
pub use kubeconfig::{KubeconfigArgs, kubeconfig};
pub use talosconfig::{TalosconfigArgs, talosconfig};

use super::outcome::Outcome;
use super::output;
use super::screen::{Label, Line, Screen};
use crate::actions::credentials::{ClientConfig, Server};
use crate::runtime::{clock, duration, file, names};
use jiff::SignedDuration;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The flags of both kinds of files.
#[derive(Debug, clap::Args)]
struct IssueArgs {
    /// Name of the cluster; not needed if there is only one.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    /// Validity of the certificate, from 10m to 365d; at most 7d in a request. It cannot be revoked.
    #[arg(long, value_name = "DURATION", default_value = "8h", value_parser = validity)]
    duration: Duration,
    /// File to which the context is added, instead of the default one; "-" prints a file with only this context.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
}

fn validity(text: &str) -> Result<Duration, String> {
    let life = duration::parse_seconds(text)?;
    let allowed = Duration::from_mins(10)..=Duration::from_hours(365 * 24);
    let why = || "must be from 10m to 365d".to_owned();
    allowed.contains(&life).then_some(life).ok_or_else(why)
}

impl IssueArgs {
    fn life(&self) -> anyhow::Result<SignedDuration> {
        Ok(self.duration.try_into()?)
    }

    fn prints(&self) -> bool {
        self.file.as_deref().is_some_and(file::is_standard_input)
    }

    /// Prints the file, or adds its context to `--file`, to `default`, or to the file that talosctl or kubectl uses.
    fn deliver(
        &self,
        config: &ClientConfig,
        default: Option<&Path>,
        screen: &mut Screen,
    ) -> anyhow::Result<Outcome> {
        let mut lines = Vec::new();
        if self.prints() {
            output::write(&config.text()?)?;
        } else {
            let merged = config.merge_into(self.file.as_deref().or(default), clock::now())?;
            let (name, path) = (merged.context, merged.path.display());
            let text = if merged.is_current {
                format!("{name} is now the current context in {path}")
            } else {
                format!(
                    "context {name} is in {path}. To select it: kubectl config use-context {name}"
                )
            };
            lines.push(Line::step(Label::Done, text));
        }
        let issuer = match &config.server {
            Server::Kubernetes(_) => "Kubernetes",
            Server::Talos(endpoints) => {
                if endpoints.is_empty() {
                    let text =
                        "the cluster has no approved control plane, so talosctl needs --endpoints";
                    lines.push(Line::step(Label::Warning, text));
                }
                "Talos"
            }
        };
        let end = config.signed.not_after;
        let text = format!("the certificate is valid until {end}; {issuer} cannot revoke it");
        lines.push(Line::step(Label::Warning, text));
        // The file is written, whether or not the terminal is still there.
        screen.print(&lines).ok();
        Ok(Outcome::Done)
    }
}
