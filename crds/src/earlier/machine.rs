//! Migrates the status of a TalosMachine.

use crate::TalosMachineStatus;

pub(super) fn migrate(_status: &mut TalosMachineStatus) {}
