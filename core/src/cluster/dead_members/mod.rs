//! Finds and reports the dead members of etcd: members that belong to no approved machine
//! and have no ready Node [report-dead-members].
//!
//! Ichor never removes such a member, because its machine may only be off.

mod find;
mod join;
mod learners;
mod report;
#[cfg(test)]
mod tests;

pub use find::{Facts, Membership, Reading, find, leaving_members, may_exist, runs_etcd};
pub(crate) use join::obstacle_to;
pub use learners::UnnamedLearners;
pub(crate) use report::{Advice, advice, describe};
pub use report::{among, of, paragraphs, report};
