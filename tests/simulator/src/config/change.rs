//! How Talos treats a change of the configuration of a running machine, as read in its source.
//!
//! These tables are independent of Ichor's own, so that tests can find mistakes there.

use serde_json::Value;

use super::containerd::CUSTOMIZATION;
use super::diff::unified;
use super::text::documents;
use super::validate::bullets;

/// Settings that a running machine of Talos 1.14 accepts, but uses only after its next boot. Paths begin with the kind of the document, except
/// in the v1alpha1 document.
const AT_BOOT: [&str; 12] = [
    // `StartAllServices` in internal/app/machined/pkg/runtime/v1alpha1/v1alpha1_sequencer_tasks.go.
    "machine.type",
    "SecurityProfileConfig.workloadIsolation",
    // `WriteUserFiles` in the same file. The customization of containerd is an exception.
    "machine.files",
    // Services keep the settings with which they were started: internal/app/machined/pkg/system/services.
    "debug",
    "machine.env",
    "EnvironmentConfig",
    "cluster.etcd",
    // Keys are changed when a volume is unlocked: internal/app/machined/pkg/controllers/block.
    "machine.systemDiskEncryption",
    "VolumeConfig.encryption",
    "UserVolumeConfig.encryption",
    "RawVolumeConfig.encryption",
    "SwapVolumeConfig.encryption",
];

/// Kernel modules. New ones are loaded at once, but none is unloaded or gets other parameters before the next boot
/// (internal/app/machined/pkg/controllers/runtime/kernel_module_spec.go).
const MODULES: [&str; 2] = ["machine.kernel.modules", "KernelModuleConfig"];

/// Fields of the v1alpha1 document that Talos 1.13 and earlier change without a reboot: `CanApplyImmediate` in
/// internal/app/machined/pkg/runtime/v1alpha1/v1alpha1_runtime.go. They do not check other documents.
const IMMEDIATE: [&str; 25] = [
    "/debug",
    "/cluster",
    "/machine/ca",
    "/machine/acceptedCAs",
    "/machine/time",
    "/machine/certSANs",
    "/machine/install",
    "/machine/network",
    "/machine/sysfs",
    "/machine/sysctls",
    "/machine/logging",
    "/machine/controlPlane",
    "/machine/kubelet",
    "/machine/kernel",
    "/machine/registries",
    "/machine/pods",
    "/machine/seccompProfiles",
    "/machine/nodeAnnotations",
    "/machine/nodeLabels",
    "/machine/nodeTaints",
    "/machine/features/kubernetesTalosAPIAccess",
    "/machine/features/kubePrism",
    "/machine/features/hostDNS",
    "/machine/features/imageCache",
    "/machine/features/nodeAddressSortAlgorithm",
];

/// System volumes whose backing is fixed when they are created: `RuntimeValidate` in pkg/machinery/config/types/block/volume_config.go.
const FIXED_VOLUMES: [&str; 4] = ["ETCD", "CRI", "KUBELET", "LOG"];

/// A change from one configuration to another.
pub struct Change {
    before: Vec<Value>,
    after: Vec<Value>,
}

impl Change {
    /// Compares two valid configurations.
    pub fn new(before: &str, after: &str) -> Self {
        Self {
            before: documents(before),
            after: documents(after),
        }
    }

    /// Returns the error of Talos 1.14 if a running machine cannot make this change at all.
    pub fn impossible(&self) -> Option<String> {
        let errors = FIXED_VOLUMES.iter().filter_map(|name| {
            let current = backing(&self.before, name).unwrap_or("directory");
            match backing(&self.after, name) {
                Some(requested) if requested != current => Some(format!(
                    "VolumeConfig/{name}: the backing of the \"{name}\" system volume cannot be changed after creation (current: {current}, requested: {requested}); migrating an existing system volume to or from a dedicated partition is not supported"
                )),
                None if current == "partition" => Some(format!(
                    "the \"{name}\" system volume is backed by a dedicated partition and its VolumeConfig cannot be removed; migrating a system volume off a dedicated partition is not supported"
                )),
                _ => None,
            }
        });
        let errors: Vec<String> = errors.collect();
        (!errors.is_empty()).then(|| bullets(&errors))
    }

    /// Returns the error of Talos 1.13 and earlier if this change requires a reboot.
    pub fn refused_without_reboot(&self) -> Option<String> {
        let (before, after) = (fixed_fields(&self.before)?, fixed_fields(&self.after)?);
        if before == after {
            return None;
        }
        let text = |fields: &Value| serde_saphyr::to_string(fields).unwrap_or_default();
        let diff = unified(&text(&before), &text(&after));
        Some(format!(
            "this config change can't be applied in immediate mode\ndiff:\n{diff}"
        ))
    }

    /// Returns the settings that take effect only at the next boot.
    pub fn waits_for_boot(&self) -> Vec<&'static str> {
        let at_boot = |documents, path| {
            let mut values = values(documents, path);
            values.retain(|value| value["path"] != CUSTOMIZATION);
            values
        };
        let changed = AT_BOOT.into_iter().filter(|path| {
            let before = at_boot(&self.before, path);
            let after = at_boot(&self.after, path);
            let mut all = before.iter().chain(&after);
            all.any(|value| !before.contains(value) || !after.contains(value))
        });
        let unloaded = MODULES.into_iter();
        let unloaded = unloaded.filter(|path| lacks(&self.after, &self.before, path));
        changed.chain(unloaded).collect()
    }

    /// Returns whether the values at a path differ.
    pub fn affects(&self, path: &str) -> bool {
        lacks(&self.before, &self.after, path) || lacks(&self.after, &self.before, path)
    }
}

/// Returns the backing that a configuration requests for a volume.
fn backing(documents: &[Value], name: &str) -> Option<&'static str> {
    let mut volumes = documents.iter().filter(|it| it["kind"] == "VolumeConfig");
    let volume = volumes.find(|volume| volume["name"] == name)?;
    let provisioning = volume["provisioning"].as_object();
    let is_partition = provisioning.is_some_and(|fields| !fields.is_empty());
    Some(if is_partition {
        "partition"
    } else {
        "directory"
    })
}

/// Returns the v1alpha1 document without the fields that can be changed without a reboot.
fn fixed_fields(documents: &[Value]) -> Option<Value> {
    let mut documents = documents.iter();
    let mut fields = documents.find(|it| it.get("kind").is_none())?.clone();
    for path in IMMEDIATE {
        let (parent, key) = path.rsplit_once('/')?;
        if let Some(Value::Object(parent)) = fields.pointer_mut(parent) {
            parent.retain(|name, _| name != key);
        }
    }
    Some(fields)
}

/// Returns whether `others` have a value at a path that `documents` do not have there.
fn lacks(documents: &[Value], others: &[Value], path: &str) -> bool {
    let existing = values(documents, path);
    let mut others = values(others, path).into_iter();
    others.any(|value| !existing.contains(&value))
}

/// Returns the values at a path, and each entry of a list.
fn values<'a>(documents: &'a [Value], path: &str) -> Vec<&'a Value> {
    let mut keys = path.split('.').peekable();
    let kind = keys.next_if(|key| key.starts_with(char::is_uppercase));
    let keys: Vec<&str> = keys.collect();
    let documents = documents.iter().filter(|it| it["kind"].as_str() == kind);
    let values = documents.map(|it| keys.iter().fold(it, |value, key| &value[*key]));
    let entries = values.flat_map(|value| match value {
        Value::Null => <&[Value]>::default(),
        Value::Array(entries) => entries.as_slice(),
        value => std::slice::from_ref(value),
    });
    entries.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(before: &str, after: &str) -> Change {
        let main = "version: v1alpha1\nmachine:\n  type: worker\n";
        Change::new(&format!("{main}{before}"), &format!("{main}{after}"))
    }

    fn document(kind: &str, fields: &str) -> String {
        format!("---\napiVersion: v1alpha1\nkind: {kind}\n{fields}\n")
    }

    #[test]
    fn some_settings_wait_for_the_next_boot() {
        let module = |parameter| {
            let fields = format!("name: nbd\nparameters: [{parameter}]");
            document("KernelModuleConfig", &fields)
        };
        let key = |slot| {
            let fields = format!("name: EPHEMERAL\nencryption:\n  keys: [{{slot: {slot}}}]");
            document("VolumeConfig", &fields)
        };
        let text = str::to_owned;
        for (before, after, want) in [
            (text(""), text("  env: {A: b}"), vec!["machine.env"]),
            (text("  sysctls: {A: b}"), text(""), vec![]),
            (
                text("  kernel: {modules: [{name: a}]}"),
                text(""),
                vec!["machine.kernel.modules"],
            ),
            (text(""), text("  kernel: {modules: [{name: a}]}"), vec![]),
            (text(""), module("a"), vec![]),
            (module("a"), module("b"), vec!["KernelModuleConfig"]),
            (key(0), key(1), vec!["VolumeConfig.encryption"]),
            (
                key(0),
                document("HostnameConfig", "hostname: a") + &key(0),
                vec![],
            ),
        ] {
            let change = change(&before, &after);
            assert_eq!(change.waits_for_boot(), want, "{before} -> {after}");
        }
    }

    /// `TestApplyNoReboot` of Talos 1.13 and earlier.
    #[test]
    fn older_versions_refuse_changes_that_require_a_reboot() {
        for (before, after, refused) in [
            ("", "", false),
            ("", "  sysctls: {A: b}", false),
            (
                "  features: {rbac: true}",
                "  features: {rbac: true, kubePrism: {enabled: true}}",
                false,
            ),
            (
                "  features: {rbac: true}",
                "  features: {rbac: false}",
                true,
            ),
            ("", "  env: {A: b}", true),
            (
                "",
                "---\napiVersion: v1alpha1\nkind: EnvironmentConfig\n",
                false,
            ),
        ] {
            let text = change(before, after).refused_without_reboot();
            assert_eq!(text.is_some(), refused, "{before} -> {after}: {text:?}");
        }
        let text = change("", "  env: {A: b}").refused_without_reboot();
        let text = text.unwrap_or_default();
        let start = "this config change can't be applied in immediate mode\ndiff:\n--- a\n+++ b\n";
        assert!(text.starts_with(start), "{text}");
    }

    #[test]
    fn the_backing_of_a_system_volume_cannot_be_changed() {
        let directory = document("VolumeConfig", "name: ETCD\nencryption: {}");
        let partition = document("VolumeConfig", "name: ETCD\nprovisioning: {minSize: 1GB}");
        let other = document(
            "VolumeConfig",
            "name: EPHEMERAL\nprovisioning: {minSize: 1GB}",
        );
        let (directory, partition) = (directory.as_str(), partition.as_str());
        for (before, after, want) in [
            ("", directory, None),
            ("", other.as_str(), None),
            (partition, partition, None),
            (
                "",
                partition,
                Some("(current: directory, requested: partition)"),
            ),
            (
                partition,
                directory,
                Some("(current: partition, requested: directory)"),
            ),
            (partition, "", Some("its VolumeConfig cannot be removed")),
        ] {
            let text = change(before, after).impossible().unwrap_or_default();
            let is_expected = want.map_or(text.is_empty(), |want| text.contains(want));
            assert!(is_expected, "{before} -> {after}: {text}");
        }
    }
}
