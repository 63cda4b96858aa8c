//! The Kubernetes Node of a machine. A name alone does not prove that it is the machine's [never-by-name-alone].

use super::object::NAME_MAX;
use super::object::{ManagedFields, Node};
use super::twins::Freshness;
use super::{AccessRefused, NODES, Nodes};
use http::StatusCode;
use ichor_core::talos::identity::{has_uuid_of, reports_placeholder};
use ichor_crds::text::{bounded, quoted};
use ichor_crds::{NodeAddress, SystemUuid};
use jiff::Timestamp;
use kube::api::{DeleteParams, Preconditions};
use kube::core::Request;
use tokio::sync::OnceCell;

/// The taint of a Node that is drained. Pods that tolerate the cordon, as those of Ichor do, then prefer another Node.
pub(super) const DRAINING: &str = "ichor.maesh.dev/draining";

/// Field manager of Ichor's cordons. The API server records with it who cordoned a Node.
pub(super) const CORDON: &str = "ichor-cordon";
/// Field manager of the labels. The API server records with it which labels Ichor removes when they are no longer wanted.
pub(super) const LABELS: &str = "ichor-labels";
/// Maximum number of addresses that are read.
const ADDRESSES_MAX: usize = 16;
/// Maximum number of volumes or finalizers that are read.
const NAMES_MAX: usize = 256;

/// The Kubernetes Node of a machine: it has the machine's name, and its system UUID unless that is a placeholder. A Node is only changed
/// through this type.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct OwnNode {
    pub(super) name: String,
    pub(super) uid: String,
    resource_version: String,
    machine: SystemUuid,
    proof: Proof,
    boot_id: String,
    addresses: Vec<NodeAddress>,
    pub(super) cordon: Cordon,
    /// Whether it has the taint of a drain.
    pub(super) is_draining: bool,
    /// When it was cordoned, by the clock of the API server.
    pub(super) cordoned_at: Option<Timestamp>,
    /// The volumes that are attached, and those that the kubelet uses.
    pub(super) volumes: [Vec<String>; 2],
    finalizers: Vec<String>,
    pub(super) is_unreachable: bool,
    /// Whether it may have labels or taints that Ichor set.
    pub(super) has_settings: bool,
    is_ready: bool,
    /// Set when no other Node with the same system UUID was found.
    is_unique: OnceCell<()>,
}

/// What shows that a Node is that of a machine, apart from its name [distrust-shared-uuids].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proof {
    /// Nothing, because the machine or the Node has a placeholder as its UUID. Ichor only takes back its own cordon.
    None,
    /// The boot ID. The Node is changed and drained, but never deleted.
    Boot,
    /// The system UUID.
    Uuid,
}

/// Who cordoned a Node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cordon {
    /// Nobody.
    None,
    /// Only Ichor, or Ichor before another client.
    Own,
    /// Another client.
    Foreign,
}

impl OwnNode {
    /// Compares the boot ID that the machine has just reported, which replaces a placeholder UUID.
    #[must_use]
    pub(crate) fn on_boot(mut self, boot_id: Option<&str>) -> Self {
        if self.proof == Proof::None && !self.boot_id.is_empty() && boot_id == Some(&self.boot_id) {
            self.proof = Proof::Boot;
        }
        self
    }

    /// Returns the addresses of the type `InternalIP`, IPv4 and IPv6. Another machine may have taken them over, so compare the identity of the
    /// machine that answers there.
    pub fn internal_ips(&self) -> &[NodeAddress] {
        &self.addresses
    }

    /// Returns the finalizers, which keep the Node after its deletion.
    pub fn finalizers(&self) -> &[String] {
        &self.finalizers
    }

    /// Whether its kubelet reports that the Node is ready.
    pub(crate) fn is_ready(&self) -> bool {
        self.is_ready
    }
}

impl Nodes {
    /// Returns the Node of a machine. `name` must be the name that the machine itself reported on an authenticated connection.
    pub async fn own(&self, name: &str, machine: SystemUuid) -> Result<OwnNode, AccessRefused> {
        let node: Option<Node> = self.get_as(name).await?;
        let node = node.ok_or_else(|| AccessRefused::NoNode {
            cluster: self.cluster.clone(),
            node: name.to_owned(),
        })?;
        let info = &node.status.node_info;
        let proof = if has_uuid_of(&info.system_uuid, Some(machine)) {
            Proof::Uuid
        } else if machine.is_distinctive()
            && !reports_placeholder(&info.system_uuid, &info.machine_id)
        {
            return Err(self.not_own(name, &other_uuid(name, &info.system_uuid, machine)));
        } else {
            Proof::None
        };
        let addresses = node.status.addresses.iter();
        let addresses = addresses.filter(|address| address.kind == "InternalIP");
        let addresses = addresses.filter_map(|address| address.address.parse::<NodeAddress>().ok());
        Ok(OwnNode {
            name: name.to_owned(),
            uid: bounded(&node.metadata.uid, NAME_MAX),
            resource_version: bounded(&node.metadata.resource_version, NAME_MAX),
            machine,
            proof,
            boot_id: bounded(&info.boot_id, NAME_MAX),
            addresses: addresses.take(ADDRESSES_MAX).collect(),
            cordon: cordon(&node),
            is_draining: node.spec.taints.iter().any(|taint| taint.key == DRAINING),
            cordoned_at: cordons(&node)
                .filter_map(|it| Some(it.time.as_ref()?.0))
                .min(),
            volumes: [
                names(node.status.volumes_attached.iter().map(|it| &it.name)),
                names(&node.status.volumes_in_use),
            ],
            finalizers: names(&node.metadata.finalizers),
            is_unreachable: node.reports_ready("Unknown"),
            has_settings: has_settings(&node),
            is_ready: node.reports_ready("True"),
            is_unique: OnceCell::new(),
        })
    }

    /// Deletes the Node of a machine, if it is still as it was read, and no other Node has its system UUID. Otherwise, a machine that took over
    /// its name could lose its Node [never-by-name-alone].
    pub async fn delete_own(&self, node: &OwnNode) -> Result<(), AccessRefused> {
        if node.proof != Proof::Uuid {
            return Err(self.unproven(node, "the UUID of the board is a placeholder"));
        }
        self.reject_twin(node, Freshness::Live).await?;
        let exactly = DeleteParams::default().preconditions(Preconditions {
            uid: Some(node.uid.clone()),
            resource_version: Some(node.resource_version.clone()),
        });
        let request = Request::new(NODES).delete(&node.name, &exactly);
        let (status, body) = self.write(request).await?;
        match status {
            StatusCode::NOT_FOUND => Ok(()),
            StatusCode::CONFLICT => Err(AccessRefused::Changed {
                cluster: self.cluster.clone(),
                node: node.name.clone(),
            }),
            status if status.is_success() => Ok(()),
            status => Err(self.rejected(status, &body)),
        }
    }

    /// Fails if the Node may be that of another machine, or if another Node has the same system UUID. This may list all Nodes, so it is called only before a change.
    pub(super) async fn check_unique(&self, node: &OwnNode) -> Result<(), AccessRefused> {
        match node.proof {
            Proof::None => {
                let why = "the UUID of the board is a placeholder, and the Node does not have the boot ID of the machine";
                Err(self.unproven(node, why))
            }
            Proof::Boot => Ok(()),
            Proof::Uuid => {
                let unique = node
                    .is_unique
                    .get_or_try_init(|| self.reject_twin(node, Freshness::Recent));
                unique.await.copied()
            }
        }
    }

    fn unproven(&self, node: &OwnNode, why: &str) -> AccessRefused {
        let name = &node.name;
        let why = format!("{why}. If no machine uses the Node: kubectl delete node {name}");
        self.not_own(name, &why)
    }

    async fn reject_twin(&self, node: &OwnNode, freshness: Freshness) -> Result<(), AccessRefused> {
        match self.find_twin(&node.name, node.machine, freshness).await? {
            None => Ok(()),
            Some(twin) => {
                let why = format!(
                    "Node {twin} has the same system UUID; delete the Node that no machine uses"
                );
                Err(self.not_own(&node.name, &why))
            }
        }
    }

    fn not_own(&self, node: &str, why: &str) -> AccessRefused {
        AccessRefused::NotOwn {
            cluster: self.cluster.clone(),
            node: node.to_owned(),
            why: why.to_owned(),
        }
    }
}

/// The kubelet reports the kernel's UUID, which may differ from that of Talos. A deleted Node would then return with the same UUID.
fn other_uuid(name: &str, reported: &str, machine: SystemUuid) -> String {
    format!(
        "its system UUID is {}, but the machine has {machine}. If this machine uses the Node, drain it yourself, and reboot or upgrade \
         with --no-drain. If another machine uses it, change spec.hostname of one of them. If no machine uses it: kubectl delete node {name}",
        quoted(reported, 64)
    )
}

fn has_settings(node: &Node) -> bool {
    let mut fields = node.metadata.managed_fields.iter();
    let has_labels = fields.any(|fields| fields.are_applied_by(LABELS));
    has_labels || !node.metadata.annotations.own_taints.is_empty()
}

fn names<'a>(all: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let all = all.into_iter().take(NAMES_MAX);
    all.map(|name| bounded(name, NAME_MAX)).collect()
}

fn cordons(node: &Node) -> impl Iterator<Item = &ManagedFields> {
    let fields = node.metadata.managed_fields.iter();
    fields.filter(|fields| node.spec.unschedulable && fields.have_cordon())
}

fn cordon(node: &Node) -> Cordon {
    match (
        node.spec.unschedulable,
        cordons(node).any(|it| it.are_applied_by(CORDON)),
    ) {
        (false, _) => Cordon::None,
        (true, true) => Cordon::Own,
        (true, false) => Cordon::Foreign,
    }
}
