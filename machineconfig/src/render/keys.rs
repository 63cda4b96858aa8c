//! Completes the keys, the identity and the networks of a configuration, as the last step of a
//! render [protect-values].
//!
//! The values of the keys come from the secrets bundle. The running configuration of the machine
//! decides whether they are written in the main document or in separate documents.

use crate::config::Id;
use crate::settings::places::{Group, Place};
use crate::talos::schema::MAIN;
use crate::{Config, Encryption, Keys, Secrets};
use serde_json::{Value, json};

/// Documents of contract v1.14, with the fields that they replace.
const MIGRATED_SETTINGS: [(&str, &str); 5] = [
    ("DiscoveryServiceConfig", "/cluster/discovery"),
    ("KubeAPIServerConfig", "/cluster/apiServer"),
    ("KubePrismConfig", "/machine/features/kubePrism"),
    ("KubeletConfig", "/machine/kubelet"),
    ("UnattendedInstallConfig", "/machine/install"),
];

/// Completes a patched configuration. `defaults` is the configuration without patches for the same
/// contract and role.
pub(super) fn finish(
    config: &mut Config,
    defaults: &Config,
    running: Option<&Config>,
    secrets: &Secrets,
) {
    let order: Vec<Id> = config
        .documents
        .iter()
        .map(|document| document.id.clone())
        .collect();
    if !defaults.is_worker() {
        add_entries(config, secrets);
    }
    if let Some(running) = running {
        write_like_running(config, defaults, running, secrets);
    }
    // If the service account key is in the main document, Talos takes the issuer from the endpoint
    // in the main document, and crashes without that endpoint (`K8sServiceAccountConfig`). So the
    // key has to move when the endpoint moves.
    if Group::Cluster.place(config) == Some(Place::Document) && !config.is_worker() {
        Group::Accounts.move_to(config, Place::Document);
    }
    // Talos rejects an `EtcdMemberConfig` without an `EtcdCAConfig`.
    if config.find("EtcdMemberConfig", "").is_some() {
        Group::EtcdCa.move_to(config, Place::Document);
    } else if Group::EtcdCa.place(defaults) == Some(Place::Fields) && has_old_etcd_settings(config)
    {
        // It also rejects an `EtcdCAConfig` beside these settings, to which a revert of the contract returns.
        Group::EtcdCa.move_to(config, Place::Fields);
    }
    // Restore the original order of the documents, so that the render has the same bytes before and
    // after the machine runs it.
    config.documents.sort_by_cached_key(|document| {
        order
            .iter()
            .position(|id| *id == document.id)
            .unwrap_or(usize::MAX)
    });
}

fn has_old_etcd_settings(config: &Config) -> bool {
    let settings = config
        .find(MAIN, "/cluster/etcd")
        .and_then(Value::as_object);
    settings.is_some_and(|settings| settings.keys().any(|key| key != "ca"))
}

/// Adds the optional entries of the bundle. They may need separate documents, so they are added
/// after the patches: a JSON patch works only on a configuration with a single document.
fn add_entries(config: &mut Config, secrets: &Secrets) {
    if let Some(encryption) = &secrets.entries.encryption {
        set_group(
            Group::Encryption,
            config,
            &json!({"config": encryption.to_config_field()}),
        );
    }
    if secrets.needs_identity {
        let encryption = Encryption::of(config).with_identity();
        set_group(
            Group::Encryption,
            config,
            &json!({"config": encryption.to_config_field()}),
        );
    }
    if secrets.entries.has_issuers()
        && let Some(mut accounts) = Group::Accounts.read(config)
    {
        secrets.entries.add_issuers(&mut accounts);
        set_group(Group::Accounts, config, &accounts);
    }
}

/// Sets the canonical value of a group (see [`Group::read`]), in its current place if possible.
/// Otherwise the group moves to its separate document, which can express more than the main
/// document.
fn set_group(group: Group, config: &mut Config, canonical: &Value) {
    let mut places = group.place(config).into_iter().chain([Place::Document]);
    if let Some(changed) = places.find_map(|place| group.with_canonical(config, place, canonical)) {
        *config = changed;
    }
}

/// Writes each group where the running configuration has it. During a migration between the main
/// document and separate documents, the groups stay where the render has put them.
fn write_like_running(config: &mut Config, defaults: &Config, running: &Config, secrets: &Secrets) {
    let is_migration = if defaults.has_split_format() {
        moves_to_documents(running, config)
    } else {
        moves_to_documents(config, running)
    };
    for group in Group::ALL {
        let Some(place) = group.place(config) else {
            keep_unused_worker_keys(group, config, running, secrets);
            continue;
        };
        // The CA of etcd follows the machine even during a migration, unless an `EtcdMemberConfig`
        // moves it afterwards. The cluster's name and endpoint stay where they are if a patch has moved
        // them.
        let keeps_rendered_place = (is_migration && group != Group::EtcdCa)
            || (group == Group::Cluster && group.place(defaults) != Some(place));
        if !keeps_rendered_place {
            group.write_like(config, running);
        } else if group == Group::Encryption {
            // Copy the running encryption before moving it, so that it keeps the provider
            // `identity` that the main document implies.
            group.write_like(config, running);
            group.move_to(config, place);
        }
    }
}

/// Whether several settings are in the main document of `old`, and in separate documents of `new`.
/// A single moved setting is the work of a patch, and does not count as a migration.
fn moves_to_documents(old: &Config, new: &Config) -> bool {
    let moved = MIGRATED_SETTINGS.iter().filter(|(kind, field)| {
        old.find(MAIN, field).is_some()
            && old.find(kind, "").is_none()
            && new.find(kind, "").is_some()
    });
    moved.count() > 1
}

/// Keeps control plane keys in the configuration of a worker, if the worker already has them and
/// they match the bundle. Talos ignores these keys on a worker.
fn keep_unused_worker_keys(group: Group, config: &mut Config, running: &Config, secrets: &Secrets) {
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
