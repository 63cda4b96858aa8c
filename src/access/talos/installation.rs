//! Finds out why the first installation of Talos on a machine hangs or has failed.
//!
//! Most causes appear only in Talos's logs. While Talos retries an image pull, its API reports no
//! error. After a failed installer, Talos 1.14 mistakes the new partitions for an installation and
//! reports `installed`. It then keeps running from its boot medium, although the disk cannot boot.

use super::failure::ReadError;
use super::machines::Machine;
use ichor_core::common::text::remote;
use ichor_core::common::version::Feature;
use ichor_talos::{Connection, Log, Stage, TalosError};

/// Maximum number of bytes that are read of a log. Talos keeps about one megabyte.
const LOG_BYTES_MAX: usize = 4 << 20;
/// The prefix with which Talos logs the cause of a retry. Each cause is logged only the first time.
const RETRY_PREFIX: &str = "retrying error: ";
const FAILED_PULL_PREFIX: &str = "failed to pull image ";
/// Log texts that show that a pull has made progress. Talos 1.12 logs only the last of these.
const PROGRESS_TEXTS: [&str; 3] = [": downloading ", ": extracting", "running Talos installer"];
const FAILED_INSTALLER_PREFIX: &str = "failed to run installer: ";
const INSTALLED_TEXT: &str = "install successful";

impl Machine {
    /// Returns the error of the first installation on this boot, without secrets.
    pub(crate) async fn installation_error(&self) -> Result<Option<String>, ReadError> {
        Ok(installation_error(&self.connection).await?)
    }
}

/// Reads the error of the first installation from the machine at the other end of `connection`.
/// Returns `None` if there is no error.
pub async fn installation_error(connection: &Connection) -> Result<Option<String>, TalosError> {
    let (stage, version) = tokio::try_join!(connection.stage(), connection.version())?;
    let error = if stage == Stage::Installing {
        failed_pull(&read_log(connection.kernel_log(true, false)).await?)
    } else if Feature::UnattendedInstall.is_in(&version.tag) {
        unattended_error(connection).await?
    } else {
        None
    };
    Ok(error.map(|why| remote(&why)))
}

/// Reads the error of an installation that Talos runs from an `UnattendedInstallConfig`.
async fn unattended_error(connection: &Connection) -> Result<Option<String>, TalosError> {
    let Some(installation) = connection.installation().await? else {
        return Ok(None);
    };
    let controllers = read_log(connection.service_log("controller-runtime", None, false)).await?;
    let error = failed_installer(&controllers).or(installation.error);
    if error.is_none() && installation.is_running {
        return Ok(failed_pull(
            &read_log(connection.kernel_log(true, false)).await?,
        ));
    }
    Ok(error)
}

async fn read_log(mut log: Log) -> Result<String, TalosError> {
    let mut bytes = Vec::new();
    while bytes.len() < LOG_BYTES_MAX
        && let Some(chunk) = log.chunk().await?
    {
        bytes.extend(chunk);
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the cause of the last retried image pull in a kernel log. Returns `None` if a pull has
/// made progress since then.
fn failed_pull(log: &str) -> Option<String> {
    let has_progress = |line: &str| PROGRESS_TEXTS.iter().any(|sign| line.contains(sign));
    let cause = log
        .lines()
        .rev()
        .take_while(|line| !has_progress(line))
        .filter_map(|line| line.split_once(RETRY_PREFIX).map(|(_, rest)| rest))
        .find(|cause| cause.contains("image"))?;
    // Talos repeats the long name of the image several times, which would push the actual cause
    // beyond the length limit of a message.
    let image = cause
        .strip_prefix(FAILED_PULL_PREFIX)
        .and_then(|rest| rest.split('"').nth(1));
    Some(image.map_or_else(
        || cause.to_owned(),
        |image| without_repeated_image(cause, image),
    ))
}

fn without_repeated_image(cause: &str, image: &str) -> String {
    let shorter = cause.replace(&format!("failed to resolve reference \"{image}\": "), "");
    shorter.replace(&format!(" {image}: "), " ")
}

/// Returns the error of the last failed installer in the log `controller-runtime`. Returns `None`
/// if an installer has succeeded since then.
fn failed_installer(log: &str) -> Option<String> {
    let error = log
        .lines()
        .rev()
        .take_while(|line| !line.contains(INSTALLED_TEXT))
        .filter_map(|line| {
            line.split_once(FAILED_INSTALLER_PREFIX)
                .map(|(_, rest)| rest)
        })
        .find(|error| error.contains(ichor_core::machines::INSTALLER_HAS_RUN))?;
    // The error is the last string of a JSON object. Remove the closing quote and brace, and
    // unescape the quotes inside.
    Some(error.trim_end_matches("\"}").replace("\\\"", "\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_repeated_pull_is_an_error_of_the_installation() {
        let image = "r.example/installer:v1.14.9";
        let log = format!(
            "user: warning: [10:00:01]: [talos] task install (1/1): starting\n\
             user: warning: [10:00:02]: [talos] {RETRY_PREFIX}{FAILED_PULL_PREFIX}\"{image}\": no route\n\
             user: warning: [10:00:07]: [talos] {RETRY_PREFIX}{FAILED_PULL_PREFIX}\"{image}\": failed to resolve reference \"{image}\": {image}: not found\n\
             user: warning: [10:00:08]: [talos] {RETRY_PREFIX}the time is not synced\n"
        );
        let missing = format!("failed to pull image \"{image}\": not found");
        assert_eq!(failed_pull(&log), Some(missing));
        for later in [
            "pulling image x: extracting...",
            "running Talos installer v1.12.11",
        ] {
            assert_eq!(failed_pull(&format!("{log}{later}\n")), None);
        }
    }

    #[test]
    fn a_failed_installer_counts_until_another_one_succeeds() {
        let log = r#"ERROR controller failed {"controller": "runtime.UnattendedInstallController", "error": "failed to run installer: task \"upgrade\" failed: exit code 7"}
DEBUG controller starting {"controller": "runtime.UnattendedInstallController"}
"#;
        let want = "task \"upgrade\" failed: exit code 7";
        assert_eq!(failed_installer(log).as_deref(), Some(want));
        assert_eq!(
            failed_installer(&format!("{log}INFO {INSTALLED_TEXT}\n")),
            None
        );
    }
}
