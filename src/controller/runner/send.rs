//! Sends the order of a task. An installation is also recorded in the TalosMachine, where later operations find it.

use crate::access::Fresh;
use crate::controller::services::Services;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use ichor_core::Recorded;
use ichor_core::talos::calls::{Answer, InstallCall, NotCarriedOut, Order};
use ichor_crds::InstallationRecord;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::PostParams;

/// Maximum number of attempts to write the status of a machine, whose own reconciler writes it, too.
const ATTEMPTS: usize = 3;

/// Sends an order to the machine with this name.
pub async fn send(
    services: &Services,
    machine: &str,
    order: Recorded<Order<Fresh>>,
    lock: Option<&Fence>,
) -> Answer {
    let Order::Install { record, call, .. } = order.order() else {
        return services.machines.send(order, lock).await;
    };
    let (mut record, call) = (record.clone(), *call);
    let answer = if Box::pin(note(services, machine, Some(&record))).await {
        services.machines.send(order, lock).await
    } else {
        Answer::not_sent("the status of the TalosMachine could not be written")
    };
    let now = Some(Time(clock::now()));
    match (&answer, call) {
        (
            Answer::NotCarriedOut {
                cause: NotCarriedOut::Failed,
                ..
            },
            _,
        ) => record.failed = Some(true),
        (Answer::NotCarriedOut { .. }, _) => {}
        (Answer::Accepted, InstallCall::Lifecycle) => record.completed_at = now,
        // The installer may have begun only now, and gets its time from here.
        (_, InstallCall::Lifecycle) => record.recorded_at = now,
        _ => return answer,
    }
    let is_kept = record.failed.is_some() || !matches!(answer, Answer::NotCarriedOut { .. });
    let noted = is_kept.then_some(&*record);
    // If this fails, the installation counts as one that may have finished.
    Box::pin(note(services, machine, noted)).await;
    answer
}

/// Writes the record of an installation, or removes it. Returns whether the API server has stored that. An older CRD would drop the field.
async fn note(services: &Services, name: &str, record: Option<&InstallationRecord>) -> bool {
    let api = &services.machine_objects;
    for _ in 0..ATTEMPTS {
        let written = async {
            let mut machine = api.get(name).await?;
            machine.status.get_or_insert_default().installation = record.cloned().map(Box::new);
            api.replace_status(name, &PostParams::default(), &machine)
                .await
        };
        match written.await {
            Ok(machine) => {
                return machine.status.and_then(|it| it.installation).is_some() == record.is_some();
            }
            Err(error) => {
                tracing::debug!(%error, machine = name, "an installation could not be recorded");
            }
        }
    }
    false
}
