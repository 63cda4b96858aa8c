//! Finds values that pass Talos's validation, but cannot be used, and says what happens instead.
//!
//! The comments name Talos's source files relative to `internal/app/machined/pkg/controllers` or
//! `pkg/machinery/config/types`. A setting of a newer document kind is not listed if Talos's
//! validation already rejects the mistake there.

use super::lookup::MAIN;
use Danger::{EachValue, Harmless, WholeList};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ichor_machineconfig::{Allowed, Config};
use serde_json::Value;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

/// The settings to check: the kind of a document, the path of the setting in that document, the form
/// that its values must have, the effect of another value, and when such a value is refused.
///
/// A path passes through lists, and `*` is any key of a map.
#[rustfmt::skip]
const SETTINGS: [(&str, &str, Form, &str, Danger); 25] = [
    // v1alpha1/v1alpha1_network_bridge.go drops the entry.
    (MAIN, "machine.network.nameservers", Form::Address, "ignores", WholeList(OTHER_RESOLVERS)),
    // internal/pkg/ntp/ntp.go skips a server that it cannot look up, and
    // network/timeserver_merge.go has dropped the default servers.
    (MAIN, "machine.time.servers", Form::TimeServer, NO_TIME, WholeList(STOPS_CLOCK)),
    ("TimeSyncConfig", "ntp.servers", Form::TimeServer, NO_TIME, WholeList(STOPS_CLOCK)),
    // secrets/root.go puts any other text into the certificate as a name, which no client asks for.
    (MAIN, "machine.certSANs", Form::CertificateName, NO_NAME, Harmless),
    (MAIN, "cluster.apiServer.certSANs", Form::CertificateName, NO_NAME, Harmless),
    ("KubeAPIServerConfig", "certExtraSANs", Form::CertificateName, NO_NAME, Harmless),
    // network/device_config.go compares the pattern with the address as Go prints it.
    (MAIN, "machine.network.interfaces.deviceSelector.hardwareAddr", Form::MacPattern, NO_LINK, EachValue(LOSES_LINK)),
    (MAIN, "machine.network.interfaces.deviceSelector.permanentAddr", Form::MacPattern, NO_LINK, EachValue(LOSES_LINK)),
    (MAIN, "machine.network.interfaces.bond.deviceSelectors.hardwareAddr", Form::MacPattern, NO_BOND_LINK, EachValue(LOSES_LINK)),
    (MAIN, "machine.network.interfaces.bond.deviceSelectors.permanentAddr", Form::MacPattern, NO_BOND_LINK, EachValue(LOSES_LINK)),
    // The function mac() of pkg/machinery/cel prints an address in the same way.
    ("LinkAliasConfig", "selector.match", Form::LinkSelector, "its MAC address matches no link", EachValue(LOSES_LINK)),
    // network/address_config.go skips the address.
    (MAIN, "machine.network.interfaces.vlans.addresses", Form::Prefix, NO_ADDRESS, EachValue(LOSES_ADDRESS)),
    (MAIN, "machine.network.interfaces.vlans.cidr", Form::Prefix, NO_ADDRESS, EachValue(LOSES_ADDRESS)),
    // network/etcfile.go writes these into /etc/hosts and /etc/resolv.conf as they are.
    (MAIN, "machine.network.extraHostEntries.ip", Form::Address, "the names of that entry do not resolve", Harmless),
    (MAIN, "machine.network.extraHostEntries.aliases", Form::Names, NO_HOST, Harmless),
    ("StaticHostConfig", "hostnames", Form::Names, NO_HOST, Harmless),
    (MAIN, "machine.network.searchDomains", Form::Names, NO_SEARCH, Harmless),
    ("ResolverConfig", "searchDomains.domains", Form::Names, NO_SEARCH, Harmless),
    // k8s/kubelet_config.go passes the list to the kubelet instead of the default, and the kubelet
    // drops the entry.
    (MAIN, "machine.kubelet.clusterDNS", Form::Address, NO_SERVICES, WholeList(BREAKS_DNS)),
    ("KubeletConfig", "clusterDNS", Form::Address, NO_SERVICES, WholeList(BREAKS_DNS)),
    // v1alpha1/v1alpha1_provider.go reads an unknown provider as "none", so nothing is encrypted.
    (MAIN, "machine.systemDiskEncryption.state.provider", Form::Provider, NO_ENCRYPTION, EachValue(PLAIN_STATE)),
    (MAIN, "machine.systemDiskEncryption.ephemeral.provider", Form::Provider, NO_ENCRYPTION, EachValue(PLAIN_EPHEMERAL)),
    // Go's pools of certificates skip all text that is not PEM.
    (MAIN, "machine.registries.config.*.tls.ca", Form::EncodedPem, "does not trust, so pulls from that registry may fail", Harmless),
    ("TrustedRootsConfig", "certificates", Form::Pem, "does not add to its trusted CAs", Harmless),
    // internal/pkg/ntp/ntp.go takes any other text for the name of a server.
    ("TimeSyncConfig", "ptp.devices", Form::Device, NO_TIME, WholeList(STOPS_CLOCK)),
];

// The effects. Each completes the sentence "… has a value that Talos accepts, but …".
const NO_TIME: &str = "skips, and the list replaces the default servers, so the clock may not sync";
const NO_NAME: &str = "the certificate gets it as a name that no client asks for";
const NO_LINK: &str = "that matches no link, so none gets these settings";
const NO_BOND_LINK: &str = "that adds no link to the bond";
const NO_ADDRESS: &str = "the VLAN does not get that address";
const NO_HOST: &str = "that name does not resolve";
const NO_SEARCH: &str =
    "no name resolves in that domain, and the list may replace the domains from DHCP";
const NO_SERVICES: &str =
    "the kubelet drops it, and the list replaces the default, so Pods may not resolve Services";
const NO_ENCRYPTION: &str =
    "a new partition is then not encrypted, and an encrypted one is not unlocked";

// The harms. Each follows the name of the setting.
const OTHER_RESOLVERS: &str = "has no usable entry, so the machine would ask other name servers";
const STOPS_CLOCK: &str = "has no usable entry, so the clock would not sync";
const BREAKS_DNS: &str = "has no usable entry, so Pods would not resolve Services";
const LOSES_LINK: &str =
    "has a MAC address that matches no link, so the link would lack its settings";
const LOSES_ADDRESS: &str = "has an address that Talos skips, so the VLAN would lack it";
const PLAIN_STATE: &str = "is unknown to Talos, so STATE would not be encrypted";
const PLAIN_EPHEMERAL: &str = "is unknown to Talos, so EPHEMERAL would not be encrypted";

/// When an unusable value does harm, with a description of that harm. See [`super::harmful`].
#[derive(Clone, Copy)]
pub(super) enum Danger {
    /// Only the name or the CA in the value does not work, and its clients report that.
    Harmless,
    /// Talos skips the value, so a list works as long as it has a usable entry.
    WholeList(&'static str),
    /// Every unusable value does harm.
    EachValue(&'static str),
}

/// A setting with values that cannot be used. There is no `Debug`, because they may be secret.
pub(super) struct UnusableSetting<'a> {
    /// The name of the setting, as the annotation `allow-unknown` lists it.
    pub(super) name: String,
    pub(super) values: Vec<&'a str>,
    pub(super) has_usable_value: bool,
    pub(super) wanted: &'static str,
    pub(super) danger: Danger,
    effect: &'static str,
}

/// Describes a value that cannot be used. It quotes neither the value nor any map key, because they
/// may be secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ignored {
    /// The setting, such as `machine.network.nameservers`.
    pub setting: String,
    /// The required form. It completes the sentence "each value must be …".
    pub wanted: &'static str,
    /// What happens because of the value.
    pub effect: &'static str,
    /// Whether the value has a `${…}`, which a tool may still replace.
    pub has_variable: bool,
}

impl fmt::Display for Ignored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} has a value that Talos accepts, but {}; each must be {}",
            self.setting, self.effect, self.wanted
        )
    }
}

/// Whether the text of a patch may have one of the checked settings. This test is much faster than
/// parsing the patch.
pub fn may_be_in(patch: &str) -> bool {
    SETTINGS
        .iter()
        .any(|(_, path, ..)| path.split('.').all(|key| key == "*" || patch.contains(key)))
}

/// Returns the values of a configuration that cannot be used, except in the `allowed` settings.
pub fn values(config: &Config, allowed: &Allowed) -> Vec<Ignored> {
    let mut ignored = Vec::new();
    for setting in unusable_settings(config, allowed) {
        ignored.extend(setting.values.iter().map(|value| Ignored {
            setting: setting.name.clone(),
            wanted: setting.wanted,
            effect: setting.effect,
            has_variable: has_variable(value),
        }));
    }
    ignored
}

/// Returns the settings that have a value that cannot be used, except for the `allowed` settings.
pub(super) fn unusable_settings<'a>(
    config: &'a Config,
    allowed: &Allowed,
) -> Vec<UnusableSetting<'a>> {
    let mut settings = Vec::new();
    for document in config.documents() {
        for (kind, path, form, effect, danger) in SETTINGS {
            if kind != document.kind() {
                continue;
            }
            let form = form.in_document(document.value());
            let keys: Vec<&str> = path.split('.').collect();
            let (usable, values): (Vec<_>, Vec<_>) = texts_at(document.value(), &keys)
                .into_iter()
                .partition(|text| form.allows(text));
            if values.is_empty() {
                continue;
            }
            let name = if kind == MAIN {
                path.to_owned()
            } else {
                format!("{kind}.{path}")
            };
            let is_unused = is_time_sync_off(document.value(), path);
            if !allowed.has(&name) {
                settings.push(UnusableSetting {
                    name,
                    values,
                    has_usable_value: !usable.is_empty(),
                    wanted: form.describe(),
                    danger: if is_unused { Harmless } else { danger },
                    effect,
                });
            }
        }
    }
    settings
}

/// Whether the setting at `path` lists time sources that its document switches off.
fn is_time_sync_off(document: &Value, path: &str) -> bool {
    match path {
        "machine.time.servers" => document["machine"]["time"]["disabled"] == true,
        "ntp.servers" | "ptp.devices" => document["enabled"] == false,
        _ => false,
    }
}

/// Whether a value has a `${…}`, which a tool such as Flux may still replace.
pub(super) fn has_variable(value: &str) -> bool {
    value.contains("${")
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
    /// A time server that uses NTS, whose client also takes a name with a port.
    NtsServer,
    Device,
    MacPattern,
    /// An expression in CEL, which may compare MAC addresses.
    LinkSelector,
    Provider,
    Pem,
    EncodedPem,
}

impl Form {
    /// Adapts the form to the other settings of its document.
    fn in_document(self, document: &Value) -> Self {
        if matches!(self, Self::TimeServer) && document["ntp"]["useNTS"] == true {
            Self::NtsServer
        } else {
            self
        }
    }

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
            Self::LinkSelector => compared_macs(text).into_iter().all(is_mac_pattern),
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
            Self::CertificateName | Self::TimeServer => {
                "one IP address or DNS name, without a scheme, a port or a prefix length"
            }
            Self::NtsServer => "one DNS name, without a scheme",
            Self::LinkSelector => "in lower case with colons, as mac() returns it",
            Self::Device => "a device such as /dev/ptp0",
            Self::MacPattern => {
                "a MAC address in lower case with colons, in which * matches any part"
            }
            Self::Provider => "luks2",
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

/// Returns the strings that an expression compares directly with `mac(…)`: by `==`, `!=`, `in` or
/// `glob`. An empty string is left out, because it stands for a link without an address.
fn compared_macs(expression: &str) -> Vec<&str> {
    // Code and strings alternate, so each window is a string with the code around it.
    let pieces: Vec<&str> = expression.split(['"', '\'']).collect();
    let mut macs = Vec::new();
    let mut is_in_list = false;
    for window in pieces.windows(3).step_by(2) {
        let before: String = window[0].split_whitespace().collect();
        let after: String = window[2].split_whitespace().collect();
        let operator_before = before
            .rsplit_once("mac(")
            .and_then(|(_, call)| call.split_once(')'))
            .map(|(_, operator)| operator);
        let operator_after = after.split_once("mac(").map(|(operator, _)| operator);
        is_in_list = operator_before == Some("in[") || (is_in_list && before == ",");
        let is_compared = is_in_list
            || matches!(operator_before, Some("==" | "!="))
            || matches!(operator_after, Some("==" | "!="))
            || (before.ends_with("glob(") && operator_after == Some(","));
        let is_computed = before.ends_with('+') || after.starts_with(['+', '.']);
        if is_compared && !is_computed && !window[1].is_empty() {
            macs.push(window[1]);
        }
    }
    macs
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
        let cases: [(Form, &[&str], &[&str]); 12] = [
            (Form::Address, &["192.0.2.1", "2001:db8::1", "fe80::1%eth0.7"],
                &["", "192.168.1", "192.0.2.1, 1.1.1.1", "192.0.2.01", "192.0.2.1:53", "192.0.2.1/24", " 192.0.2.1", "dns.example", "${DNS}"]),
            (Form::Prefix, &["10.5.0.7/24"], &["10.5.0.7"]),
            (Form::Names, &["nas", "a.example. b_c.example", "."], &["a.example, b.example", "*.example", "https://a.example"]),
            (Form::CertificateName, &["10.5.0.7", "::1", "*.example", "api"], &["", "10.5.0", "10.5.0.0/24", "api:6443", "https://api", "a b"]),
            (Form::TimeServer, &["0.pool.example", "192.0.2.1", "/dev/ptp0"], &["192.0.2.256", "a.example,b.example", "time.example:123", "ntp://a"]),
            (Form::NtsServer, &["time.example:4460", "2001:db8::1"], &["192.0.2.1:123", "a.example b.example"]),
            (Form::Device, &["/dev/ptp_kvm"], &["ptp0"]),
            (Form::MacPattern, &["52:54:00:ab:cd:ef", "52:54:*", "*"], &["52:54:00:AB:CD:EF", "52-54-00-ab-cd-ef", "525400abcdef", "52:54:00:ab:cd"]),
            (Form::LinkSelector,
                &["true", "mac(link.permanent_addr) == '52:54:00:ab:cd:ef' && link.driver == 'Virtio-Net'", "mac(link.permanent_addr) != ''",
                    "glob('52:54:*', mac(link.permanent_addr))", "mac(link.permanent_addr) == '52:54:' + '00:ab:cd:ef'", "link.driver in ['A', 'B']"],
                &[r#"mac(link.permanent_addr) == "52:54:00:AB:CD:EF""#, "'52-54-00-ab-cd-ef' == mac(link.hardware_addr)",
                    "glob('52:AB:*', mac(link.permanent_addr))", "mac(link.permanent_addr) in ['52:54:00:ab:cd:ef', '52:54:00:AB:CD:00']"]),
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
        for (kind, path, ..) in SETTINGS {
            let mut document = if kind == "LinkAliasConfig" {
                json!("mac(link.permanent_addr) == 'A'")
            } else {
                json!("+w==")
            };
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
            if matches!(
                kind,
                "LinkAliasConfig" | "StaticHostConfig" | "TrustedRootsConfig"
            ) {
                document["name"] = json!("192.0.2.1");
            }
            text.push_str(&document.to_string());
            assert!(may_be_in(&text), "{text}");
            let found = values(&Config::parse(&text).expect(&text), &Allowed::default());
            assert_eq!(found.len(), 1, "{text}");
            assert!(found[0].setting.ends_with(path), "{text}");
            // The API server may cut a warning after 256 characters.
            let warning = format!("spec.secretRef: {} (and 9 more)", found[0]);
            assert!(warning.len() <= 256, "{warning}");
        }
    }

    #[test]
    fn a_warning_names_the_effect() {
        #[rustfmt::skip]
        let rows = [
            ("machine: {kubelet: {clusterDNS: [10.96.0.10/32]}}", "Pods may not resolve Services"),
            ("machine: {systemDiskEncryption: {state: {provider: luks}}}", "not encrypted"),
            ("{apiVersion: v1alpha1, kind: TimeSyncConfig, ntp: {servers: ['ntp.lan:123']}}", "the clock may not sync"),
            ("{apiVersion: v1alpha1, kind: TimeSyncConfig, ntp: {servers: ['ntp.lan:4460'], useNTS: true}}", ""),
        ];
        for (text, want) in rows {
            let found = values(&Config::parse(text).expect(text), &Allowed::default());
            let warning = found.first().map_or_default(Ignored::to_string);
            assert!(warning.contains(want), "{text}: {warning}");
            assert_eq!(warning.is_empty(), want.is_empty(), "{text}");
        }
    }

    #[test]
    fn the_defaults_of_talos_have_no_such_value() {
        for contract in CONTRACTS {
            let config = sample(contract, true).expect("a sample");
            assert_eq!(
                values(&config, &Allowed::default()),
                Vec::new(),
                "{contract}"
            );
        }
    }
}
