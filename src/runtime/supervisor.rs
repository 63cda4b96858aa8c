//! Owns all tasks of the process. If a task ends unexpectedly, the process ends with an error instead of running without it
//! [dead-task-ends-process].

use std::future::Future;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Owns the tasks of the process.
#[derive(Debug)]
pub struct Supervisor {
    tasks: JoinSet<(String, anyhow::Result<()>)>,
    stop: CancellationToken,
}

impl Default for Supervisor {
    fn default() -> Self {
        Self {
            tasks: JoinSet::new(),
            stop: CancellationToken::new(),
        }
    }
}

impl Supervisor {
    /// Returns the token that is cancelled when the process has to stop.
    pub fn stop(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Starts a task. It must end soon after [`Supervisor::stop`] is cancelled, and not before.
    pub fn spawn<F>(&mut self, name: impl Into<String>, task: F)
    where
        F: Future<Output = anyhow::Result<()>> + Send + 'static,
    {
        let name = name.into();
        self.tasks.spawn(async move { (name, task.await) });
    }

    /// Runs until `shutdown` completes, then gives the tasks at most `grace` to finish. If a task ends before that, all others are aborted.
    ///
    /// # Errors
    /// If a task fails or ends unexpectedly.
    pub async fn run(
        mut self,
        shutdown: impl Future<Output = ()>,
        grace: Duration,
    ) -> anyhow::Result<()> {
        tokio::select! {
            () = shutdown => {}
            ended = self.tasks.join_next() => {
                let ended = ended.ok_or_else(|| anyhow::anyhow!("there are no tasks"))?;
                return Err(self.abort_after(ended).await);
            }
        }
        self.stop.cancel();
        let drained = tokio::time::timeout(grace, self.drain()).await;
        self.tasks.shutdown().await;
        drained.unwrap_or_else(|_| {
            Err(anyhow::anyhow!(
                "some tasks did not stop within {} s and were aborted",
                grace.as_secs()
            ))
        })
    }

    /// Aborts all tasks, because none may continue without the one that has ended. Returns the cause: a failing task may release others on
    /// its way out, and one of those may be the first to end.
    async fn abort_after(&mut self, mut cause: Ended) -> anyhow::Error {
        self.stop.cancel();
        self.tasks.abort_all();
        while let Some(other) = self.tasks.join_next().await {
            if !is_failure(&cause) && is_failure(&other) {
                cause = other;
            }
        }
        unexpected_end(cause)
    }

    async fn drain(&mut self) -> anyhow::Result<()> {
        let mut first = Ok(());
        while let Some(ended) = self.tasks.join_next().await {
            let failed = match ended {
                Ok((_, Ok(()))) => continue,
                other => unexpected_end(other),
            };
            tracing::error!(error = %format!("{failed:#}"), "a task failed while stopping");
            if first.is_ok() {
                first = Err(failed);
            }
        }
        first
    }
}

type Ended = Result<(String, anyhow::Result<()>), tokio::task::JoinError>;

fn is_failure(ended: &Ended) -> bool {
    match ended {
        Ok((_, result)) => result.is_err(),
        Err(error) => error.is_panic(),
    }
}

fn unexpected_end(ended: Ended) -> anyhow::Error {
    match ended {
        Ok((name, Ok(()))) => anyhow::anyhow!("task {name} ended unexpectedly"),
        Ok((name, Err(error))) => error.context(format!("task {name} failed")),
        Err(panicked) => anyhow::anyhow!("a task panicked: {panicked}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_secs(5);

    #[tokio::test]
    async fn a_task_that_ends_or_panics_ends_the_process_with_an_error() {
        for panics in [false, true] {
            let mut supervisor = Supervisor::default();
            let stop = supervisor.stop();
            supervisor.spawn("waits", async move {
                stop.cancelled().await;
                Ok(())
            });
            supervisor.spawn("ends", async move {
                assert!(!panics, "on purpose");
                Ok(())
            });
            let ended = supervisor.run(std::future::pending(), GRACE).await;
            let said = ended.expect_err("an error").to_string();
            let want = if panics {
                "panicked"
            } else {
                "task ends ended unexpectedly"
            };
            assert!(said.contains(want), "{said}");
        }
    }

    #[tokio::test]
    async fn a_failure_is_reported_although_another_task_has_ended_before_it() {
        let mut supervisor = Supervisor::default();
        supervisor.spawn("follower", async { Ok(()) });
        supervisor.spawn("cause", async { anyhow::bail!("no credentials") });
        let ended = supervisor.run(std::future::pending(), GRACE).await;
        let said = format!("{:#}", ended.expect_err("an error"));
        assert_eq!(said, "task cause failed: no credentials");
    }

    #[tokio::test]
    async fn a_shutdown_lets_tasks_finish() {
        let mut supervisor = Supervisor::default();
        let stop = supervisor.stop();
        supervisor.spawn("waits", async move {
            stop.cancelled().await;
            Ok(())
        });
        supervisor
            .run(std::future::ready(()), GRACE)
            .await
            .expect("a clean end");
    }
}
