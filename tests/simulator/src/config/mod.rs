//! Machine configurations: parsing, validation, and generation for nodes that start configured.

mod change;
mod containerd;
mod diff;
mod documents;
mod etcd;
mod generate;
mod inputs;
mod install;
mod kinds;
mod kubernetes;
mod network;
mod registration;
mod shapes;
mod subnets;
mod text;
mod time;
mod validate;
mod values;
mod volumes;

pub use change::Change;
pub use diff::unified;
pub use documents::MachineConfig;
pub use etcd::EtcdSettings;
pub use generate::generate;
pub use inputs::{Input, Inputs, digest};
pub use install::Install;
pub use kubernetes::Kubernetes;
pub use network::Firewall;
pub use registration::Registration;
pub use time::TimeSync;
pub use validate::{Loaded, Partial, bullets, load, warnings};
pub use volumes::UserVolume;
