//! Rotates all CAs of two control planes and a worker.

use super::killed::{Model, kill_at_every_write};
use crate::config::configuration::Rendered;
use crate::config::rotation::in_use;
use crate::operations::steps::tests::{Fake, configuration, members, new_cas};
use crate::operations::steps::{Action, NetworkWorkloads, NewCas, Task, Workload, WorkloadKind};
use crate::operations::tests::{at, machine, snapshot};
use crate::talos::calls::Order;
use ichor_crds::{ClusterCa, MachineOperationStatus, OperationKind};
use ichor_machineconfig::{Config, Trust};
use k8s_openapi::jiff::Timestamp;
use serde_json::json;
use std::sync::Arc;

const SEEDS: u64 = 2;

#[derive(Clone)]
struct Cluster {
    now: i64,
    cas: Arc<NewCas>,
    configurations: Vec<Rendered>,
    /// The mark of the last restart of the pod network.
    restarted_at: Option<Timestamp>,
}

impl Cluster {
    fn trusts(&self, ca: ClusterCa) -> Vec<Trust> {
        let trust = |rendered: &Rendered| Config::parse(rendered.text()).ok()?.trust(ca);
        let holders = if ca == ClusterCa::Etcd { 2 } else { 3 };
        self.configurations[..holders]
            .iter()
            .map(|rendered| trust(rendered).expect("a CA"))
            .collect()
    }

    /// Ichor reaches every machine with the CAs in the status of the cluster, and every machine accepts all others.
    fn assert_nobody_is_locked_out(&self) {
        for new in &self.cas.cas {
            let recorded = self.cas.cluster.rotated_cas().get(new.ca);
            let (issuing, accepted) = recorded.map_or((new.in_bundle.as_str(), None), in_use);
            let trusts = self.trusts(new.ca);
            for trust in &trusts {
                let is_trusted =
                    trust.issuing == issuing || Some(trust.issuing.as_str()) == accepted;
                assert!(
                    is_trusted && trust.has(issuing),
                    "Ichor is locked out: {recorded:?}, {trust:?}"
                );
                assert!(
                    trusts.iter().all(|other| other.has(&trust.issuing)),
                    "a machine is locked out: {trusts:?}"
                );
            }
        }
    }
}

impl Model for Cluster {
    fn tick(&mut self, now: i64) {
        self.now = now;
    }

    fn fake(&self, machine: usize) -> Fake<usize> {
        let flannel = Workload {
            kind: WorkloadKind::DaemonSet,
            namespace: "kube-system".to_owned(),
            name: "flannel".to_owned(),
            is_restarted: self.restarted_at.is_some(),
            is_rolled_out: true,
            manual_selector: None,
        };
        let mut fake = Fake {
            cas: Arc::clone(&self.cas),
            configuration: Some(self.configurations[machine].clone()),
            heartbeat: Some(at(self.now)),
            etcd: Some(members(&[true, true])),
            pods: NetworkWorkloads {
                outdated_namespaces: Vec::new(),
                workloads: vec![flannel],
            },
            ..Fake::on_boot("0", machine)
        };
        fake.report.is_control_plane = machine < 2;
        fake
    }

    fn act(&mut self, _: &Task, action: &Action<usize>) {
        match action {
            Action::RecordCas { rotated, .. } => {
                self.cas = Arc::new(new_cas(Some((**rotated).clone())));
                self.assert_nobody_is_locked_out();
            }
            Action::RestartWorkloads { workloads, .. } if workloads.is_empty() => {}
            Action::RestartWorkloads { restarted_at, .. } => {
                assert_eq!(
                    self.restarted_at.replace(*restarted_at),
                    None,
                    "the Pods restart twice"
                );
                let api_servers = &self.trusts(ClusterCa::Kubernetes)[..2];
                assert!(
                    api_servers
                        .iter()
                        .all(|trust| trust.issuing == "new-kubernetes")
                );
            }
            _ => panic!("an action of another kind"),
        }
    }

    fn call(&mut self, entry: &MachineOperationStatus, order: Order<usize>, _: i64) {
        let Order::Configure(machine, configuration) = order else {
            panic!("{order:?}");
        };
        assert_ne!(
            self.configurations[machine], *configuration,
            "a pass has reached its machine twice: {entry:?}"
        );
        self.configurations[machine] = *configuration;
        self.assert_nobody_is_locked_out();
    }

    fn assert_finished(&self) {
        for new in &self.cas.cas {
            let recorded = self
                .cas
                .cluster
                .rotated_cas()
                .get(new.ca)
                .expect("a record");
            assert_eq!(
                (recorded.pass, &recorded.certificate),
                (None, &new.certificate)
            );
            let has_only_new =
                |trust: &Trust| trust.issuing == new.certificate && trust.accepted.is_empty();
            assert!(self.trusts(new.ca).iter().all(has_only_new));
        }
        assert!(self.restarted_at.is_some());
    }
}

#[test]
fn a_rotation_that_is_killed_at_any_write_locks_nobody_out() {
    let mut facts = snapshot(OperationKind::CaRotation);
    let block =
        json!({"secretRef": {"name": "new-cas"}, "talos": true, "kubernetes": true, "etcd": true});
    facts.operation.spec.ca_rotation = serde_json::from_value(block).expect("a block");
    facts.machines = vec![
        machine("0", "0", "controlplane"),
        machine("1", "1", "controlplane"),
        machine("2", "2", "worker"),
    ];
    let cluster = Cluster {
        now: 0,
        cas: Arc::new(new_cas(None)),
        configurations: vec![configuration(); 3],
        restarted_at: None,
    };
    for seed in 0..SEEDS {
        let writes = kill_at_every_write(cluster.clone(), facts.clone(), seed);
        assert!(writes > 100, "{writes} writes");
    }
}
