//! The settings for a shutdown on a power cut, and the address of a UPS at a NUT (Network UPS
//! Tools) server.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

/// The port that IANA has assigned to NUT.
const NUT_PORT: u16 = 3493;

/// Shutdown of a cluster before its UPS is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PowerCut {
    /// Name of the UPS and address of its NUT server, as for upsc: rack@nas.example, rack@10.5.0.9:3493 or rack@[fd00::9].
    #[allow(
        rustdoc::broken_intra_doc_links,
        reason = "the brackets belong to an IPv6 address in the CRD's description"
    )]
    #[schemars(length(min = 1, max = 324))]
    pub ups: String,
    /// Time limit for the shutdown, such as 3m. The shutdown starts when the UPS runs on battery, and either reports a low battery or has less runtime left than this limit plus one minute. Virtual machines add ten minutes to that, and Talos containers five.
    #[schemars(length(max = 32))]
    #[x_kube(validation = crate::rules::shutdown_time())]
    pub within: String,
    /// If true, Ichor does not shut the cluster down, and only reports in the condition MainsPower when it would (default false).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[allow(clippy::doc_markdown, reason = "kubectl explain prints this text")]
    pub warn_only: Option<bool>,
}

/// A UPS at a NUT server. It is displayed as `NAME@HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpsAddress {
    name: String,
    host: String,
    port: u16,
}

/// Why a text is not the address of a UPS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpsAddressError {
    /// The name is missing, or has a character that could end a word or a line in the NUT protocol.
    #[error(
        "must be NAME@HOST or NAME@HOST:PORT, such as rack@nas.example:3493, with letters, digits, \".\", \"_\" and \"-\" in the name; upsc -l HOST lists the names"
    )]
    Name,
    /// The host is missing, or is neither a name nor an address.
    #[error("must have a host name, an IPv4 address, or an IPv6 address in brackets after the @")]
    Host,
    /// The port is not a number from 1 to 65535.
    #[error("must have a port from 1 to 65535")]
    Port,
}

impl UpsAddress {
    /// The name of the UPS. It is safe to send as a single word in the NUT protocol.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The name or the address of the server, without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The TCP port of the server.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns host and port as in a URL.
    pub fn server(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

impl FromStr for UpsAddress {
    type Err = UpsAddressError;

    fn from_str(text: &str) -> Result<Self, UpsAddressError> {
        let (name, server) = text
            .trim()
            .split_once('@')
            .filter(|(name, _)| is_plain_name(name))
            .ok_or(UpsAddressError::Name)?;
        let (host, port) = match server.rsplit_once(':') {
            Some((host, port)) if !server.ends_with(']') => (host, Some(port)),
            Some(_) | None => (server, None),
        };
        let in_brackets = host
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'));
        let host = match in_brackets {
            Some(address) if address.parse::<Ipv6Addr>().is_ok() => address,
            None if is_plain_name(host) => host,
            Some(_) | None => return Err(UpsAddressError::Host),
        };
        let port = port.map_or(Some(NUT_PORT), |text| text.parse().ok());
        Ok(Self {
            name: name.to_owned(),
            host: host.to_owned(),
            port: port.filter(|port| *port > 0).ok_or(UpsAddressError::Port)?,
        })
    }
}

impl fmt::Display for UpsAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.server())
    }
}

/// Whether a text is not empty, and has only ASCII letters, digits, `.`, `_` and `-`.
fn is_plain_name(text: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    !text.is_empty() && text.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use UpsAddressError::{Host, Name, Port};

    #[test]
    fn a_ups_is_written_as_for_upsc() {
        for (text, want) in [
            ("rack@nas.example", Ok("rack@nas.example:3493")),
            (" Rack_1@10.5.0.9:13493\r\n", Ok("Rack_1@10.5.0.9:13493")),
            ("rack@[fd00::9]", Ok("rack@[fd00::9]:3493")),
            ("rack@[fd00::9]:1", Ok("rack@[fd00::9]:1")),
            ("nas.example:3493", Err(Name)),
            ("@nas", Err(Name)),
            ("rack x\nFSD rack@nas", Err(Name)),
            ("user:password@nas", Err(Name)),
            ("rack@", Err(Host)),
            ("rack@fd00::9", Err(Host)),
            ("rack@[nas]", Err(Host)),
            ("rack@nut://nas", Err(Port)),
            ("rack@nas:0", Err(Port)),
            ("rack@nas:65536", Err(Port)),
            ("rack@nas:", Err(Port)),
        ] {
            let read = text.parse::<UpsAddress>().map(|ups| ups.to_string());
            assert_eq!(read, want.map(str::to_owned), "{text:?}");
        }
    }
}
