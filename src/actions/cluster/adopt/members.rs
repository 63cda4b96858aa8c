//! Finds and reads the machines of a cluster. Each is dialled directly, as the controller will do it.

use super::{AdoptError, Members, Request};
use crate::access::machine_identity;
use crate::actions::api::error::bounded;
use futures::{StreamExt as _, stream};
use ichor_core::common::text::listed;
use ichor_core::setup::adopt::{Blocked, Cause, Member, Stored};
use ichor_crds::IdentityMatch;
use ichor_crds::text::bounded as printable;
use ichor_machineconfig::{Config, network};
use ichor_talos::{Credential, Dialer, TalosError};
use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::IpAddr;

/// Maximum number of machines that are read at once.
const AT_ONCE: usize = 16;
/// Maximum number of a machine's own addresses that are tried instead of a shared one.
const TRIED_MAX: usize = 4;
/// Maximum length of a name from a machine.
const NAME_MAX: usize = 253;

/// Why a machine was not read.
enum Unread {
    Talos(TalosError),
    Config(String),
}

/// A machine that may have several addresses.
struct Listed {
    name: String,
    addresses: Vec<IpAddr>,
}

/// The machines that were read so far.
pub(super) struct Finder<'a> {
    dialer: &'a Dialer,
    credential: &'a Credential,
    members: Vec<Member>,
    blocked: Vec<Blocked>,
    /// The addresses that a person, Talos or Kubernetes has listed as those of machines.
    own: HashSet<IpAddr>,
    /// The number of machines that Talos has discovered, if other machines are wanted.
    discovered: Option<usize>,
    notes: Vec<String>,
}

impl<'a> Finder<'a> {
    /// Reads the machines of the request, and those that they have discovered.
    pub(super) async fn start(
        dialer: &'a Dialer,
        request: &'a Request,
        stored: &Stored,
    ) -> Result<Self, AdoptError> {
        let (endpoints, mut own) = match &request.members {
            Members::Find { endpoints, nodes } => (endpoints.clone(), nodes.clone()),
            Members::Only(nodes) => (Vec::new(), nodes.clone()),
            Members::Add(node) => (Vec::new(), vec![*node]),
        };
        let finds = matches!(request.members, Members::Find { .. });
        if finds {
            own.extend(watched(stored));
        }
        let addresses: BTreeSet<_> = endpoints.into_iter().chain(own.clone()).collect();
        let mut finder = Self {
            dialer,
            credential: &request.credential,
            members: Vec::new(),
            blocked: Vec::new(),
            own: own.into_iter().collect(),
            discovered: None,
            notes: Vec::new(),
        };
        let reads = stream::iter(addresses).map(|address| finder.read_at(address));
        let reads: Vec<_> = reads.buffered(AT_ONCE).collect().await;
        let mut failure = None;
        for (address, read) in reads {
            match read {
                Ok(member) => {
                    if member.address != address && finder.own.contains(&address) {
                        finder.notes.push(format!(
                            "{address} does not belong to {}, so Ichor uses its own address {}",
                            member.name, member.address
                        ));
                    }
                    finder.members.push(member);
                }
                Err(Unread::Talos(error)) if !finder.own.contains(&address) => {
                    finder
                        .notes
                        .push(format!("an endpoint was not read: {error}"));
                    failure.get_or_insert(error);
                }
                Err(unread) => {
                    finder.block(address.to_string(), address, &unread);
                    if let Unread::Talos(error) = unread {
                        failure.get_or_insert(error);
                    }
                }
            }
        }
        match (finder.members.first().map(|it| it.address), failure) {
            (Some(address), _) if finds => finder.discover(address).await?,
            (None, Some(error)) => return Err(AdoptError::Machine(error)),
            (None, None) if finder.blocked.is_empty() => return Err(AdoptError::NoAddress),
            _ => {}
        }
        Ok(finder)
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.iter()
    }

    pub(super) fn blocked(&self) -> &[Blocked] {
        &self.blocked
    }

    /// Without Talos's discovery, reads the machines of the Kubernetes Nodes. With it, only names the Nodes that it lacks, because it forgets
    /// machines that are off. `client` is that of the adopted cluster.
    pub(super) async fn add_nodes(&mut self, client: Option<&Client>) {
        let Some(discovered) = self.discovered.take() else {
            return;
        };
        let list = async {
            let (nodes, all) = (Api::<Node>::all(client?.clone()), ListParams::default());
            bounded("reading the Nodes", nodes.list(&all)).await.ok()
        };
        match (list.await, discovered < 2) {
            (Some(nodes), true) => self.add(nodes.iter().map(of_node).collect()).await,
            (Some(nodes), false) => {
                let is_found = |node: &Listed| node.addresses.iter().any(|it| self.own.contains(it));
                let others = nodes.iter().map(of_node).filter(|it| !is_found(it));
                let others: Vec<_> = others.map(|it| printable(&it.name, NAME_MAX)).collect();
                self.notes.extend((!others.is_empty()).then(|| format!(
                    "Talos has not discovered these Nodes, so they stay orphans: {}. Start them, and run this command again", listed(&others)
                )));
            }
            (None, true) => self.notes.push(
                "Talos has discovered no other machines. If the cluster has more, name them with --nodes".to_owned(),
            ),
            (None, false) => {}
        }
    }

    /// Returns each machine once, the machines that were not read, and notes.
    pub(super) fn finish(mut self) -> (Vec<Member>, Vec<Blocked>, Vec<String>) {
        let rank = |it: &Member| (!it.is_at_own_address(), !self.own.contains(&it.address));
        self.members.sort_by_key(rank);
        let mut seen: HashMap<String, Vec<_>> = HashMap::new();
        self.members.retain(|Member { identity, .. }| {
            let others = seen.entry(identity.uuid.clone()).or_default();
            let is_same = |other| identity.compare(other) == IdentityMatch::Same;
            let is_new = !others.iter().any(is_same);
            others.push(identity.clone());
            is_new
        });
        (self.members, self.blocked, self.notes)
    }

    async fn discover(&mut self, address: IpAddr) -> Result<(), AdoptError> {
        let list = async {
            let connection = self.dialer.connect(address, self.credential).await?;
            connection.cluster_members().await
        };
        let discovered = list.await.map_err(AdoptError::Machine)?;
        self.discovered = Some(discovered.len());
        let listed = discovered.into_iter().map(|it| Listed {
            name: printable(&it.hostname, NAME_MAX),
            addresses: it.addresses,
        });
        self.add(listed.collect()).await;
        Ok(())
    }

    /// Reads the listed machines that were not read yet. Addresses near those that have answered are tried first.
    async fn add(&mut self, mut listed: Vec<Listed>) {
        let read = self.members.iter().map(|it| it.address);
        let near = read.clone().next();
        let tried: HashSet<_> = read
            .chain(self.blocked.iter().map(|it| it.address))
            .collect();
        listed.retain_mut(|Listed { addresses, .. }| {
            addresses.retain(|it| !network::is_link_local(*it));
            addresses.sort_by_key(|it| near.map(|near| distance(near, *it)));
            self.own.extend(addresses.iter());
            !addresses.iter().any(|it| tried.contains(it))
        });
        let reads = stream::iter(listed).map(|listed| self.read_any(listed));
        let reads: Vec<_> = reads.buffered(AT_ONCE).collect().await;
        for (name, address, read) in reads.into_iter().flatten() {
            match read {
                Ok(member) => self.members.push(member),
                Err(unread) => self.block(name, address, &unread),
            }
        }
    }

    /// Returns the first machine that answers at its own address, or else the first failure. A floating address comes last, because it may have
    /// moved to another machine since it was listed. `None` without an address.
    async fn read_any(&self, listed: Listed) -> Option<(String, IpAddr, Result<Member, Unread>)> {
        let (mut failure, mut shared) = (None, None);
        for address in listed.addresses {
            match self.read(address).await {
                Ok((member, _)) if member.is_at_own_address() => {
                    return Some((listed.name, address, Ok(member)));
                }
                Ok(_) => shared = shared.or(Some(address)),
                Err(unread) => failure = failure.or(Some((address, Err(unread)))),
            }
        }
        let (address, read) = match failure {
            Some(failure) => failure,
            None => self.read_at(shared?).await,
        };
        Some((listed.name, address, read))
    }

    /// Reads the machine that answers at an address. Behind a load balancer or a floating address, it is read again at one of its own.
    async fn read_at(&self, address: IpAddr) -> (IpAddr, Result<Member, Unread>) {
        let (mut member, floating) = match self.read(address).await {
            Ok((member, floating)) if !member.is_at_own_address() => (member, floating),
            read => return (address, read.map(|(member, _)| member)),
        };
        let mut candidates = member.own_addresses();
        candidates.sort_by_key(|it| distance(address, *it));
        for candidate in candidates.into_iter().take(TRIED_MAX) {
            if let Ok((direct, _)) = self.read(candidate).await
                && direct.identity.compare(&member.identity) == IdentityMatch::Same
            {
                return (address, Ok(direct));
            }
        }
        // A router may translate an address for one machine, which only the person who has named it can know.
        if self.own.contains(&address) && !floating.contains(&address) {
            member.addresses.push(address);
        }
        (address, Ok(member))
    }

    /// Reads everything on one connection [same-connection]. Also returns the floating addresses that the machine has now.
    async fn read(&self, address: IpAddr) -> Result<(Member, Vec<IpAddr>), Unread> {
        let reads = async {
            let node = self.dialer.connect(address, self.credential).await?;
            tokio::try_join!(
                node.identity(),
                node.hostname(),
                node.version(),
                node.configuration(),
                node.disks(),
                node.addresses(),
                node.boot_image(),
            )
        };
        let read = Box::pin(reads).await;
        let (identity, hostname, version, text, disks, addresses, image) =
            read.map_err(Unread::Talos)?;
        let config = Config::parse(&text.unwrap_or_default());
        let system = disks.into_iter().find(|it| it.system);
        let member = Member {
            name: hostname.map_or_else(|| address.to_string(), |it| printable(&it, NAME_MAX)),
            address,
            addresses: addresses.own,
            identity: machine_identity(&identity),
            talos_version: printable(&version.tag, NAME_MAX),
            image: crate::access::boot_image(&image),
            factory: ichor_core::common::text::field(&image.factory_url, 256),
            system_disk: system.map(|it| it.device),
            config: config.map_err(|error| Unread::Config(error.to_string()))?,
        };
        Ok((member, addresses.floating))
    }

    fn block(&mut self, name: String, address: IpAddr, unread: &Unread) {
        let cause = Cause::Other(match unread {
            Unread::Talos(error) => format!("it cannot be read: {error}"),
            Unread::Config(why) => format!("Ichor cannot read its configuration: {why}"),
        });
        self.blocked.push(Blocked {
            name,
            address,
            cause,
        });
    }
}

/// Returns the addresses of the approved machines of a cluster that Ichor only watches.
fn watched(stored: &Stored) -> Vec<IpAddr> {
    let cluster = stored.cluster.as_ref().filter(|it| !it.is_managed());
    let Some(name) = cluster.map(kube::ResourceExt::name_any) else {
        return Vec::new();
    };
    let machines = stored.machines.iter().filter(|machine| {
        let cluster = machine.spec.cluster_ref.as_ref();
        machine.is_approved() && cluster.is_some_and(|it| it.name == name)
    });
    let addresses = machines.filter_map(|it| it.dial_endpoint()?.parse().ok());
    addresses.collect()
}

fn of_node(node: &Node) -> Listed {
    let addresses = node.status.iter().flat_map(|it| &it.addresses).flatten();
    let internal = addresses.filter(|it| it.type_ == "InternalIP");
    Listed {
        name: node.name_any(),
        addresses: internal.filter_map(|it| it.address.parse().ok()).collect(),
    }
}

/// The smaller the result, the longer the prefix that two addresses share.
fn distance(one: IpAddr, other: IpAddr) -> u128 {
    match (one, other) {
        (IpAddr::V4(one), IpAddr::V4(other)) => (one.to_bits() ^ other.to_bits()).into(),
        (IpAddr::V6(one), IpAddr::V6(other)) => one.to_bits() ^ other.to_bits(),
        _ => u128::MAX,
    }
}
