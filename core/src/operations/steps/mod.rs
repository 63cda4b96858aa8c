//! The runner, which takes one machine through a list of steps.
//!
//! A [`Job`] is a machine with its steps and its progress. [`visit`] determines what to read for the current step, and [`decide`] turns that
//! into an [`Action`]. Each action ends in a [`Progress`], which the owner of the job stores. A rollout starts its next jobs only inside a
//! maintenance window ([`window`]), and while the health checks of its cluster pass ([`check`]).

mod absence;
mod action;
pub mod check;
mod cilium;
mod decide;
mod defragment;
#[cfg(test)]
mod defragment_tests;
mod effect;
mod input;
mod install;
mod job;
mod join;
mod kubernetes;
mod members;
mod objects;
mod outcome;
mod parts;
mod reading;
pub mod removed;
pub mod restore;
pub mod rotation;
mod step;
pub mod storage;
pub mod volumes;
pub mod window;

pub use crate::node::halt::{Halt, Wait};
pub use crate::node::presence::Presence;
pub use absence::Absence;
pub use action::Action;
pub use decide::decide;
pub use input::Input;
pub use install::{always_drains, pulled};
pub(crate) use job::record;
pub use job::{Job, Limits, Progress, State, Terms};
pub use kubernetes::{apis_checked, prepared};
pub use objects::{Change, applied, cleaned, drained};
pub use outcome::Outcome;
pub use parts::{Cilium, Restore, Rotate};
pub use reading::{Components, Reading, Running, Visit, visit};
pub use step::Step;
