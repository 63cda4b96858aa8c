//! The commands that give a user credentials for a cluster: `ichor talosconfig`,
//! `ichor kubeconfig` and `ichor access`.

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
use crate::runtime::{clock, duration, file, git, names};
use jiff::SignedDuration;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The flags of both kinds of files.
#[derive(Debug, clap::Args)]
struct IssueArgs {
    /// Name of the cluster; not needed if there is only one.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    /// Validity of the certificate, from 10m to 365d; at most 7d if another person has to approve it. It cannot be revoked.
    #[arg(long, value_name = "DURATION", default_value = "8h", value_parser = parse_validity)]
    duration: Duration,
    /// File to which the context is added, instead of the default file; "-" prints a file with only this context.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
}

fn parse_validity(text: &str) -> Result<Duration, String> {
    let validity = duration::parse_seconds(text)?;
    let allowed = Duration::from_mins(10)..=Duration::from_hours(365 * 24);
    if !allowed.contains(&validity) {
        return Err("must be from 10m to 365d".to_owned());
    }
    Ok(validity)
}

impl IssueArgs {
    fn validity(&self) -> anyhow::Result<SignedDuration> {
        Ok(self.duration.try_into()?)
    }

    /// Whether `--file -` asks for the file on standard output.
    fn prints_file(&self) -> bool {
        self.file.as_deref().is_some_and(file::is_standard_input)
    }

    /// Adds the new context to the user's file, or prints a file with only that context.
    ///
    /// The user's file is `--file`, or else `fallback_path`, or else the file that talosctl or
    /// kubectl uses.
    fn save_or_print(
        &self,
        config: &ClientConfig,
        fallback_path: Option<&Path>,
        screen: &mut Screen,
    ) -> anyhow::Result<Outcome> {
        let mut lines = Vec::new();
        if self.prints_file() {
            output::write(&config.text()?)?;
        } else {
            if let Some(path) = &self.file {
                git::keep_out(path)?;
            }
            let merged = config.merge_into(self.file.as_deref().or(fallback_path), clock::now())?;
            let name = merged.context;
            let path = merged.path.display();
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
        // The credentials are already written, so a closed terminal must not fail the command.
        screen.print(&lines).ok();
        Ok(Outcome::Done)
    }
}
