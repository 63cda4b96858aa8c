//! Streams a machine's vitals and logs, and shows its configuration.
//!
//! No background task feeds the streams. Closing a tab drops its stream, which ends the call to the
//! machine.

use super::{configuration, fields};
use crate::actions::api::find::find_machine;
use crate::actions::machine::live::{self, LogReader, Monitor, Vitals, is_failing};
use crate::runtime::clock;
use crate::ui::error::{failed, invalid};
use crate::ui::state::Ui;
use connectrpc::{
    ConnectError, RequestContext, Response, ServiceRequest, ServiceResult, ServiceStream,
};
use futures::{StreamExt as _, stream};
use ichor_api as api;
use ichor_core::common::time::elapsed;
use ichor_talos::Connection;
use jiff::Timestamp;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, timeout_at};

/// Time between two readings of the vitals.
const VITALS_INTERVAL: Duration = Duration::from_secs(2);
/// Time for which log lines are collected into one message.
const BATCH_TIME: Duration = Duration::from_millis(100);
/// Size at which a message is sent before [`BATCH_TIME`] is over.
const BATCH_BYTES: usize = 128 << 10;
/// Time after which an idle log gets an empty message, so that proxies keep it open.
const HEARTBEAT: Duration = Duration::from_secs(20);
/// Maximum number of past log lines that a request may ask for.
const TAIL_MAX: u32 = 10_000;

/// Allows one stream from a machine, until the user's access to the machine expires.
struct StreamGrant {
    expires_at: Timestamp,
    permit: OwnedSemaphorePermit,
}

impl StreamGrant {
    /// Waits until the access expires, and holds the permit until then.
    async fn hold_until_expiry(self) {
        sleep(elapsed(clock::now(), self.expires_at)).await;
        drop(self.permit);
    }
}

impl api::InspectionService for Ui {
    async fn watch_machine(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::WatchMachineRequest>,
    ) -> ServiceResult<ServiceStream<api::WatchMachineResponse>> {
        let (connection, grant) = Box::pin(self.connect(&context, request.machine)).await?;
        let monitor = Monitor::start(connection).await.map_err(failed)?;
        let readings = stream::try_unfold(
            (monitor, Duration::ZERO),
            |(mut monitor, pause)| async move {
                sleep(pause).await;
                let vitals = monitor.read().await.map_err(failed)?;
                Ok::<_, ConnectError>(Some((vitals_message(vitals), (monitor, VITALS_INTERVAL))))
            },
        );
        Response::stream_ok(readings.take_until(grant.hold_until_expiry()))
    }

    async fn follow_log(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::FollowLogRequest>,
    ) -> ServiceResult<ServiceStream<api::FollowLogResponse>> {
        if request.tail > TAIL_MAX {
            return Err(invalid("tail", format!("must be at most {TAIL_MAX}")));
        }
        let (connection, grant) = Box::pin(self.connect(&context, request.machine)).await?;
        let log_names_message = api::FollowLogResponse {
            logs: live::log_names(&connection).await.map_err(failed)?,
            ..Default::default()
        };
        let log = LogReader::open(&connection, request.log, Some(request.tail), true)
            .await
            .map_err(failed)?;
        let batches = stream::try_unfold(log, next_batch);
        let messages = stream::iter([Ok(log_names_message)]).chain(batches);
        Response::stream_ok(messages.take_until(grant.hold_until_expiry()))
    }

    async fn get_configuration(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::GetConfigurationRequest>,
    ) -> ServiceResult<api::GetConfigurationResponse> {
        let user = self.user(&context)?;
        let name = fields::machine(request.machine)?;
        let machine = find_machine(&user.client, &self.namespace, None, &name)
            .await
            .map_err(failed)?;
        let dialer = live::dialer(self.may_dial_local_addresses());
        let read = configuration::read(&user.client, machine, &dialer);
        Response::ok(Box::pin(read).await.map_err(failed)?)
    }
}

impl Ui {
    /// Connects to a machine with the user's read access. Fails if too many streams are open.
    async fn connect(
        &self,
        context: &RequestContext,
        name: &str,
    ) -> Result<(Connection, StreamGrant), ConnectError> {
        let user = self.user(context)?;
        let name = fields::machine(name)?;
        let machine = find_machine(&user.client, &self.namespace, None, &name)
            .await
            .map_err(failed)?;
        let access = live::access_to(&user.client, &machine, &self.keyring)
            .await
            .map_err(failed)?;
        let permit = Arc::clone(&self.streams).try_acquire_owned().map_err(|_| {
            ConnectError::unavailable(
                "Too many tabs show machines. Close some, or try again later.",
            )
        })?;
        let dialer = live::dialer(self.may_dial_local_addresses());
        let connection = access.connect(&machine, &dialer).await.map_err(failed)?;
        let expires_at = access.expires_at;
        Ok((connection, StreamGrant { expires_at, permit }))
    }
}

/// Collects the log lines for the next message. Returns `None` at the end of the log.
async fn next_batch(
    mut log: LogReader,
) -> Result<Option<(api::FollowLogResponse, LogReader)>, ConnectError> {
    let mut message = api::FollowLogResponse::default();
    let mut deadline = Instant::now() + HEARTBEAT;
    let mut bytes = 0;
    while bytes < BATCH_BYTES
        && let Ok(lines) = timeout_at(deadline, log.lines()).await
    {
        let Some(lines) = lines.map_err(failed)? else {
            return Ok((bytes > 0).then_some((message, log)));
        };
        // Count the `String` itself, too. Otherwise a flood of empty lines would never reach the
        // limit.
        bytes += lines
            .iter()
            .map(|line| line.len() + size_of::<String>())
            .sum::<usize>();
        message.lines.extend(lines);
        deadline = deadline.min(Instant::now() + BATCH_TIME);
    }
    Ok(Some((message, log)))
}

fn vitals_message(vitals: Vitals) -> api::WatchMachineResponse {
    let time = |time: Option<Timestamp>| time.map_or_default(|time| time.to_string());
    let usage = |size: u64, available: u64| api::Usage {
        size,
        used: size.saturating_sub(available),
        ..Default::default()
    };
    let disks = vitals.disks.into_iter().map(|disk| api::FileSystem {
        usage: usage(disk.size, disk.available).into(),
        path: disk.path,
        device: disk.device,
        ..Default::default()
    });
    let services = vitals.services.into_iter().map(|service| api::Service {
        failing: is_failing(&service),
        time: time(service.changed_at),
        name: service.id,
        state: service.state,
        event: service.event,
        ..Default::default()
    });
    let diagnostics = vitals
        .diagnostics
        .into_iter()
        .map(|diagnostic| api::Diagnostic {
            message: diagnostic.message,
            details: diagnostic.details,
            ..Default::default()
        });
    api::WatchMachineResponse {
        boot_time: time(vitals.load.booted_at),
        cpus: vitals.load.cpus.try_into().unwrap_or_default(),
        cpu_percent: vitals.cpu_percent,
        memory: usage(vitals.load.memory, vitals.load.memory_available).into(),
        disks: disks.collect(),
        services: services.collect(),
        diagnostics: diagnostics.collect(),
        missing: vitals.missing,
        ..Default::default()
    }
}
