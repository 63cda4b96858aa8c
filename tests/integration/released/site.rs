//! A simulated cluster, and the recording of what a release stored about it.

use super::troubles::Trouble;
use crate::common::config::{BOARD, BOARD_TEXT};
use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ichor::runtime::clock;
use ichor_ground::pki::KubernetesCa;
use ichor_ground::{ControlPlane, eventually};
use ichor_simulator::pki::{Algorithm, Authority, Bundle};
use ichor_simulator::{
    ClusterSpec, Fleet, FleetSpec, ImageSpec, NodeHandle, NodeSpec, Role, StartMode, Subnet,
    Timings,
};
use ichor_talos::{Credential, Dialer, DialerOptions, Talosconfig};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The first line of a recording. Each other line is an object. `${name}` stands for a value that differs in each run.
#[derive(Serialize, Deserialize)]
pub struct Header {
    pub cluster: String,
    /// When the controller was killed. A test moves all times, so that this is now.
    pub stopped: Timestamp,
    /// The machines by name without that of the cluster. Those whose name begins with `cp` are control planes.
    pub machines: BTreeMap<String, Machine>,
    /// The objects of Longhorn.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub longhorn: Vec<Value>,
    /// Whether the cluster has Ceph, which has had a warning since before the rollout.
    #[serde(default)]
    pub ceph: bool,
    /// The token of the machines. The hash in `status.unprovenChange` depends on it, so it is the same in each run.
    pub token: Option<String>,
    /// Whether the machines run an image with the overlay of a board.
    #[serde(default)]
    pub boards: bool,
    /// What the work waits for. No machine may change before it.
    pub awaits: Option<Awaited>,
}

/// The event that ends a hold.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Awaited {
    /// The first machine with a change becomes healthy.
    Trial,
    /// A person accepts a change that was undone.
    Acceptance,
    /// A person confirms the findings of an operation.
    Confirmation,
    /// A person accepts that all patches from Git are gone.
    Pruning,
    /// A person accepts a change that Talos cannot undo by itself.
    Risk,
    /// A person corrects the typo in the patch of the cluster.
    Correction,
    /// A person ends the pause of the cluster.
    Unpause,
}

/// A machine at the time when the controller was killed.
#[derive(Default, Serialize, Deserialize)]
pub struct Machine {
    pub uuid: Option<String>,
    pub serial: Option<String>,
    pub macs: Option<Vec<String>>,
    /// The call at which its work has stopped.
    pub call: Option<String>,
    /// Whether the machine has got that call. It has not begun to carry it out.
    pub is_sent: bool,
    /// The calls that the work requires after that one, in their order.
    #[serde(default)]
    pub later: Vec<String>,
    /// The version of Talos that it runs.
    pub talos: Option<String>,
    /// The installer of the version that it boots next.
    pub installed: Option<String>,
    /// Its configuration, if Ichor sent it.
    pub config: Option<String>,
    /// The configuration for its next boot.
    pub staged: Option<String>,
    /// Its state, if that is unusual.
    pub trouble: Option<Trouble>,
    /// The labels, annotations and cordon of its Node, and Ichor's taints and field managers there.
    pub node: Value,
}

/// The machines of a cluster.
pub struct Site {
    pub cluster: String,
    pub fleet: Fleet,
    /// Their own control plane, unless they use the one where Ichor runs.
    pub separate: Option<ControlPlane>,
    /// The kubeconfig for the control plane that has their Nodes. A rotation replaces the file.
    kubeconfig: PathBuf,
    /// The values that differ in each run, by placeholder.
    values: BTreeMap<String, String>,
}

impl Site {
    /// Starts the machines. With `keys`, they get a control plane of their own. Otherwise they get new keys, and use the one where Ichor
    /// runs.
    pub async fn start(
        plane: &ControlPlane,
        header: &Header,
        mode: StartMode,
        keys: Option<Bundle>,
    ) -> Result<Self> {
        let cluster = header.cluster.clone();
        let claims = claims(plane);
        let (bundle, separate) = if let Some(bundle) = keys {
            let Authority { certificate, key } = bundle.kubernetes_ca()?;
            let own = ControlPlane::start_unaudited(KubernetesCa { certificate, key });
            (bundle, Some(own.await?))
        } else {
            let kubernetes_ca = Authority {
                certificate: plane.ca.certificate.clone(),
                key: plane.ca.key.clone(),
            };
            let os_ca = Authority::new(Algorithm::Ed25519, Some("talos"))?;
            (Bundle::around(&os_ca, &kubernetes_ca)?, None)
        };
        let mut bundle = serde_json::to_value(bundle)?;
        if let Some(token) = &header.token {
            bundle["trustdinfo"]["token"] = token.as_str().into();
        }
        let bundle = Bundle::deserialize(bundle)?;
        let plane = separate.as_ref().unwrap_or(plane);
        let subnet = Subnet::claim()?;
        let nodes = header.machines.iter().zip(1..);
        let nodes = nodes.map(|((short, machine), number)| NodeSpec {
            name: format!("{cluster}-{short}"),
            address: subnet.address(number),
            uuid: machine.uuid.clone(),
            serial: machine.serial.clone(),
            macs: machine.macs.clone(),
            mode,
            role: if short.starts_with("cp") {
                Role::ControlPlane
            } else {
                Role::Worker
            },
            cluster: Some(cluster.clone()),
            talos_version: (machine.talos.clone()).unwrap_or(NodeSpec::default().talos_version),
            image: if header.boards {
                board_image()
            } else {
                ImageSpec::default()
            },
            ..NodeSpec::default()
        });
        let fleet = Fleet::start(FleetSpec {
            clusters: vec![ClusterSpec {
                name: cluster.clone(),
                bundle: Some(bundle.yaml()?),
                endpoint: Some(plane.url().to_owned()),
                kubeconfig: Some(plane.admin_kubeconfig().display().to_string()),
                bootstrapped: Some(mode == StartMode::Configured),
                ..ClusterSpec::default()
            }],
            nodes: nodes.collect(),
            // Many machines run at once.
            timings: Timings {
                heartbeat: 3000,
                ..Timings::default()
            },
            ..FleetSpec::default()
        })
        .await?;
        if let Some(own) = &separate {
            fleet.set_etcd_data(&cluster, own.etcd())?;
        }
        let talosconfig = fleet.admin_talosconfig(&cluster)?;
        let endpoint = plane.url().to_owned();
        let mut site = Self {
            cluster,
            fleet,
            kubeconfig: plane.admin_kubeconfig().to_owned(),
            separate,
            values: BTreeMap::new(),
        };
        site.set("endpoint", endpoint);
        site.set("claims", claims.display().to_string());
        site.set("bundle", STANDARD.encode(bundle.yaml()?));
        site.set("talosconfig", STANDARD.encode(talosconfig));
        site.set_all("bundle", &serde_json::to_value(&bundle)?);
        if header.token.is_some() {
            site.values.remove("${bundle.trustdinfo.token}");
        }
        site.note(header)?;
        site.note_hashes(header);
        Ok(site)
    }

    /// Notes the current values of the machines.
    pub fn note(&mut self, header: &Header) -> Result<()> {
        for short in header.machines.keys() {
            let node = self.node(short)?;
            self.set(&format!("{short}.address"), node.address().to_string());
            self.set(&format!("{short}.bootID"), node.boot_id());
            self.set(&format!("{short}.nodeIdentity"), node.node_identity());
            if let Some(id) = node.etcd_member_id() {
                self.set(&format!("{short}.member"), format!("{id:x}"));
            }
        }
        Ok(())
    }

    /// Notes the hashes of the configurations, which depend on the keys.
    pub fn note_hashes(&mut self, header: &Header) {
        for (short, machine) in &header.machines {
            for (name, text) in [("config", &machine.config), ("staged", &machine.staged)] {
                if let Some(text) = text {
                    let hash = hex::encode(Sha256::digest(self.fill(text)));
                    self.set(&format!("{short}.{name}Hash"), hash);
                }
            }
        }
    }

    /// Replaces the placeholders in a text with their values.
    pub fn fill(&self, text: &str) -> String {
        let fill = |text: String, (name, value): (&String, &String)| text.replace(name, value);
        self.values.iter().fold(text.to_owned(), fill)
    }

    /// Replaces the values in a text with their placeholders.
    pub fn generalize(&self, text: &str) -> String {
        let hide = |text: String, (name, value): (&String, &String)| text.replace(value, name);
        self.values.iter().fold(text.to_owned(), hide)
    }

    pub fn node(&self, short: &str) -> Result<NodeHandle> {
        self.fleet.node(&format!("{}-{short}", self.cluster))
    }

    pub async fn kubernetes(&self) -> Result<Client> {
        ichor_ground::control_plane::client(&self.kubeconfig).await
    }

    pub async fn nodes(&self) -> Result<Api<Node>> {
        Ok(Api::all(self.kubernetes().await?))
    }

    /// Gives a separate control plane the Kubernetes CAs of the machine `cp`.
    pub async fn follow_cas(&self) -> Result<()> {
        match &self.separate {
            Some(plane) => plane.follow_cas(&self.node("cp")?).await,
            None => Ok(()),
        }
    }

    /// Does that until it fails.
    pub async fn keep_following_cas(&self) -> Result<Infallible> {
        loop {
            self.follow_cas().await?;
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    /// Waits for the Kubernetes Node of a machine.
    pub async fn registered(&self, short: &str) -> Result<Node> {
        let nodes = self.nodes().await?;
        let name = self.node(short)?.name().to_owned();
        let node = eventually("a Node", async || Ok(nodes.get_opt(&name).await?)).await;
        node.context(name)
    }

    /// Sets the value of a placeholder.
    pub fn set(&mut self, name: &str, value: String) {
        self.values.insert(format!("${{{name}}}"), value);
    }

    fn set_all(&mut self, name: &str, value: &Value) {
        if let Some(text) = value.as_str() {
            self.set(name, text.to_owned());
            // The documents of Talos 1.14 contain certificates and keys as indented PEM.
            let pem = STANDARD.decode(text).unwrap_or_default();
            let pem = String::from_utf8_lossy(&pem);
            for indent in (2..=12).step_by(2).filter(|_| pem.starts_with("-----")) {
                let lines = pem.trim_end().replace('\n', &format!("\n{:indent$}", ""));
                self.set(&format!("{name}.indent{indent}"), lines);
            }
        }
        for (key, inner) in value.as_object().into_iter().flatten() {
            self.set_all(&format!("{name}.{key}"), inner);
        }
    }
}

fn board_image() -> ImageSpec {
    ImageSpec {
        schematic: Some(BOARD.to_owned()),
        definition: BOARD_TEXT.to_owned(),
        ..ImageSpec::default()
    }
}

/// Returns the folder in which the controller of a control plane finds the claims of backups.
pub fn claims(plane: &ControlPlane) -> PathBuf {
    plane.folder().join("claims")
}

/// Returns the file with the keys of a recording. Only a cluster with a control plane of its own has one.
pub fn keys_of(recording: &Path) -> PathBuf {
    recording.with_extension("secrets.yaml")
}

/// Generates keys that a recording can keep.
pub fn generate_lasting_keys() -> Result<Bundle> {
    // Ichor sends no Bootstrap if the keys are older than the TalosCluster.
    let since = time::OffsetDateTime::now_utc();
    let until = since + time::Duration::days(36_500);
    Bundle::around(
        &Authority::valid(Algorithm::Ed25519, Some("talos"), since, until)?,
        &Authority::valid(Algorithm::Ecdsa, Some("kubernetes"), since, until)?,
    )
}

/// Returns what an administrator needs to connect to the machines of a cluster.
pub fn talos_client(fleet: &Fleet, cluster: &str) -> Result<(Dialer, Credential)> {
    let dialer = Dialer::new(DialerOptions {
        allow_local_addresses: true,
        ..DialerOptions::new(Arc::new(clock::now))
    });
    let admin = Talosconfig::parse(&fleet.admin_talosconfig(cluster)?)?;
    Ok((dialer, admin.context(None)?))
}
