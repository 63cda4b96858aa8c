//! Decides about operations on one machine: `reboot`, `reset`, `remove` and `powerOff`.
//!
//! Each kind is a list of steps. [`visit`] determines what to read for the current one, and [`decide`] turns that into a plan. [`drained`] and
//! [`cleaned`] determine what follows from steps that change only Kubernetes objects.

mod absence;
mod effect;
mod members;
mod plan;
mod progress;
mod request;
mod rules;
mod steps;

pub use absence::Absence;
pub use plan::{Plan, Reading, Running, Visit, decide, visit, wipes};
pub use progress::{Change, cleaned, drained, removal, without_removal};
pub use request::{Order, RequestPlan};
pub use steps::Step;
