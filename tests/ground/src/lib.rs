//! The test environment: a real Kubernetes control plane, simulated Talos nodes, and Ichor's controller as a process with its own
//! ServiceAccount. Tests, the demo and the benchmarks use it [test-with-real-parts].
//!
//! It never reads KUBECONFIG of the environment, and all traffic stays on loopback, except for `make acceptance` with a real cluster.

pub mod balancer;
pub mod check;
pub mod clock;
pub mod cluster;
pub mod control_plane;
pub mod controller;
#[cfg(target_os = "linux")]
pub mod dead_server;
pub mod etcd;
mod exclusive;
pub mod existing;
pub mod forward;
pub mod handshake;
pub mod interceptor;
pub mod kubectl;
pub mod leftovers;
pub mod oracle;
pub mod paths;
pub mod pki;
pub mod proxy;
pub mod quota;
mod recorded;
pub mod relay;
pub mod replicas;
pub mod request;
pub mod s3;
pub mod scheduler;
pub mod sentinels;
pub mod service;
mod shared;
pub mod terminal;
pub mod wait;
pub mod world;

pub use balancer::Balancer;
pub use clock::MovedClock;
pub use cluster::{ClusterSetup, GroundCluster, NEWEST_TALOS, TALOS_1_14, declared_talos};
pub use control_plane::ControlPlane;
pub use controller::{Controller, ControllerOptions};
pub use exclusive::ExclusivePlane;
pub use existing::{ExistingCluster, ExistingMachine};
pub use kubectl::Kubectl;
pub use replicas::{Replica, Replicas};
pub use request::Request;
pub use s3::S3;
pub use sentinels::Sentinels;
pub use shared::{OwnWorld, SharedWorld};
pub use wait::{eventually, promptly};
pub use world::World;
