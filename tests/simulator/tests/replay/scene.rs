//! Simulated copies of the recorded machines, and calls of the recorded callers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use ichor_simulator::pki::Authority;
use ichor_simulator::{
    ClusterSpec, Fleet, FleetSpec, NodeHandle, NodeSpec, PORT, Stage, Subnet, Timings, proto,
};
use prost::Message;
use prost_reflect::{DeserializeOptions, DynamicMessage};
use serde_json::{Value, json};

use super::callers::recorded_authority;
use super::compare::Answer;
use super::record::{Call, input};
use crate::support::{Caller, Client, TIMEOUT, eventually};

/// Machines at 127.X.Y.N, which represent the recorded 10.5.0.N.
pub struct Scene {
    pub fleet: Fleet,
    subnet: Subnet,
    pub authority: Authority,
    /// Recorded etcd member IDs and their hostnames.
    pub members: BTreeMap<String, String>,
    /// Hostnames and their simulated member IDs, from the last request.
    here: BTreeMap<String, u64>,
}

/// Returns the hostname of 10.5.0.N.
pub fn name(host: u8) -> String {
    format!("talos{}", host - 1)
}

impl Scene {
    /// Starts machines in maintenance mode.
    pub async fn new(hosts: &[u8]) -> Self {
        let timings = Timings {
            // The resource of the member is removed before hanging calls end: see `without_leader`.
            quorum_hang: 4000,
            member_gone: 3800,
            failure: 300,
            // The replay ends each try where the recording has its timeout.
            trial_factor: 1000,
            ..Timings::default()
        };
        Self::with(hosts, timings).await
    }

    /// Starts machines in maintenance mode whose changes are slow enough for polling on a busy machine.
    pub async fn slow(hosts: &[u8]) -> Self {
        let timings = Timings {
            apply: 1500,
            boot: 400,
            runtime: 500,
            ready: 500,
            socket_gone: 60,
            etcd: 400,
            learner: 1600,
            reset_serve: 1800,
            reboot_serve: 300,
            stop: 200,
            down: 300,
            quorum_hang: 300,
            member_gone: 300,
            ..Timings::default()
        };
        Self::with(hosts, timings).await
    }

    async fn with(hosts: &[u8], timings: Timings) -> Self {
        let subnet = Subnet::claim().unwrap();
        let node = |host: &u8| NodeSpec {
            name: name(*host),
            address: subnet.address(*host),
            uuid: uuid(*host),
            macs: Some(vec![format!("02:00:0a:05:00:{host:02x}")]),
            manufacturer: "TalosReal".to_owned(),
            product: "Container".to_owned(),
            container: true,
            ..NodeSpec::default()
        };
        let spec = FleetSpec {
            clusters: vec![ClusterSpec {
                name: "other".into(),
                ..ClusterSpec::default()
            }],
            nodes: hosts.iter().map(node).collect(),
            timings,
            port: None,
        };
        let fleet = Fleet::start(spec).await.unwrap();
        Self {
            fleet,
            subnet,
            authority: recorded_authority(),
            members: BTreeMap::new(),
            here: BTreeMap::new(),
        }
    }

    pub fn node(&self, host: u8) -> NodeHandle {
        self.fleet.node(&name(host)).unwrap()
    }

    pub fn socket(&self, host: u8) -> SocketAddr {
        SocketAddr::new(self.subnet.address(host), PORT)
    }

    /// Applies a recorded configuration to a machine in maintenance mode.
    pub async fn apply(&self, host: u8, file: &str) {
        let request = proto::machine::ApplyConfigurationRequest {
            data: input(file).into_bytes(),
            mode: 1,
            ..proto::machine::ApplyConfigurationRequest::default()
        };
        let mut client = Client::connect(self.socket(host), &Caller::anonymous())
            .await
            .unwrap();
        let path = "/machine.MachineService/ApplyConfiguration";
        let outcome = client.call(path, &request, TIMEOUT).await.unwrap();
        assert_eq!(
            (outcome.code, outcome.message.as_str()),
            (0, ""),
            "applying {file} to {}",
            name(host)
        );
    }

    /// Configures a control plane and waits until its API and its container runtime are ready. Etcd does not run yet.
    pub async fn configure(&self, host: u8) {
        self.apply(host, "inputs/cp.yaml").await;
        let node = self.node(host);
        eventually("the control plane to be configured", async || {
            node.serving() && node.runtime_ready()
        })
        .await;
    }

    pub async fn bootstrap(&self, host: u8) {
        let mut client = Client::connect(self.socket(host), &self.caller("os:admin"))
            .await
            .unwrap();
        let path = "/machine.MachineService/Bootstrap";
        let outcome = client
            .call(path, &proto::machine::BootstrapRequest::default(), TIMEOUT)
            .await
            .unwrap();
        assert_eq!(outcome.code, 0, "{}", outcome.message);
        self.running(host).await;
    }

    /// Makes the leader transfer its leadership.
    pub async fn forfeit(&self, host: u8) {
        let mut client = Client::connect(self.socket(host), &self.caller("os:admin"))
            .await
            .unwrap();
        let path = "/machine.MachineService/EtcdForfeitLeadership";
        assert_eq!(client.call(path, &(), TIMEOUT).await.unwrap().code, 0);
    }

    /// Stores the member list that a machine returns, because a machine may no longer know its own ID later.
    pub async fn store_members(&mut self, host: u8) {
        let mut client = Client::connect(self.socket(host), &self.caller("os:admin"))
            .await
            .unwrap();
        let request = proto::machine::EtcdMemberListRequest::default();
        let path = "/machine.MachineService/EtcdMemberList";
        let outcome = client.call(path, &request, TIMEOUT).await.unwrap();
        let list =
            proto::machine::EtcdMemberListResponse::decode(outcome.messages[0].clone()).unwrap();
        self.here = list.messages[0]
            .members
            .iter()
            .map(|member| (member.hostname.clone(), member.id))
            .collect();
    }

    /// Waits until calls no longer hang after the loss of quorum, and return that etcd has no leader.
    pub async fn without_leader(&self, host: u8) {
        let path = "/machine.MachineService/EtcdMemberList";
        let request = proto::machine::EtcdMemberListRequest::default();
        eventually("the error that etcd has no leader", async || {
            let caller = self.caller("os:admin");
            let Ok(mut client) = Client::connect(self.socket(host), &caller).await else {
                return false;
            };
            let outcome = client.call(path, &request, TIMEOUT).await;
            outcome.is_ok_and(|outcome| outcome.message.contains("no leader"))
        })
        .await;
    }

    pub async fn running(&self, host: u8) {
        let node = self.node(host);
        eventually(&format!("{} runs", name(host)), async || {
            node.stage() == Stage::Running && node.serving()
        })
        .await;
    }

    /// Adds a machine in maintenance mode to the cluster.
    pub async fn join(&self, host: u8, file: &str) {
        self.apply(host, file).await;
        self.running(host).await;
    }

    /// Starts the control planes of the recorded cluster. The first one is bootstrapped.
    pub async fn cluster(control_planes: &[u8], others: &[u8]) -> Self {
        let hosts: Vec<u8> = control_planes.iter().chain(others).copied().collect();
        let scene = Self::new(&hosts).await;
        scene.form(control_planes).await;
        scene
    }

    /// Forms a cluster of machines in maintenance mode. The first one is bootstrapped.
    pub async fn form(&self, control_planes: &[u8]) {
        self.configure(control_planes[0]).await;
        self.bootstrap(control_planes[0]).await;
        for host in &control_planes[1..] {
            self.join(*host, "inputs/cp.yaml").await;
        }
    }

    /// Sends a recorded call with the certificate of its caller. Returns the response in the format of a recording.
    pub async fn send(&self, call: &Call) -> Answer {
        let method = proto::method(&format!("/{}", call.name()));
        let body = method.as_ref().map_or_else(Vec::new, |method| {
            let json = self.request(call);
            // The simulator does not support the requests of writes, because it rejects them before they are parsed.
            let write = method.input().name() == "WriteRequest";
            let options = DeserializeOptions::new().deny_unknown_fields(!write);
            DynamicMessage::deserialize_with_options(method.input(), json, &options)
                .unwrap_or_else(|error| panic!("n {}: request of {}: {error}", call.n, call.name()))
                .encode_to_vec()
        });
        let streaming = method
            .as_ref()
            .is_some_and(prost_reflect::MethodDescriptor::is_server_streaming);
        // Hanging calls have a short time limit. Watches have enough time for the recorded messages.
        let watched = call.stream_count.filter(|count| *count > 0);
        let hangs = call.deadline_hit && watched.is_none();
        let history = call.note.as_deref() == Some("tail events");
        let deadline = if hangs || history {
            Duration::from_millis(250)
        } else {
            TIMEOUT
        };
        let mut client =
            match Client::connect(self.socket(call.host()), &self.caller(&call.caller)).await {
                Ok(client) => client,
                Err(error) => return unavailable(&format!("{error:#}")),
            };
        let metadata = self.metadata(call);
        let outcome = match client
            .stream(
                &format!("/{}", call.name()),
                body,
                &metadata,
                deadline,
                watched,
            )
            .await
        {
            Ok(outcome) => outcome,
            Err(error) => return unavailable(&format!("{error:#}")),
        };
        let messages: Vec<Value> = outcome
            .messages
            .iter()
            .filter_map(|message| {
                method
                    .as_ref()
                    .and_then(|method| proto::response_json(method, message))
            })
            .collect();
        let response = if streaming {
            (!messages.is_empty()).then_some(Value::Array(messages))
        } else {
            messages.into_iter().next()
        };
        Answer {
            code: code_name(outcome.code).to_owned(),
            message: self.recorded(&outcome.message),
            response: response.map(|response| {
                serde_json::from_str(&self.recorded(&response.to_string())).unwrap()
            }),
            deadline: outcome.deadline,
        }
    }

    fn request(&self, call: &Call) -> Value {
        let mut json: Value =
            serde_json::from_str(&self.simulated(&call.request.to_string())).unwrap();
        if call.method == "ApplyConfiguration" {
            let text = match (&call.request_data_file, &call.request_data_text) {
                (Some(file), _) => input(file),
                (None, Some(text)) => text.clone(),
                (None, None) => return json,
            };
            json["data"] = json!(base64::Engine::encode(
                &base64::engine::general_purpose::STANDARD,
                text
            ));
        }
        if let Some(id) = json["member_id"].as_str()
            && let Some(hostname) = self.members.get(id)
        {
            let here = self.member(hostname);
            json["member_id"] = json!(here.map_or_else(|| id.to_owned(), |id| id.to_string()));
        }
        json
    }

    fn metadata(&self, call: &Call) -> Vec<(String, String)> {
        let mut pairs = Vec::new();
        for (key, value) in call.metadata.as_object().into_iter().flatten() {
            let values = value
                .as_array()
                .cloned()
                .unwrap_or_else(|| vec![value.clone()]);
            pairs.extend(values.iter().map(|value| {
                (
                    key.clone(),
                    self.simulated(value.as_str().unwrap_or_default()),
                )
            }));
        }
        pairs
    }

    /// Returns the ID of the member that has or had this hostname.
    fn member(&self, hostname: &str) -> Option<u64> {
        let node = self
            .fleet
            .nodes()
            .iter()
            .find(|node| node.hostname() == hostname);
        node.and_then(NodeHandle::etcd_member_id)
            .or_else(|| self.here.get(hostname).copied())
    }

    /// Returns the common prefix of the simulated addresses.
    fn prefix(&self) -> String {
        let network = self.subnet.address(0).to_string();
        network.trim_end_matches('0').to_owned()
    }

    /// Replaces recorded addresses with simulated ones.
    pub fn simulated(&self, text: &str) -> String {
        text.replace("10.5.0.", &self.prefix())
    }

    /// Replaces simulated addresses and member IDs with recorded ones.
    pub fn recorded(&self, text: &str) -> String {
        let mut text = text.replace(&self.prefix(), "10.5.0.");
        for (id, hostname) in &self.members {
            if let Some(here) = self.member(hostname) {
                text = text.replace(&here.to_string(), id);
            }
        }
        text
    }
}

fn unavailable(error: &str) -> Answer {
    Answer {
        code: "Unavailable".to_owned(),
        message: error.to_owned(),
        response: None,
        deadline: false,
    }
}

fn code_name(code: i32) -> &'static str {
    const NAMES: [&str; 17] = [
        "OK",
        "Canceled",
        "Unknown",
        "InvalidArgument",
        "DeadlineExceeded",
        "NotFound",
        "AlreadyExists",
        "PermissionDenied",
        "ResourceExhausted",
        "FailedPrecondition",
        "Aborted",
        "OutOfRange",
        "Unimplemented",
        "Internal",
        "Unavailable",
        "DataLoss",
        "Unauthenticated",
    ];
    usize::try_from(code)
        .ok()
        .and_then(|code| NAMES.get(code))
        .copied()
        .unwrap_or("Unknown")
}

fn uuid(host: u8) -> Option<String> {
    let tail = match host {
        2 => "c90cb9116e73",
        3 => "ca0cb9117026",
        5 => "cc0cb911738c",
        _ => return None,
    };
    Some(format!("4a000000-0000-4000-8000-{tail}"))
}
