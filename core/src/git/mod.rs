//! The rules for objects that Flux or Argo CD applies from Git.
//!
//! A person makes a commit as one change, but Ichor receives its objects from the API server one by
//! one.

pub mod edit;
pub mod fields;
pub mod pruned;
pub mod quiet;
pub mod repeats;
pub mod restored;
pub mod source;
#[cfg(test)]
mod tests;
pub mod tools;
