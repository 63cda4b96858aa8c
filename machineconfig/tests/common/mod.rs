//! Inputs for the tests of rendered configurations.

#![allow(
    clippy::needless_pass_by_value,
    clippy::unwrap_used,
    clippy::panic,
    reason = "lints treat test helpers as product code"
)]

use ichor_crds::{TalosCluster, TalosMachineSpec, UserVolume};
use ichor_machineconfig::{
    Config, Input, Patch, RankedPatch, RenderError, Running, Secrets, render,
};
use serde_json::{Value, json};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

pub const ROLES: [&str; 2] = ["controlplane", "worker"];
pub const MAC: &str = "02:00:0a:05:00:07";

pub fn golden(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/golden")
        .join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|fault| panic!("{}: {fault}", path.display()))
}

/// The objects that determine the configuration of a machine.
pub struct Objects {
    pub cluster: TalosCluster,
    pub machine: TalosMachineSpec,
    pub secrets: Secrets,
    pub volumes: Vec<UserVolume>,
    /// Priority, name and text.
    pub patches: Vec<(i32, &'static str, &'static str)>,
}

impl Objects {
    /// The objects for the vectors in `golden` with Talos's defaults.
    pub fn new(contract: &str, role: &str) -> Self {
        let minor: usize = contract.rsplit('.').next().unwrap().parse().unwrap();
        let cluster = json!({
            "endpoint": "https://10.5.0.2:6443",
            "talosVersion": format!("{contract}.0"),
            "versionContract": contract,
            "kubernetesVersion": format!("v1.{}.0", minor + 23),
            "secretsBundleRef": {"name": "demo"},
            "kubernetesAccess": "self",
        });
        let machine = json!({
            "approval": "Approved",
            "role": role,
            "identity": {"uuid": "4c4c4544-0042-3510-8052-b4c04f463137", "macs": [MAC, "02:00:0a:05:01:07"]},
            "install": {"disk": "/dev/sda"},
        });
        Self {
            cluster: TalosCluster::new("demo", serde_json::from_value(cluster).unwrap()),
            machine: serde_json::from_value(machine).unwrap(),
            secrets: Secrets::parse(&golden(&format!("{contract}/secrets.yaml"))).unwrap(),
            volumes: Vec::new(),
            patches: Vec::new(),
        }
    }

    /// Sets fields of the cluster's spec.
    pub fn cluster(mut self, fields: Value) -> Self {
        let spec = with(json!(self.cluster.spec), &fields);
        self.cluster.spec = serde_json::from_value(spec).unwrap();
        self
    }

    /// Sets fields of the machine's spec.
    pub fn machine(mut self, fields: Value) -> Self {
        let spec = with(json!(self.machine), &fields);
        self.machine = serde_json::from_value(spec).unwrap();
        self
    }

    pub fn render(&self) -> Result<Config, RenderError> {
        self.render_running(Running::default())
    }

    /// Renders a configuration, which Talos must accept.
    pub fn render_running(&self, running: Running<'_>) -> Result<Config, RenderError> {
        let config = self.render_unchecked(running)?;
        validate(&[config.to_yaml()]);
        Ok(config)
    }

    pub fn render_unchecked(&self, running: Running<'_>) -> Result<Config, RenderError> {
        let volumes: Vec<_> = self.volumes.iter().collect();
        let patches = self.patches.iter();
        let parsed = patches.map(|(.., text)| Patch::parse(text).unwrap());
        let parsed: Vec<_> = parsed.collect();
        let patches = self.patches.iter().zip(&parsed);
        let patches = patches.map(|((priority, name, _), patch)| RankedPatch {
            priority: *priority,
            name,
            patch,
        });
        render(&Input {
            cluster: &self.cluster,
            machine: &self.machine,
            secrets: &self.secrets,
            running,
            volumes: &volumes,
            patches: &patches.collect::<Vec<_>>(),
        })
    }
}

fn with(mut spec: Value, fields: &Value) -> Value {
    for (key, value) in fields.as_object().unwrap() {
        spec[key] = value.clone();
    }
    spec
}

/// The fields of the first document of a kind, without those that identify it.
pub fn document(config: &Config, kind: &str) -> Option<Value> {
    let mut documents = config.documents().iter();
    let mut value = documents.find(|it| it.kind() == kind)?.value().clone();
    let fields = value.as_object_mut().unwrap();
    fields.retain(|key, _| key != "apiVersion" && key != "kind");
    Some(value)
}

/// The patch of the vectors with many options contains `extraKernelArgs`. Since contract v1.12, Talos rejects this.
const REJECTED_VECTOR: &str = "1 error occurred:\n\t* v1alpha1.Config: 1 error occurred:\n\t* install.extraKernelArgs and install.grubUseUKICmdline can't be used together";

/// Fails unless Talos accepts all configurations [let-talos-judge].
pub fn validate(texts: &[String]) {
    let results = oracle(&["validate-all"], &serde_json::to_vec(texts).unwrap());
    let results = results.as_array().unwrap();
    assert_eq!(results.len(), texts.len());
    for (text, result) in texts.iter().zip(results) {
        let error = result["error"].as_str().map(str::trim_end);
        let is_expected = result["valid"] == true || error == Some(REJECTED_VECTOR);
        assert!(is_expected, "{result}: {text}");
    }
}

/// Runs the oracle and returns its JSON output.
pub fn oracle(args: &[&str], input: &[u8]) -> Value {
    let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/go/oracle");
    assert!(
        program.exists(),
        "{} is missing: run make programs",
        program.display()
    );
    let mut child = Command::new(program)
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    // The oracle reads all input before it writes.
    child.stdin.take().unwrap().write_all(input).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "oracle {args:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}
