//! Finds and reads the machines of a cluster that is being adopted.
//!
//! Each machine is dialled directly and not through a Talos endpoint, because the controller will
//! have to reach it in the same way.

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
/// How many of a machine's own addresses are tried after the machine has responded at a shared
/// address, such as a virtual IP.
const OWN_ADDRESSES_MAX: usize = 4;
/// Maximum length of a host name or version that a machine reports.
const NAME_MAX: usize = 253;
/// Maximum length of the Image Factory URL that a machine reports.
const URL_MAX: usize = 256;

/// Why a machine was not read.
enum ReadFailure {
    Talos(TalosError),
    Config(String),
}

/// A machine as Talos's discovery or a Kubernetes Node lists it, before it is read.
struct ListedMachine {
    name: String,
    addresses: Vec<IpAddr>,
}

impl ListedMachine {
    /// Returns the name and the internal IP addresses of a Node.
    fn of_node(node: &Node) -> Self {
        let addresses = node
            .status
            .iter()
            .flat_map(|status| &status.addresses)
            .flatten()
            .filter(|address| address.type_ == "InternalIP")
            .filter_map(|internal| internal.address.parse().ok())
            .collect();
        Self {
            name: node.name_any(),
            addresses,
        }
    }
}

/// The result of a search for the machines of a cluster.
pub(super) struct Found {
    /// The machines that were read, each only once.
    pub members: Vec<Member>,
    /// The machines that could not be read.
    pub unread: Vec<Blocked>,
    /// Remarks for the user.
    pub notes: Vec<String>,
}

/// The state of a search for the machines of a cluster.
pub(super) struct Finder<'a> {
    dialer: &'a Dialer,
    credential: &'a Credential,
    /// The machines that were read. A machine may occur several times until [`Self::finish`].
    members: Vec<Member>,
    /// The machines that could not be read.
    blocked: Vec<Blocked>,
    /// The addresses that the user, Talos or Kubernetes has listed as addresses of machines. An
    /// endpoint that is not among them may be a load balancer.
    machine_addresses: HashSet<IpAddr>,
    /// The number of machines that Talos has discovered. `None` if its discovery was not queried.
    discovered_count: Option<usize>,
    notes: Vec<String>,
}

impl<'a> Finder<'a> {
    /// Reads the machines at the addresses of the request. For [`Members::Find`], also reads the
    /// other machines that Talos has discovered.
    pub(super) async fn start(
        dialer: &'a Dialer,
        request: &'a Request,
        stored: &Stored,
    ) -> Result<Self, AdoptError> {
        let (endpoints, mut machine_addresses) = match &request.members {
            Members::Find { endpoints, nodes } => (endpoints.clone(), nodes.clone()),
            Members::Only(nodes) => (Vec::new(), nodes.clone()),
            Members::Add(node) => (Vec::new(), vec![*node]),
        };
        let finds_others = matches!(request.members, Members::Find { .. });
        if finds_others {
            machine_addresses.extend(watched_addresses(stored));
        }
        let addresses: BTreeSet<_> = endpoints
            .into_iter()
            .chain(machine_addresses.clone())
            .collect();
        let mut finder = Self {
            dialer,
            credential: &request.credential,
            members: Vec::new(),
            blocked: Vec::new(),
            machine_addresses: machine_addresses.into_iter().collect(),
            discovered_count: None,
            notes: Vec::new(),
        };
        let reads: Vec<_> = stream::iter(addresses)
            .map(|address| finder.read_preferring_own_address(address))
            .buffered(AT_ONCE)
            .collect()
            .await;
        let mut failure = None;
        for (address, read) in reads {
            match read {
                Ok(member) => {
                    if member.address != address && finder.machine_addresses.contains(&address) {
                        finder.notes.push(format!(
                            "{address} does not belong to {}, so Ichor uses its own address {}",
                            member.name, member.address
                        ));
                    }
                    finder.members.push(member);
                }
                Err(ReadFailure::Talos(error)) if !finder.machine_addresses.contains(&address) => {
                    finder
                        .notes
                        .push(format!("an endpoint was not read: {error}"));
                    failure.get_or_insert(error);
                }
                Err(unread) => {
                    finder.block(address.to_string(), address, &unread);
                    if let ReadFailure::Talos(error) = unread {
                        failure.get_or_insert(error);
                    }
                }
            }
        }
        let first_address = finder.members.first().map(|member| member.address);
        match (first_address, failure) {
            (Some(address), _) if finds_others => finder.discover(address).await?,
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

    /// Completes the search with the Kubernetes Nodes. `client` is a client of the adopted cluster,
    /// if the user's kubeconfig points to that cluster.
    ///
    /// If Talos has discovered no other machines, its discovery is probably disabled, so the
    /// machines of the Nodes are read instead. Otherwise, a note names the Nodes that Talos has not
    /// discovered, because its discovery forgets machines that are off.
    pub(super) async fn add_nodes(&mut self, client: Option<&Client>) {
        let Some(discovered) = self.discovered_count.take() else {
            return;
        };
        let list = async {
            let nodes = Api::<Node>::all(client?.clone());
            let all = ListParams::default();
            bounded("reading the Nodes", nodes.list(&all)).await.ok()
        };
        // Talos counts the machine that was asked among the discovered machines.
        let has_discovered_others = discovered >= 2;
        match list.await {
            Some(nodes) if has_discovered_others => self.note_undiscovered(&nodes.items),
            Some(nodes) => {
                self.read_listed(nodes.iter().map(ListedMachine::of_node).collect())
                    .await;
            }
            None if has_discovered_others => {}
            None => {
                let note = "Talos has discovered no other machines. If the cluster has more, name them with --nodes";
                self.notes.push(note.to_owned());
            }
        }
    }

    /// Adds a note that names the Nodes at whose addresses no machine is known.
    fn note_undiscovered(&mut self, nodes: &[Node]) {
        let is_found = |node: &ListedMachine| {
            node.addresses
                .iter()
                .any(|address| self.machine_addresses.contains(address))
        };
        let undiscovered: Vec<_> = nodes
            .iter()
            .map(ListedMachine::of_node)
            .filter(|node| !is_found(node))
            .map(|node| printable(&node.name, NAME_MAX))
            .collect();
        if !undiscovered.is_empty() {
            self.notes.push(format!(
                "Talos has not discovered these Nodes, so they stay orphans: {}. Start them, and run this command again",
                listed(&undiscovered)
            ));
        }
    }

    /// Ends the search. If a machine was read at several addresses, keeps the best address: first
    /// one that belongs to the machine alone, then one that was listed as a machine's address.
    pub(super) fn finish(mut self) -> Found {
        // `false` sorts first, so the best address of each machine comes first and is kept.
        let rank = |member: &Member| {
            (
                !member.is_at_own_address(),
                !self.machine_addresses.contains(&member.address),
            )
        };
        self.members.sort_by_key(rank);
        let mut seen: HashMap<String, Vec<_>> = HashMap::new();
        self.members.retain(|Member { identity, .. }| {
            let others = seen.entry(identity.uuid.clone()).or_default();
            let is_same = |other| identity.compare(other) == IdentityMatch::Same;
            let is_new = !others.iter().any(is_same);
            others.push(identity.clone());
            is_new
        });
        Found {
            members: self.members,
            unread: self.blocked,
            notes: self.notes,
        }
    }

    /// Reads the machines that the machine at `address` knows from Talos's discovery.
    async fn discover(&mut self, address: IpAddr) -> Result<(), AdoptError> {
        let list = async {
            let connection = self.dialer.connect(address, self.credential).await?;
            connection.cluster_members().await
        };
        let discovered = list.await.map_err(AdoptError::Machine)?;
        self.discovered_count = Some(discovered.len());
        let listed = discovered.into_iter().map(|member| ListedMachine {
            name: printable(&member.hostname, NAME_MAX),
            addresses: member.addresses,
        });
        self.read_listed(listed.collect()).await;
        Ok(())
    }

    /// Reads the listed machines that were not tried yet. The addresses of each machine are tried
    /// in the order of their distance from the first address that responded.
    async fn read_listed(&mut self, mut listed: Vec<ListedMachine>) {
        let read = self.members.iter().map(|member| member.address);
        let first_responder = read.clone().next();
        let tried: HashSet<_> = read
            .chain(self.blocked.iter().map(|machine| machine.address))
            .collect();
        for ListedMachine { addresses, .. } in &mut listed {
            addresses.retain(|address| !network::is_link_local(*address));
            addresses.sort_by_key(|address| {
                first_responder.map(|first_responder| distance(first_responder, *address))
            });
            self.machine_addresses.extend(addresses.iter());
        }
        listed.retain(|machine| {
            !machine
                .addresses
                .iter()
                .any(|address| tried.contains(address))
        });
        let reads: Vec<_> = stream::iter(listed)
            .map(|machine| self.read_at_any_address(machine))
            .buffered(AT_ONCE)
            .collect()
            .await;
        for (name, address, read) in reads.into_iter().flatten() {
            match read {
                Ok(member) => self.members.push(member),
                Err(unread) => self.block(name, address, &unread),
            }
        }
    }

    /// Tries the addresses of a listed machine. Returns its name, the address that was used and the
    /// result, or `None` if the machine has no address.
    ///
    /// The first address that belongs to the responding machine alone is used. Without such an
    /// address, the first failure is returned. A shared address is used only if nothing has failed,
    /// because it may have moved to another machine since it was listed.
    async fn read_at_any_address(
        &self,
        listed: ListedMachine,
    ) -> Option<(String, IpAddr, Result<Member, ReadFailure>)> {
        let mut failure = None;
        let mut shared = None;
        for address in listed.addresses {
            match self.read_machine(address).await {
                Ok((member, _)) if member.is_at_own_address() => {
                    return Some((listed.name, address, Ok(member)));
                }
                Ok(_) => shared = shared.or(Some(address)),
                Err(unread) => failure = failure.or(Some((address, Err(unread)))),
            }
        }
        let (address, read) = match failure {
            Some(failure) => failure,
            None => self.read_preferring_own_address(shared?).await,
        };
        Some((listed.name, address, read))
    }

    /// Reads the machine that responds at an address, and returns that address with the result. If
    /// the address is a load balancer or a floating address, reads the machine again at one of its
    /// own addresses.
    async fn read_preferring_own_address(
        &self,
        address: IpAddr,
    ) -> (IpAddr, Result<Member, ReadFailure>) {
        let (mut member, floating) = match self.read_machine(address).await {
            Ok((member, floating)) if !member.is_at_own_address() => (member, floating),
            read => return (address, read.map(|(member, _)| member)),
        };
        let mut candidates = member.own_addresses();
        candidates.sort_by_key(|candidate| distance(address, *candidate));
        for candidate in candidates.into_iter().take(OWN_ADDRESSES_MAX) {
            if let Ok((direct, _)) = self.read_machine(candidate).await
                && direct.identity.compare(&member.identity) == IdentityMatch::Same
            {
                return (address, Ok(direct));
            }
        }
        // None of the machine's own addresses is reachable. If this address was listed as that of a
        // machine and does not float, assume that a router translates it for this machine alone
        // (NAT). The machine itself cannot know such an address.
        if self.machine_addresses.contains(&address) && !floating.contains(&address) {
            member.addresses.push(address);
        }
        (address, Ok(member))
    }

    /// Reads a machine over a single connection, so that all values come from the same machine
    /// [same-connection]. Also returns the floating addresses that the machine has now.
    async fn read_machine(&self, address: IpAddr) -> Result<(Member, Vec<IpAddr>), ReadFailure> {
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
            read.map_err(ReadFailure::Talos)?;
        let config = Config::parse(&text.unwrap_or_default());
        let system = disks.into_iter().find(|disk| disk.system);
        let member = Member {
            name: hostname.map_or_else(|| address.to_string(), |name| printable(&name, NAME_MAX)),
            address,
            addresses: addresses.own,
            identity: machine_identity(&identity),
            talos_version: printable(&version.tag, NAME_MAX),
            image: crate::access::boot_image(&image),
            factory: ichor_core::common::text::field(&image.factory_url, URL_MAX),
            system_disk: system.map(|disk| disk.device),
            config: config.map_err(|error| ReadFailure::Config(error.to_string()))?,
        };
        Ok((member, addresses.floating))
    }

    /// Records that a machine cannot be adopted, because it could not be read.
    fn block(&mut self, name: String, address: IpAddr, unread: &ReadFailure) {
        let cause = Cause::Other(match unread {
            ReadFailure::Talos(error) => format!("it cannot be read: {error}"),
            ReadFailure::Config(why) => format!("Ichor cannot read its configuration: {why}"),
        });
        self.blocked.push(Blocked {
            name,
            address,
            cause,
        });
    }
}

/// Returns the addresses of the approved TalosMachines if their cluster is stored but only watched
/// (`spec.manage` is false). Otherwise, returns no addresses.
fn watched_addresses(stored: &Stored) -> Vec<IpAddr> {
    let name = match &stored.cluster {
        Some(cluster) if !cluster.is_managed() => cluster.name_any(),
        _ => return Vec::new(),
    };
    stored
        .machines
        .iter()
        .filter(|machine| {
            let cluster_ref = machine.spec.cluster_ref.as_ref();
            machine.is_approved() && cluster_ref.is_some_and(|cluster| cluster.name == name)
        })
        .filter_map(|machine| machine.dial_endpoint()?.parse().ok())
        .collect()
}

/// Returns the distance between two addresses. The longer their common prefix, the smaller the
/// distance. Addresses of different families have the greatest distance.
fn distance(from: IpAddr, to: IpAddr) -> u128 {
    match (from, to) {
        (IpAddr::V4(from), IpAddr::V4(to)) => (from.to_bits() ^ to.to_bits()).into(),
        (IpAddr::V6(from), IpAddr::V6(to)) => from.to_bits() ^ to.to_bits(),
        _ => u128::MAX,
    }
}
