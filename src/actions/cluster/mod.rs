//! Creates, adopts, exports and leaves clusters.

pub(crate) mod adopt;
pub mod export;
pub(crate) mod init;
pub(crate) mod leave;
