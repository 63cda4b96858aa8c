//! Decides whether a machine works [one-health-check].

pub(super) mod api_server;
pub(super) mod links;
pub(super) mod member;
pub(super) mod readiness;
pub(super) mod restarts;
pub(super) mod servers;
pub(super) mod subnets;
pub(super) mod volumes;
