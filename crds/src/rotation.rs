//! The status of a cluster's CA rotations. It contains certificates, which are public, but no keys.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A CA of a cluster that can be rotated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterCa {
    /// The CA of the Talos API.
    Talos,
    /// The CA of the Kubernetes API.
    Kubernetes,
    /// The CA of etcd, which only control planes have.
    Etcd,
}

impl ClusterCa {
    /// All CAs, in the order in which they are rotated.
    pub const ALL: [Self; 3] = [Self::Talos, Self::Kubernetes, Self::Etcd];

    /// Returns a word such as `talos`. The custom resources use this word as the name of a field,
    /// and the command line as the name of a flag.
    pub fn field(self) -> &'static str {
        match self {
            Self::Talos => "talos",
            Self::Kubernetes => "kubernetes",
            Self::Etcd => "etcd",
        }
    }
}

impl fmt::Display for ClusterCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Talos => "Talos CA",
            Self::Kubernetes => "Kubernetes CA",
            Self::Etcd => "etcd CA",
        })
    }
}

/// The CAs that take the place of those in the secrets bundle.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct RotatedCas {
    /// CA of the Talos API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub talos: Option<RotatedCa>,
    /// CA of the Kubernetes API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubernetes: Option<RotatedCa>,
    /// CA of etcd.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<RotatedCa>,
}

impl RotatedCas {
    /// Returns the last rotation of a CA.
    pub fn get(&self, ca: ClusterCa) -> Option<&RotatedCa> {
        match ca {
            ClusterCa::Talos => self.talos.as_ref(),
            ClusterCa::Kubernetes => self.kubernetes.as_ref(),
            ClusterCa::Etcd => self.etcd.as_ref(),
        }
    }

    /// Replaces the last rotation of a CA.
    pub fn set(&mut self, ca: ClusterCa, rotation: RotatedCa) {
        match ca {
            ClusterCa::Talos => self.talos = Some(rotation),
            ClusterCa::Kubernetes => self.kubernetes = Some(rotation),
            ClusterCa::Etcd => self.etcd = Some(rotation),
        }
    }

    /// Returns the last rotation of each CA that has one.
    pub fn all(&self) -> impl Iterator<Item = (ClusterCa, &RotatedCa)> {
        ClusterCa::ALL
            .into_iter()
            .filter_map(|ca| Some((ca, self.get(ca)?)))
    }
}

/// The last rotation of a CA.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct RotatedCa {
    /// Current pass of the CA rotation: Accept (machines also trust the new CA), Issue (they issue certificates from the new CA) or Drop (they stop trusting the old CA). Absent when the rotation is finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "RotationPass")]
    pub pass: Option<RotationPass>,
    /// Certificate of the new CA, as PEM.
    #[schemars(length(max = 16_384))]
    pub certificate: String,
    /// Secret with the key of the new CA.
    #[schemars(length(max = 253))]
    pub secret: String,
    /// Certificate of the old CA, as PEM.
    #[schemars(length(max = 16_384))]
    pub previous: String,
    /// Secret with the key of the old CA, which is needed only while the field "pass" is Accept. Absent if that key is in the secrets bundle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub previous_secret: Option<String>,
}

/// A pass of a rotation. No pass begins until every machine has finished the one before.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum RotationPass {
    /// Machines accept the new CA, and still issue from the old one.
    Accept,
    /// Machines issue from the new CA, and still accept the old one.
    Issue,
    /// Machines no longer accept the old CA.
    Drop,
}

impl RotationPass {
    /// All passes, in order.
    pub const ALL: [Self; 3] = [Self::Accept, Self::Issue, Self::Drop];
}
