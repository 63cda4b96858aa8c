//! Handles SIGINT, SIGTERM and SIGHUP. A command listens before it creates anything, so that it can delete or list the objects that it
//! created.

use crate::actions::api::creation::{Answer, Caller};
use crate::actions::api::error::ActionError;
use std::pin::pin;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::timeout;

/// Time for which an interrupted command waits for a response of the API server.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The signal that stopped a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// SIGINT, for example from Ctrl-C.
    Interrupted,
    /// SIGTERM.
    Terminated,
    /// SIGHUP: the terminal was closed.
    HungUp,
}

impl Stop {
    /// Returns the exit code that shells use for a command that a signal ended.
    pub fn code(self) -> u8 {
        match self {
            Self::HungUp => 129,
            Self::Interrupted => 130,
            Self::Terminated => 143,
        }
    }

    /// Returns the first word of the final message.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Interrupted => "Interrupted",
            Self::Terminated => "Terminated",
            Self::HungUp => "Hung up",
        }
    }
}

/// Receives signals for the whole command. A signal that arrives while nothing waits for it is returned by the next wait.
pub struct Interrupts {
    interrupt: Signal,
    terminate: Signal,
    /// `None` if the command was started with SIGHUP ignored, for example by `nohup`.
    hang_up: Option<Signal>,
    /// The first signal.
    stop: Option<Stop>,
    /// Whether a second signal arrived. Then the command no longer waits for anything.
    stopped_twice: bool,
}

impl Interrupts {
    /// Starts to listen for signals.
    pub fn new() -> std::io::Result<Self> {
        let hang_up = if is_ignored(1) {
            None
        } else {
            Some(signal(SignalKind::hangup())?)
        };
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hang_up,
            stop: None,
            stopped_twice: false,
        })
    }

    /// Returns the signal that stopped the command, if there was one.
    pub fn stop(&self) -> Option<Stop> {
        self.stop
    }

    /// Waits for a signal. If the future is dropped, no signal is lost.
    pub async fn next(&mut self) -> Stop {
        let hang_up = async {
            match &mut self.hang_up {
                Some(signal) => signal.recv().await,
                None => std::future::pending().await,
            }
        };
        let stop = tokio::select! {
            _ = self.interrupt.recv() => Stop::Interrupted,
            _ = self.terminate.recv() => Stop::Terminated,
            _ = hang_up => Stop::HungUp,
        };
        if self.stop.is_some() {
            self.stopped_twice = true;
        }
        *self.stop.get_or_insert(stop)
    }
}

impl Caller for Interrupts {
    fn is_stopped(&self) -> bool {
        self.stop.is_some()
    }

    async fn unless_stopped<T>(&mut self, request: impl Answer<T>) -> Result<T, ActionError> {
        tokio::select! {
            answer = request => answer,
            _ = self.next() => Err(ActionError::Unanswered),
        }
    }

    /// After the first signal, it still waits a few seconds. A second signal ends the wait.
    async fn await_response<T>(&mut self, request: impl Answer<T>) -> Result<T, ActionError> {
        let mut request = pin!(request);
        if self.stop.is_none() {
            tokio::select! {
                answer = &mut request => return answer,
                _ = self.next() => {}
            }
        }
        if self.stopped_twice {
            return Err(ActionError::Unanswered);
        }
        let answer = timeout(TIMEOUT, self.unless_stopped(request)).await;
        answer.unwrap_or(Err(ActionError::Unanswered))
    }
}

/// Whether the process was started with this signal ignored. This is only known on Linux.
fn is_ignored(number: u32) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    ignored(&status).is_some_and(|mask| mask >> (number - 1) & 1 == 1)
}

fn ignored(status: &str) -> Option<u64> {
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("SigIgn:"))?;
    u64::from_str_radix(line.trim(), 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_codes_are_those_of_a_shell() {
        for (stop, want) in [
            (Stop::HungUp, 129),
            (Stop::Interrupted, 130),
            (Stop::Terminated, 143),
        ] {
            assert_eq!(stop.code(), want);
        }
    }

    #[test]
    fn ignored_signals_are_read_from_the_status_of_the_process() {
        let status = "Name:\tichor\nSigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\n";
        assert_eq!(ignored(status), Some(0x1001));
        assert_eq!(ignored("Name:\tichor\n"), None);
    }

    #[tokio::test]
    async fn a_response_is_used_after_one_signal_but_not_after_two() {
        let mut interrupts = Interrupts::new().expect("handlers");
        assert_eq!(
            interrupts.await_response(async { Ok(1) }).await.ok(),
            Some(1)
        );
        interrupts.stop = Some(Stop::Terminated);
        assert_eq!(
            interrupts.await_response(async { Ok(2) }).await.ok(),
            Some(2)
        );
        interrupts.stopped_twice = true;
        assert_eq!(interrupts.await_response(async { Ok(3) }).await.ok(), None);
    }
}
