//! Actions of users, with their own credentials. The command line and the web UI share them, so that both send the same requests and show
//! the same information [shared-actions]. They return typed values, and never read standard input or print.
//!
//! Functions that build objects and views, or check addresses, are pure. The others send requests to the API server, or
//! read a machine.

pub mod acceptance;
pub mod access;
pub mod adopt;
pub mod approval;
pub mod backup;
pub mod bundle;
pub mod cluster;
pub mod conditions;
pub mod config;
pub mod creation;
pub mod credentials;
pub mod defragment;
pub mod discovery;
pub mod error;
pub mod etcd;
pub mod export;
pub mod find;
mod folder;
pub mod follow;
pub mod forecast;
pub mod git_folder;
pub mod gitops;
pub mod images;
pub mod init;
pub mod inspection;
pub mod leave;
pub mod live;
pub mod migrate;
pub mod object;
pub mod offline;
pub mod operation;
pub mod overview;
pub mod permission;
pub mod plan;
pub mod reclaim;
pub mod refusal;
pub mod register;
pub mod rotation;
pub mod rows;
pub mod stored_secret;
pub mod support;
pub mod talosconfig;
pub mod text;
pub mod validate;
pub mod versions;
pub mod view;
