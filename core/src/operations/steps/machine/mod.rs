//! The steps that drain, stop, upgrade, wipe or remove one machine.

mod absence;
mod clean_up;
mod delete_machine;
mod delete_node;
pub(crate) mod delivery;
mod drain;
mod evacuate;
mod install;
mod join;
mod leave_etcd;
mod members;
mod power_off;
mod pull_image;
mod reboot;
mod reset;
mod returned;
mod stop;
#[cfg(test)]
mod tests;
mod uncordon;
mod upgrade;
mod verify;
mod wipe;

pub(super) use delete_machine::DeleteMachine;
pub(super) use delete_node::DeleteNode;
pub(super) use drain::DrainNode;
pub(super) use evacuate::Evacuate;
pub(super) use install::Install;
pub(super) use join::Join;
pub(super) use leave_etcd::LeaveEtcd;
pub(super) use power_off::PowerOff;
pub(super) use pull_image::PullImage;
pub(super) use reboot::Reboot;
pub(super) use reset::Reset;
pub(super) use uncordon::Uncordon;
pub use upgrade::{ADVICE_IF_MACHINE_STAYS_DOWN, ADVICE_IF_TALOS_HANGS, always_drains};
pub(super) use verify::Verify;
