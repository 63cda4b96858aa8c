//! Rewrites patches for a newer contract, either in files or in the API server
//! [migrate-with-proof].

mod command_lines;
mod files;
mod stored;
#[cfg(test)]
mod tests;

pub use files::Files;
pub use stored::Stored;
