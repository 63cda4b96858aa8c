//! Requests snapshots.

use super::fields;
use crate::actions::backup::{find_backup, request_snapshot};
use crate::ui::error::failed;
use crate::ui::state::Ui;
use connectrpc::{RequestContext, Response, ServiceRequest, ServiceResult};
use ichor_api as api;

impl api::BackupService for Ui {
    async fn request_snapshot(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::RequestSnapshotRequest>,
    ) -> ServiceResult<api::RequestSnapshotResponse> {
        let (user, name) = (self.user(&context)?, fields::name("name", request.name)?);
        let backup = find_backup(&user.client, &self.namespace, &name)
            .await
            .map_err(failed)?;
        request_snapshot(&user.client, &backup)
            .await
            .map_err(failed)?;
        Response::ok(api::RequestSnapshotResponse::default())
    }
}
