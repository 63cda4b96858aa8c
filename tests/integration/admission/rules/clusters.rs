//! Rules of operations and clusters.

use super::fixtures::CP;
use super::table::{abandon, as_is, by_editor, by_operator, create, owner, retry};
use super::{Attempt, Row, row, spec};
use serde_json::{Value, json};

pub fn operations() -> Vec<Row> {
    let kind = "TalosOperation";
    let reset = |confirm: Value| create(json!({"kind": "reset", "node": {"confirm": confirm}}));
    let restore = || json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod"});
    let opened_by = |secret: &str| json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod", "identitySecretRef": {"name": secret}});
    let pause = || spec(json!({"paused": true}));
    vec![
        row(
            kind,
            "spec.node.name must match exactly one machine of the cluster",
            as_is(),
            create(json!({"node": {"name": "cp-7"}})),
            "spec.node.name: Not found: \"cp-7\": no machine of cluster prod has this name, hostname, Node name or address; its machines:",
        ),
        row(
            kind,
            "spec.node.name may also be an address of the machine",
            create(json!({"node": {"name": "10.50.0.44"}})),
            create(json!({"node": {"name": "10.50.0.45"}})),
            "spec.node.name: Not found: \"10.50.0.45\": no machine of cluster prod has this name, hostname, Node name or address; its machines:",
        ),
        row(
            kind,
            "if spec.node.name matches several machines, the error message lists them",
            create(json!({"node": {"name": "9f0c0000-0042-3510-8052-b4c04f463135"}})),
            create(json!({"node": {"name": "worker-1"}})),
            "spec.node.name: Invalid value: \"worker-1\": matches several machines: 9f0c0000-0042-3510-8052-b4c04f463135 (worker-1), 9f0c0000-0042-3510-8052-b4c04f463137 (worker-1); use the name of a TalosMachine",
        ),
        row(
            kind,
            "the machine in spec.node.name must be approved",
            as_is(),
            create(json!({"node": {"name": "new-1"}})),
            "spec.node.name: Invalid value: \"new-1\": is machine 9f0c0000-0042-3510-8052-b4c04f463134, which is not approved",
        ),
        row(
            kind,
            "operations that wipe a machine require verb wipe on talosmachines",
            reset(json!("cp-1")),
            by_editor(reset(json!("cp-1"))),
            "user \"editor\" cannot reset machines in namespace ichor-system: requires verb \"wipe\" on talosmachines.ichor.maesh.dev (granted by role ichor-admin)",
        ),
        row(
            kind,
            "resuming a wipe requires verb wipe on talosmachines",
            Attempt::Patch("copied-1", retried()),
            by_editor(Attempt::Patch("copied-1", retried())),
            "user \"editor\" cannot reset machines in namespace ichor-system: requires verb \"wipe\" on talosmachines.ichor.maesh.dev (granted by role ichor-admin)",
        ),
        row(
            kind,
            "an operation that is recreated from a backup or an export gets the annotation copied, and runs only after you remove it. Removing it requires verb update, or verb wipe if creating such an operation requires that verb",
            Attempt::Patch("copied-1", started()),
            by_editor(Attempt::Patch("copied-1", started())),
            "user \"editor\" cannot reset machines in namespace ichor-system: requires verb \"wipe\" on talosmachines.ichor.maesh.dev (granted by role ichor-admin)",
        ),
        row(
            kind,
            "a wipe requires the name of the machine as confirmation",
            reset(json!(CP)),
            reset(json!("cp-2")),
            "spec.node.confirm: Invalid value: \"cp-2\": set it to the name of the machine, \"cp-1\", to confirm the wipe",
        )
        .first("reset and remove require node.confirm: the name of the machine, as in node.name or node.machine"),
        row(
            kind,
            "a restore requires the name of the cluster as confirmation",
            create(json!({"kind": "etcdRestore", "node": null, "etcdRestore": restore()})),
            create(
                json!({"kind": "etcdRestore", "node": null, "etcdRestore": {"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "other"}}),
            ),
            "spec.etcdRestore.confirm: Invalid value: \"other\": set it to the name of the cluster, \"prod\", to confirm that its etcd data is replaced",
        )
        .first("etcdRestore.confirm must be the name of the cluster, to confirm that its etcd data is replaced"),
        row(
            kind,
            "the TalosEtcdBackup that a restore names must exist",
            create(json!({"kind": "etcdRestore", "node": null, "etcdRestore": restore()})),
            create(
                json!({"kind": "etcdRestore", "node": null, "etcdRestore": {"backupRef": {"name": "daily"}, "snapshot": "s1", "confirm": "prod"}}),
            ),
            "spec.etcdRestore.backupRef.name: Not found: \"daily\": no TalosEtcdBackup with this name; list them with kubectl get talosetcdbackups -n ichor-system",
        ),
        row(
            kind,
            "the Secret in identitySecretRef, with the age key that decrypts the snapshot to restore, must exist",
            create(json!({"kind": "etcdRestore", "node": null, "etcdRestore": opened_by("junk")})),
            create(json!({"kind": "etcdRestore", "node": null, "etcdRestore": opened_by("gone")})),
            "spec.etcdRestore.identitySecretRef.name: Not found: \"gone\": no Secret with this name in namespace ichor-system; create it with the key identity",
        ),
        row(
            kind,
            "the spec may contain only the settings for its spec.kind; for example, a shutdown may not have spec.node",
            create(json!({"kind": "shutdown", "node": null})),
            create(json!({"kind": "shutdown"})),
            "spec.node: Forbidden: may not be set for kind shutdown; remove it",
        )
        .first("node is required for kinds reboot, reset, remove and powerOff, and may not be set for other kinds"),
        row(
            kind,
            "the machine and the parameters of an operation are immutable, but it can be paused",
            Attempt::Patch("reboot-1", pause()),
            Attempt::Patch("reboot-1", spec(json!({"node": {"name": "worker-1"}}))),
            "node cannot be set, cleared or changed after creation; create another TalosOperation",
        )
        .only_in_crd(),
        row(
            kind,
            "a restore cannot be paused after it has started",
            Attempt::Patch("reboot-1", pause()),
            Attempt::Patch("restore-1", pause()),
            "spec.paused: Invalid value: an etcd restore cannot be paused after it has started",
        )
        .only_in_crd(),
    ]
}

/// Removes the mark of a copy.
fn started() -> Value {
    json!({"metadata": {"annotations": {"ichor.maesh.dev/copied": null}}})
}

pub fn upgrades() -> Vec<Row> {
    let kind = "TalosOperation";
    let talos = |version: &str| {
        create(json!({"kind": "talosUpgrade", "node": null, "talosUpgrade": {"version": version}}))
    };
    let kubernetes = |version: &str| {
        create(
            json!({"kind": "kubernetesUpgrade", "node": null, "kubernetesUpgrade": {"version": version}}),
        )
    };
    vec![
        row(
            kind,
            "going back to an earlier minor release of Talos requires `downgrade: true`",
            talos("v1.13.6"),
            talos("v1.12.9"),
            "spec.talosUpgrade.version: Invalid value: \"v1.12.9\": is older than the running Talos v1.13: a downgrade goes back one minor release at most, and needs ichor upgrade talos --downgrade",
        ),
        row(
            kind,
            "an upgrade cannot skip a minor release",
            kubernetes("v1.36.1"),
            kubernetes("v1.37.0"),
            "spec.kubernetesUpgrade.version: Invalid value: \"v1.37.0\": skips a minor release after the running Kubernetes v1.35: upgrade one minor release at a time",
        ),
        row(
            kind,
            "the versions of Talos and Kubernetes must be compatible",
            kubernetes("v1.36.1"),
            kubernetes("v1.37.0"),
            "the cluster runs Talos v1.13, which supports Kubernetes v1.31 to v1.36: upgrade Talos first",
        ),
        row(
            kind,
            "Ichor must support the Talos version",
            talos("v1.14.0"),
            talos("v1.16.0"),
            "spec.talosUpgrade.version: Invalid value: \"v1.16.0\": Ichor supports Talos v1.9 to v1.15. To use v1.16 anyway",
        ),
        row(
            kind,
            "for a downgrade, the older Talos must support the cluster's contract, its settings, and its versions of Kubernetes and etcd",
            talos("v1.13.6"),
            create(
                json!({"kind": "talosUpgrade", "node": null, "talosUpgrade": {"version": "v1.12.9", "downgrade": true}}),
            ),
            "Talos v1.12 cannot read contract v1.13 of the cluster",
        ),
        row(
            kind,
            "Cilium can be upgraded only if the cluster's spec.cni.provider is cilium",
            talos("v1.13.6"),
            create(
                json!({"kind": "ciliumUpgrade", "node": null, "ciliumUpgrade": {"version": "v1.18.2"}}),
            ),
            "spec.ciliumUpgrade: Forbidden: the cluster's spec.cni.provider is not cilium: there is no Cilium to upgrade; see docs/guides/cilium.md",
        ),
    ]
}

#[allow(clippy::too_many_lines, reason = "a table")]
pub fn clusters() -> Vec<Row> {
    let kind = "TalosCluster";
    let window = |zone: &str| {
        create(
            json!({"maintenanceWindows": [{"schedule": "0 2 * * sat", "duration": "4h", "timeZone": zone}]}),
        )
    };
    let cilium = |values: &str| {
        create(
            json!({"cni": {"provider": "cilium", "cilium": {"version": "v1.18.2", "values": values}}}),
        )
    };
    let check = |kind: &str| {
        create(
            json!({"healthChecks": [{"apiVersion": "v1", "kind": kind, "expression": "has(object.data)"}]}),
        )
    };
    vec![
        row(
            kind,
            "a maintenance window needs a valid schedule and time zone",
            window("Europe/Berlin"),
            window("Berlin"),
            "spec.maintenanceWindows[0].timeZone: Invalid value: \"Berlin\": must be an IANA time zone such as Europe/Berlin or Etc/UTC",
        ),
        row(
            kind,
            "an entry of spec.healthChecks needs a valid CEL expression, and may not read Secrets",
            check("ConfigMap"),
            check("Secret"),
            "spec.healthChecks[0].kind: Forbidden: a health check never reads Secrets; check the object that uses the Secret",
        ),
        row(
            kind,
            "Cilium's Helm values must be a YAML mapping",
            cilium("hubble: {enabled: false}"),
            cilium("hubble.enabled=false"),
            "spec.cni.cilium.values: Forbidden: must be a YAML mapping as in a values file of Helm, such as hubble: {enabled: false}",
        ),
        row(
            kind,
            "the secrets bundle must be valid, if it exists",
            as_is(),
            create(json!({"secretsBundleRef": {"name": "junk"}})),
            "spec.secretsBundleRef.name: Invalid value: \"junk\": the secrets bundle is not a file of talosctl gen secrets",
        ),
        row(
            kind,
            "the caller must be allowed to get the secrets bundle, even if it does not exist yet",
            as_is(),
            by_editor(as_is()),
            "spec.secretsBundleRef.name: Forbidden: user \"editor\" cannot get Secret \"lab-bundle\" in namespace ichor-system, which Ichor would read for them: requires verb \"get\" on secrets",
        )
        .first("user \"editor\" cannot get Secret \"lab-bundle\" in namespace ichor-system, which Ichor would read for them: requires verb \"get\" on secrets"),
        row(
            kind,
            "another cluster may not have the same secrets bundle or cluster ID",
            as_is(),
            create(json!({"secretsBundleRef": {"name": "prod-bundle"}})),
            "spec.secretsBundleRef.name: Duplicate value: \"prod-bundle\": TalosCluster \"prod\" uses this bundle: create a separate bundle for each cluster with talosctl gen secrets",
        ),
        row(
            kind,
            "spec.secretsBundleRef, which names the Secret with the secrets bundle, is immutable",
            Attempt::Patch(
                "zero",
                spec(json!({"installImage": "example.com/installer:v1.13.5"})),
            ),
            Attempt::Patch(
                "zero",
                spec(json!({"secretsBundleRef": {"name": "lab-bundle"}})),
            ),
            "spec.secretsBundleRef: Invalid value: the secrets bundle of a cluster cannot change; create another cluster",
        )
        .only_in_crd(),
        row(
            kind,
            "spec.bootstrap is immutable",
            Attempt::Patch("zero", spec(json!({"bootstrap": false}))),
            Attempt::Patch("zero", spec(json!({"bootstrap": true}))),
            "bootstrap cannot change after creation; create another cluster",
        )
        .only_in_crd(),
        row(
            kind,
            "spec.talosVersion must support spec.kubernetesVersion",
            as_is(),
            create(json!({"kubernetesVersion": "v1.37.0"})),
            "spec.kubernetesVersion: Invalid value: \"v1.37.0\": Talos v1.13 supports Kubernetes v1.31 to v1.36",
        ),
        row(
            kind,
            "an edit of a version may not skip a minor release; only Talos can be downgraded, by one minor release",
            Attempt::Patch("prod", spec(json!({"talosVersion": "v1.13.6"}))),
            Attempt::Patch("prod", spec(json!({"talosVersion": "v1.11.6"}))),
            "spec.talosVersion: Invalid value: \"v1.11.6\": is older than the running Talos v1.13: a downgrade goes back one minor release at most",
        ),
        row(
            kind,
            "with contract v1.14, a service network may be no larger than /12 (IPv4) or /108 (IPv6), and services need as many IP families as pods",
            create(json!({"talosVersion": "v1.14.0", "network": {"podCIDRs": ["fd00:2::/56"], "serviceCIDRs": ["fd00:1::/108"]}})),
            create(json!({"talosVersion": "v1.14.0", "network": {"podCIDRs": ["fd00:2::/56"], "serviceCIDRs": ["fd00:1::/64"]}})),
            "under contract v1.14, Talos rejects the service network fd00:1::/64: use /108 or a longer prefix",
        ),
        row(
            kind,
            "a schematic must have the format of the Image Factory, and may contain nothing that could be secret",
            create(json!({"schematic": "customization: {extraKernelArgs: [noapic]}"})),
            create(json!({"schematic": "customization: {meta: [{key: 10, value: x}]}"})),
            "spec.schematic: Forbidden: the schematic has META values, which may be secret",
        ),
        row(
            kind,
            "spec.endpoint may not contain a password; the error message does not show the password",
            as_is(),
            create(json!({"endpoint": "https://user:password@10.50.0.2:6443"})),
            "spec.endpoint: Forbidden: a URL may not contain a user name or password (\"@\"): everyone who can read the object would see it",
        ),
        row(
            kind,
            "the endpoint must have a host that machines can reach (local addresses require the controller's flag --allow-local-addresses)",
            as_is(),
            create(json!({"endpoint": "https://10.50.0.2:0"})),
            "spec.endpoint: Invalid value: \"https://10.50.0.2:0\": must have a port from 1 to 65535",
        ),
        row(
            kind,
            "pod and service networks must be valid in Kubernetes: one of each IP family in the same order, without overlaps, host bits or local addresses, and with supported sizes",
            create(json!({"network": {"podCIDRs": ["10.244.0.0/16", "fd00:10::/56"], "serviceCIDRs": ["10.96.0.0/12", "fd00:11::/112"]}})),
            create(json!({"network": {"podCIDRs": ["10.96.0.0/16"]}})),
            "spec.network.serviceCIDRs: Invalid value: \"10.96.0.0/12\": overlaps with the pod network 10.96.0.0/16",
        ),
        row(
            kind,
            "spec.endpoint must be outside the pod and service networks, and so must the addresses of machines that were approved before the TalosCluster was created",
            as_is(),
            create(json!({"endpoint": "https://10.244.0.2:6443"})),
            "spec.endpoint: Invalid value: \"https://10.244.0.2:6443\": is inside the pod network 10.244.0.0/16 of this cluster",
        ),
        row(
            kind,
            "discovery networks may have at most 65536 addresses and may not overlap (loopback and link-local addresses require the controller's flag --allow-local-addresses)",
            Attempt::Patch("zero", spec(json!({"discovery": {"cidrs": ["10.50.0.0/24", "10.50.1.0/24"]}}))),
            Attempt::Patch("zero", spec(json!({"discovery": {"cidrs": ["fd00:5::/64"]}}))),
            "spec.discovery.cidrs: Forbidden: contains 18446744073709551616 addresses, but the limit is 65536; use smaller networks, or list the machines in spec.discovery.addresses",
        ),
        row(
            kind,
            "spec.discovery may not list an IP address twice, even if it is written differently",
            Attempt::Patch("zero", spec(json!({"discovery": {"addresses": ["fd00::1", "fd00::2"]}}))),
            Attempt::Patch("zero", spec(json!({"discovery": {"addresses": ["fd00::1", "FD00:0::1"]}}))),
            "spec.discovery.addresses: Duplicate value: \"fd00::1\": is the same address as FD00:0::1, which is also in the list; remove one of them",
        ),
        row(
            kind,
            "the Talos version of the cluster must support the contract",
            create(json!({"versionContract": "v1.12"})),
            create(json!({"versionContract": "v1.14"})),
            "spec.versionContract: Invalid value: \"v1.14\": is newer than the cluster's Talos v1.13, which would reject the configuration",
        ),
        row(
            kind,
            "the Talos version of every approved machine must support the contract",
            Attempt::Patch("prod", spec(json!({"talosVersion": "v1.14.0"}))),
            Attempt::Patch("prod", spec(json!({"talosVersion": "v1.14.0", "versionContract": "v1.14"}))),
            "spec.versionContract: Invalid value: \"v1.14\": approved machine cp-1 runs Talos v1.13, which would reject the configuration: upgrade it and 1 more first",
        ),
        row(
            kind,
            "a cluster with approved machines can be deleted only with the annotation abandon, which gives them up without a wipe",
            Attempt::Delete("zero"),
            Attempt::Delete("prod"),
            "TalosCluster \"prod\" has approved machines (cp-1 and 1 more) and cannot be deleted. To stop using Ichor and keep all machines as they are: ichor cluster leave prod. To delete only the TalosCluster: kubectl annotate taloscluster prod -n ichor-system ichor.maesh.dev/abandon=true, then delete it",
        ),
        row(
            kind,
            "setting the annotation retry, which repeats the bootstrap of etcd, requires verb approve",
            Attempt::Patch("prod", retry()),
            by_editor(Attempt::Patch("prod", retry())),
            "user \"editor\" cannot retry the Bootstrap of clusters in namespace ichor-system: requires verb \"approve\" on talosclusters.ichor.maesh.dev (granted by role ichor-admin)",
        ),
        row(
            kind,
            "accepting a risky change in spec.accept requires verb approve",
            Attempt::Patch("prod", accept()),
            by_editor(Attempt::Patch("prod", accept())),
            "user \"editor\" cannot accept changes of clusters in namespace ichor-system: requires verb \"approve\" on talosclusters.ichor.maesh.dev (granted by role ichor-admin)",
        ),
        row(
            kind,
            "letting Ichor manage an existing cluster requires verb approve",
            Attempt::Patch("prod", json!({"spec": {"manage": true}})),
            by_editor(Attempt::Patch("prod", json!({"spec": {"manage": true}}))),
            "user \"editor\" cannot let Ichor manage clusters in namespace ichor-system: requires verb \"approve\" on talosclusters.ichor.maesh.dev (granted by role ichor-admin)",
        ),
        row(
            kind,
            "setting or changing spec.powerCut, which lets a UPS shut the cluster down, requires verb approve",
            Attempt::Patch("prod", ups("rack@nas.example")),
            by_editor(Attempt::Patch("prod", ups("rack@nas.example"))),
            "user \"editor\" cannot let a UPS shut clusters down in namespace ichor-system: requires verb \"approve\" on talosclusters.ichor.maesh.dev (granted by role ichor-admin)",
        ),
        row(
            kind,
            "spec.powerCut.ups must have the form NAME@HOST, with an optional port (loopback and link-local addresses require the controller's flag --allow-local-addresses)",
            Attempt::Patch("prod", ups("rack@[2001:db8::9]:3493")),
            Attempt::Patch("prod", ups("nas.example:3493")),
            "spec.powerCut.ups: Forbidden: must be NAME@HOST or NAME@HOST:PORT, such as rack@nas.example:3493",
        ),
        row(
            kind,
            "setting the annotation abandon requires verb approve",
            Attempt::Patch("prod", abandon()),
            by_editor(Attempt::Patch("prod", abandon())),
            "user \"editor\" cannot abandon clusters in namespace ichor-system: requires verb \"approve\" on talosclusters.ichor.maesh.dev (granted by role ichor-admin)",
        ),
        row(
            kind,
            "adding an owner reference requires verb delete, because the garbage collector deletes objects with their owners",
            Attempt::Patch("prod", owner()),
            by_operator(Attempt::Patch("prod", owner())),
            "user \"carol\" cannot set metadata.ownerReferences (the garbage collector deletes an object with its owners) in namespace ichor-system: requires verb \"delete\" on talosclusters.ichor.maesh.dev (granted by role ichor-admin)",
        ),
    ]
}

fn accept() -> serde_json::Value {
    json!({"spec": {"accept": [{"setting": "cni", "value": "none"}]}})
}

fn ups(address: &str) -> serde_json::Value {
    json!({"spec": {"powerCut": {"ups": address, "within": "3m"}}})
}

fn retried() -> serde_json::Value {
    json!({"metadata": {"annotations": {"ichor.maesh.dev/retry": "true"}}})
}
