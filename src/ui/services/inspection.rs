//! Streams the vitals and the logs of a machine. No task runs besides a stream, so a closed tab ends the call to the machine.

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
const READING: Duration = Duration::from_secs(2);
/// Time for which lines are collected for one message.
const BATCH: Duration = Duration::from_millis(100);
/// Size at which a message is sent earlier, in bytes.
const BATCH_BYTES: usize = 128 << 10;
/// Time after which an idle log gets an empty message, so that proxies keep it open.
const HEARTBEAT: Duration = Duration::from_secs(20);
const TAIL_MAX: u32 = 10_000;

/// The right to one stream.
struct Ticket {
    expires_at: Timestamp,
    permit: OwnedSemaphorePermit,
}

impl Ticket {
    /// Waits until the stream must end.
    async fn expiry(self) {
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
        let (connection, ticket) = Box::pin(self.connect(&context, request.machine)).await?;
        let monitor = Monitor::start(connection).await.map_err(failed)?;
        let readings = stream::try_unfold(
            (monitor, Duration::ZERO),
            |(mut monitor, pause)| async move {
                sleep(pause).await;
                let vitals = monitor.read().await.map_err(failed)?;
                Ok::<_, ConnectError>(Some((reading(vitals), (monitor, READING))))
            },
        );
        Response::stream_ok(readings.take_until(ticket.expiry()))
    }

    async fn follow_log(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::FollowLogRequest>,
    ) -> ServiceResult<ServiceStream<api::FollowLogResponse>> {
        if request.tail > TAIL_MAX {
            return Err(invalid("tail", format!("must be at most {TAIL_MAX}")));
        }
        let (connection, ticket) = Box::pin(self.connect(&context, request.machine)).await?;
        let first = api::FollowLogResponse {
            logs: live::log_names(&connection).await.map_err(failed)?,
            ..Default::default()
        };
        let log = LogReader::open(&connection, request.log, Some(request.tail), true).await;
        let batches = stream::try_unfold(log.map_err(failed)?, batch);
        let all = stream::iter([Ok(first)]).chain(batches);
        Response::stream_ok(all.take_until(ticket.expiry()))
    }

    async fn get_configuration(
        &self,
        context: RequestContext,
        request: ServiceRequest<'_, api::GetConfigurationRequest>,
    ) -> ServiceResult<api::GetConfigurationResponse> {
        let (user, name) = (self.user(&context)?, fields::machine(request.machine)?);
        let machine = find_machine(&user.client, &self.namespace, None, &name).await;
        let dialer = live::dialer(self.may_dial_local_addresses());
        let read = configuration::read(&user.client, machine.map_err(failed)?, &dialer);
        Response::ok(Box::pin(read).await.map_err(failed)?)
    }
}

impl Ui {
    async fn connect(
        &self,
        context: &RequestContext,
        name: &str,
    ) -> Result<(Connection, Ticket), ConnectError> {
        let (user, name) = (self.user(context)?, fields::machine(name)?);
        let machine = find_machine(&user.client, &self.namespace, None, &name).await;
        let machine = machine.map_err(failed)?;
        let access = live::access_to(&user.client, &machine, &self.keyring).await;
        let access = access.map_err(failed)?;
        let permit = Arc::clone(&self.streams).try_acquire_owned().map_err(|_| {
            ConnectError::unavailable(
                "Too many tabs show machines. Close some, or try again later.",
            )
        })?;
        let dialer = live::dialer(self.may_dial_local_addresses());
        let connection = access.connect(&machine, &dialer).await.map_err(failed)?;
        let expires_at = access.expires_at;
        Ok((connection, Ticket { expires_at, permit }))
    }
}

/// Collects the lines of the next message.
async fn batch(
    mut log: LogReader,
) -> Result<Option<(api::FollowLogResponse, LogReader)>, ConnectError> {
    let mut message = api::FollowLogResponse::default();
    let (mut deadline, mut bytes) = (Instant::now() + HEARTBEAT, 0);
    while bytes < BATCH_BYTES
        && let Ok(lines) = timeout_at(deadline, log.lines()).await
    {
        let Some(lines) = lines.map_err(failed)? else {
            return Ok((bytes > 0).then_some((message, log)));
        };
        // An empty line needs memory, too.
        bytes += lines
            .iter()
            .map(|it| it.len() + size_of::<String>())
            .sum::<usize>();
        message.lines.extend(lines);
        deadline = deadline.min(Instant::now() + BATCH);
    }
    Ok(Some((message, log)))
}

fn reading(vitals: Vitals) -> api::WatchMachineResponse {
    let time = |time: Option<Timestamp>| time.map(|it| it.to_string()).unwrap_or_default();
    let usage = |size: u64, available: u64| api::Usage {
        size,
        used: size.saturating_sub(available),
        ..Default::default()
    };
    let disks = vitals.disks.into_iter().map(|it| api::FileSystem {
        usage: usage(it.size, it.available).into(),
        path: it.path,
        device: it.device,
        ..Default::default()
    });
    let services = vitals.services.into_iter().map(|it| api::Service {
        failing: is_failing(&it),
        time: time(it.changed_at),
        name: it.id,
        state: it.state,
        event: it.event,
        ..Default::default()
    });
    let diagnostics = vitals.diagnostics.into_iter().map(|it| api::Diagnostic {
        message: it.message,
        details: it.details,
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
