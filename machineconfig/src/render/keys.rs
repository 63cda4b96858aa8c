//! The last step of a render. What the keys mean comes from the bundle, and where they sit follows the machine [protect-values].

use crate::config::Id;
use crate::places::{Group, Place};
use crate::schema::MAIN;
use crate::{Config, Encryption, Keys, Secrets};
use serde_json::{Value, json};

/// Documents of contract v1.14, with the fields that they replace.
const MIGRATED: [(&str, &str); 5] = [
    ("DiscoveryServiceConfig", "/cluster/discovery"),
    ("KubeAPIServerConfig", "/cluster/apiServer"),
    ("KubePrismConfig", "/machine/features/kubePrism"),
    ("KubeletConfig", "/machine/kubelet"),
    ("UnattendedInstallConfig", "/machine/install"),
];

/// Completes a patched configuration. `contract` is the default one of its contract and role.
pub(super) fn finish(
    config: &mut Config,
    contract: &Config,
    running: Option<&Config>,
    secrets: &Secrets,
) {
    let order: Vec<Id> = config
        .documents
        .iter()
        .map(|document| document.id.clone())
        .collect();
    if !contract.is_worker() {
        add_entries(config, secrets);
    }
    if let Some(running) = running {
        follow(config, contract, running, secrets);
    }
    // Talos takes the issuer for the old field from the old endpoint, and crashes without one (`K8sServiceAccountConfig`).
    if Group::Cluster.place(config) == Some(Place::Document) && !config.is_worker() {
        Group::Accounts.move_to(config, Place::Document);
    }
    // Talos 1.15 rejects the document of the member without that of the CA.
    if config.find("EtcdMemberConfig", "").is_some() {
        Group::EtcdCa.move_to(config, Place::Document);
    }
    // A rewritten document keeps its position, so that the render has the same bytes before and after the machine runs it.
    config.documents.sort_by_cached_key(|document| {
        order
            .iter()
            .position(|id| *id == document.id)
            .unwrap_or(usize::MAX)
    });
}

/// Adds the optional entries of the bundle. This follows the patches, because a JSON patch applies only to a single document.
fn add_entries(config: &mut Config, secrets: &Secrets) {
    if let Some(encryption) = &secrets.entries.encryption {
        set(
            Group::Encryption,
            config,
            &json!({"config": encryption.written()}),
        );
    }
    if secrets.needs_identity {
        let encryption = Encryption::of(config).with_identity();
        set(
            Group::Encryption,
            config,
            &json!({"config": encryption.written()}),
        );
    }
    if secrets.entries.has_issuers()
        && let Some(mut accounts) = Group::Accounts.read(config)
    {
        secrets.entries.add_issuers(&mut accounts);
        set(Group::Accounts, config, &accounts);
    }
}

/// Gives a group another meaning. Its document can express more than its fields.
fn set(group: Group, config: &mut Config, meaning: &Value) {
    let mut places = group.place(config).into_iter().chain([Place::Document]);
    if let Some(changed) = places.find_map(|place| group.written(config, place, meaning)) {
        *config = changed;
    }
}

fn follow(config: &mut Config, contract: &Config, running: &Config, secrets: &Secrets) {
    let is_migration = if contract.has_split_format() {
        moves_to_documents(running, config)
    } else {
        moves_to_documents(config, running)
    };
    for group in Group::ALL {
        let Some(place) = group.place(config) else {
            keep_spare_keys(group, config, running, secrets);
            continue;
        };
        // No contract has the document of etcd's CA. The name and the endpoint stay where a patch has moved them.
        let is_fixed = (is_migration && group != Group::EtcdCa)
            || (group == Group::Cluster && group.place(contract) != Some(place));
        if !is_fixed {
            group.follow(config, running);
        } else if group == Group::Encryption {
            // The provider `identity` of the old fields moves with the keys.
            group.follow(config, running);
            group.move_to(config, place);
        }
    }
}

/// Whether several settings are fields in one configuration, and documents in the other. A patch for one of them is no migration.
fn moves_to_documents(old: &Config, new: &Config) -> bool {
    let moved = MIGRATED.iter().filter(|(kind, field)| {
        old.find(MAIN, field).is_some()
            && old.find(kind, "").is_none()
            && new.find(kind, "").is_some()
    });
    moved.count() > 1
}

/// A worker keeps the keys of control planes that it runs, if they are those of the bundle. Talos ignores them there.
fn keep_spare_keys(group: Group, config: &mut Config, running: &Config, secrets: &Secrets) {
    let is_for_control_planes = matches!(
        group,
        Group::AggregatorCa | Group::EtcdCa | Group::Accounts | Group::Encryption
    );
    if is_for_control_planes
        && config.is_worker()
        && running.is_worker()
        && group.place(running) == Some(Place::Fields)
    {
        let mut kept = config.clone();
        group.copy(&mut kept, running);
        if Keys::of_config(&kept).are_in(&Keys::of_bundle(secrets)) {
            *config = kept;
        }
    }
}
