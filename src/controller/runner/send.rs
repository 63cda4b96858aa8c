//! Sends a call to a machine, after the caller has recorded it in the operation's status. An
//! installation is also recorded in `status.installation` of the TalosMachine, where later
//! operations find it.

use crate::access::Fresh;
use crate::controller::services::Services;
use crate::kit::status;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use ichor_core::Recorded;
use ichor_core::talos::calls::{Answer, InstallCall, NotCarriedOut, Order};
use ichor_crds::InstallationRecord;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// Maximum number of attempts to write the status of a TalosMachine. A write may conflict, because
/// the machine reconciler writes the same status.
const ATTEMPTS: usize = 3;

/// Sends an order to the machine with this name. An installation is recorded in the TalosMachine
/// before it is sent, and the record is updated with the response.
pub async fn send(
    services: &Services,
    machine: &str,
    order: Recorded<Order<Fresh>>,
    lock: Option<&Fence>,
) -> Answer {
    let Order::Install { record, call, .. } = order.order() else {
        return services.machines.send(order, lock).await;
    };
    let mut record = record.clone();
    let call = *call;
    let answer = if Box::pin(write_installation(services, machine, Some(&record))).await {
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
        // Without a response, the installer may have started only just now. Count its time limit
        // from now.
        (_, InstallCall::Lifecycle) => record.recorded_at = now,
        _ => return answer,
    }
    // Remove the record if the installer has certainly not run [keep-uncertain-records].
    let may_have_run = record.failed.is_some() || !matches!(answer, Answer::NotCarriedOut { .. });
    let final_record = may_have_run.then_some(&*record);
    // If this write fails, the first record stays. Later operations then assume that the
    // installation may have finished.
    Box::pin(write_installation(services, machine, final_record)).await;
    answer
}

/// Writes `status.installation` of a TalosMachine, or removes the field if `record` is `None`.
/// Returns whether the API server has stored the change.
async fn write_installation(
    services: &Services,
    name: &str,
    record: Option<&InstallationRecord>,
) -> bool {
    let api = &services.machine_objects;
    for _ in 0..ATTEMPTS {
        let written = async {
            let mut machine = api.get(name).await?;
            machine.status.get_or_insert_default().installation = record.cloned().map(Box::new);
            status::store_strictly(api, &machine).await
        };
        match written.await {
            Ok(_) => return true,
            Err(error) => {
                tracing::debug!(%error, machine = name, "an installation could not be recorded");
            }
        }
    }
    false
}
