//! A cluster of three control planes and two workers, as files.

mod admission;
mod commits;
mod folders;
#[path = "../../../../../webhook/src/kinds/tests/mistyped.rs"]
mod mistyped;
mod secrets;

use super::*;
use crate::actions::config::validate::Source;
use serde_json::{Value, json};
use std::cell::RefCell;

const NAMESPACE: &str = "ichor-system";

#[derive(Clone)]
struct Files(Vec<Value>);

impl Files {
    fn prod() -> Self {
        let mut files = Self(Vec::new());
        files.add("TalosCluster", "prod", json!({
            "endpoint": "https://10.5.0.100:6443", "talosVersion": "v1.13.5", "kubernetesVersion": "v1.35.4", "versionContract": "v1.13",
            "secretsBundleRef": {"name": "bundle"}, "kubernetesAccess": "bundle", "bootstrap": true,
            "schematic": schematic("iscsi-tools"), "rebootPolicy": "rolling", "upgradePolicy": "automatic",
            "maintenanceWindows": [{"schedule": "0 22 * * sat", "duration": "4h", "timeZone": "Europe/Berlin"}],
        }));
        for name in ["cp-1", "cp-2", "cp-3", "worker-1", "worker-2"] {
            files.machine(name);
        }
        files.patch(
            "kubelet",
            "machine: {kubelet: {extraArgs: {max-pods: '110'}}}",
        )["target"] = json!({"role": "worker"});
        files.patch("names", "machine: {certSANs: [a.example.com]}");
        files
    }

    /// Adds an object, and returns its spec.
    fn add(&mut self, kind: &str, name: &str, spec: Value) -> &mut Value {
        let mut object = json!({"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": kind, "metadata": {"name": name}});
        object["spec"] = spec;
        if kind != "TalosCluster" {
            object["spec"]["clusterRef"] = json!({"name": "prod"});
        }
        self.0.push(object);
        self.spec(name)
    }

    fn machine(&mut self, name: &str) -> &mut Value {
        let number = self.0.len();
        let uuid = format!("4c4c4544-0042-3510-8052-b4c04f4631{number:02}");
        self.add("TalosMachine", &uuid, json!({
            "identity": {"uuid": uuid}, "approval": "Approved", "hostname": name, "endpoint": format!("10.5.0.{number}"),
            "role": if name.starts_with("cp") { "controlplane" } else { "worker" }, "install": {"disk": "/dev/sda"},
            "maintenanceFingerprint": "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=",
        }))
    }

    fn patch(&mut self, name: &str, text: &str) -> &mut Value {
        self.add("TalosConfigPatch", name, json!({"patch": text}))
    }

    /// Adds the patch `login`, and returns its Secret.
    fn secret(&mut self, text: &str) -> &mut Value {
        self.add(
            "TalosConfigPatch",
            "login",
            json!({"secretRef": {"name": "password", "key": "patch"}}),
        );
        self.0.push(json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "password"}, "stringData": {"patch": text}}));
        self.object("password")
    }

    fn position(&self, name: &str) -> usize {
        let is_named = |object: &Value| {
            object["metadata"]["name"] == name || object["spec"]["hostname"] == name
        };
        self.0.iter().position(is_named).expect(name)
    }

    fn object(&mut self, name: &str) -> &mut Value {
        let index = self.position(name);
        &mut self.0[index]
    }

    fn spec(&mut self, name: &str) -> &mut Value {
        &mut self.object(name)["spec"]
    }

    fn remove(&mut self, name: &str) {
        self.0.remove(self.position(name));
    }

    fn text(&self) -> String {
        serde_saphyr::to_string_multiple(&self.0).expect("YAML")
    }

    fn sources(&self) -> Vec<Source> {
        vec![Source::new("prod.yaml".to_owned(), Ok(self.text()))]
    }
}

fn schematic(extension: &str) -> String {
    format!("customization: {{systemExtensions: {{officialExtensions: [siderolabs/{extension}]}}}}")
}

fn compare(old: &[Source], new: &[Source]) -> Result<Report> {
    compare_with(State::of_files, old, new)
}

fn compare_with<T>(
    read: impl Fn(&[T], &mut Schemas, &str) -> Result<State>,
    old: &[T],
    new: &[T],
) -> Result<Report> {
    thread_local!(static SCHEMAS: RefCell<Schemas> = RefCell::default());
    SCHEMAS.with_borrow_mut(|schemas| {
        let old = read(old, schemas, NAMESPACE)?;
        let new = read(new, schemas, NAMESPACE)?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(forecast(old, new, schemas, &Settings::new(NAMESPACE)))
    })
}

type Edit = fn(&mut Files);
/// A name, an edit of both sides, the commit, the exit code, and parts of the output.
type Row = (&'static str, Edit, Edit, u8, &'static [&'static str]);

fn check(rows: &[Row]) {
    let mut wrong = Vec::new();
    for (name, prepare, commit, code, parts) in rows {
        let mut old = Files::prod();
        prepare(&mut old);
        let mut new = old.clone();
        commit(&mut new);
        let (found, output) = match compare(&old.sources(), &new.sources()) {
            Ok(report) if report.has_errors() => (2, text(&report)),
            Ok(report) => (u8::from(report.differs()), text(&report)),
            Err(error) => (2, format!("{error:#}")),
        };
        if found != *code || !parts.iter().all(|part| output.contains(part)) {
            wrong.push(format!("{name}: exit code {found}\n{output}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn nothing(_: &mut Files) {}
