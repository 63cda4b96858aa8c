//! Migrates the status of a TalosCluster.

use crate::TalosClusterStatus;

pub(super) fn migrate(_status: &mut TalosClusterStatus) {}
