//! Helpers that all decisions share: texts, times, versions, statuses, and partly readable objects.

pub(crate) mod accessors;
pub mod applied;
pub(crate) mod automatic;
pub mod digest;
pub(crate) mod expression;
pub mod memory;
pub(crate) mod next;
pub(crate) mod notice;
pub(crate) mod parsed;
pub(crate) mod recorded;
pub mod requester;
pub mod schema;
#[cfg(test)]
pub(crate) mod seeded_tests;
pub mod status;
pub mod text;
pub mod time;
pub mod version;
pub mod warning;
