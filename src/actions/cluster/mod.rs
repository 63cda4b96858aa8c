//! Creates, adopts, exports and leaves clusters.

pub mod adopt;
pub mod export;
pub mod init;
pub mod leave;
