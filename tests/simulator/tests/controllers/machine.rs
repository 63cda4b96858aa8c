//! A control plane, as a client sees its controllers.

use prost::Message;
use serde_json::Value;

use crate::support::{Outcome, admin, call, eventually};
use ichor_simulator::proto::{common, cosi, machine};
use ichor_simulator::{
    ClusterSpec, Fleet, FleetSpec, NodeHandle, NodeSpec, Role, Stage, Subnet, Timings,
};

pub const OLD: &str = "v1.13.9";
pub const NEW: &str = "v1.14.0";

pub struct Machine {
    fleet: Fleet,
    pub node: NodeHandle,
    /// The configuration with which it has started.
    config: String,
}

impl Machine {
    pub async fn start(version: &str) -> Self {
        let address = Subnet::claim().unwrap().address(1).to_string();
        let fleet = Fleet::start(FleetSpec {
            clusters: vec![ClusterSpec {
                name: "prod".into(),
                ..ClusterSpec::default()
            }],
            nodes: vec![NodeSpec {
                talos_version: version.to_owned(),
                ..NodeSpec::member("cp", &address, "prod", Role::ControlPlane).unwrap()
            }],
            timings: Timings::default(),
            ..FleetSpec::default()
        });
        let fleet = fleet.await.unwrap();
        let node = fleet.node("cp").unwrap();
        let config = node.config().unwrap();
        Self {
            fleet,
            node,
            config,
        }
    }

    /// Returns the first configuration with these patches, one on each line. A patch with a kind is a new document.
    pub fn patched(&self, patches: &str) -> String {
        let mut documents: Vec<Value> = vec![serde_saphyr::from_str(&self.config).unwrap()];
        for line in patches.lines() {
            let mut patch: Value = serde_saphyr::from_str(line).unwrap();
            if patch.get("kind").is_some() {
                patch["apiVersion"] = "v1alpha1".into();
                documents.push(patch);
            } else {
                merge(&mut documents[0], &patch);
            }
        }
        let texts: Vec<_> = documents.iter().map(Value::to_string).collect();
        texts.join("\n---\n")
    }

    pub fn apply(&self, patches: &str) {
        self.node.edit_config(&self.patched(patches)).unwrap();
    }

    /// Stages a configuration, and boots with it until the API responds.
    pub async fn boot_with(&self, patches: &str) {
        let request = machine::ApplyConfigurationRequest {
            data: self.patched(patches).into(),
            mode: ichor_simulator::Mode::Staged.into(),
            ..Default::default()
        };
        let path = "/machine.MachineService/ApplyConfiguration";
        assert_eq!(self.call(path, &request).await.code, 0);
        self.node.power_off();
        self.node.power_on();
        eventually("the API", async || self.node.serving()).await;
    }

    pub async fn runs(&self) {
        eventually("the boot", async || self.node.stage() == Stage::Running).await;
    }

    pub async fn read_log(&self) -> Outcome {
        let request = machine::LogsRequest {
            id: "controller-runtime".to_owned(),
            tail_lines: -1,
            ..Default::default()
        };
        self.call("/machine.MachineService/Logs", &request).await
    }

    /// Returns the lines of one controller.
    pub async fn lines(&self, controller: &str) -> Vec<String> {
        let chunks = self.read_log().await.messages.into_iter();
        let bytes = chunks.flat_map(|chunk| common::Data::decode(chunk).unwrap().bytes);
        let log = String::from_utf8(bytes.collect()).unwrap();
        let lines = log.lines().filter(|line| line.contains(controller));
        lines.map(str::to_owned).collect()
    }

    pub async fn has_failed(&self, controller: &str) -> bool {
        let lines = self.lines(controller).await;
        lines.iter().any(|line| line.contains("controller failed"))
    }

    pub async fn get(&self, namespace: &str, kind: &str, id: &str) -> Option<cosi::Resource> {
        let request = cosi::GetRequest {
            namespace: namespace.to_owned(),
            r#type: format!("{kind}.talos.dev"),
            id: id.to_owned(),
            ..Default::default()
        };
        let outcome = self.call("/cosi.resource.State/Get", &request).await;
        let message = outcome.messages.first()?.clone();
        cosi::GetResponse::decode(message).unwrap().resource
    }

    pub async fn service(&self, id: &str) -> Option<cosi::Resource> {
        self.get("runtime", "Services.v1alpha1", id).await
    }

    pub async fn api_server_pod(&self) -> Option<cosi::Resource> {
        self.get("k8s", "StaticPods.kubernetes", "kube-apiserver")
            .await
    }

    pub async fn is_ready(&self) -> bool {
        let status = self.get("runtime", "MachineStatuses.runtime", "machine");
        let spec = status.await.unwrap().spec.unwrap();
        spec.yaml_spec.contains("ready: true")
    }

    async fn call(&self, path: &str, request: &impl Message) -> Outcome {
        call(&self.node, &admin(&self.fleet), path, request).await
    }
}

fn merge(target: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else {
        return target.clone_from(patch);
    };
    for (key, field) in fields {
        merge(&mut target[key], field);
    }
}
