//! Reads which controllers of Talos fail, and what the next boot of a machine would bring [ask-talos-about-use].

use super::failure::ReadError;
use super::machines::{Machine, Machines};
use crate::access::clusters::Managed;
use ichor_core::common::text::field;
use ichor_core::config::links::{Address, Link, Network};
use ichor_core::config::risks::subnet_lists_of_boot;
use ichor_core::config::subnets::SubnetList;
use ichor_core::last_change::LastChange;
use ichor_core::machines::ControllerLog;
use ichor_core::talos::controllers::{self, Event, Failed, NextBoot, Subnets};
use ichor_crds::{NodeAddress, TalosMachine};
use ichor_machineconfig::Config;
use ichor_talos::{Connection, TalosError};
use std::time::Duration;
use tokio::time::timeout;

/// Maximum duration of all readings of one machine.
const LIMIT: Duration = Duration::from_secs(10);
/// Time in which a controller that has started fails again, if it cannot use the configuration.
const FIRST_RUN: Duration = Duration::from_secs(1);
/// Why a log was not read. Talos's own text is left out, like all that the log has.
const UNREADABLE: &str = "Talos's log controller-runtime or the configuration cannot be read";

impl Machine {
    /// Compares the subnets in the running configuration with the addresses of the machine.
    pub async fn subnets(&self, machine: &TalosMachine) -> Subnets {
        let Ok(Some((_, running))) = self.current_configuration().await else {
            return Subnets::Unread;
        };
        judge_subnets(
            &self.connection,
            &subnet_lists_of_boot(machine, &LastChange::of(machine), &running, Some(&running)),
        )
        .await
    }

    /// Reads the addresses and links that the machine has now.
    pub async fn network(&self) -> Result<Network, ReadError> {
        Ok(read_network(&self.connection).await?)
    }

    /// Reads the log of the controllers.
    pub async fn controller_log(&self) -> ControllerLog {
        match timeout(LIMIT, failed(&self.connection)).await {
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
    /// Dials a machine, and reads what its next boot would bring. The steps check its identity before they act.
    pub async fn next_boot(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Result<NextBoot, String> {
        next_boot(
            &self.dial_stored(cluster, machine).await.ok_or(UNREADABLE)?,
            machine,
        )
        .await
    }

    /// Connects to the address of a machine, without a check of its identity.
    pub(super) async fn dial_stored(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Option<Connection> {
        let address = machine.dial_endpoint()?.parse::<NodeAddress>().ok()?.ip();
        let access = self.minted(cluster, address).ok()?;
        self.dialer.connect(address, &access.credential).await.ok()
    }
}

/// Does the same on any connection with the role os:admin.
pub async fn next_boot(
    connection: &Connection,
    machine: &TalosMachine,
) -> Result<NextBoot, String> {
    let read = async {
        let mut boot = NextBoot::default();
        let parse = |text: Option<String>| Config::parse(&text?).ok();
        let running = parse(connection.configuration().await?);
        let next = parse(connection.next_configuration().await?);
        if let Some(running) = &running {
            boot.staged = next.as_ref().map(|next| controllers::staged(running, next));
            let lists =
                subnet_lists_of_boot(machine, &LastChange::of(machine), running, next.as_ref());
            boot.subnets = judge_subnets(connection, &lists).await;
        }
        match failed(connection).await {
            Ok(failed) => boot.failed = failed,
            // An unread log only warns, and must not hide a reason to hold the reboot.
            Err(_) if matches!(boot.subnets, Subnets::WithoutAddress(_)) => {}
            Err(error) => return Err(error),
        }
        if boot.failed.iter().any(Failed::breaks_boot) {
            boot.lacks_cri = connection.service_states().await.is_ok_and(|services| {
                !services
                    .iter()
                    .any(|service| service.id == "cri" && service.state == "Running")
            });
        }
        Ok::<_, TalosError>(boot)
    };
    match timeout(LIMIT, Box::pin(read)).await {
        Ok(Ok(boot)) => Ok(boot),
        Ok(Err(_)) | Err(_) => Err(UNREADABLE.to_owned()),
    }
}

async fn judge_subnets(connection: &Connection, lists: &[SubnetList]) -> Subnets {
    if lists.is_empty() {
        return Subnets::NoProblemFound;
    }
    // The limit of all readings would end a hanging call without a hold.
    let Ok(Ok(live)) = timeout(LIMIT / 3, read_network(connection)).await else {
        return Subnets::Unread;
    };
    let outside = lists.iter().filter(|list| !list.selects_any(&live));
    let fields: Vec<_> = outside.map(|list| list.field).collect();
    if fields.is_empty() {
        Subnets::NoProblemFound
    } else {
        Subnets::WithoutAddress(fields)
    }
}

/// The links are optional, so a call for them that fails or hangs must not lose the addresses.
async fn read_network(connection: &Connection) -> Result<Network, TalosError> {
    let links = timeout(LIMIT / 4, read_links(connection));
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

async fn failed(connection: &Connection) -> Result<Vec<Failed>, TalosError> {
    let mut events = events(connection).await?;
    if controllers::has_restart(&events) {
        tokio::time::sleep(FIRST_RUN).await;
        controllers::add_failures(&mut events, &self::events(connection).await?);
    }
    if !controllers::has_failure(&events) {
        return Ok(Vec::new());
    }
    Ok(controllers::failed(
        &events,
        connection.configured_at().await?,
    ))
}

async fn events(connection: &Connection) -> Result<Vec<Event>, TalosError> {
    let read = connection.controller_events(&controllers::names()).await?;
    let events = read.into_iter().map(|event| Event {
        controller: event.controller,
        at: event.at,
        is_failure: event.is_failure,
    });
    Ok(events.collect())
}
