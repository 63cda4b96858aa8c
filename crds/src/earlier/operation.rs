//! Migrates the status of a TalosOperation.

use crate::{TalosOperationSpec, TalosOperationStatus};

pub(super) fn migrate(_spec: &TalosOperationSpec, _status: &mut TalosOperationStatus) {}
