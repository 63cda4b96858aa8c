//! Minor releases of Talos and Kubernetes, and what each release of Talos can do.

pub use ichor_machineconfig::talos::features::Feature;
pub use ichor_machineconfig::talos::releases::version::*;
