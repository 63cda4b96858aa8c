//! Reads which of Talos's controllers fail on a machine, and whether the machine's next boot is at
//! risk [ask-talos-about-use].

use super::failure::ReadError;
use super::machines::{Machine, Machines};
use super::time_servers::{TIME_CHECK_TIMEOUT, TIME_QUERIES, stay_silent};
use super::user_volumes::declared_volumes;
use crate::access::clusters::Managed;
use crate::runtime::clock;
use ichor_core::MachineExt as _;
use ichor_core::common::text::field;
use ichor_core::config::breaking::{self, Obstacle};
use ichor_core::config::etcd;
use ichor_core::config::links::{Address, Link, Network};
use ichor_core::config::risks::subnet_lists_of_boot;
use ichor_core::config::subnets::SubnetList;
use ichor_core::config::volumes::uses_tpm;
use ichor_core::last_change::LastChange;
use ichor_core::machines::ControllerLog;
use ichor_core::operations::preflight::{BootSource, needs_time_servers};
use ichor_core::talos::controllers::{self, Event, Failed, NextBoot, Subnets};
use ichor_core::talos::time_sync::TimeServers;
use ichor_core::talos::tpm;
use ichor_core::talos::volumes::Volumes;
use ichor_crds::{NodeAddress, TalosMachine};
use ichor_machineconfig::Config;
use ichor_talos::{Connection, TalosError};
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::timeout;

/// Time limit for getting one configuration of a machine, and for all checks of its settings together.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Time to wait after a controller has restarted. A controller that cannot use the configuration
/// fails again within this time.
const RESTART_GRACE: Duration = Duration::from_secs(1);
/// The message for any failed read. It quotes neither Talos's error nor the log.
const UNREADABLE: &str = "Talos's log controller-runtime or the configuration cannot be read";

impl Machine {
    /// Compares the subnets in the running configuration with the addresses of the machine.
    pub(crate) async fn subnets(&self, machine: &TalosMachine) -> Subnets {
        let Ok(Some((_, running))) = self.current_configuration().await else {
            return Subnets::Unread;
        };
        let lists =
            subnet_lists_of_boot(machine, &LastChange::of(machine), &running, Some(&running));
        check_subnets(&self.connection, &lists).await
    }

    /// Reads the addresses and links that the machine has now.
    pub async fn network(&self) -> Result<Network, ReadError> {
        Ok(read_network(&self.connection).await?)
    }

    /// Reads from Talos's log `controller-runtime` which controllers fail.
    pub(crate) async fn controller_log(&self) -> ControllerLog {
        match timeout(READ_TIMEOUT, failed_controllers(&self.connection)).await {
            Ok(Ok(failed)) => ControllerLog::Read(failed),
            Ok(Err(error)) => {
                tracing::debug!(%error, "{UNREADABLE}");
                ControllerLog::Unreadable
            }
            Err(_) => ControllerLog::Unreadable,
        }
    }
}

impl Machines {
    /// Connects to a machine, and reads whether a reboot by Ichor is at risk. The machine's identity
    /// is not checked here, because the steps of an operation check it before they act.
    pub async fn next_boot<F: Future<Output = Option<Config>>>(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
        render: impl FnOnce(Config) -> F,
    ) -> Result<NextBoot, String> {
        let connection = self
            .dial_unverified(cluster, machine)
            .await
            .ok_or(UNREADABLE)?;
        next_boot(&connection, machine, BootSource::of_reboot(machine), render).await
    }

    /// Reads the floating addresses of a machine. Returns `None` if it does not respond.
    pub async fn floating_addresses(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Option<Vec<IpAddr>> {
        floating_addresses(&self.dial_unverified(cluster, machine).await?).await
    }

    /// Reads the configuration that a machine runs, without a check of its identity.
    pub async fn running_config(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Option<Config> {
        let connection = self.dial_unverified(cluster, machine).await?;
        parse(
            timeout(READ_TIMEOUT, connection.configuration())
                .await
                .ok()?
                .ok()?,
        )
    }

    /// Connects to the address of a machine, without a check of its identity.
    pub(super) async fn dial_unverified(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Option<Connection> {
        let address = machine.dial_endpoint()?.parse::<NodeAddress>().ok()?.ip();
        let access = self.minted(cluster, address).ok()?;
        self.dialer.connect(address, &access.credential).await.ok()
    }
}

/// The configurations of a machine before and after its next boot.
struct Configs {
    source: BootSource,
    /// `None` if Ichor cannot parse it.
    running: Option<Config>,
    /// `None` if Talos does not return it, or if the pending configuration cannot be rendered.
    next: Option<Config>,
}

/// Reads whether the next boot of a machine is at risk: its configuration, its subnets, its failing
/// controllers and its time servers. The connection needs the role `os:admin`.
///
/// `render` turns the running configuration into the pending one, and is only called for that `source`.
pub async fn next_boot<F: Future<Output = Option<Config>>>(
    connection: &Connection,
    machine: &TalosMachine,
    source: BootSource,
    render: impl FnOnce(Config) -> F,
) -> Result<NextBoot, String> {
    let configs = Box::pin(read_configs(connection, source, render))
        .await
        .ok_or(UNREADABLE)?;
    let is_unrendered =
        source == BootSource::Pending && configs.running.is_some() && configs.next.is_none();
    let time_check = timeout(
        TIME_CHECK_TIMEOUT,
        check_time_servers(connection, machine, &configs),
    );
    let (boot, time_servers, needs_default_ntp_server) = tokio::join!(
        Box::pin(check_settings(connection, machine, &configs)),
        Box::pin(time_check),
        Box::pin(needs_default_ntp_server(connection, machine, &configs))
    );
    let time_servers = match time_servers {
        Ok(Ok(result)) => result,
        Ok(Err(_)) | Err(_) => TimeServers::Unread,
    };
    let boot = match boot {
        // The caller turns an error into a mere warning, but these two must block the reboot.
        Err(_) if time_servers == TimeServers::Silent || is_unrendered => NextBoot::default(),
        boot => boot?,
    };
    Ok(NextBoot {
        is_unrendered,
        time_servers,
        needs_default_ntp_server,
        ..boot
    })
}

/// Reads the running configuration, and takes the next one from `source`. Returns `None` if a call to
/// Talos fails.
async fn read_configs<F: Future<Output = Option<Config>>>(
    connection: &Connection,
    source: BootSource,
    render: impl FnOnce(Config) -> F,
) -> Option<Configs> {
    let running = timeout(READ_TIMEOUT, connection.configuration()).await;
    let running = parse(running.ok()?.ok()?);
    let next = match (source, running.clone()) {
        (_, None) => None,
        (BootSource::Pending, Some(running)) => {
            timeout(READ_TIMEOUT, render(running)).await.ok().flatten()
        }
        (BootSource::Disk, Some(_)) => {
            let on_disk = timeout(READ_TIMEOUT, connection.next_configuration()).await;
            parse(on_disk.ok()?.ok()?)
        }
        (BootSource::Running, running) => running,
    };
    Some(Configs {
        source,
        running,
        next,
    })
}

/// Lets the machine query its time servers, if its next boot depends on them.
async fn check_time_servers(
    connection: &Connection,
    machine: &TalosMachine,
    configs: &Configs,
) -> Result<TimeServers, TalosError> {
    // A machine that already waits for the time loses nothing by a reboot, which may even heal it.
    if connection.awaits_time().await? {
        return Ok(TimeServers::NoProblemFound);
    }
    let Some(running) = &configs.running else {
        return Ok(TimeServers::Unread);
    };
    if !needs_time_servers(machine, configs.source, running, configs.next.as_ref()) {
        return Ok(TimeServers::NoProblemFound);
    }
    Ok(if stay_silent(connection, TIME_QUERIES).await? {
        TimeServers::Silent
    } else {
        TimeServers::NoProblemFound
    })
}

/// Whether the next boot waits for Talos's default time server, which the machine now queries without
/// NTS. It is assumed if Talos does not say where its servers come from, because it causes only a warning.
async fn needs_default_ntp_server(
    connection: &Connection,
    machine: &TalosMachine,
    configs: &Configs,
) -> bool {
    let Some(running) = &configs.running else {
        return false;
    };
    needs_time_servers(machine, configs.source, running, configs.next.as_ref())
        && connection.has_default_ntp_server().await.unwrap_or(true)
}

fn parse(configuration: Option<String>) -> Option<Config> {
    Config::parse(&configuration?).ok()
}

/// Checks the next configuration, the subnets and the failing controllers of a machine.
async fn check_settings(
    connection: &Connection,
    machine: &TalosMachine,
    configs: &Configs,
) -> Result<NextBoot, String> {
    let read = async {
        let mut boot = NextBoot::default();
        let next = configs.next.as_ref();
        // Only the disk can be assumed to have the running configuration.
        if let Some(running) = &configs.running
            && (next.is_some() || configs.source == BootSource::Disk)
        {
            boot.staged = next.map(|next| controllers::staged(running, next));
            let lists = subnet_lists_of_boot(machine, &LastChange::of(machine), running, next);
            boot.subnets = check_subnets(connection, &lists).await;
            let next = next.unwrap_or(running);
            boot.obstacles = obstacles(running, next, machine);
            add_volumes_and_addresses(connection, [running, next], machine, &mut boot).await;
        }
        match failed_controllers(connection).await {
            Ok(failed) => boot.failed = failed,
            // The caller turns an error into a mere warning, but a subnet without an address and a failed
            // volume must block the reboot. Return these findings even if the log is unreadable.
            Err(_)
                if matches!(boot.subnets, Subnets::WithoutAddress(_))
                    || !boot.tpm_obstacles.is_empty() => {}
            Err(error) => return Err(error),
        }
        if boot.failed.iter().any(Failed::breaks_boot) || !boot.tpm_obstacles.is_empty() {
            boot.lacks_cri = connection.service_states().await.is_ok_and(|services| {
                !services
                    .iter()
                    .any(|service| service.id == "cri" && service.state == "Running")
            });
        }
        Ok::<_, TalosError>(boot)
    };
    match timeout(READ_TIMEOUT, Box::pin(read)).await {
        Ok(Ok(boot)) => Ok(boot),
        Ok(Err(_)) | Err(_) => Err(UNREADABLE.to_owned()),
    }
}

/// Returns the obstacles of the next configuration. The installer reads the running one, so that counts, too.
fn obstacles(running: &Config, next: &Config, machine: &TalosMachine) -> Vec<Obstacle> {
    let mut found = breaking::obstacles(next, machine.is_control_plane());
    for obstacle in breaking::obstacles(running, machine.is_control_plane()) {
        if obstacle.stops_installer && !found.contains(&obstacle) {
            found.push(obstacle);
        }
    }
    found
}

/// Adds the volumes with a TPM key that would not open, and the addresses at which etcd would listen.
async fn add_volumes_and_addresses(
    connection: &Connection,
    [running, next]: [&Config; 2],
    machine: &TalosMachine,
    boot: &mut NextBoot,
) {
    if uses_tpm(next) {
        let read = async { tokio::join!(declared_volumes(connection), connection.can_use_tpm()) };
        // As for the subnets, a hanging call must not use up the time of all checks.
        boot.tpm_obstacles = match timeout(READ_TIMEOUT / 3, Box::pin(read)).await {
            Ok((volumes, Ok(can_use_tpm))) => tpm::obstacles(running, next, &volumes, can_use_tpm),
            Ok((_, Err(_))) | Err(_) => tpm::obstacles(running, next, &Volumes::Unreadable, true),
        };
    }
    if machine.is_control_plane() {
        boot.etcd_subnets = etcd::listen_subnets(next);
    }
    if !boot.etcd_subnets.is_empty() {
        boot.floating
            .add(floating_addresses(connection).await.as_deref());
    }
}

async fn floating_addresses(connection: &Connection) -> Option<Vec<IpAddr>> {
    let addresses = timeout(READ_TIMEOUT / 4, connection.addresses()).await;
    Some(addresses.ok()?.ok()?.floating)
}

/// Checks that each list of subnets matches at least one current address of the machine.
async fn check_subnets(connection: &Connection, lists: &[SubnetList]) -> Subnets {
    if lists.is_empty() {
        return Subnets::NoProblemFound;
    }
    // This read has a shorter time limit of its own. If a hanging call used up the caller's whole
    // limit, the result would only be a warning, and the reboot would not be blocked.
    let Ok(Ok(live)) = timeout(READ_TIMEOUT / 3, read_network(connection)).await else {
        return Subnets::Unread;
    };
    let fields: Vec<_> = lists
        .iter()
        .filter(|list| !list.selects_any(&live))
        .map(|list| list.field)
        .collect();
    if fields.is_empty() {
        Subnets::NoProblemFound
    } else {
        Subnets::WithoutAddress(fields)
    }
}

/// Reads the addresses and the links of a machine. The links are optional: if the call for them
/// fails or hangs, the addresses are still returned.
async fn read_network(connection: &Connection) -> Result<Network, TalosError> {
    let links = timeout(READ_TIMEOUT / 4, read_links(connection));
    let (addresses, links) = tokio::join!(connection.link_addresses(), links);
    let addresses = addresses?.into_iter().map(|address| Address {
        ip: address.ip,
        link: address.link,
    });
    Ok(Network {
        addresses: addresses.collect(),
        links: links.ok().and_then(Result::ok),
    })
}

pub(super) async fn read_links(connection: &Connection) -> Result<Vec<Link>, TalosError> {
    let read = connection.link_names().await?;
    let links = read.into_iter().map(|link| Link {
        name: field(&link.name, 64).unwrap_or_default(),
        aliases: link.aliases,
        is_physical: link.is_physical,
        has_carrier: link.has_carrier,
    });
    Ok(links.collect())
}

/// Reads which controllers fail. If a controller has just restarted, waits for [`RESTART_GRACE`]
/// and reads the log again, to see whether it fails once more.
async fn failed_controllers(connection: &Connection) -> Result<Vec<Failed>, TalosError> {
    let mut events = read_events(connection).await?;
    if controllers::has_restart(&events) {
        tokio::time::sleep(RESTART_GRACE).await;
        controllers::add_failures(&mut events, &read_events(connection).await?);
    }
    if !controllers::has_failure(&events) {
        return Ok(Vec::new());
    }
    Ok(controllers::failed(
        &events,
        connection.configured_at().await?,
    ))
}

async fn read_events(connection: &Connection) -> Result<Vec<Event>, TalosError> {
    let read = connection.controller_events(&controllers::names()).await?;
    let events = read.into_iter().flat_map(|logged| {
        let event = Event {
            controller: logged.controller,
            at: logged.at,
            is_failure: logged.is_failure,
        };
        if logged.is_repeated {
            controllers::attempt(event, clock::now())
        } else {
            vec![event]
        }
    });
    Ok(events.collect())
}
