//! Compares the Nodes of a cluster and the members of its etcd with its machines.

use super::{ClusterReconciler, REREAD, looks};
use crate::kit::digest::digest;
use crate::runtime::clock;
use ichor_core::MachineExt as _;
use ichor_core::cluster::{dead_members, pressure, unmanaged};
use ichor_core::machines::{is_new, is_running};
use ichor_crds::conditions::{DEAD_ETCD_MEMBERS, UNMANAGED_NODES};
use ichor_crds::{TalosCluster, TalosClusterStatus, TalosMachine, TalosOperation};
use kube::ResourceExt as _;
use std::sync::Arc;
use std::time::Duration;

/// Time between two readings of the Nodes, while a Node or a member of etcd has no machine.
const STRAYS_AGAIN: Duration = Duration::from_mins(1);
/// The same in a small cluster. Kubernetes cannot select the Nodes that have `DiskPressure`, so a large one is read rarely.
const NODES_AGAIN: Duration = Duration::from_mins(2);
/// Maximum number of machines in a small cluster.
const SMALL: usize = 100;

impl ClusterReconciler {
    /// Reports the Nodes that are short of disk space or have no approved machine, and the dead
    /// members of etcd. If a read fails, the last report stays.
    pub(super) fn read_nodes(
        &self,
        status: &mut TalosClusterStatus,
        cluster: &TalosCluster,
        machines: &[&TalosMachine],
        operations: &[&TalosOperation],
    ) {
        let reclaims = self.reclaims.all();
        let leaving =
            dead_members::leaving_members(operations, reclaims.iter().map(|reclaim| &***reclaim));
        let mut control_planes = machines.to_vec();
        control_planes.retain(|machine| dead_members::runs_etcd(machine));
        control_planes.sort_by_key(|machine| machine.name_any());
        let progress: Vec<_> = control_planes
            .iter()
            .map(|machine| (&machine.metadata.uid, machine.stage(), is_running(machine)))
            .collect();
        // A reading from before a removal still has the Node and the member, and would report both.
        let state = digest((
            &cluster.metadata.uid,
            cluster.metadata.generation,
            machines.len(),
            progress,
            &leaving,
        ));
        let read = || {
            let control_planes = control_planes.into_iter().cloned().collect();
            looks::nodes(
                Arc::clone(&self.services),
                cluster.name_any(),
                control_planes,
            )
        };
        // The next reconcile may come a little early.
        let again = self.nodes_interval(status, machines) * 3 / 4;
        let seen = self
            .nodes
            .cached_or_start(cluster.name_any(), (state, again), read);
        let Some(Ok(looks::NodesAndMembers { nodes, etcd })) = seen.as_deref() else {
            return;
        };
        pressure::report(status, cluster, &nodes.full, clock::now());
        if cluster.is_managed() && !cluster.spec.bootstrap {
            let strays = unmanaged::find_nodes(&nodes.identities, machines);
            unmanaged::report(status, cluster, &strays, clock::now());
        }
        if let Some(reading) = etcd {
            let overdue_learners = self
                .learners
                .with_or_default(&cluster.name_any(), |learners| {
                    learners.record(reading, dead_members::of(cluster))
                });
            let facts = dead_members::Facts {
                machines,
                ready_nodes: &nodes.ready,
                leaving: &leaving,
                overdue_learners: &overdue_learners,
            };
            let dead = dead_members::find(reading, &facts);
            dead_members::report(status, cluster, dead.as_ref(), clock::now());
        }
    }

    /// Returns the time between two readings. Nodes and members are not watched, and a report must
    /// end soon after a person has acted on it.
    pub(super) fn nodes_interval(
        &self,
        status: &TalosClusterStatus,
        machines: &[&TalosMachine],
    ) -> Duration {
        let has_stray = status.conditions.iter().any(|condition| {
            [UNMANAGED_NODES, DEAD_ETCD_MEMBERS].contains(&condition.type_.as_str())
        });
        // A dead member may be the reason why a new control plane does not join.
        let is_joining = machines
            .iter()
            .any(|machine| dead_members::runs_etcd(machine) && is_new(machine));
        if is_joining && machines.len() <= SMALL {
            self.services.recheck
        } else if has_stray {
            STRAYS_AGAIN
        } else if machines.len() <= SMALL {
            NODES_AGAIN
        } else {
            REREAD
        }
    }
}
