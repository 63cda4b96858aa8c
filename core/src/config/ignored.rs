//! Finds values that pass Talos's validation, but have no effect because they cannot be parsed.
//!
//! The comments name Talos's source files relative to `internal/app/machined/pkg/controllers` or
//! `pkg/machinery/config/types`. A setting of a newer document kind is not listed if Talos's
//! validation already rejects the mistake there.

use super::lookup::MAIN;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ichor_machineconfig::Config;
use serde_json::Value;
use std::net::{IpAddr, Ipv6Addr};

/// The settings to check: the kind of a document, the path of the setting in that document, and the
/// form that its values must have. A path passes through lists, and `*` is any key of a map.
#[rustfmt::skip]
const SETTINGS: [(&str, &str, Form); 24] = [
    // v1alpha1/v1alpha1_network_bridge.go drops the entry.
    (MAIN, "machine.network.nameservers", Form::Address),
    // internal/pkg/ntp/ntp.go skips a server that it cannot look up.
    (MAIN, "machine.time.servers", Form::TimeServer),
    ("TimeSyncConfig", "ntp.servers", Form::NtsServer),
    // secrets/root.go puts any other text into the certificate as a name, which no client asks for.
    (MAIN, "machine.certSANs", Form::CertificateName),
    (MAIN, "cluster.apiServer.certSANs", Form::CertificateName),
    ("KubeAPIServerConfig", "certExtraSANs", Form::CertificateName),
    // network/device_config.go compares the pattern with the address as Go prints it.
    (MAIN, "machine.network.interfaces.deviceSelector.hardwareAddr", Form::MacPattern),
    (MAIN, "machine.network.interfaces.deviceSelector.permanentAddr", Form::MacPattern),
    (MAIN, "machine.network.interfaces.bond.deviceSelectors.hardwareAddr", Form::MacPattern),
    (MAIN, "machine.network.interfaces.bond.deviceSelectors.permanentAddr", Form::MacPattern),
    // network/address_config.go skips the address.
    (MAIN, "machine.network.interfaces.vlans.addresses", Form::Prefix),
    (MAIN, "machine.network.interfaces.vlans.cidr", Form::Prefix),
    // network/etcfile.go writes these into /etc/hosts and /etc/resolv.conf as they are.
    (MAIN, "machine.network.extraHostEntries.ip", Form::Address),
    (MAIN, "machine.network.extraHostEntries.aliases", Form::Names),
    ("StaticHostConfig", "hostnames", Form::Names),
    (MAIN, "machine.network.searchDomains", Form::Names),
    ("ResolverConfig", "searchDomains.domains", Form::Names),
    // k8s/kubelet_config.go passes the entry to the kubelet, which drops it.
    (MAIN, "machine.kubelet.clusterDNS", Form::Address),
    ("KubeletConfig", "clusterDNS", Form::Address),
    // v1alpha1/v1alpha1_provider.go reads an unknown provider as "none", so nothing is encrypted.
    (MAIN, "machine.systemDiskEncryption.state.provider", Form::Provider),
    (MAIN, "machine.systemDiskEncryption.ephemeral.provider", Form::Provider),
    // Go's pools of certificates skip all text that is not PEM.
    (MAIN, "machine.registries.config.*.tls.ca", Form::EncodedPem),
    ("TrustedRootsConfig", "certificates", Form::Pem),
    // internal/pkg/ntp/ntp.go takes any other text for the name of a server.
    ("TimeSyncConfig", "ptp.devices", Form::Device),
];

/// Describes a value that has no effect. It quotes neither the value nor any map key, because they
/// may be secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ignored {
    /// The setting, such as `machine.network.nameservers`.
    pub setting: String,
    /// The required form. It completes the sentence "each value must be …".
    pub wanted: &'static str,
    /// Whether the value has a `${…}`, which a tool may still replace.
    pub has_variable: bool,
}

/// Whether the text of a patch may have one of the checked settings. This test is much faster than
/// parsing the patch.
pub fn may_be_in(patch: &str) -> bool {
    SETTINGS
        .iter()
        .any(|(_, path, _)| path.split('.').all(|key| key == "*" || patch.contains(key)))
}

/// Returns the values of a configuration that have no effect.
pub fn values(config: &Config) -> Vec<Ignored> {
    let mut ignored = Vec::new();
    for document in config.documents() {
        for (kind, path, form) in SETTINGS {
            if kind != document.kind() {
                continue;
            }
            let keys: Vec<&str> = path.split('.').collect();
            let wrong = texts_at(document.value(), &keys)
                .into_iter()
                .filter(|text| !form.allows(text));
            ignored.extend(wrong.map(|text| Ignored {
                setting: if kind == MAIN {
                    path.to_owned()
                } else {
                    format!("{kind}.{path}")
                },
                wanted: form.describe(),
                has_variable: text.contains("${"),
            }));
        }
    }
    ignored
}

/// Returns the strings at the path `keys` below `value`. A field with an empty string counts as
/// unset and is skipped, but an empty list item is returned.
fn texts_at<'a>(value: &'a Value, keys: &[&str]) -> Vec<&'a str> {
    match (value, keys) {
        (Value::Array(items), []) => items.iter().filter_map(Value::as_str).collect(),
        (Value::Array(items), _) => items.iter().flat_map(|item| texts_at(item, keys)).collect(),
        (Value::Object(map), ["*", rest @ ..]) => map
            .values()
            .flat_map(|entry| texts_at(entry, rest))
            .collect(),
        (Value::Object(_), [key, rest @ ..]) => texts_at(&value[*key], rest),
        (Value::String(text), []) if !text.is_empty() => vec![text.as_str()],
        _ => Vec::new(),
    }
}

/// The form that a value must have to take effect.
#[derive(Clone, Copy)]
enum Form {
    Address,
    Prefix,
    Names,
    CertificateName,
    TimeServer,
    /// A time server that may use NTS, whose client also takes a name with a port.
    NtsServer,
    Device,
    MacPattern,
    Provider,
    Pem,
    EncodedPem,
}

impl Form {
    fn allows(self, text: &str) -> bool {
        match self {
            Self::Address => is_address(text),
            // A missing prefix length is the only mistake that Talos's validation lets through.
            Self::Prefix => text.contains('/'),
            // /etc/hosts and /etc/resolv.conf separate names with spaces. A single dot is the root
            // domain.
            Self::Names => text
                .split_whitespace()
                .all(|name| name == "." || is_name(name) || is_address(name)),
            Self::CertificateName => {
                is_address(text) || is_name(text.strip_prefix("*.").unwrap_or(text))
            }
            Self::TimeServer => is_address(text) || is_name(text) || Self::Device.allows(text),
            Self::NtsServer => {
                let has_port = text
                    .split_once(':')
                    .is_some_and(|(host, port)| is_name(host) && port.parse::<u16>().is_ok());
                has_port || Self::TimeServer.allows(text)
            }
            Self::Device => text.starts_with("/dev/"),
            Self::MacPattern => is_mac_pattern(text),
            Self::Provider => matches!(text.to_ascii_lowercase().as_str(), "luks2" | "none"),
            Self::Pem => text
                .lines()
                .any(|line| line.trim_end() == "-----BEGIN CERTIFICATE-----"),
            Self::EncodedPem => STANDARD
                .decode(text.replace(['\r', '\n'], ""))
                .is_ok_and(|bytes| Self::Pem.allows(&String::from_utf8_lossy(&bytes))),
        }
    }

    fn describe(self) -> &'static str {
        match self {
            Self::Address => "one IP address, without a port or a prefix length",
            Self::Prefix => "an IP address with a prefix length, such as 10.5.0.7/24",
            Self::Names => "one DNS name, without a wildcard",
            Self::CertificateName | Self::TimeServer | Self::NtsServer => {
                "one IP address or DNS name, without a scheme, a port or a prefix length"
            }
            Self::Device => "a device such as /dev/ptp0",
            Self::MacPattern => {
                "a MAC address in lower case with colons, in which * matches any part"
            }
            Self::Provider => "luks2, or the partition is not encrypted",
            Self::Pem => "certificates in PEM, not encoded and without extra indentation",
            Self::EncodedPem => "a certificate in PEM, encoded once with base64",
        }
    }
}

/// Whether a text is an IP address. As in Go's `netip.ParseAddr`, an IPv6 address may have a zone.
fn is_address(text: &str) -> bool {
    match text.split_once('%') {
        Some((address, zone)) => {
            address.parse::<Ipv6Addr>().is_ok() && is_label(&zone.replace('.', ""))
        }
        None => text.parse::<IpAddr>().is_ok(),
    }
}

/// Whether a text is a DNS name. A text of only digits and dots is a mistyped address, which Go's
/// resolver does not look up.
fn is_name(text: &str) -> bool {
    let name = text.strip_suffix('.').unwrap_or(text);
    let is_numeric = name
        .bytes()
        .all(|byte| byte.is_ascii_digit() || byte == b'.');
    !is_numeric && name.split('.').all(is_label)
}

fn is_label(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    !text.is_empty() && text.bytes().all(is_plain)
}

/// Whether a text is a MAC address in lower case, or a pattern with `*`. A whole address has at
/// least six bytes: Ethernet has six, and other link types have up to twenty.
fn is_mac_pattern(text: &str) -> bool {
    let is_allowed = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f' | b':' | b'*');
    let is_whole = text.split(':').count() >= 6 && text.split(':').all(|part| part.len() == 2);
    text.bytes().all(is_allowed) && (is_whole || text.contains('*'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_machineconfig::{CONTRACTS, sample};
    use serde_json::json;

    const PEM: &str = "# our CA\n-----BEGIN CERTIFICATE-----\neA==\n-----END CERTIFICATE-----\n";

    #[test]
    fn a_value_must_have_the_form_that_talos_parses() {
        let indented = PEM.replace("-----BEGIN", "  -----BEGIN");
        let encoded = STANDARD.encode(PEM);
        let twice = STANDARD.encode(&encoded);
        #[rustfmt::skip]
        let cases: [(Form, &[&str], &[&str]); 11] = [
            (Form::Address, &["192.0.2.1", "2001:db8::1", "fe80::1%eth0.7"],
                &["", "192.168.1", "192.0.2.1, 1.1.1.1", "192.0.2.01", "192.0.2.1:53", "192.0.2.1/24", " 192.0.2.1", "dns.example", "${DNS}"]),
            (Form::Prefix, &["10.5.0.7/24"], &["10.5.0.7"]),
            (Form::Names, &["nas", "a.example. b_c.example", "."], &["a.example, b.example", "*.example", "https://a.example"]),
            (Form::CertificateName, &["10.5.0.7", "::1", "*.example", "api"], &["", "10.5.0", "10.5.0.0/24", "api:6443", "https://api", "a b"]),
            (Form::TimeServer, &["0.pool.example", "192.0.2.1", "/dev/ptp0"], &["192.0.2.256", "a.example,b.example", "time.example:123", "ntp://a"]),
            (Form::NtsServer, &["time.example:4460", "2001:db8::1"], &["192.0.2.1:123", "a.example b.example"]),
            (Form::Device, &["/dev/ptp_kvm"], &["ptp0"]),
            (Form::MacPattern, &["52:54:00:ab:cd:ef", "52:54:*", "*"], &["52:54:00:AB:CD:EF", "52-54-00-ab-cd-ef", "525400abcdef", "52:54:00:ab:cd"]),
            (Form::Provider, &["luks2", "LUKS2", "none"], &["luks"]),
            (Form::Pem, &[PEM], &[indented.as_str(), encoded.as_str(), "/etc/ca.crt"]),
            (Form::EncodedPem, &[encoded.as_str()], &[twice.as_str()]),
        ];
        for (form, right, wrong) in cases {
            for text in right {
                assert!(form.allows(text), "{text}");
            }
            for text in wrong {
                assert!(!form.allows(text), "{text}");
            }
        }
    }

    /// The parser rejects a field that Talos lacks, so this also checks the paths of the table.
    #[test]
    fn each_setting_is_found_in_its_document() {
        #[rustfmt::skip]
        let lists = [
            "nameservers", "servers", "certSANs", "certExtraSANs", "interfaces", "deviceSelectors", "vlans", "addresses", "extraHostEntries",
            "aliases", "hostnames", "domains", "clusterDNS", "devices",
        ];
        for (kind, path, _) in SETTINGS {
            let mut document = json!("+w==");
            for key in path.rsplit('.') {
                if lists.contains(&key) || (kind == MAIN && key == "searchDomains") {
                    document = json!([document]);
                }
                document = json!({(key): document});
            }
            let mut text = String::new();
            if kind != MAIN {
                document["apiVersion"] = json!("v1alpha1");
                document["kind"] = json!(kind);
                text.push_str("machine: {}\n---\n");
            }
            if matches!(kind, "StaticHostConfig" | "TrustedRootsConfig") {
                document["name"] = json!("192.0.2.1");
            }
            text.push_str(&document.to_string());
            assert!(may_be_in(&text), "{text}");
            let found = values(&Config::parse(&text).expect(&text));
            assert_eq!(found.len(), 1, "{text}");
            assert!(found[0].setting.ends_with(path), "{text}");
        }
    }

    #[test]
    fn the_defaults_of_talos_have_no_such_value() {
        for contract in CONTRACTS {
            let config = sample(contract, true).expect("a sample");
            assert_eq!(values(&config), Vec::new(), "{contract}");
        }
    }
}
