//! Restores three control planes and a worker.

use super::killed::{Model, kill_at_every_write};
use crate::operations::steps::tests::Fake;
use crate::operations::steps::{Action, EtcdData, RestoreAction, Task};
use crate::operations::tests::{machine, snapshot};
use crate::talos::calls::{Cause, Order};
use ichor_crds::{AccessMode, MachineOperationStatus, OperationKind};
use serde_json::json;
use std::collections::BTreeSet;

const CONTROL_PLANES: usize = 3;
const SEEDS: u64 = 12;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Data {
    Old,
    Blank,
    Restored,
}

#[derive(Clone, Debug)]
struct Host {
    boot: u32,
    data: Data,
    /// It still answers until this second, and is back 30 seconds later.
    wipes_at: Option<i64>,
    has_upload: bool,
}

#[derive(Clone)]
struct Cluster {
    now: i64,
    hosts: Vec<Host>,
    /// The calls that were sent: machine, step and attempt.
    sent: BTreeSet<(usize, Option<String>, Option<i32>)>,
    restarted_kubelets: BTreeSet<usize>,
    is_marked: bool,
    is_network_restarted: bool,
}

impl Cluster {
    fn count(&self, data: Data) -> usize {
        self.hosts.iter().filter(|host| host.data == data).count()
    }
}

impl Model for Cluster {
    fn tick(&mut self, now: i64) {
        self.now = now;
        for index in 0..CONTROL_PLANES {
            let others = self.hosts.iter().filter(|host| {
                host.data == Data::Old && host.wipes_at.is_none_or(|time| time > now)
            });
            let has_old_quorum = others.count() >= 2;
            let is_restored = self.count(Data::Restored) > 0;
            let host = &mut self.hosts[index];
            if host.wipes_at.take_if(|time| *time + 30 <= now).is_some() {
                host.boot += 1;
                host.has_upload = false;
                host.data = if has_old_quorum {
                    Data::Old
                } else {
                    Data::Blank
                };
            } else if host.data == Data::Blank && is_restored {
                host.data = Data::Restored;
            }
        }
    }

    fn fake(&self, machine: usize) -> Fake<usize> {
        let Some(host) = self.hosts.get(machine) else {
            return Fake::on_boot("0", machine);
        };
        let mut fake = Fake::on_boot(&host.boot.to_string(), machine);
        fake.host.etcd = if host.data == Data::Blank {
            EtcdData::Blank
        } else {
            EtcdData::Voting
        };
        if host.wipes_at.is_some_and(|time| time <= self.now) {
            return fake.failing(Cause::Unreachable);
        }
        fake
    }

    fn act(&mut self, _: &Task, action: &Action<usize>) {
        let Action::Restore(action, _) = action else {
            panic!("an action of another kind");
        };
        match action {
            RestoreAction::Upload(machine, _) => self.hosts[*machine].has_upload = true,
            RestoreAction::Mark => self.is_marked = self.count(Data::Restored) > 0,
            RestoreAction::RestartKubelet(machine) => {
                assert_eq!(self.count(Data::Restored), CONTROL_PLANES);
                self.restarted_kubelets.insert(*machine);
            }
            RestoreAction::RestartNetwork => {
                self.is_network_restarted = self.restarted_kubelets.len() > CONTROL_PLANES;
            }
        }
    }

    fn call(&mut self, entry: &MachineOperationStatus, order: Order<usize>, delay: i64) {
        let machine = entry.name.parse().expect("an index");
        assert!(
            self.sent
                .insert((machine, entry.step.clone(), entry.attempt)),
            "a call was sent twice: {entry:?}"
        );
        assert_eq!(
            self.count(Data::Restored),
            0,
            "{order:?} follows the Bootstrap"
        );
        match order {
            Order::WipeEtcd(machine, _) => {
                // A machine that joins the old etcd in the second round, too, needs a person.
                let is_first = entry.step.as_deref() == Some("wiping etcd");
                let delay = if is_first { delay } else { delay.min(10) };
                self.hosts[machine].wipes_at = Some(self.now + delay);
            }
            Order::RecoverEtcd(machine) => {
                assert!(
                    self.hosts[machine].has_upload,
                    "etcd starts without the snapshot"
                );
                assert_eq!(
                    self.count(Data::Old),
                    0,
                    "the old etcd could come back: {:?}",
                    self.hosts
                );
                self.hosts[machine].data = Data::Restored;
            }
            order => panic!("{order:?}"),
        }
    }

    fn assert_finished(&self) {
        assert_eq!(self.count(Data::Restored), CONTROL_PLANES);
        assert!(self.is_marked && self.is_network_restarted);
    }
}

#[test]
fn a_restore_that_is_killed_at_any_write_starts_one_etcd_from_the_snapshot() {
    let mut facts = snapshot(OperationKind::EtcdRestore);
    let block = json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod"});
    facts.operation.spec.etcd_restore = serde_json::from_value(block).expect("a block");
    facts
        .cluster
        .as_mut()
        .expect("a cluster")
        .spec
        .kubernetes_access = AccessMode::Bundle;
    facts.machines = ["0", "1", "2"]
        .map(|name| machine(name, name, "controlplane"))
        .into();
    facts.machines.push(machine("3", "3", "worker"));
    let host = Host {
        boot: 0,
        data: Data::Old,
        wipes_at: None,
        has_upload: false,
    };
    let cluster = Cluster {
        now: 0,
        hosts: vec![host; CONTROL_PLANES],
        sent: BTreeSet::new(),
        restarted_kubelets: BTreeSet::new(),
        is_marked: false,
        is_network_restarted: false,
    };
    for seed in 0..SEEDS {
        let writes = kill_at_every_write(cluster.clone(), facts.clone(), seed);
        assert!(writes > 25, "{writes} writes");
    }
}
