//! Settings that Talos rejects, and that Ichor only warns about [check-the-render].

#![allow(
    clippy::unwrap_used,
    reason = "lints treat test helpers as product code"
)]

use crate::common::oracle;
use crate::findings::{check, patched};
use ichor_machineconfig::{Allowed, Config, Weight, breaking, findings, findings_allowing};

/// Patches for a control plane of contract v1.14, with their finding.
#[rustfmt::skip]
const NEWEST: &[(&str, &str)] = &[
    ("KubeAPIServerConfig extraArgs: {audit-log-maxage: '7'}", ""),
    ("KubeAPIServerConfig extraArgs: {oidc-issuer-url: 'https://id.example.com'}", "extraArgs may not have oidc-issuer-url; use a KubeAuthenticationConfig"),
    ("KubeAPIServerConfig extraArgs: {anonymous-auth: 'false'}", "may not have anonymous-auth"),
    ("KubeAPIServerConfig extraArgs: {authorization-mode: RBAC}", "may not have authorization-mode"),
    ("KubeAPIServerConfig resources: {requests: {cpu: 1}, limits: {memory: 2Gi}}", ""),
    ("KubeAPIServerConfig resources: {request: {cpu: 1}}", "resources.request is not a field of Talos"),
    ("KubeSchedulerConfig resources: {limits: {ephemeral-storage: 1Gi}}", "resources.limits may have only cpu and memory"),
    ("KubeProxyConfig mode: ipvs", ""),
    ("KubeProxyConfig mode: none", "mode must be nftables or iptables or ipvs"),
    ("KubeProxyConfig mode: none, enabled: false", ""),
    ("KubeProxyConfig resources: {limit: {cpu: 1}}, enabled: false", "resources.limit is not a field"),
    ("KubeAuthorizerConfig name: more, type: rbac", "type must be Node or RBAC or Webhook"),
    ("KubeAuthorizerConfig name: more, type: Webhook", "type: Webhook requires webhook"),
    ("KubeAuthorizerConfig name: more, type: Webhook, webhook: {timeout: 3s}", ""),
    ("KubeInlineManifestConfig name: my_app, manifest: a", "name must be a DNS name"),
    ("KubeExternalManifestConfig name: app, url: 'https://example.com/a.yaml'", ""),
    ("KubeExternalManifestConfig name: app, url: example.com/a.yaml", "url must start with https:// or http://"),
    ("KubeStaticPodConfig name: web", "pod is required"),
    ("KubeFlannelCNIConfig backendPort: 70000", "backendPort must be a whole number from 0 to 65535"),
    ("KubePrismConfig port: 70000", "port must be from 0 to 65535"),
    ("KubeNodeConfig nodeIP: {validSubnets: [10.5.0.0/24, '!10.5.0.9']}", ""),
    ("KubeNodeConfig nodeIP: {validSubnets: [10.5.0.0/24, eth0]}", "validSubnets[1] must be a subnet"),
    ("KubeletConfig config: {protectKernelDefaults: false}", "config may not have protectKernelDefaults"),
    ("KubeTalosAPIAccessConfig allowedRoles: ['os:etcd:backup']", ""),
    ("KubeTalosAPIAccessConfig allowedRoles: [admin]", "allowedRoles[0] must be os:admin or"),
    ("ResolverConfig hostDNS: {enabled: false}", "ResolverConfig: hostDNS is not enabled, but forwardKubeDNSToHost is true"),
    ("ResolverConfig hostDNS: {enabled: false, forwardKubeDNSToHost: false}", ""),
    ("ResolverConfig hostDNS: {enabled: false, forwardKubeDNSToHost: false, resolveMemberNames: true}", "requires hostDNS.enabled"),
    ("ResolverConfig nameservers: [{address: 10.5.0.1}, {address: 10.5.0.3, protocol: dot, tlsServerName: a.example}]", ""),
    ("ResolverConfig nameservers: [{address: 10.5.0.1, protocol: tls, tlsServerName: a.example}]", "nameservers[0].protocol must be one of Do53, DoT, DoH"),
    ("ResolverConfig nameservers: [{address: 10.5.0.1, protocol: DoH}]", "require tlsServerName"),
    ("ResolverConfig nameservers: [{address: 10.5.0.1, tlsServerName: a.example}]", "requires the protocol DoT or DoH"),
    ("ResolverConfig hostDNS: {enabled: false, forwardKubeDNSToHost: false}, nameservers: [{address: 10.5.0.1, protocol: DoT, tlsServerName: a.example}]", "require hostDNS.enabled"),
    ("KubeSpanConfig enabled: true", ""),
    ("KubeSpanConfig enabled: true --- DiscoveryServiceConfig name: default, $patch: delete", "KubeSpan requires discovery"),
    ("KubeSpanConfig enabled: false --- DiscoveryServiceConfig name: default, $patch: delete", ""),
    ("DiscoveryServiceConfig name: own, endpoint: 'tcp://example.com'", "endpoint must start with https://"),
    ("EtcFileConfig name: nfsmount.conf, contents: a, mode: 0o644", ""),
    ("EtcFileConfig name: /etc/nfsmount.conf, contents: a", "name must be relative to /etc"),
    ("EtcFileConfig name: hosts, contents: a", "a file that Talos does not manage"),
    ("EtcFileConfig name: iscsi/initiatorname.iscsi, contents: a", "a file that Talos does not manage"),
    ("EtcFileConfig name: hosts.allow, contents: a", ""),
    ("CRICustomizationConfig name: customization, content: 'a = 1'", "this name is reserved"),
    ("FilesystemTrimConfig interval: 24h", ""),
    ("FilesystemTrimConfig interval: 0s", ""),
    ("FilesystemTrimConfig interval: 7d", "FilesystemTrimConfig: interval must be a duration such as 1h30m"),
    ("FilesystemScrubConfig interval: 5s", "interval must be at least 10s"),
    ("VolumeConfig name: EPHEMERAL, trim: {interval: 1w}", "trim.interval must be a duration"),
    ("VolumeConfig name: EPHEMERAL, filesystem: {xfs: {minAllocationGroupSize: large}}", "must be a size"),
    ("RAIDArrayConfig name: md, level: RAID1, metadata: 1.0, provisioning: {volumeSelector: {match: disk.rotational}}", ""),
    ("RAIDArrayConfig name: md, level: raid5, provisioning: {volumeSelector: {match: disk.rotational}}", "RAIDArrayConfig md: level must be one of raid1"),
    ("LVMVolumeGroupConfig name: vg", "provisioning.volumeSelector.match is required"),
    ("LVMVolumeGroupConfig name: v.g, provisioning: {volumeSelector: {match: disk.rotational}}", "name must be made of letters"),
    ("LVMLogicalVolumeConfig name: lv, type: linear, provisioning: {volumeGroup: vg, maxSize: 80%}", ""),
    ("LVMLogicalVolumeConfig name: lv, type: thin, provisioning: {volumeGroup: vg, maxSize: 80%}", "type must be one of linear"),
    ("LVMLogicalVolumeConfig name: lv, provisioning: {volumeGroup: vg, maxSize: 100%FREE}", "maxSize must be a size"),
    ("BGPInstanceConfig name: a, localASN: 4200000000, neighbors: [{address: 10.5.0.1, peerASN: 65000, holdTime: 90s}]", ""),
    ("BGPInstanceConfig name: a, localASN: 65001, neighbors: [{address: 10.5.0.1, peerASN: 65000, holdTime: 90}]", "neighbors[0].holdTime must be a duration"),
    ("BGPInstanceConfig name: a, localASN: 65001, routerID: 10.5.0.1/24", "routerID must be an IP address"),
    ("BGPInstanceConfig name: a", "localASN is required"),
    ("HTTPProbeConfig name: a, url: 'http://example.com', interval: 5", "interval must be a duration"),
    ("ContainerConfig name: a, image: nginx, network: {mode: bridge}", "network.mode must be none or host"),
    ("TimeSyncConfig ntp: {servers: [time.example.com], useNTS: true}", ""),
    ("TimeSyncConfig ntp: {servers: [10.5.0.1], useNTS: true}", "must be host names"),
];

/// Patches for contract v1.13, with whether they are for a control plane, and their finding.
/// Talos's validator must agree.
#[rustfmt::skip]
const OLDER: &[(bool, &str, &str)] = &[
    (true, "cluster: {etcd: {advertisedSubnets: [10.5.0.0/24]}}", ""),
    (false, "cluster: {etcd: {advertisedSubnets: [10.5.0.0/24]}}", "cluster.etcd is not allowed on a worker"),
    (true, "cluster: {etcd: {listenSubnets: [10.5.0.0/33]}}", "listenSubnets[0] must be a subnet"),
    (true, "cluster: {apiServer: {extraArgs: {oidc-issuer-url: 'https://id.example.com'}}}", ""),
    (true, "cluster: {apiServer: {resources: {requests: {mem: 1Gi}}}}", "may have only cpu and memory"),
    (true, "cluster: {network: {cni: {name: none}}}", ""),
    (true, "cluster: {network: {cni: {name: cilium}}}", "must be flannel, custom or none"),
    (false, "cluster: {network: {cni: {name: cilium}}}", ""),
    (true, "cluster: {network: {cni: {name: none, urls: ['https://example.com/a.yaml']}}}", "requires name: custom"),
    (true, "cluster: {inlineManifests: [{name: a, contents: b}, {name: a, contents: c}]}", "two items with the same name"),
    (false, "machine: {features: {hostDNS: {enabled: false}}}", "machine.features.hostDNS is not enabled"),
    (false, "machine: {features: {hostDNS: {enabled: false, forwardKubeDNSToHost: false}}}", ""),
    (false, "machine: {network: {kubespan: {enabled: true}}}", ""),
    (false, "{machine: {network: {kubespan: {enabled: true}}}, cluster: {discovery: {enabled: false}}}", "KubeSpan requires discovery"),
    (false, "machine: {kubelet: {extraConfig: {resolvConf: /etc/resolv.conf}}}", "extraConfig may not have resolvConf"),
    (false, "machine: {logging: {destinations: [{endpoint: 'udp://10.5.0.1:514', format: json_lines}]}}", ""),
    (false, "machine: {logging: {destinations: [{endpoint: 'udp://10.5.0.1:514'}]}}", "format is required"),
    (false, "machine: {logging: {destinations: [{endpoint: 'http://10.5.0.1', format: json_lines}]}}", "must start with tcp:// or udp://"),
    (false, "BlackholeRouteConfig name: 10.9.0.1", "name must be a subnet"),
    (false, "BondConfig name: bond0, links: [eth1], bondMode: balance-rr", ""),
    (false, "BondConfig name: bond0, links: [eth1]", "bondMode is required"),
    (false, "VLANConfig name: v, parent: eth1, vlanID: 4095", "vlanID must be from 0 to 4094"),
    (false, "VLANConfig name: v, vlanID: 7", "parent is required"),
    (true, "Layer2VIPConfig name: 10.5.0.9", "link is required"),
    (false, "LinkAliasConfig name: net0", "selector.match is required"),
    (false, "KubeSpanConfig mtu: 1000", "mtu must be from 1280"),
    (false, "StaticHostConfig name: nas, hostnames: [nas]", "name must be an IP address"),
    (false, "NetworkRuleConfig name: a, portSelector: {ports: [80, 81-90], protocol: tcp}, ingress: [{subnet: 10.5.0.0/24}]", ""),
    (false, "NetworkRuleConfig name: a, portSelector: {ports: [90, 81-90], protocol: tcp}, ingress: [{subnet: 10.5.0.0/24}]", "no port twice"),
    (false, "RoutingRuleConfig name: '1000', table: '100'", ""),
    (false, "RoutingRuleConfig name: '1000', action: blackhole", ""),
    (false, "RoutingRuleConfig name: vpn, table: '100'", "name must be a priority"),
    (false, "RoutingRuleConfig name: '1000', src: 10.9.0.0/16", "table is required"),
    (false, "RoutingRuleConfig name: '1000', table: '100', fwMask: 255", "fwMask requires fwMark"),
    (false, "TimeSyncConfig ntp: {servers: [a]}, ptp: {devices: [/dev/ptp0]}", "only one of ntp and ptp"),
    (false, "WireguardConfig name: wg0, privateKey: AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=", ""),
    (false, "WireguardConfig name: wg0, privateKey: aHVudGVyMg==", "privateKey must be 32 bytes in base64"),
    (false, "EnvironmentConfig variables: {http_proxy: a}", ""),
    (false, "EnvironmentConfig variables: {http-proxy: a}", "may have only names of letters"),
    (false, "ExtensionServiceConfig name: nut", "configFiles or environment is required"),
    (false, "ExtensionServiceConfig name: nut, configFiles: [{content: a}]", "mountPath is required"),
    (false, "KmsgLogConfig name: a, url: 'https://10.5.0.1:514'", "must start with tcp://"),
    (false, "KmsgLogConfig name: a, url: 'udp://10.5.0.1'", "ends with a port"),
    (false, "KmsgLogConfig name: a, url: 'udp://[fd00::1]:514/'", ""),
    (false, "EventSinkConfig endpoint: 10.5.0.1", "must be a host and a port"),
    (false, "EventSinkConfig endpoint: '10.5.0.1:8080'", ""),
    (false, "machine: {kubelet: {extraConfig: {seccompDefault: true}}}", "may not have seccompDefault"),
    (false, "machine: {network: {interfaces: [{interface: eth0, deviceSelector: {physical: true}, dhcp: true}]}}", "either interface or deviceSelector"),
    (false, "machine: {network: {interfaces: [{dhcp: true}]}}", "either interface or deviceSelector"),
    (false, "machine: {network: {interfaces: [{deviceSelector: {physical: true}, dhcp: true}]}}", ""),
    (false, "machine: {network: {kubespan: {enabled: true, mtu: 1200}}}", "at least 1280"),
    (false, "machine: {network: {kubespan: {mtu: 1200}}}", ""),
    (true, "machine: {features: {kubernetesTalosAPIAccess: {enabled: true, allowedRoles: ['os:read']}}}", "only Talos's roles"),
    (true, "machine: {features: {kubernetesTalosAPIAccess: {enabled: true, allowedRoles: ['os:reader']}}}", ""),
    (false, "RegistryAuthConfig name: a.example, username: a, password: b, auth: c", "only one of username"),
    (false, "WatchdogTimerConfig device: /dev/watchdog0, timeout: 5s", "at least 10s"),
    (false, "ZswapConfig maxPoolPercent: 101", "from 0 to 100"),
];

#[track_caller]
fn check_warning(config: &Config, want: &str, patch: &str) {
    check(config, want, patch);
    for finding in findings(config) {
        assert!(finding.weight < Weight::Dependent, "{patch}");
    }
}

#[test]
fn what_talos_1_14_rejects_causes_a_warning() {
    // Each wrong row prints its findings.
    let is_wrong = |(patch, want): &(&str, &str)| {
        std::panic::catch_unwind(|| check_warning(&patched("v1.14", true, patch), want, patch))
            .is_err()
    };
    assert_eq!(NEWEST.iter().filter(|row| is_wrong(row)).count(), 0);
}

/// [let-talos-judge]
#[test]
fn what_earlier_releases_reject_causes_a_warning() {
    let mut configs = Vec::new();
    for (control_plane, patch, want) in OLDER {
        let config = patched("v1.13", *control_plane, patch);
        check_warning(&config, want, patch);
        configs.push(config.to_yaml());
    }
    let results = oracle(&["validate-all"], &serde_json::to_vec(&configs).unwrap());
    for (at, (_, patch, want)) in OLDER.iter().enumerate() {
        let result = &results[at];
        assert_eq!(result["valid"], want.is_empty(), "{patch}: {result}");
    }
}

/// Patches that Talos 1.14.0 accepts, with the reason why 1.15 does not.
#[rustfmt::skip]
const INVALID_AFTER_UPGRADE: &[(&str, &str)] = &[
    ("ExtensionServiceConfig name: nut_2, configFiles: [{content: a, mountPath: /etc/a}, {content: a, mountPath: /etc/ab}]", ""),
    ("ExtensionServiceConfig name: nut, configFiles: [{content: a, mountPath: etc/a}]", "absolute path"),
    ("ExtensionServiceConfig name: nut, configFiles: [{content: a, mountPath: /etc/a/}]", "absolute path"),
    ("ExtensionServiceConfig name: nut, configFiles: [{content: a, mountPath: /etc/a}, {content: b, mountPath: /etc/a}]", "twice"),
    ("ExtensionServiceConfig name: nut, configFiles: [{content: a, mountPath: /etc/a}, {content: b, mountPath: /etc/a/b}]", "below another"),
    ("ExtensionServiceConfig name: Nut, environment: [A=b]", "a-z"),
    ("KubeAPIServerConfig extraArgs: {authentication-token-webhook-version: v1}", "authentication-token-webhook"),
    ("KubeAuthorizerConfig name: more, type: Webhook, webhook: {connectionInfo: {type: InClusterConfig}}", ""),
    ("KubeAuthorizerConfig name: more, type: Webhook, webhook: {connectionInfo: {type: KubeConfigFile}}", "KubeConfigFile"),
    ("KubeAuthorizerConfig name: more, type: Webhook, webhook: {timeout: 3s}", "neither connectionInfo"),
    ("KubeAuthorizerConfig name: More, type: Webhook, webhook: {connectionInfo: {type: InClusterConfig}}", "DNS name"),
    ("BGPInstanceConfig name: a, localASN: 65001, neighbors: [{address: 10.5.0.1, peerASN: 65000, holdTime: 1m30s}]", ""),
    ("BGPInstanceConfig name: a, localASN: 65001, neighbors: [{address: 10.5.0.1, peerASN: 65000, holdTime: 3500ms}]", "holdTime"),
    ("BGPInstanceConfig name: a, localASN: 65001, neighbors: [{address: 10.5.0.1, peerASN: 65000, holdTime: 2s}]", "holdTime"),
    ("BGPInstanceConfig name: a, localASN: 65001, neighbors: [{address: 10.5.0.1, peerASN: 65000, holdTime: 19h}]", "holdTime"),
    ("ContainerConfig name: a, image: a.example/a, mounts: [{userVolume: {name: v, destination: /v}}] --- UserVolumeConfig name: v, volumeType: directory", ""),
    ("ContainerConfig name: a, image: a.example/a, mounts: [{userVolume: {name: v, destination: /v}}]", "undeclared volume"),
    ("ContainerConfig name: a, image: a.example/a --- ContainerConfig name: b, image: a.example/a, dependsOn: {containers: [a, a]}", "dependency twice"),
    ("UserVolumeConfig name: v, volumeType: directory --- ExternalVolumeConfig name: v, filesystemType: virtiofs, mount: {virtiofs: {tag: v}}", "Rename one"),
    ("KubeletConfig config: {enforceNodeAllocatable: [pods, system-reserved], systemReserved: {memory: 1Gi}, systemReservedCgroup: /taloscontainers}", "/taloscontainers"),
    ("KubeletConfig config: {enforceNodeAllocatable: [pods], systemReserved: {memory: 1Gi}, systemReservedCgroup: /taloscontainers}", ""),
    ("TimeSyncConfig ptp: {devices: [/dev/ptp_kvm]}", ""),
    ("TimeSyncConfig ptp: {devices: [/dev/rtc0]}", "time device"),
    ("TimeSyncConfig ntp: {servers: [/dev/ptp0]}", "time device"),
    ("machine: {time: {servers: [/dev/ptp0]}}", ""),
    ("machine: {time: {servers: [/dev/rtc0]}}", "time device"),
    ("EtcFileConfig name: foo//bar.conf, contents: a", "EtcFileConfig"),
    ("ResolverConfig searchDomains: {domains: ['a.example b.example']}", ""),
];

/// [let-talos-judge]
#[test]
fn what_an_upgrade_makes_invalid_is_what_the_new_talos_rejects() {
    let configs: Vec<Config> = INVALID_AFTER_UPGRADE
        .iter()
        .map(|(patch, _)| patched("v1.14", true, patch))
        .collect();
    // The keys of the sample are made up, so Talos has errors even without a patch.
    let plain = patched("v1.14", true, "DiskSMARTConfig interval: 1h");
    let texts: Vec<String> = configs
        .iter()
        .chain([&plain])
        .map(Config::to_yaml)
        .collect();
    let results = oracle(&["validate-all"], &serde_json::to_vec(&texts).unwrap());
    let is_valid = |at: usize| results[at]["error"] == results[configs.len()]["error"];
    let mut wrong = Vec::new();
    for (at, (patch, want)) in INVALID_AFTER_UPGRADE.iter().enumerate() {
        let rejections = |version: &str| breaking::rejections(&[version.to_owned()], &configs[at]);
        let found = rejections("v1.15.0").concat();
        let agrees = is_valid(at) == want.is_empty() && found.is_empty() == want.is_empty();
        if !agrees || !found.contains(want) || !rejections("v1.14.0").is_empty() {
            wrong.push(format!("{patch}: {found:?} {}", results[at]));
        }
    }
    assert_eq!(wrong, [""; 0]);
}

#[test]
fn kubespan_requires_the_discovery_service_from_talos_1_14_on() {
    let patch = "{machine: {network: {kubespan: {enabled: true}}}, cluster: {discovery: {registries: {service: {disabled: true}}}}}";
    check_warning(
        &patched("v1.13", false, patch),
        "from Talos v1.14 on",
        patch,
    );
}

#[test]
fn a_variable_and_an_allowed_field_are_not_checked() {
    let variable = "FilesystemTrimConfig interval: '${TRIM}'";
    check(&patched("v1.14", false, variable), "", variable);
    let config = patched("v1.14", false, "KubeSpanConfig mtu: 1000");
    assert_eq!(findings(&config).len(), 1);
    let allowed = Allowed::named("KubeSpanConfig.mtu");
    assert_eq!(findings_allowing(&config, &allowed), []);
}

/// [never-show-secrets]
#[test]
fn a_warning_quotes_no_value() {
    for patch in [
        "WireguardConfig name: wg0, privateKey: hunter2",
        "KubeAPIServerConfig extraArgs: {oidc-client-secret: hunter2}",
        "KubeAPIServerConfig extraArgs: {oidc-client-secret=hunter2: ''}",
        "KubeExternalManifestConfig name: a, url: 'ftp://me:hunter2@example.com'",
        "EnvironmentConfig variables: {PASSWORD=hunter2: ''}",
    ] {
        let found = findings(&patched("v1.14", true, patch));
        assert_eq!(found.len(), 1, "{patch}");
        assert!(!found[0].text.contains("hunter2"), "{found:?}");
    }
}

#[test]
fn a_second_patch_of_a_routing_rule_is_merged() {
    let config = patched(
        "v1.14",
        false,
        "RoutingRuleConfig name: '1000', table: '100', src: 10.8.0.0/16, dst: 10.9.0.0/16 --- \
         RoutingRuleConfig name: '1000', dst: 10.7.0.0/16",
    );
    let rule = crate::common::document(&config, "RoutingRuleConfig").unwrap();
    assert_eq!(
        [&rule["table"], &rule["src"], &rule["dst"]],
        ["100", "10.8.0.0/16", "10.7.0.0/16"]
    );
}
