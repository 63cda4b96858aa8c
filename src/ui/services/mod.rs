//! Implements the services of `web/api/proto`. Each method validates the fields of its request, and
//! then calls `actions`.

#![allow(
    refining_impl_trait,
    reason = "the generated traits accept any type that encodes to the answer"
)]

mod access;
mod backups;
mod configuration;
mod described;
mod details;
mod diff;
mod edit;
mod fields;
mod history;
mod inspection;
mod machines;
mod objects;
mod operations;
mod patches;
mod plan;
mod reclaims;
mod session;
mod settings;
mod versions;

use super::state::Ui;
use connectrpc::Router;
use ichor_api::{
    AccessServiceExt, BackupServiceExt, HistoryServiceExt, InspectionServiceExt, MachineServiceExt,
    ObjectServiceExt, OperationServiceExt, PatchServiceExt, ReclaimServiceExt, SessionServiceExt,
    SettingsServiceExt, VersionServiceExt,
};
use std::sync::Arc;

/// Returns a router with all services.
pub fn router(ui: Arc<Ui>) -> Router {
    let services = [
        AccessServiceExt::register,
        BackupServiceExt::register,
        HistoryServiceExt::register,
        InspectionServiceExt::register,
        MachineServiceExt::register,
        ObjectServiceExt::register,
        OperationServiceExt::register,
        PatchServiceExt::register,
        ReclaimServiceExt::register,
        SettingsServiceExt::register,
        VersionServiceExt::register,
    ];
    let mut router = Router::new();
    for register in services {
        router = register(Arc::clone(&ui), router);
    }
    SessionServiceExt::register(ui, router)
}
