//! The facts that the rules use, as plain data: a machine, the approved machines that it may be, and competing requests.

use crate::cluster::drain::PodFacts;
use crate::cluster::etcd::{Etcd, Standing};
use crate::talos::calls::{EtcdAnswer, OtherLink};
use crate::talos::identity::{Sign, canonical};
use ichor_crds::{MachineIdentity, MachineReclaim, ReclaimInspection, SystemUuid, is_copied};
use k8s_openapi::jiff::Timestamp;

/// One reading of a machine, over one connection.
#[derive(Clone, Debug, Default, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Facts {
    /// What is shown to the person, without the warnings and refusals, which the assessment adds.
    pub inspection: ReclaimInspection,
    /// The identity that Talos stores in STATE. A wipe changes it.
    pub node_identity: Option<String>,
    /// Whether etcd answered on the machine itself.
    pub etcd: EtcdAnswer,
    /// Whether the machine has a copy of the etcd member of an approved control plane, as a cloned VM has.
    pub has_copied_member: bool,
    /// What a control plane says about its own place in etcd.
    pub standing: Standing,
    /// Its virtual machines and Talos containers.
    pub hosted: Option<Box<ichor_crds::Hosted>>,
    /// Whether no other control plane of the managed cluster is known, so that only the machine itself could list the members.
    pub alone: bool,
    /// Whether the machine reports the ID of the managed cluster whose CA issued its certificate.
    pub cluster_id_agrees: bool,
    /// A managed cluster whose ID the machine reports, although another CA issued its certificate.
    pub claims_only: Option<String>,
    /// Its network links, if none of them has an address that identifies the machine.
    pub other_links: Vec<OtherLink>,
    /// Whether the talosconfig has a proxy, which was not used.
    pub proxy_not_used: bool,
    /// The name with which its kubelet registers, if it belongs to a managed cluster. Talos drains the Node of this name.
    pub node_name: Option<String>,
    /// That name, if it is also the name of an approved machine's Node.
    pub shared_node: Option<String>,
    /// Its Kubernetes Node, if that is ready.
    pub ready_node: Option<ReadyNode>,
    /// Why its Kubernetes Node could not be read.
    pub node_unavailable: Option<String>,
    /// What does not fit into the inspection, although a wipe destroys it or a decision requires it, in Ichor's words.
    pub too_much_to_show: Vec<String>,
    /// Warnings about volumes that are kept but may be unreadable afterwards, in Ichor's words.
    pub may_be_unreadable: Vec<String>,
    /// The endpoint of its managed cluster.
    pub endpoint: Option<String>,
    /// What the wipe does to the data of a managed cluster; an error if its Kubernetes API does not say that.
    pub impact: Option<Result<crate::cluster::volumes::Impact, ()>>,
}

impl Facts {
    /// Adds the members of etcd, as a control plane sees them. A member that an approved control plane reports is not this machine's, so
    /// neither Talos nor the person may remove it.
    pub fn add_etcd(&mut self, etcd: Etcd) {
        // The others of an unmanaged cluster may include the machine itself, at a second address.
        self.has_copied_member =
            etcd.is_own_member_shared && self.inspection.managed_cluster.is_some();
        if self.has_copied_member {
            self.etcd = EtcdAnswer::NoMember;
        } else {
            self.etcd = etcd.answer;
            self.inspection.etcd_member_id = etcd.own;
        }
        self.standing = etcd.standing;
        self.alone = etcd.alone;
        self.inspection.etcd_members = etcd.members;
        self.too_much_to_show.extend(etcd.omitted);
    }

    /// Records that the machine's Node is that of an approved machine. Both kubelets write their system UUID into that Node, so the UUID
    /// does not show whose Node it is [never-by-name-alone].
    pub fn mark_node_as_shared(&mut self) {
        self.shared_node.clone_from(&self.node_name);
        self.ready_node = None;
        if let Some(node) = &mut self.inspection.node {
            node.matches = false;
        }
    }
}

/// A Kubernetes Node that is in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadyNode {
    /// Its name.
    pub name: String,
    /// Its pods that have not finished; `None` if they could not be read.
    pub pods: Option<Vec<PodFacts>>,
}

/// An approved machine that the inspected one is or may be, with the fields that the rules require.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApprovedMachine {
    /// Its UUID.
    pub uuid: SystemUuid,
    /// Its host name, or the name of its object if it has none.
    pub name: String,
    /// Its cluster.
    pub cluster: String,
    /// The evidence.
    pub sign: Sign,
    /// Whether it answers at another address with its own UUID. This is only checked if the evidence is weak.
    pub elsewhere: bool,
}

/// Another request, with the fields that the rules require.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompetingReclaim {
    /// Name of the request.
    pub name: String,
    /// UID of the request.
    pub uid: String,
    /// When it was created.
    pub created: Option<Timestamp>,
    /// Its address, in canonical form.
    pub address: String,
    /// The UUID of its machine, if that was inspected.
    pub uuid: Option<SystemUuid>,
    /// Whether its reset is recorded.
    pub recorded: bool,
    /// Whether it may still reset the machine.
    pub active: bool,
}

impl CompetingReclaim {
    /// Returns the fields of a request that matter to other requests.
    pub fn of(request: &MachineReclaim) -> Self {
        let status = request.status.as_ref();
        let identity = status.and_then(|status| {
            let recorded = status.reset.as_ref().map(|reset| &reset.identity);
            recorded.or_else(|| status.inspection.as_ref().map(|seen| &seen.identity))
        });
        let recorded = status.is_some_and(|status| status.reset.is_some());
        let ended = status.is_some_and(|status| status.phase.is_final());
        let leaving = request.metadata.deletion_timestamp.is_some();
        Self {
            name: request.metadata.name.clone().unwrap_or_default(),
            uid: request.metadata.uid.clone().unwrap_or_default(),
            created: request.metadata.creation_timestamp.as_ref().map(|at| at.0),
            address: canonical(&request.spec.address),
            uuid: identity.and_then(MachineIdentity::system_uuid),
            recorded,
            active: !ended && !is_copied(request) && (recorded || !leaving),
        }
    }

    /// Whether both requests are for the same machine or the same address [one-actor-per-machine].
    fn collides(&self, other: &Self) -> bool {
        let same_board = match (self.uuid, other.uuid) {
            (Some(mine), Some(theirs)) => mine.same_board(theirs),
            _ => false,
        };
        self.address == other.address || same_board
    }

    /// Whether this request has priority over the other one. A recorded reset comes first, because it cannot be undone. Then the older
    /// request comes first, then the order of names decides.
    fn precedes(&self, other: &Self) -> bool {
        let key = |competitor: &Self| {
            (
                !competitor.recorded,
                competitor.created,
                competitor.name.clone(),
            )
        };
        key(self) < key(other)
    }
}

/// Returns the requests that prevent `me` from acting, because only one request may act on a machine [one-actor-per-machine].
pub fn competitors<'a>(
    me: &CompetingReclaim,
    others: &'a [CompetingReclaim],
) -> Vec<&'a CompetingReclaim> {
    others
        .iter()
        .filter(|other| other.uid != me.uid && other.active)
        .filter(|other| other.collides(me) && other.precedes(me))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOARD: &str = "4c4c4544-0042-3510-8052-b4c04f463133";
    const SWAPPED: &str = "44454c4c-4200-1035-8052-b4c04f463133";

    fn request(uid: &str, age: i64, address: &str, board: Option<&str>) -> CompetingReclaim {
        CompetingReclaim {
            name: format!("reclaim-{uid}"),
            uid: uid.to_owned(),
            created: Timestamp::from_second(1_000 - age).ok(),
            address: address.to_owned(),
            uuid: board.and_then(|text| text.parse().ok()),
            recorded: false,
            active: true,
        }
    }

    #[test]
    fn a_second_reclaim_of_the_uuid_or_address_is_refused() {
        let me = request("b", 10, "10.5.0.7", Some(BOARD));
        let recorded = |mut competitor: CompetingReclaim| {
            competitor.recorded = true;
            competitor
        };
        let ended = |mut competitor: CompetingReclaim| {
            competitor.active = false;
            competitor
        };
        for (what, other, blocks) in [
            (
                "older, same address",
                request("a", 20, "10.5.0.7", None),
                true,
            ),
            (
                "younger, same address",
                request("c", 5, "10.5.0.7", None),
                false,
            ),
            (
                "older, same board",
                request("a", 20, "10.5.0.8", Some(BOARD)),
                true,
            ),
            (
                "older, both byte orders",
                request("a", 20, "10.5.0.8", Some(SWAPPED)),
                true,
            ),
            (
                "older, another machine",
                request("a", 20, "10.5.0.8", None),
                false,
            ),
            (
                "same second, lesser name",
                request("a", 10, "10.5.0.7", None),
                true,
            ),
            (
                "same second, greater name",
                request("c", 10, "10.5.0.7", None),
                false,
            ),
            (
                "younger and recorded",
                recorded(request("c", 5, "10.5.0.7", None)),
                true,
            ),
            (
                "older and ended",
                ended(request("a", 20, "10.5.0.7", None)),
                false,
            ),
            ("itself", me.clone(), false),
        ] {
            assert_eq!(!competitors(&me, &[other]).is_empty(), blocks, "{what}");
        }
    }

    #[test]
    fn of_two_requests_exactly_one_may_act() {
        let one = request("a", 10, "10.5.0.7", Some(BOARD));
        let two = request("b", 10, "10.5.0.8", Some(SWAPPED));
        let both = [one.clone(), two.clone()];
        let blocked = [&one, &two].map(|me| !competitors(me, &both).is_empty());
        assert_eq!(blocked, [false, true]);
    }
}
