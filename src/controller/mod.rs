//! The controller: the reconcilers, which only the leader runs, and the admission webhook, which every replica serves. The webhook can also
//! run alone.

mod access;
mod alert_metrics;
mod args;
mod backups;
mod cluster;
mod commits;
mod discovery;
mod lock;
mod machines;
mod operations;
mod patches;
mod reclaim;
mod reconcilers;
mod registrations;
mod restored;
mod roots;
mod run;
mod runner;
mod services;
mod serving;
mod snapshots;
mod sources;
mod storages;
mod summary;
mod taints;
mod ups;
mod webhook_check;

pub(crate) use args::{ControllerArgs, WebhookArgs};

use crate::runtime::telemetry;
use ichor_crds::text::escape;
use std::process::ExitCode;

/// Runs the reconcilers and the webhook until the process receives a stop signal, or until one of its tasks fails.
pub(crate) fn main(args: &ControllerArgs) -> ExitCode {
    start("controller", &args.webhook, Some(args))
}

/// Runs only the webhook until the process receives a stop signal, or until one of its tasks fails.
pub(crate) fn webhook(args: &WebhookArgs) -> ExitCode {
    start("webhook", args, None)
}

fn start(role: &str, args: &WebhookArgs, controller: Option<&ControllerArgs>) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return fail_at_start(role, &error.into()),
    };
    let telemetry = {
        let _entered = runtime.enter();
        telemetry::start(args.telemetry())
    };
    let telemetry = match telemetry {
        Ok(telemetry) => telemetry,
        Err(error) => return fail_at_start(role, &error),
    };
    let ended = runtime.block_on(run::run(args, controller, telemetry.filter()));
    if let Err(error) = &ended {
        tracing::error!(role, error = %format!("{error:#}"), "the process exits with an error");
    }
    telemetry.flush();
    // Tasks that are still running do not delay the exit.
    runtime.shutdown_timeout(std::time::Duration::from_secs(1));
    if ended.is_ok() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Reports an error that occurs before logging has started.
fn fail_at_start(role: &str, error: &anyhow::Error) -> ExitCode {
    eprintln!("ichor {role}: {}", escape(&format!("{error:#}")));
    ExitCode::FAILURE
}
