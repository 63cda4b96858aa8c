//! Reads the flags and environment variables that locate snapshots and decrypt them.

use crate::access::store::Identities;
use crate::actions::etcd::backup::Location;
use crate::runtime::file;
use anyhow::{Context as _, Result};
use std::path::Path;

/// Reads an environment variable. An empty value counts as not set.
fn non_empty_variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the region from `--region`, or else from the environment variables that AWS tools use.
pub fn region(flag: Option<&str>) -> Option<String> {
    flag.map(str::to_owned).or_else(|| {
        ["AWS_REGION", "AWS_DEFAULT_REGION"]
            .into_iter()
            .find_map(non_empty_variable)
    })
}

/// Returns the bucket, folder or file in `--from`, with the S3 credentials from the environment.
pub fn store_location(
    from: &str,
    region: Option<&str>,
    ca_file: Option<&Path>,
) -> Result<Location> {
    Ok(Location {
        from: from.to_owned(),
        region: self::region(region),
        ca: ca_file.map(|path| file::input(path, "CA")).transpose()?,
        keys: ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(non_empty_variable),
        token: non_empty_variable("AWS_SESSION_TOKEN"),
    })
}

/// Reads the file in `--identity`, and returns its text and the age identities in it. Without the
/// flag, there is no text and there are no identities.
pub fn read_identities(path: Option<&Path>) -> Result<(Option<String>, Identities)> {
    let Some(path) = path else {
        return Ok((None, Identities::default()));
    };
    // Catch a key that was passed instead of a path, because an error about a missing file would
    // print the key.
    let is_key = path
        .to_string_lossy()
        .to_uppercase()
        .contains("AGE-SECRET-KEY-");
    anyhow::ensure!(
        !is_key,
        "--identity takes the file with the key, and not the key itself"
    );
    let text = file::input(path, "identity")?;
    let identities = Identities::parse(text.as_bytes())
        .with_context(|| format!("{} cannot be used", file::name(path)))?;
    Ok((Some(text), identities))
}
