//! Serves the reads of steps from fields. Its CAs are named after their API and age, such as `old-talos`.

use crate::cilium::{BeforeHelm, ControlPlane, HelmRun, PodNetwork};
use crate::cluster::defragment::Members;
use crate::cluster::etcd::Etcd;
use crate::cluster::volumes::objects::LonghornNode;
use crate::cluster::volumes::{Impact, Wipe};
use crate::cluster::workloads::Rollout;
use crate::common::version::Minor;
use crate::config::configuration::Rendered;
use crate::config::install_settings::InstallSettings;
use crate::config::rotation::in_use;
use crate::operations::steps::{
    AddressProbe, ClusterReader, Components, Connection, Contact, Controllers, Credentials,
    EtcdData, EtcdHost, Halt, Keychain, Kubelet, LastSnapshot, NetworkWorkloads, NewCa, NewCas,
    Presence, Proof, Reader, Report, RestoreImpact, RestoreReader, SignsOfLife, StepError, Task,
};
use crate::operations::tests::{at, snapshot};
use crate::talos::calls::{Cause, ReadFailure, Stage};
use crate::talos::crash_loop::Exits;
use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ichor_crds::{
    BootImage, CaRotation, ClusterCa, EtcdRestore, NodeAddress, OperationKind, RotatedCa,
    RotatedCas, TalosCluster,
};
use ichor_machineconfig::{Config, Trust};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;
use zeroize::Zeroizing;

/// The Talos CA in the bundle.
pub(crate) const OLD_CA: &str = "old-talos";

static CAS: LazyLock<Arc<NewCas>> = LazyLock::new(|| Arc::new(new_cas(None)));

/// A machine and its cluster.
#[derive(Clone)]
pub(crate) struct Fake<F> {
    pub now: Timestamp,
    pub fresh: F,
    /// Why the machine cannot be dialled.
    pub failure: Option<ReadFailure>,
    pub report: Report,
    pub problem: Option<String>,
    pub exits: Exits,
    pub etcd: Option<Etcd>,
    pub databases: Members,
    pub components: Components,
    pub configuration: Option<Rendered>,
    pub presence: Presence,
    pub silent_for: Duration,
    /// Whether the objects still result in the staged configuration.
    pub is_wanted: bool,
    pub moved: Option<NodeAddress>,
    pub absence: SignsOfLife,
    pub is_member_gone: bool,
    pub impact: Option<Impact>,
    pub removed_apis: Result<Vec<String>, Halt>,
    pub host: EtcdHost,
    pub api_server_problem: Option<String>,
    pub silent_nodes: Vec<String>,
    pub cas: Arc<NewCas>,
    /// What a client of this Talos CA gets, whatever the configuration says: a failure, or else an answer.
    pub client: Option<(&'static str, Option<Cause>)>,
    pub expired_ca: Option<&'static str>,
    pub heartbeat: Option<Timestamp>,
    pub pods: NetworkWorkloads,
    pub controllers: Controllers,
    /// The CAs that etcd uses, if they are not those of the configuration.
    pub etcd_cas: Option<Trust>,
    /// The ways in which the machine was looked at.
    pub looks: Arc<Mutex<Vec<&'static str>>>,
}

/// Returns the cluster `prod` with these records, and a new CA of each kind.
pub(crate) fn new_cas(rotated: Option<RotatedCas>) -> NewCas {
    let mut cluster = snapshot(OperationKind::Reboot).cluster.expect("a cluster");
    cluster.status.get_or_insert_default().rotated_cas = rotated.map(Box::new);
    let new = |ca: ClusterCa| NewCa {
        ca,
        certificate: format!("new-{}", ca.field()),
        in_bundle: format!("old-{}", ca.field()),
        is_post_quantum: false,
        is_weaker: false,
    };
    let control_plane = |name| {
        let mut machine = crate::operations::tests::machine(name, name, "controlplane");
        machine.status.get_or_insert_default().talos_version = Some("v1.15.0".to_owned());
        machine
    };
    NewCas {
        cluster,
        secret: "new-cas".to_owned(),
        cas: ClusterCa::ALL.map(new).into(),
        machines: ["0", "1"].map(control_plane).into(),
    }
}

/// Returns a configuration with the CAs of the bundle.
pub(crate) fn configuration() -> Rendered {
    let section = |ca: &str| json!({"ca": {"crt": STANDARD.encode(ca)}});
    let main = json!({"machine": section(OLD_CA), "cluster": section("old-kubernetes")});
    let etcd = json!({"apiVersion": "v1alpha1", "kind": "EtcdCAConfig", "issuingCA": {"cert": "old-etcd", "key": "key"}});
    Rendered::of_text(format!("{main}\n---\n{etcd}"))
}

/// Returns members of etcd that are healthy or not. The first is the machine's own.
pub(crate) fn members(health: &[bool]) -> Etcd {
    let member = |(id, healthy): (usize, &bool)| ichor_crds::EtcdMemberView {
        id: id.to_string(),
        hostname: format!("cp-{id}"),
        learner: false,
        healthy: *healthy,
    };
    Etcd {
        own: Some("0".to_owned()),
        members: health.iter().enumerate().map(member).collect(),
        ..Etcd::default()
    }
}

/// Returns a configuration that has the CAs of a record.
pub(crate) fn with_ca(ca: ClusterCa, record: &RotatedCa) -> Rendered {
    let mut config = Config::parse(configuration().text()).expect("a configuration");
    let trust = config.trust(ca).expect("a CA");
    config.set_trust(ca, &crate::config::rotation::needed(record, &trust), "key");
    Rendered::of_text(config.to_yaml())
}

impl<F> Fake<F> {
    /// Returns the healthy worker `worker-7` on this boot.
    pub(crate) fn on_boot(boot: &str, fresh: F) -> Self {
        let boot_id = Some(boot.to_owned());
        Self {
            now: at(100),
            fresh,
            failure: None,
            report: Report {
                node_name: Some("worker-7".to_owned()),
                boot_id: boot_id.clone(),
                node_identity: None,
                stage: Some("running".to_owned()),
                version: "v1.13.9".to_owned(),
                is_control_plane: false,
            },
            problem: None,
            exits: Exits::default(),
            etcd: None,
            databases: Members::default(),
            components: Components {
                ready: Vec::new(),
                lacks_statuses: false,
                kubelet: Kubelet::Reports(String::new()),
            },
            configuration: None,
            presence: Presence::Running {
                boot_id: boot_id.clone(),
                stage: Stage::Running,
                node_identity: None,
            },
            is_wanted: true,
            silent_for: Duration::ZERO,
            moved: None,
            absence: SignsOfLife::default(),
            is_member_gone: false,
            impact: None,
            removed_apis: Ok(Vec::new()),
            host: EtcdHost {
                boot_id,
                stage: Stage::Booting,
                etcd: EtcdData::Worker,
                has_etcd_partition: false,
                is_init: false,
                recovery_error: None,
            },
            api_server_problem: None,
            silent_nodes: Vec::new(),
            cas: Arc::clone(&CAS),
            client: None,
            expired_ca: None,
            heartbeat: None,
            pods: NetworkWorkloads {
                outdated_namespaces: Vec::new(),
                workloads: Vec::new(),
            },
            controllers: Controllers::Current,
            etcd_cas: None,
            looks: Arc::default(),
        }
    }

    /// Returns the machine after it can no longer be dialled.
    pub(crate) fn failing(self, cause: Cause) -> Self {
        let presence = if cause == Cause::Maintenance {
            Presence::Maintenance { boot_id: None }
        } else {
            Presence::Silence
        };
        Self {
            failure: Some(ReadFailure::new(cause, "no response")),
            presence,
            ..self
        }
    }

    fn look(&self, how: &'static str) {
        self.looks.lock().expect("the looks").push(how);
    }

    fn contact<T>(&self, read: T) -> Contact<T> {
        self.failure
            .clone()
            .map_or(Contact::Made(read), Contact::Failed)
    }
}

impl Fake<()> {
    /// Returns the healthy worker `worker-7` on `boot-1`.
    pub(crate) fn new() -> Self {
        Self::on_boot("boot-1", ())
    }
}

impl<F: Proof + Sync + Clone> Reader<F> for Fake<F> {
    fn now(&self) -> Timestamp {
        self.now
    }

    fn restore(&self) -> &dyn RestoreReader<F> {
        self
    }

    fn cluster(&self) -> Result<&dyn ClusterReader<F>, StepError> {
        Ok(self)
    }
}

#[async_trait]
impl<F: Proof + Sync + Clone> ClusterReader<F> for Fake<F> {
    async fn connect(&self, _: &Task) -> Result<Contact<Box<dyn Connection<F> + '_>>, StepError> {
        self.look("connect");
        Ok(self.contact(Box::new(self) as _))
    }

    fn silent_for(&self, _: &Task) -> Duration {
        self.silent_for
    }

    async fn probe_address(&self, _: &Task) -> Result<AddressProbe, StepError> {
        self.look("sighting");
        Ok(AddressProbe {
            presence: self.presence.clone(),
            silent_for: self.silent_for,
        })
    }

    async fn find_new_address(&self, _: &Task) -> Option<NodeAddress> {
        self.moved
    }

    async fn signs_of_life(&self, _: &Task) -> Result<SignsOfLife, StepError> {
        self.look("absence");
        Ok(self.absence.clone())
    }

    async fn etcd_from_peers(&self, _: &Task) -> Result<Etcd, StepError> {
        Ok(self.etcd.clone().unwrap_or_default())
    }

    async fn is_member_known_gone(&self, _: &Task, _: &str) -> bool {
        self.look("member");
        self.is_member_gone
    }

    async fn require_api_servers(&self, _: &Task) -> Result<(), StepError> {
        Ok(())
    }

    async fn is_staged_config_wanted(&self, _: &Task) -> Result<bool, StepError> {
        Ok(self.is_wanted)
    }

    async fn impact(&self, wipe: &Wipe) -> Option<Impact> {
        // Longhorn moves replicas only before a wipe that waits for it.
        let mut impact = self.impact.clone()?;
        if wipe.fate == crate::cluster::volumes::Fate::Abrupt {
            impact.lost.append(&mut impact.moved);
        }
        Some(impact)
    }

    async fn longhorn_node(&self, _: &str) -> Result<Option<LonghornNode>, StepError> {
        Ok(Some(LonghornNode::default()))
    }

    async fn removed_apis(&self, _: Minor) -> Result<Vec<String>, StepError> {
        Ok(self.removed_apis.clone()?)
    }

    async fn rollouts(&self, _: &str) -> Result<Vec<Rollout>, StepError> {
        Ok(Vec::new())
    }

    async fn helm_preconditions(&self) -> Result<BeforeHelm, StepError> {
        Err(StepError::fail("the fake has no Helm"))
    }

    async fn helm_run(&self, _: &str) -> Result<HelmRun, StepError> {
        Ok(HelmRun::Gone { deployed_by: None })
    }

    async fn pod_network(&self) -> Result<PodNetwork, StepError> {
        Ok(PodNetwork::default())
    }

    async fn keychain(&self, _: &CaRotation) -> Result<Box<dyn Keychain<F> + '_>, StepError> {
        Ok(Box::new(self))
    }

    async fn network_workloads(
        &self,
        _: &str,
        _: Timestamp,
    ) -> Result<NetworkWorkloads, StepError> {
        Ok(self.pods.clone())
    }

    fn snapshot_since(&self, _: Timestamp) -> LastSnapshot {
        LastSnapshot::WithoutBackup
    }
}

#[async_trait]
impl<F: Proof + Sync + Clone> Connection<F> for &Fake<F> {
    fn report(&self) -> &Report {
        &self.report
    }

    fn cluster(&self) -> &TalosCluster {
        &self.cas.cluster
    }

    async fn health_problem(&self) -> Result<Option<String>, StepError> {
        Ok(self.problem.clone())
    }

    async fn exits(&self) -> Result<Exits, StepError> {
        Ok(self.exits.clone())
    }

    async fn etcd(&self) -> Result<Option<Etcd>, StepError> {
        Ok(self.etcd.clone())
    }

    async fn etcd_databases(&self) -> Result<Members, StepError> {
        Ok(self.databases.clone())
    }

    async fn separate_partitions(&self) -> Result<Vec<String>, StepError> {
        Ok(Vec::new())
    }

    async fn kept_mounts(&self) -> Result<Vec<String>, StepError> {
        Ok(Vec::new())
    }

    async fn image(&self) -> Result<BootImage, StepError> {
        Ok(BootImage::default())
    }

    async fn kernel_command_line(&self) -> Result<String, StepError> {
        Ok(String::new())
    }

    async fn install_settings(&self) -> Result<InstallSettings, StepError> {
        Ok(InstallSettings::default())
    }

    async fn components(&self) -> Result<Components, StepError> {
        Ok(self.components.clone())
    }

    async fn uses_etcd_cas(&self, trust: &Trust) -> Result<bool, StepError> {
        let configured = || Trust::read(self.configuration.as_ref()?.text(), ClusterCa::Etcd);
        Ok(self.etcd_cas.clone().or_else(configured).as_ref() == Some(trust))
    }

    async fn controllers(&self) -> Result<Controllers, StepError> {
        Ok(self.controllers)
    }

    async fn configuration(&self) -> Result<Option<Rendered>, StepError> {
        Ok(self.configuration.clone())
    }

    async fn manifests(&self) -> Result<Vec<Value>, StepError> {
        Ok(Vec::new())
    }

    async fn control_plane(&self) -> Result<ControlPlane, StepError> {
        Ok(ControlPlane::default())
    }

    fn into_fresh(self: Box<Self>) -> F {
        self.fresh.clone()
    }
}

#[async_trait]
impl<F: Proof + Sync + Clone> RestoreReader<F> for Fake<F> {
    async fn is_own_cluster(&self) -> Result<bool, StepError> {
        Ok(false)
    }

    async fn etcd_host(&self, _: &Task) -> Result<Contact<(EtcdHost, F)>, StepError> {
        Ok(self.contact((self.host.clone(), self.fresh.clone())))
    }

    async fn require_snapshot(&self, _: &EtcdRestore) -> Result<(), StepError> {
        Ok(())
    }

    async fn restore_impact(&self, _: &EtcdRestore) -> RestoreImpact {
        self.impact.clone().map_or(
            RestoreImpact::Unknown { recorded: None },
            RestoreImpact::Known,
        )
    }

    async fn api_server_problem(&self, _: &Task) -> Result<Option<String>, StepError> {
        Ok(self.api_server_problem.clone())
    }

    async fn silent_nodes(&self, _: Timestamp) -> Result<Vec<String>, StepError> {
        Ok(self.silent_nodes.clone())
    }
}

#[async_trait]
impl<F: Proof + Sync + Clone> Keychain<F> for &Fake<F> {
    fn new_cas(&self) -> &NewCas {
        &self.cas
    }

    fn key(&self, _: ClusterCa, _: &str) -> Option<Zeroizing<String>> {
        Some(Zeroizing::new("key".to_owned()))
    }

    fn can_issue(&self, _: ClusterCa, certificate: &str) -> bool {
        self.expired_ca != Some(certificate)
    }

    async fn shared_ca(&self) -> Result<Option<(ClusterCa, String)>, StepError> {
        Ok(None)
    }

    async fn credentials(
        &self,
        rotated: RotatedCas,
    ) -> Result<Box<dyn Credentials<F> + '_>, StepError> {
        Ok(Box::new(Client {
            fake: self,
            rotated,
        }))
    }
}

struct Client<'a, F> {
    fake: &'a Fake<F>,
    rotated: RotatedCas,
}

impl<F> Client<'_, F> {
    /// Returns why mutual TLS with the machine fails.
    fn refusal(&self) -> Option<Cause> {
        let (issuing, accepted) = self.rotated.talos.as_ref().map_or((OLD_CA, None), in_use);
        if let Some((_, cause)) = self.fake.client.filter(|(ca, _)| *ca == issuing) {
            return cause;
        }
        let config =
            Config::parse(self.fake.configuration.as_ref()?.text()).expect("a configuration");
        let machine = config.trust(ClusterCa::Talos).expect("a CA");
        if machine.issuing != issuing && Some(machine.issuing.as_str()) != accepted {
            return Some(Cause::WrongCa);
        }
        (!machine.has(issuing)).then_some(Cause::Rejected)
    }
}

#[async_trait]
impl<F: Proof + Sync + Clone> Credentials<F> for Client<'_, F> {
    async fn connect(
        &self,
        task: &Task,
    ) -> Result<Contact<Box<dyn Connection<F> + '_>>, StepError> {
        match self.refusal() {
            Some(cause) => Ok(Contact::Failed(ReadFailure::new(cause, "refused"))),
            None => self.fake.connect(task).await,
        }
    }

    async fn api_server_problem(&self, _: &Task) -> Result<Option<String>, StepError> {
        Ok(self.fake.api_server_problem.clone())
    }

    async fn heartbeat(&self, _: &str) -> Result<Option<Timestamp>, StepError> {
        Ok(self.fake.heartbeat)
    }
}
