//! Reads and writes YAML, and decodes it with the types of Talos.

pub(crate) mod allowed;
pub(crate) mod decode;
pub(crate) mod error;
pub(crate) mod leaf;
pub(crate) mod limits;
pub(crate) mod spelling;
pub(crate) mod typos;
pub(crate) mod yaml;
