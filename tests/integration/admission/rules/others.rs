//! Rules of patches, access requests, backups and storages.

use super::table::{as_is, by_editor, by_operator, create, owner};
use super::{Attempt, Row, row, spec};
use serde_json::json;

/// A user with all rights who is not the requester.
const BOB: &[&str] = &["--as=bob", "--as-group=system:masters"];

pub fn all() -> Vec<Row> {
    [patches(), requests(), backups(), storages()]
        .into_iter()
        .flatten()
        .collect()
}

fn patches() -> Vec<Row> {
    let kind = "TalosConfigPatch";
    let text = |text: &str| create(json!({"patch": text}));
    vec![
        row(
            kind,
            "the patch may not be empty",
            as_is(),
            text("# nothing\n"),
            "spec.patch: Forbidden: the patch is empty",
        ),
        row(
            kind,
            "a new or edited patch may not contain two likely typos: a YAML key without a value inside braces, as in `{a:b}`, or a no-break space outside quotes",
            text("machine: {env: {PASSWORD: \"green,tiger\"}}"),
            text("machine: {env: {PASSWORD: green,tiger}}"),
            "spec.patch: Forbidden: line 1: a key in braces has no value; quote values that contain a comma",
        ),
        row(
            kind,
            "no field of spec.target may be empty; the same applies to the targets of TalosStorages and operations",
            create(json!({"target": {"role": "worker"}})),
            create(json!({"target": {"machines": []}})),
            "spec.target.machines: Required value: is empty, so it would match every machine",
        ),
        row(
            kind,
            "the patch may contain only fields that exist in a Talos configuration",
            as_is(),
            text("machine:\n  sysctl: {}\n"),
            "is not a field of Talos that this version of Ichor knows (did you mean \"sysctls\"?); check its spelling and its parent",
        ),
        row(
            kind,
            "the patch may not set a label, an address, a volume size or a volume encryption that Talos rejects",
            as_is(),
            text("machine:\n  nodeLabels:\n    rack row: b\n"),
            "spec.patch: Forbidden: machine.nodeLabels: \"rack row\" is not a valid key",
        ),
        row(
            kind,
            "machine.files may not create a file at a path that would keep Talos from booting",
            text("machine:\n  files:\n  - {op: create, path: /var/owner}\n"),
            text("machine:\n  files:\n  - {op: create, path: /opt/owner}\n"),
            "spec.patch: Forbidden: machine.files: Talos would not boot, because \"/opt/owner\" is outside /var",
        ),
        row(
            kind,
            "the patch may not add a [harmful value](patches.md#harmful-values), nor a field that Ichor would [merge with another patch](patches.md#fields-that-talos-replaces) differently than Talos",
            text("machine:\n  kubelet:\n    clusterDNS: [10.96.0.10]\n"),
            text("machine:\n  kubelet:\n    clusterDNS: [10.96.0]\n"),
            "machine.kubelet.clusterDNS has no usable entry, so Pods would not resolve Services",
        ),
        row(
            kind,
            "the patch may not change certificates, keys or tokens, nor switch off rbac or apidCheckExtKeyUsage",
            as_is(),
            text("machine:\n  token: x\n"),
            "spec.patch: Forbidden: may not change certificates, keys, tokens or API access of a control plane; remove machine.token",
        ),
        row(
            kind,
            "the patch may not set a v1alpha1 field that the cluster's contract has moved to a separate document, because Talos rejects a configuration with both (from v1.14 on, nearly every section has a document)",
            text("machine:\n  kubelet:\n    extraConfig:\n      maxPods: 200\n"),
            text("machine:\n  features:\n    stableHostname: true\n"),
            "spec.patch: Forbidden: contract v1.13: Talos rejects a configuration with both machine.features.stableHostname and the document HostnameConfig; use only the document HostnameConfig",
        ),
        row(
            kind,
            "the patch may not give workers a label that their kubelet may not set (NodeRestriction)",
            text("machine:\n  nodeLabels:\n    topology.kubernetes.io/zone: b1\n"),
            text("machine:\n  nodeLabels:\n    node-role.kubernetes.io/worker: \"\"\n"),
            "spec.patch: Forbidden: a worker's kubelet may not set the label node-role.kubernetes.io/worker (NodeRestriction) and would then set no labels at all: set spec.target.role to controlplane, or remove the label and use kubectl label node",
        ),
        row(
            kind,
            "the kubelet argument node-labels may contain only labels that a kubelet may set, also on control planes",
            text("machine:\n  kubelet:\n    extraArgs:\n      node-labels: rack=b1\n"),
            text("machine:\n  kubelet:\n    extraArgs:\n      node-labels: node-role.kubernetes.io/worker=\n"),
            "spec.patch: Forbidden: the kubelet may not set the label node-role.kubernetes.io/worker with its argument node-labels, and may not start: remove the label and use kubectl label node",
        ),
        row(
            kind,
            "the patch may set the pod and service networks only to the values that the cluster already has",
            text("cluster:\n  network:\n    podSubnets: [10.244.0.0/16]\n"),
            text("cluster:\n  network:\n    podSubnets: [10.9.0.0/16]\n"),
            "spec.patch: Forbidden: may not change cluster.network.podSubnets: set spec.network of the TalosCluster instead",
        ),
        row(
            kind,
            "the labels in spec.target.selector must be valid Kubernetes labels",
            create(json!({"target": {"selector": {"matchLabels": {"rack": "a"}}}})),
            create(json!({"target": {"selector": {"matchLabels": {"a b": "x"}}}})),
            "spec.target.selector.matchLabels: Invalid value: \"a b\": is not a valid label key",
        ),
        row(
            kind,
            "spec.clusterRef is immutable",
            Attempt::Patch("stored", spec(json!({"priority": 5}))),
            Attempt::Patch("stored", spec(json!({"clusterRef": {"name": "other"}}))),
            "spec.clusterRef: Forbidden: cannot change after creation; create another TalosConfigPatch",
        )
        .first("clusterRef cannot change after creation; create another TalosConfigPatch"),
    ]
}

fn requests() -> Vec<Row> {
    let kind = "TalosAccessRequest";
    let approve = || spec(json!({"approval": "Approved"}));
    let bobs = |what: Attempt| Attempt::As(BOB, Box::new(what));
    vec![
        row(
            kind,
            "approving a request requires verb approve",
            bobs(Attempt::Patch("asked", approve())),
            by_editor(Attempt::Patch("asked", approve())),
            "user \"editor\" cannot approve or deny access to the Talos API in namespace ichor-system: requires verb \"approve\" on talosaccessrequests.ichor.maesh.dev (granted by role ichor-approver)",
        ),
        row(
            kind,
            "a request with spec.inspect, which needs no approval, requires verb inspect on its cluster",
            create(json!({"inspect": true, "duration": "1h"})),
            by_editor(create(json!({"inspect": true, "duration": "1h"}))),
            "user \"editor\" cannot inspect machines in namespace ichor-system: requires verb \"inspect\" on talosclusters.ichor.maesh.dev (granted by role ichor-inspector)",
        ),
        row(
            kind,
            "a request with spec.inspect, which needs no approval, can get only the Talos role os:reader, for at most an hour",
            create(json!({"inspect": true, "duration": "10m"})),
            create(json!({"inspect": true, "duration": "1h", "role": "os:operator"})),
            "requires the role os:reader, and a duration of 10m to 60m or 1h",
        )
        .only_in_crd(),
        row(
            kind,
            "the requester cannot approve the request",
            bobs(Attempt::Patch("asked", approve())),
            Attempt::Patch("asked", approve()),
            "created this request and cannot approve or deny it; ask another person with role ichor-approver",
        ),
        row(
            kind,
            "a new request must be Pending",
            as_is(),
            create(json!({"approval": "Approved"})),
            "spec.approval: Invalid value: must be Pending on create; another person approves or denies the request",
        )
        .only_in_crd(),
        row(
            kind,
            "all fields except spec.approval are immutable",
            bobs(Attempt::Patch("asked", approve())),
            Attempt::Patch("asked", spec(json!({"role": "os:admin"}))),
            "only approval can change after creation; create another TalosAccessRequest",
        )
        .only_in_crd(),
        row(
            kind,
            "spec.reason may not contain line breaks or invisible characters, because the approver reads it",
            as_is(),
            create(json!({"reason": "a disk\nfails"})),
            "spec.reason: Invalid value: \"a disk\\nfails\": may not contain line breaks; in YAML, start a text of several lines with >-",
        ),
        row(
            kind,
            "spec.duration, the lifetime of the requested certificate, must be from 10 minutes to 168 hours",
            as_is(),
            create(json!({"duration": "200h"})),
            "spec.duration: Invalid value: must be a duration from 10m to 168h in days, hours, minutes and seconds, such as 8h",
        )
        .only_in_crd(),
        row(
            kind,
            "the certificate signing request must be valid",
            as_is(),
            create(
                json!({"csr": "-----BEGIN CERTIFICATE REQUEST-----\nAAAA\n-----END CERTIFICATE REQUEST-----\n"}),
            ),
            "spec.csr: Forbidden: is not a valid certificate signing request; create one with openssl req -new",
        ),
    ]
}

fn backups() -> Vec<Row> {
    let kind = "TalosEtcdBackup";
    let s3 = |secret: &str| json!({"volume": null, "s3": {"endpoint": "https://s3.example.com", "bucket": "backups", "credentialsSecretRef": {"name": secret}}});
    vec![
        row(
            kind,
            "the schedule must be valid cron and occur at least once",
            as_is(),
            create(json!({"schedule": "0 3 30 2 *"})),
            "spec.schedule: Invalid value: \"0 3 30 2 *\": never occurs: no month has this day",
        ),
        row(
            kind,
            "the time zone must exist",
            as_is(),
            create(json!({"timeZone": "Europe/Bonn"})),
            "spec.timeZone: Invalid value: \"Europe/Bonn\": must be an IANA time zone such as Europe/Berlin or Etc/UTC",
        ),
        row(
            kind,
            "retention must keep at least one snapshot",
            as_is(),
            create(json!({"retention": {"count": null}})),
            "spec.retention: Required value: requires count, maxAge or both; remove it to keep every snapshot",
        )
        .first("retention requires count, maxAge or both; remove it to keep every snapshot"),
        row(
            kind,
            "a new backup requires recipients or noEncryption: true, and so does an edit that removes the encryption",
            create(json!({"encryption": null, "noEncryption": true})),
            create(json!({"encryption": null})),
            "set spec.encryption.recipients to the output of age-keygen -y KEY, or decline with spec.noEncryption: true",
        ),
        row(
            kind,
            "the recipients for which snapshots are encrypted must be valid age public keys",
            as_is(),
            create(
                json!({"encryption": {"recipients": ["age1merzlw9qlkg85kqk0fr27h5k65r0v4rzyhvfqyckj2dp7043v9sqnjx4tq"]}}),
            ),
            "is not a valid age public key; use the output of age-keygen -y IDENTITY",
        ),
        row(
            kind,
            "the caller must be allowed to get the Secret with the S3 credentials",
            create(json!({"destination": s3("junk")})),
            by_editor(create(json!({"destination": s3("junk")}))),
            "spec.destination.s3.credentialsSecretRef.name: Forbidden: user \"editor\" cannot get Secret \"junk\" in namespace ichor-system",
        )
        .first("user \"editor\" cannot get Secret \"junk\" in namespace ichor-system, which Ichor would read for them: requires verb \"get\" on secrets"),
        row(
            kind,
            "choosing where snapshots are stored, or for whom they are encrypted, requires verb get on the cluster's secrets bundle, because a snapshot contains the cluster's secrets",
            by_editor(Attempt::Patch("nightly", json!({"spec": {"schedule": "0 4 * * *"}}))),
            by_editor(Attempt::Patch("nightly", json!({"spec": {"encryption": null, "noEncryption": true}}))),
            "spec.destination: Forbidden: a snapshot contains the secrets of its cluster, so user \"editor\" may choose the destination and the recipients only with verb \"get\" on Secret \"prod-bundle\"",
        ),
        row(
            kind,
            "the URL of the S3 store may not contain a password; the error message does not show the password",
            create(json!({"destination": s3("junk")})),
            create(json!({"destination": {"volume": null, "s3": {"endpoint": "https://user:password@s3.example.com", "bucket": "backups", "credentialsSecretRef": {"name": "junk"}}}})),
            "spec.destination.s3.endpoint: Forbidden: a URL may not contain a user name or password (\"@\"): everyone who can read the object would see it",
        ),
        row(
            kind,
            "adding an owner reference requires verb delete, because the garbage collector deletes objects with their owners",
            Attempt::Patch("nightly", owner()),
            by_operator(Attempt::Patch("nightly", owner())),
            "user \"carol\" cannot set metadata.ownerReferences (the garbage collector deletes an object with its owners) in namespace ichor-system: requires verb \"delete\" on talosetcdbackups.ichor.maesh.dev (granted by role ichor-admin)",
        ),
    ]
}

fn storages() -> Vec<Row> {
    let kind = "TalosStorage";
    let volume = |selector: &str, most: &str| {
        create(
            json!({"volumes": [{"name": "data", "diskSelector": {"match": selector}, "minSize": "100GiB", "maxSize": most}]}),
        )
    };
    vec![
        row(
            kind,
            "creating a TalosStorage or changing its spec requires verb approve on talosmachines, because Talos overwrites data on a disk if it does not recognize the format",
            as_is(),
            by_editor(as_is()),
            "user \"editor\" cannot create or change TalosStorages in namespace ichor-system: requires verb \"approve\" on talosmachines.ichor.maesh.dev (granted by role ichor-approver)",
        ),
        row(
            kind,
            "a volume's diskSelector must be a valid CEL expression",
            as_is(),
            volume("(disk.size > 1u", "1TiB"),
            "spec.volumes[0].diskSelector.match: Invalid value: \"(disk.size > 1u\": at character 1: this \"(\" is not closed",
        ),
        row(
            kind,
            "a volume's diskSelector may use only fields that a disk has",
            volume(
                "disk.symlinks.exists(s, s.startsWith('/dev/disk/by-id/'))",
                "1TiB",
            ),
            volume("disk.sise > 1u", "1TiB"),
            "at character 6: a disk has no field \"sise\", only size, io_size, sector_size, readonly, model",
        ),
        row(
            kind,
            "a volume's diskSelector must return true or false",
            as_is(),
            volume("disk.size", "1TiB"),
            "returns uint, but must return true or false; compare it, as in disk.size > 100u * GB",
        ),
        row(
            kind,
            "minSize may not be larger than maxSize",
            as_is(),
            volume("!system_disk", "90GiB"),
            "spec.volumes[0].minSize: Invalid value: \"100GiB\": must not be larger than maxSize 90GiB",
        ),
        row(
            kind,
            "maxSize may not be more than 100%",
            as_is(),
            volume("!system_disk", "800%"),
            "spec.volumes[0].maxSize: Invalid value: \"800%\": must not be more than 100%",
        ),
        row(
            kind,
            "if two TalosStorages give a machine a volume with the same name, their definitions must be equal",
            as_is(),
            create(
                json!({"volumes": [{"name": "scratch", "diskSelector": {"match": "!system_disk"}, "minSize": "7GiB"}]}),
            ),
            "spec.volumes[0].name: Duplicate value: \"scratch\": TalosStorage \"stored\" has a volume with this name for the same machines",
        ),
    ]
}
