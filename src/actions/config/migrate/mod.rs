//! Rewrites patches in the format of contract v1.14, either in files or in the API server
//! [migrate-with-proof].

mod command_lines;
mod files;
mod stored;
#[cfg(test)]
mod tests;

pub use files::Files;
pub use stored::Stored;
