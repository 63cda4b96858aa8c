//! Reads why the first installation of a machine does not end.

use ichor_core::support::text::remote;
use ichor_core::support::version::Minor;
use ichor_talos::{Connection, TalosError};

/// The first version that has a resource with the error.
const UNATTENDED_INSTALL: Minor = Minor::new(1, 14);
/// Number of lines at the end of the log of machined that are searched.
const LINES: u32 = 100;
/// Maximum number of bytes that are read of them.
const BYTES_MAX: usize = 256 << 10;
/// Talos logs this, and then the cause, when it repeats the pull of an image.
const RETRY: &str = "retrying error: ";

/// Returns the error, without secrets. A machine whose `UnattendedInstallConfig` has failed stays at stage `booting`. With `machine.install`, it
/// is at stage `installing`, and only its log has the error.
pub(super) async fn error(
    connection: &Connection,
    stage: Option<&str>,
    version: &str,
) -> Result<Option<String>, TalosError> {
    let error = match stage {
        Some("booting") if Minor::of(version) >= Some(UNATTENDED_INSTALL) => {
            connection.installation_error().await?
        }
        Some("installing") => failed_pull(&recent_log(connection).await?).map(str::to_owned),
        _ => None,
    };
    Ok(error.map(|why| remote(&why)))
}

async fn recent_log(connection: &Connection) -> Result<String, TalosError> {
    let mut log = connection.service_log("machined", Some(LINES), false);
    let mut bytes = Vec::new();
    while bytes.len() < BYTES_MAX
        && let Some(chunk) = log.chunk().await?
    {
        bytes.extend(chunk);
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the cause of the last pull that was repeated, unless a later one has received a part of the image.
fn failed_pull(log: &str) -> Option<&str> {
    let has_progress =
        |line: &str| line.contains(": downloading ") || line.contains(": extracting");
    let recent = log.lines().rev().take_while(|line| !has_progress(line));
    let mut causes = recent.filter_map(|line| Some(line.split_once(RETRY)?.1));
    causes.find(|cause| cause.contains("image"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_repeated_pull_is_an_error_of_the_installation() {
        let missing = "failed to pull image \"r.example/installer:v1.14.9\": not found";
        let log = format!(
            "2026/12/01 10:00:01 task install (1/1): starting\n\
             2026/12/01 10:00:02 {RETRY}failed to pull image \"r.example/installer:v1.14.9\": no route\n\
             2026/12/01 10:00:07 {RETRY}{missing}\n\
             2026/12/01 10:00:08 {RETRY}the time is not synced\n"
        );
        assert_eq!(failed_pull(&log), Some(missing));
        let recovered = format!("{log}pulling image r.example/installer:v1.14.9: extracting...\n");
        assert_eq!(failed_pull(&recovered), None);
    }
}
