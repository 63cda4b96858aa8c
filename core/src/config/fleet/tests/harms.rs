//! Values that do harm reach no machine that does not run them yet.

use super::*;
use ichor_crds::ALLOW_UNKNOWN;

const LUKS: &str =
    "machine: {systemDiskEncryption: {ephemeral: {provider: luks, keys: [{slot: 0, nodeID: {}}]}}}";
const STATIC_POD: &str =
    "machine: {files: [{op: create, path: /etc/kubernetes/manifests/a.yaml, content: a}]}";
const SYSCTL: &str = "machine: {sysctls: {vm.swappiness: '1'}}";

/// Each row has the version of Talos, a patch, and the setting that is refused, if any.
#[rustfmt::skip]
const CASES: [(&str, &str, &str); 27] = [
    ("v1.13", "machine: {kubelet: {clusterDNS: ['10.96.0']}}", "machine.kubelet.clusterDNS"),
    ("v1.13", "machine: {kubelet: {clusterDNS: ['10.96.0', 10.96.0.10]}}", ""),
    ("v1.14", "KubeletConfig, clusterDNS: [10.96.0.10/32]", "KubeletConfig.clusterDNS"),
    ("v1.11", "machine: {time: {servers: ['ntp://pool.example']}}", "machine.time.servers"),
    ("v1.11", "machine: {time: {servers: ['pool.example:123', '']}}", "machine.time.servers"),
    ("v1.11", "machine: {time: {servers: ['ntp://pool.example', pool.example]}}", ""),
    ("v1.11", "machine: {time: {disabled: true, servers: ['ntp://pool.example']}}", ""),
    ("v1.14", "TimeSyncConfig, ntp: {servers: ['pool.example:4460']}", "TimeSyncConfig.ntp.servers"),
    ("v1.14", "TimeSyncConfig, ntp: {servers: ['pool.example:4460'], useNTS: true}", ""),
    ("v1.14", "TimeSyncConfig, ntp: {servers: ['ntp://pool.example'], useNTS: true}", "TimeSyncConfig.ntp.servers"),
    ("v1.14", "TimeSyncConfig, enabled: false, ntp: {servers: ['ntp://pool.example']}", ""),
    ("v1.14", "TimeSyncConfig, ptp: {devices: [ptp0]}", "TimeSyncConfig.ptp.devices"),
    ("v1.11", "machine: {network: {nameservers: [dns.example]}}", "machine.network.nameservers"),
    ("v1.11", "machine: {network: {nameservers: [dns.example, 192.0.2.53]}}", ""),
    ("v1.13", LUKS, "machine.systemDiskEncryption.ephemeral.provider"),
    ("v1.13", "machine: {systemDiskEncryption: {state: {provider: luks1, keys: [{slot: 0, nodeID: {}}]}}}", "machine.systemDiskEncryption.state.provider"),
    ("v1.13", "machine: {systemDiskEncryption: {state: {provider: luks2, keys: [{slot: 0, nodeID: {}}]}}}", ""),
    ("v1.9", STATIC_POD, ""),
    ("v1.10", STATIC_POD, "machine.files"),
    ("v1.13", STATIC_POD, "machine.files"),
    ("v1.14", STATIC_POD, ""),
    ("v1.11", "machine: {network: {interfaces: [{deviceSelector: {hardwareAddr: '52:54:00:AB:CD:EF'}, mtu: 9000}]}}", "machine.network.interfaces.deviceSelector.hardwareAddr"),
    ("v1.11", "machine: {network: {interfaces: [{interface: eth1, vlans: [{vlanId: 7, addresses: [10.7.0.9]}]}]}}", "machine.network.interfaces.vlans.addresses"),
    ("v1.14", "LinkAliasConfig, name: up, selector: {match: 'mac(link.permanent_addr) == \"52-54-00-ab-cd-ef\"'}", "LinkAliasConfig.selector.match"),
    ("v1.13", "machine: {certSANs: ['https://api']}", ""),
    ("v1.11", "machine: {network: {searchDomains: ['*.example']}}", ""),
    ("v1.14", "TrustedRootsConfig, name: a, certificates: /etc/ca.crt", ""),
];

/// Returns the objects of a worker with patches that are named `a`, `b` and so on.
fn worker(release: &str, texts: &[&str]) -> Objects {
    let patches: Vec<_> = ('a'..='z')
        .zip(texts)
        .map(|(name, text)| {
            let text = if text.starts_with("machine") {
                (*text).to_owned()
            } else {
                format!("{{apiVersion: v1alpha1, kind: {text}}}")
            };
            patch(&name.to_string(), &Value::Null, &text)
        })
        .collect();
    let mut objects = objects(&machine("w-1", "10.5.0.21"), &patches);
    objects.cluster.spec.talos_version = format!("{release}.0");
    objects
}

/// Returns the refusals of admission, and of the controller for a machine that runs `old`.
fn refusals(old: &Objects, new: &Objects) -> [String; 2] {
    let machine = &new.machine;
    let [before, after] =
        [old, new].map(|side| Fleet::new(&side.cluster, [machine], &side.patches, []));
    let verdict = after.judge_change(&before, [(machine, machine)], Weight::Incomplete);
    let current = old.render(None, &secrets()).expect("a render");
    [
        verdict.refusals.concat(),
        error_text(new.update(&current, &secrets())),
    ]
}

fn error_text<T>(result: Result<T, ConfigurationError>) -> String {
    result.err().map_or_default(|error| error.to_string())
}

#[test]
fn a_harmful_value_is_refused_unless_its_setting_is_allowed() {
    for (release, text, setting) in CASES {
        let old = worker(release, &[SYSCTL]);
        let mut new = worker(release, &[SYSCTL, text, "machine: {sysctls: {a: b}}"]);
        let [admission, update] = refusals(&old, &new);
        let first = error_text(new.render_first(&secrets()));
        if setting.is_empty() {
            assert_eq!([admission, update, first], [""; 3], "{text}");
            continue;
        }
        assert!(admission.starts_with(setting), "{text}: {admission}");
        let named = format!("TalosConfigPatch b is rejected: {admission}");
        assert_eq!([update, first], [named.as_str(); 2], "{text}");

        new.patches[1]
            .annotations_mut()
            .insert(ALLOW_UNKNOWN.to_owned(), setting.to_owned());
        assert_eq!(refusals(&old, &new), [""; 2], "{text}");
        assert_eq!(error_text(new.render_first(&secrets())), "", "{text}");
    }
}

#[test]
fn a_machine_with_a_harmful_value_gets_other_changes_and_their_reverts() {
    for (release, text, setting) in CASES {
        let stored = worker(release, &[text]);
        let edited = worker(release, &[text, SYSCTL]);
        for (old, new) in [(&stored, &stored), (&stored, &edited), (&edited, &stored)] {
            assert_eq!(refusals(old, new), [""; 2], "{text}");
        }
        let restored = stored.render_first_despite_harm(&secrets()).expect(text);
        assert_eq!(restored.harm.is_none(), setting.is_empty(), "{text}");
    }
}

#[test]
fn the_revert_of_a_correction_that_a_machine_has_not_taken_gets_through() {
    let corrected = worker("v1.13", &[&LUKS.replace("luks", "luks2")]);
    for (reason, is_admitted) in [
        ("InstallTimeOnlyChange", true),
        ("NetworkTryFailed", true),
        ("Converged", false),
    ] {
        let mut reverted = worker("v1.13", &[LUKS]);
        let ready = json!({
            "type": "Ready", "status": if is_admitted { "False" } else { "True" }, "reason": reason,
            "message": "", "lastTransitionTime": "2026-03-01T12:00:00Z",
        });
        let status = reverted.machine.status.get_or_insert_default();
        status.conditions = vec![serde_json::from_value(ready).expect("a condition")];
        // The machine of `refusals` runs the correction, so the value is new to the controller.
        let [admission, update] = refusals(&corrected, &reverted);
        assert_eq!(admission.is_empty(), is_admitted, "{reason}: {admission}");
        assert!(update.contains("would not be encrypted"), "{update}");
    }
}

#[test]
fn a_harmful_value_excuses_only_itself() {
    let servers = |list: &str| format!("machine: {{time: {{servers: [{list}]}}}}");
    let moved = "TimeSyncConfig, ntp: {servers: ['a:1']}".to_owned();
    for (old, new, is_refused) in [
        (servers("'a:1', 'b:1'"), servers("'a:1'"), false),
        (servers("'a:1'"), moved, false),
        (servers("'a:1'"), servers("'b:1'"), true),
        (servers("'a:1', b"), servers("'a:1'"), true),
        (LUKS.to_owned(), LUKS.replace("ephemeral", "state"), true),
    ] {
        let found = refusals(&worker("v1.13", &[&old]), &worker("v1.13", &[&new]));
        assert_eq!(found.map(|text| !text.is_empty()), [is_refused; 2], "{new}");
    }
}

#[test]
fn a_harmful_value_in_a_secret_is_refused_without_being_shown() {
    let old = worker("v1.13", &[]);
    for text in [
        "machine: {time: {servers: ['ntp://hunter2']}}",
        &STATIC_POD.replace("a.yaml", "hunter2"),
    ] {
        let mut new = worker("v1.13", &[text]);
        new.patches[0].spec.secret_ref =
            serde_json::from_value(json!({"name": "s"})).expect("a reference");
        for refusal in refusals(&old, &new) {
            assert!(!refusal.is_empty(), "{text}");
            assert!(!refusal.contains("hunter2"), "{refusal}");
        }
    }
}

#[test]
fn a_variable_may_be_in_a_file_but_reaches_no_machine() {
    let new = worker("v1.13", &["machine: {kubelet: {clusterDNS: ['${DNS}']}}"]);
    let in_files = new.render_first(&Secrets::placeholders("sample"));
    assert_eq!(error_text(in_files), "");
    let [admission, update] = refusals(&worker("v1.13", &[]), &new);
    assert_eq!(admission, "");
    assert!(update.contains("has no usable entry"), "{update}");
}

#[test]
fn a_static_pod_file_is_refused_while_the_machine_runs_an_affected_release() {
    let mut new = worker("v1.14", &[STATIC_POD]);
    new.machine.status.get_or_insert_default().talos_version = Some("v1.13.9".to_owned());
    for refusal in refusals(&worker("v1.14", &[]), &new) {
        assert!(refusal.contains("machine.pods"), "{refusal}");
    }
    // A new machine installs the cluster's version.
    assert_eq!(error_text(new.render_first(&secrets())), "");
}

#[test]
fn a_closed_talos_api_holds_only_a_first_configuration() {
    let block = "NetworkDefaultActionConfig, ingress: block";
    let rule = "NetworkRuleConfig, name: api, portSelector: {ports: [50000], protocol: tcp}, ingress: [{subnet: 10.0.0.0/8}]";
    let closed = worker("v1.14", &[block]);
    assert_eq!(refusals(&worker("v1.14", &[]), &closed), [""; 2]);
    let error = error_text(closed.render_first(&secrets()));
    assert!(error.contains("close port 50000"), "{error}");
    let open = worker("v1.14", &[block, rule]);
    assert_eq!(error_text(open.render_first(&secrets())), "");
}
