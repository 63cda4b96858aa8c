//! Actions of users, with their own credentials. The command line and the web UI share them, so that both send the same requests and show
//! the same information [shared-actions]. They return typed values, and never read standard input or print.
//!
//! Functions that build objects and views, or check addresses, are pure. The others send requests to the API server, or
//! read a machine.

pub mod api;
pub mod cluster;
pub(crate) mod config;
pub(crate) mod credentials;
pub(crate) mod etcd;
pub(crate) mod files;
pub mod machine;
pub(crate) mod operation;
pub(crate) mod text;
pub mod view;
