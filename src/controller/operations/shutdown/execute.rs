//! Records the requests of a shutdown, and sends them in one burst.

use crate::access::Fresh;
use crate::controller::operations::context::Context;
use crate::runtime::clock;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use ichor_core::Next;
use ichor_core::operation_reconciler::record_and_send;
use ichor_core::operations::shutdown::{Burst, Deadline, Plan, TICK, withheld};
use ichor_core::operations::{OperationFacts, Report};
use ichor_core::talos::calls::Answer;
use std::time::Duration;
use tokio::time::timeout;

/// Time after which the machine of this process is asked, even if others have not answered. The API server stops soon after the first requests,
/// and this process may send nothing when its lease has expired.
const PATIENCE: Duration = Duration::from_secs(2);
/// Time for the answer to a request of a shutdown with a deadline. A machine that hangs must not hold back the next round.
const ANSWER: Duration = Duration::from_secs(4);

/// Carries out a plan. `snapshot` is updated with each version of the operation that is written.
pub async fn carry_out(
    context: &Context,
    snapshot: &mut OperationFacts,
    plan: Plan<Fresh>,
) -> anyhow::Result<Report> {
    match plan {
        Plan::Report(report) => Ok(*report),
        Plan::Burst(plan) => {
            let (record, prove) = (plan.status().clone(), |written: &_| plan.recorded(written));
            let deadline = Deadline::of(&snapshot.operation);
            let power = |order| in_time(deadline, context.services.machines.send(order, None));
            let withheld = |answers: &[_]| withheld(answers).filter(|_| deadline.is_none());
            let send = |burst: Burst<_>| send(burst.first, burst.last, power, withheld);
            let mut report =
                Box::pin(record_and_send(context, snapshot, record, prove, send)).await?;
            if deadline.is_some() {
                report.next = Next::After(TICK);
            }
            Ok(report)
        }
    }
}

/// Sends a request unless its deadline has passed while it was recorded.
async fn in_time(deadline: Option<Deadline>, request: impl Future<Output = Answer>) -> Answer {
    match deadline {
        None => request.await,
        Some(deadline) if deadline.has_passed(clock::now()) => {
            Answer::not_sent("the deadline has passed")
        }
        Some(_) => timeout(ANSWER, request).await.unwrap_or(Answer::Unknown),
    }
}

/// Sends the `first` orders, and then the `last` ones unless the answers by then withhold them.
async fn send<O, F: Future<Output = Answer>>(
    first: Vec<(String, O)>,
    last: Vec<(String, O)>,
    power: impl Fn(O) -> F,
    withheld: impl Fn(&[(String, Answer)]) -> Option<Answer>,
) -> Vec<(String, Answer)> {
    let mut pending = FuturesUnordered::new();
    for (name, order) in first {
        pending.push(named(name, power(order)));
    }
    let mut answers = Vec::new();
    let early = async {
        while let Some(answer) = pending.next().await {
            answers.push(answer);
        }
    };
    timeout(PATIENCE, early).await.ok();
    let instead = withheld(&answers);
    for (name, order) in last {
        match &instead {
            Some(answer) => answers.push((name, answer.clone())),
            None => pending.push(named(name, power(order))),
        }
    }
    while let Some(answer) = pending.next().await {
        answers.push(answer);
    }
    answers
}

async fn named(name: String, answer: impl Future<Output = Answer>) -> (String, Answer) {
    (name, answer.await)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_core::talos::calls::NotCarriedOut;

    async fn answer_after((delay, answer): (Duration, Answer)) -> Answer {
        tokio::time::sleep(delay).await;
        answer
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejection_keeps_the_own_machine_running_while_another_one_hangs() {
        let rejected = Answer::NotCarriedOut {
            cause: NotCarriedOut::NotWritten,
            why: "busy".to_owned(),
        };
        for (answer, want) in [(Answer::Accepted, true), (rejected, false)] {
            let first = vec![
                ("hangs".to_owned(), (PATIENCE * 5, Answer::Unknown)),
                ("answers".to_owned(), (Duration::ZERO, answer)),
            ];
            let last = vec![("own".to_owned(), (Duration::ZERO, Answer::Accepted))];
            let all = send(first, last, answer_after, withheld).await;
            let names: Vec<_> = all.iter().map(|(name, _)| name.as_str()).collect();
            assert_eq!(names, ["answers", "own", "hangs"]);
            assert_eq!(matches!(all[1].1, Answer::Accepted), want);
        }
    }
}
