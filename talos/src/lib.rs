//! A client for the Talos API: mutual TLS, maintenance mode and classified errors.
//!
//! A [`Connection`] is a single HTTP/2 connection to one node. It never reconnects and never repeats a call, so the
//! machine whose identity was read also gets the next call. Every call has a timeout, and none outlives the [`Guard`],
//! which is the lease of the process. Errors have a [`Class`]; `Display` never contains texts of a node.

mod actions;
mod certificate;
mod class;
mod connection;
mod credential;
mod dialer;
mod error;
mod guard;
mod handshake;
mod log;
mod meter;
mod model;
mod observer;
mod options;
mod proto;
mod reads;
mod resource;
mod snapshot;
mod talosconfig;
mod tls;
mod upgrade;
mod wire;

pub use actions::{ApplyMode, ApplyReport, ResetRequest};
pub use connection::Connection;
pub use credential::{Credential, CredentialError};
pub use dialer::Dialer;
pub use error::{Class, Kind, Outcome, TalosError};
pub use guard::{Guard, LeaseLost};
pub use ichor_certs::pinned::Fingerprint;
pub use log::Log;
pub use model::{
    BootImage, Disk, Encryption, EtcdMember, EtcdStatus, HardwareDisk, HardwareLink, Identity,
    LinkDefect, MachineType, OtherLink, Stage, Volume,
};
pub use observer::Observer;
pub use options::{Clock, DialerOptions, PORT};
pub use reads::{
    ApiServer, Diagnostic, Load, Membership, MembershipPhase, Mount, Readiness, ServiceState,
};
pub use talosconfig::{Talosconfig, TalosconfigError};
pub use upgrade::{Installed, UpgradeApi};
