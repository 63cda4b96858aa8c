//! Checks that the objects still ask for the configuration into which the reboot policy reboots a machine. The status of the machine may be
//! seconds behind a revert [read-live-before-acting].

use super::StepReader;
use ichor_core::operations::reboot_policy::is_wanted;
use ichor_core::operations::steps::StepError;
use ichor_crds::TalosMachine;

impl StepReader<'_> {
    pub(super) async fn wants_staged(&self, stored: &TalosMachine) -> Result<bool, StepError> {
        let Some(sources) = self.runner.sources.latest(stored).await? else {
            return Ok(false);
        };
        let cluster = self.runner.managed().await?;
        let machine = self.runner.read(&cluster, stored, None).await?;
        let Some((_, current)) = machine.current_configuration().await? else {
            return Ok(false);
        };
        let update = sources.update(stored, &current).await;
        Ok(update
            .is_ok_and(|(update, _)| is_wanted(sources.cluster(), stored, update.rendered.hash())))
    }
}
