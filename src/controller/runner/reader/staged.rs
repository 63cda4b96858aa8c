//! Checks that a staged configuration is still wanted before an operation reboots a machine
//! into it. The machine's status is not enough, because it may lag seconds behind a revert
//! [read-live-before-acting].

use super::StepReader;
use ichor_core::last_change::staged_hash;
use ichor_core::operations::reboot_policy::is_wanted;
use ichor_core::operations::steps::{StepError, Task};

impl StepReader<'_> {
    /// Renders the machine's configuration from the objects in the API server. Returns whether the
    /// result is the staged configuration, and the machine may reboot into it now.
    pub(super) async fn wants_staged(&self, task: &Task) -> Result<bool, StepError> {
        let stored = &task.machine;
        let Some(sources) = self.runner.sources.read_live(stored).await? else {
            return Ok(false);
        };
        let cluster = self.runner.managed().await?;
        let machine = self.runner.read(&cluster, stored, None).await?;
        let Some((_, current)) = machine.current_configuration().await? else {
            return Ok(false);
        };
        let update = sources.render_update(stored, &current).await;
        Ok(update.is_ok_and(|(update, _)| {
            let hash = update.rendered.hash();
            staged_hash(stored) == Some(hash)
                && (task.terms.policy_reboot.is_none()
                    || is_wanted(sources.cluster(), stored, hash))
        }))
    }
}
