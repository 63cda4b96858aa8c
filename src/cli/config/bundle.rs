//! `ichor config bundle`: extracts the complete secrets bundle from the configuration of a control
//! plane [protect-values].

use super::args::BundleArgs;
use crate::cli::objects::remark;
use crate::runtime::{file, git};
use anyhow::{Context as _, anyhow, ensure};
use ichor_machineconfig::{Config, Keys, Secrets};
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

/// Runs the command.
pub fn bundle(args: &BundleArgs) -> anyhow::Result<ExitCode> {
    let out = &args.out;
    ensure!(
        !file::is_standard_input(out),
        "the bundle has secrets, and must go to a file; name one"
    );
    ensure!(
        !out.exists(),
        "{} exists, and may be the only copy of its keys; name a new file",
        out.display()
    );
    let name = file::name(&args.config);
    let input = file::input(&args.config, "machine configuration")?;
    let config = Config::parse(&input).map_err(|error| {
        anyhow!(
            "{name} is not a machine configuration: {}. With talosctl get machineconfig, use -o jsonpath='{{.spec}}'",
            error.without_names()
        )
    })?;
    ensure!(
        !config.is_worker(),
        "{name} is not the configuration of a control plane, and only those have all keys; check its machine.type"
    );
    let text = Keys::bundle_in(&config).map_err(|field| {
        anyhow!("{name} has no value for {field} of the bundle; use the whole configuration of a control plane that encrypts its Secrets")
    })?;
    let secrets =
        Secrets::parse(&text).with_context(|| format!("the keys in {name} cannot be used"))?;
    git::keep_out(out)?;
    create_private_file(out, &text).with_context(|| format!("writing {}", out.display()))?;
    remark(&format!(
        "wrote {}. It has the keys of the cluster, and is NOT ENCRYPTED",
        out.display()
    ));
    if secrets.has_entries() {
        remark("it has encryption settings or token issuers that talosctl gen config ignores");
    }
    Ok(ExitCode::SUCCESS)
}

/// Writes a file that only its owner can read. Fails if `path` already exists.
fn create_private_file(path: &Path, text: &str) -> anyhow::Result<()> {
    let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(path))?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist_noclobber(path)?;
    Ok(())
}
