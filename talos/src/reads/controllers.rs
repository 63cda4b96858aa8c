//! Reads when the controllers of Talos have started and failed. Only their log tells this (`rruntime/run.go` in cosi-project/runtime).

use super::{CONFIGURATION, CONFIGURATION_LIMIT};
use crate::connection::Connection;
use crate::error::TalosError;
use jiff::Timestamp;

const LOG: &str = "controller-runtime";
/// Maximum number of bytes that are read. Talos keeps about one megabyte.
const BYTES_MAX: usize = 4 << 20;
/// Number of bytes that are kept of a line. The error comes after them, or after the name of the controller.
const LINE_MAX: usize = 256;

/// A start or a failure of a controller. The error is left out, because it may quote secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ControllerEvent<'a> {
    /// The name, such as `k8s.KubeletSpecController`.
    pub controller: &'a str,
    /// The time, by the clock of the node.
    pub at: Timestamp,
    /// Whether the controller has failed. Otherwise, it has started. Talos logs no success.
    pub is_failure: bool,
}

impl Connection {
    /// The starts and failures of the controllers with these names, in their order, as far as Talos has kept them of this boot.
    pub async fn controller_events<'a>(
        &self,
        names: &[&'a str],
    ) -> Result<Vec<ControllerEvent<'a>>, TalosError> {
        let mut log = self.service_log(LOG, None, false);
        let mut parser = Parser::default();
        let mut bytes = 0;
        while let Some(chunk) = log.chunk().await? {
            bytes += chunk.len();
            // The newest lines come last, so a part of the log proves nothing.
            if bytes > BYTES_MAX {
                return Err(self.invalid_answer(LOG));
            }
            parser.read(&chunk, names);
        }
        Ok(parser.events)
    }

    /// When the node got the configuration that it runs, by its own clock. This requires os:admin.
    pub async fn configured_at(&self) -> Result<Timestamp, TalosError> {
        let _large = self.meter().allow(CONFIGURATION_LIMIT);
        let resource = self
            .resource(CONFIGURATION, "v1alpha1", CONFIGURATION_LIMIT)
            .await?;
        resource
            .and_then(|resource| resource.metadata?.updated)
            .and_then(|time| Timestamp::new(time.seconds, time.nanos).ok())
            .ok_or_else(|| self.invalid_answer(CONFIGURATION.name))
    }
}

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
                self.events.extend(event(&line, names));
                self.line.clear();
            }
        }
    }
}

/// A line has the time, the level, the message and a JSON object. Each is read at its place, because an error may quote any text.
fn event<'a>(line: &str, names: &[&'a str]) -> Option<ControllerEvent<'a>> {
    let (time, rest) = line.split_once(' ')?;
    let (_level, rest) = rest.split_once(' ')?;
    let (message, fields) = rest.split_once(" {")?;
    let is_failure = match message {
        "controller failed" => true,
        "controller starting" => false,
        _ => return None,
    };
    let (_, rest) = fields.split_once(r#""controller": ""#)?;
    let (name, _) = rest.split_once('"')?;
    Some(ControllerEvent {
        controller: names.iter().find(|wanted| **wanted == name)?,
        at: time.parse().ok()?,
        is_failure,
    })
}
