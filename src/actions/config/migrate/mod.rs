//! Reads patches from files or from the API server, and writes them in the format of contract v1.14 [migrate-with-proof].

mod command_lines;
mod files;
mod stored;
#[cfg(test)]
mod tests;

pub use files::Files;
pub use stored::Stored;
