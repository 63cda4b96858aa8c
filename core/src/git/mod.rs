//! The rules for objects that Flux or Argo CD applies from Git. People think in commits, and the API server delivers single objects.

pub mod edit;
pub mod fields;
pub mod pruned;
pub mod quiet;
pub mod repeats;
#[cfg(test)]
mod tests;
pub mod tools;
