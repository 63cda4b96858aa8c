//! Reads when the controllers of Talos have started and failed.
//!
//! Talos reports these events only in its log (`rruntime/run.go` in cosi-project/runtime).

use super::{CONFIGURATION, CONFIGURATION_LIMIT};
use crate::connection::Connection;
use crate::error::TalosError;
use jiff::Timestamp;

const CONTROLLER_LOG: &str = "controller-runtime";
/// Maximum number of bytes that are read from the log. Talos keeps about one megabyte.
const BYTES_MAX: usize = 4 << 20;
/// Number of bytes that are kept from the start of each line. The name of the controller comes
/// before the error text, so only the error text is cut off.
const LINE_MAX: usize = 256;

/// A start or a failure of a controller. The error is left out, because it may quote secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ControllerEvent<'a> {
    /// The name, such as `k8s.KubeletSpecController`.
    pub controller: &'a str,
    /// The time, by the clock of the node.
    pub at: Timestamp,
    /// True for a failure, and false for a start. Talos does not log a controller's success.
    pub is_failure: bool,
    /// Whether the controller keeps running after this failure, and logs it again at each attempt.
    pub is_repeated: bool,
}

impl Connection {
    /// Returns the starts and failures of the named controllers, oldest first. The list covers as
    /// much of the current boot as Talos still has in its log.
    pub async fn controller_events<'a>(
        &self,
        names: &[&'a str],
    ) -> Result<Vec<ControllerEvent<'a>>, TalosError> {
        let mut log = self.service_log(CONTROLLER_LOG, None, false);
        let mut parser = Parser::default();
        let mut bytes = 0;
        while let Some(chunk) = log.chunk().await? {
            bytes += chunk.len();
            // The newest lines come last, so stopping early could report an outdated state.
            if bytes > BYTES_MAX {
                return Err(self.invalid_answer(CONTROLLER_LOG));
            }
            parser.read(&chunk, names);
        }
        Ok(parser.events)
    }

    /// Returns when the node received its running configuration, by the clock of the node. This
    /// requires the role os:admin.
    pub async fn configured_at(&self) -> Result<Timestamp, TalosError> {
        let _raised_size_limit = self.meter().allow(CONFIGURATION_LIMIT);
        let resource = self
            .resource(CONFIGURATION, "v1alpha1", CONFIGURATION_LIMIT)
            .await?;
        resource
            .and_then(|resource| resource.metadata?.updated)
            .and_then(|time| Timestamp::new(time.seconds, time.nanos).ok())
            .ok_or_else(|| self.invalid_answer(CONFIGURATION.name))
    }
}

/// Collects events from the chunks of a log, which may end in the middle of a line.
#[derive(Default)]
struct Parser<'a> {
    /// The start of the line that has not ended yet.
    line: Vec<u8>,
    events: Vec<ControllerEvent<'a>>,
}

impl<'a> Parser<'a> {
    fn read(&mut self, chunk: &[u8], names: &[&'a str]) {
        for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            let room = LINE_MAX - self.line.len();
            self.line.extend(piece.iter().take(room));
            if piece.ends_with(b"\n") {
                let line = String::from_utf8_lossy(&self.line);
                self.events.extend(parse_event(&line, names));
                self.line.clear();
            }
        }
    }
}

/// Parses a log line, which consists of the time, the level, the message and a JSON object.
///
/// The parts are read by position. A search for their text could match inside an error, which may
/// quote anything.
fn parse_event<'a>(line: &str, names: &[&'a str]) -> Option<ControllerEvent<'a>> {
    let (time, rest) = line.split_once(' ')?;
    let (_level, rest) = rest.split_once(' ')?;
    let (message, fields) = rest.split_once(" {")?;
    let (is_failure, is_repeated) = match message {
        "controller failed" => (true, false),
        "controller starting" => (false, false),
        // `controllers/network/route_spec.go`, since Talos 1.15.
        "error syncing routes" => (true, true),
        _ => return None,
    };
    let (_, rest) = fields.split_once(r#""controller": ""#)?;
    let (name, _) = rest.split_once('"')?;
    Some(ControllerEvent {
        controller: names.iter().find(|wanted| **wanted == name)?,
        at: time.parse().ok()?,
        is_failure,
        is_repeated,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lines of Talos v1.14.0-rc.1. Those of v1.13.9 have the same form. Each `'` stands for `"`.
    const RECORDED: &str = "\
        2027-01-01T09:39:32.973Z \x1b[31mERROR\x1b[0m controller failed {'component': 'controller-runtime', 'controller': 'k8s.KubeletSpecController', \
        'error': 'error creating kubelet configuration: error unmarshalling extra kubelet configuration: strict decoding error: unknown field \\'maxPod\\''}\n\
        2027-01-01T09:39:32.973Z \x1b[35mDEBUG\x1b[0m restarting controller in 324.138521ms {'component': 'controller-runtime', 'controller': 'k8s.KubeletSpecController'}\n\
        2027-01-01T09:39:33.298Z \x1b[35mDEBUG\x1b[0m controller starting {'component': 'controller-runtime', 'controller': 'k8s.KubeletSpecController'}\n\
        2027-01-01T09:43:47.772Z \x1b[31mERROR\x1b[0m controller failed {'component': 'controller-runtime', 'controller': 'k8s.RenderConfigsStaticPodController', \
        'error': 'error generating configuration \\'auditpolicy.yaml\\' for \\'kube-apiserver\\': error unmarshaling audit policy configuration: strict \
        decoding error: unknown field \\'rules[0].verb\\''}\n\
        2027-01-01T09:55:58.978Z \x1b[35mDEBUG\x1b[0m image cache status {'component': 'controller-runtime', 'controller': 'cri.ImageCacheConfigController', \
        'status': 'disabled', 'copy_status': 'skipped'}\n\
        2027-01-01T10:04:26.220Z \x1b[35mDEBUG\x1b[0m controller starting {'component': 'controller-runtime', 'controller': 'k8s.KubeletStaticPodController'}\n";
    const KUBELET: &str = "k8s.KubeletSpecController";
    const AUDIT: &str = "k8s.RenderConfigsStaticPodController";

    fn parse(log: &str, chunk_size: usize) -> Vec<(String, &'static str, bool)> {
        let mut parser = Parser::default();
        for chunk in log.as_bytes().chunks(chunk_size) {
            parser.read(chunk, &[KUBELET, AUDIT]);
        }
        let events = parser.events.into_iter();
        events
            .map(|event| (event.at.to_string(), event.controller, event.is_failure))
            .collect()
    }

    #[test]
    fn a_real_log_gives_the_same_events_in_chunks_of_any_size() {
        // The columns are the time, the controller, and whether the event is a failure.
        let wanted = [
            ("2027-01-01T09:39:32.973Z", KUBELET, true),
            ("2027-01-01T09:39:33.298Z", KUBELET, false),
            ("2027-01-01T09:43:47.772Z", AUDIT, true),
        ]
        .map(|(time, name, is_failure)| (time.to_owned(), name, is_failure));
        let log = RECORDED.replace('\'', "\"");
        for chunk_size in [1, 7, 300, log.len()] {
            assert_eq!(parse(&log, chunk_size), wanted, "{chunk_size}");
        }
    }

    #[test]
    fn text_that_a_line_quotes_is_no_event() {
        let quoted = format!(r#"controller failed {{"controller": "{KUBELET}"}}"#);
        let time = "2027-01-01T09:39:32.973Z";
        for line in [
            format!(
                r#"{time} ERROR controller failed {{"controller": "other", "error": "{quoted}"}}"#
            ),
            format!("{time} INFO a manifest has {quoted}"),
            format!("yesterday ERROR {quoted}"),
            format!("{}{time} ERROR {quoted}", "x".repeat(LINE_MAX)),
        ] {
            assert_eq!(parse(&format!("{line}\n"), 64), [], "{line}");
        }
    }
}
