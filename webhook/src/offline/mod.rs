//! Applies the admission rules without an API server, for the command line.

pub(crate) mod dry_run;
pub(crate) mod new_cluster;
