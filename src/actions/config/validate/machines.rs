//! Renders the configuration of each machine from all objects of its cluster, and reports the
//! problems.
//!
//! Admission cannot do this check, because it must accept objects in any order.

use super::advice::{missed_by_admission, refused_in_secrets};
use super::report::{Object, Report, Severity};
use super::severity_of_rejection;
use ichor_core::config::configuration::{ConfigurationError, Objects};
use ichor_core::config::patch_text::{allowed, concealed, is_unread, parse};
use ichor_core::config::target::applies;
use ichor_core::config::tested::TestedPatches;
use ichor_crds::{
    LocalReference, MachineTarget, TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage,
};
use ichor_machineconfig::{RenderError, Secrets, Weight};
use k8s_openapi::api::core::v1::Secret;
use kube::{Resource, ResourceExt as _};
use serde::de::DeserializeOwned;

/// A decoded object, with its index among all objects of the files. Findings need the index to name
/// the file and the line.
struct Indexed<K> {
    index: usize,
    object: K,
}

/// Decodes the objects of kind `K`, and skips those that cannot be decoded.
fn decode_kind<K: Resource<DynamicType = ()> + DeserializeOwned>(
    all: &[Object<'_>],
) -> Vec<Indexed<K>> {
    all.iter()
        .enumerate()
        .filter(|(_, object)| object.kind() == K::kind(&()))
        .filter_map(|(index, object)| {
            let object = K::deserialize(object.value()).ok()?;
            Some(Indexed { index, object })
        })
        .collect()
}

/// Renders the approved machines of managed clusters, and warns about targets that match no
/// machine. A machine is skipped if one of its objects has errors, which rendering would only
/// report again.
pub(super) fn render(all: &mut [Object<'_>], secrets: &[Secret], report: &mut Report) {
    let clusters = decode_kind::<TalosCluster>(all);
    let machines = decode_kind::<TalosMachine>(all);
    let mut patches = decode_kind::<TalosConfigPatch>(all);
    let storages = decode_kind::<TalosStorage>(all);
    for patch in &mut patches {
        if let Err(why) = fill_in_text_from_secret(&mut patch.object, secrets) {
            report.add_for_field(
                Severity::Error,
                &mut all[patch.index],
                "spec.secretRef",
                &why,
            );
        }
    }
    // Copy the flags now, so that an error found for one machine does not skip the next machines.
    let has_errors: Vec<_> = all.iter().map(|object| object.has_errors).collect();
    report.secret_patches = patches
        .iter()
        .filter(|patch| is_unread(&patch.object.spec))
        .count();

    let tested = TestedPatches::default();
    for machine in &machines {
        if !machine.object.is_approved() {
            continue;
        }
        let Some(inputs) = Inputs::of(machine, &clusters, &patches, &storages) else {
            continue;
        };
        if inputs.cluster.object.is_managed() && !inputs.has_errors(&has_errors) {
            inputs.render(all, &tested, report);
        }
    }

    // Warn about the targets that match no machine.
    let machines: Vec<_> = machines.into_iter().map(|machine| machine.object).collect();
    let patch_targets = patches
        .iter()
        .map(|Indexed { index, object }| (*index, &object.spec.cluster_ref, &object.spec.target));
    let storage_targets = storages
        .iter()
        .map(|Indexed { index, object }| (*index, &object.spec.cluster_ref, &object.spec.target));
    for (index, cluster, target) in patch_targets.chain(storage_targets) {
        if !has_errors[index]
            && let Some(target) = target
            && let Some((path, text)) = unmatched_target_warning(cluster, target, &machines)
        {
            report.add_for_field(Severity::Warning, &mut all[index], &path, text);
        }
    }
}

/// The objects from which the configuration of one machine is rendered.
struct Inputs<'a> {
    machine: &'a Indexed<TalosMachine>,
    cluster: &'a Indexed<TalosCluster>,
    patches: Vec<&'a Indexed<TalosConfigPatch>>,
    storages: Vec<&'a Indexed<TalosStorage>>,
}

impl<'a> Inputs<'a> {
    /// Selects the objects that apply to a machine. Returns `None` if its cluster is missing.
    fn of(
        machine: &'a Indexed<TalosMachine>,
        clusters: &'a [Indexed<TalosCluster>],
        patches: &'a [Indexed<TalosConfigPatch>],
        storages: &'a [Indexed<TalosStorage>],
    ) -> Option<Self> {
        let reference = machine.object.spec.cluster_ref.as_ref()?;
        let cluster = clusters
            .iter()
            .find(|cluster| reference.name == cluster.object.name_any())?;
        let patches = patches
            .iter()
            .filter(|patch| {
                let spec = &patch.object.spec;
                applies(&spec.cluster_ref, spec.target.as_ref(), &machine.object)
            })
            .collect();
        let storages = storages
            .iter()
            .filter(|storage| {
                let spec = &storage.object.spec;
                applies(&spec.cluster_ref, spec.target.as_ref(), &machine.object)
            })
            .collect();
        Some(Self {
            machine,
            cluster,
            patches,
            storages,
        })
    }

    /// Whether any of these objects has errors. `has_errors_by_index` has an entry for each object
    /// of the files.
    fn has_errors(&self, has_errors_by_index: &[bool]) -> bool {
        has_errors_by_index[self.machine.index]
            || has_errors_by_index[self.cluster.index]
            || self
                .patches
                .iter()
                .any(|patch| has_errors_by_index[patch.index])
            || self
                .storages
                .iter()
                .any(|storage| has_errors_by_index[storage.index])
    }

    /// Renders the configuration without the patches whose Secrets were not read. A problem is
    /// reported at the patch or TalosStorage that causes it, and otherwise at the machine.
    fn render(&self, all: &mut [Object<'_>], tested: &TestedPatches, report: &mut Report) {
        let objects = Objects {
            machine: self.machine.object.clone(),
            cluster: self.cluster.object.clone(),
            patches: self
                .patches
                .iter()
                .filter(|patch| !is_unread(&patch.object.spec))
                .map(|patch| patch.object.clone())
                .collect(),
            storages: self
                .storages
                .iter()
                .map(|storage| storage.object.clone())
                .collect(),
        };
        report.rendered += 1;
        let has_unread_patch = objects.patches.len() < self.patches.len();
        let Some(error) = render_error(&objects, tested) else {
            let missed = missed_by_admission(&objects, tested).into_iter();
            for advice in missed.chain(refused_in_secrets(&objects, tested)) {
                let Some(index) = self.index_of_patch(&advice.patch) else {
                    continue;
                };
                let is_rejected = advice.weight == Weight::Rejected
                    || (advice.weight == Weight::Lacking && !has_unread_patch);
                let severity = if is_rejected {
                    severity_of_rejection(&all[index])
                } else {
                    Severity::Warning
                };
                report.add_for_field(severity, &mut all[index], advice.path, &advice.text);
            }
            return;
        };
        let text = match &error {
            ConfigurationError::Patch { reason, .. } => reason.clone(),
            _ => error.to_string(),
        };
        let (index, path) = self
            .locate_cause(&objects, &error, tested)
            .unwrap_or((self.machine.index, "spec"));
        if has_unread_patch && other_patch_may_solve(&error) {
            let text = format!("{text}. A patch in a Secret may solve this");
            report.add_for_field(Severity::Warning, &mut all[index], path, &text);
        } else {
            report.add_for_field(Severity::Error, &mut all[index], path, &text);
        }
    }

    /// Returns the index and the field of the patch or TalosStorage that causes an error.
    fn locate_cause(
        &self,
        objects: &Objects,
        error: &ConfigurationError,
        tested: &TestedPatches,
    ) -> Option<(usize, &'static str)> {
        let name = match error {
            ConfigurationError::Patch { name, .. }
            | ConfigurationError::Render(RenderError::Patch { name, .. }) => name,
            ConfigurationError::Render(RenderError::Volume { volume, .. }) => {
                let storage = self.storages.iter().find(|storage| {
                    let volumes = &storage.object.spec.volumes;
                    volumes.iter().any(|declared| declared.name == *volume)
                })?;
                return Some((storage.index, "spec.volumes"));
            }
            _ => causing_patch(objects, error, tested)?,
        };
        Some((self.index_of_patch(name)?, "spec.patch"))
    }

    fn index_of_patch(&self, name: &str) -> Option<usize> {
        let patch = self
            .patches
            .iter()
            .find(|patch| patch.object.metadata.name.as_deref() == Some(name))?;
        Some(patch.index)
    }
}

/// Sets the text of a patch from its Secret, if the files contain that Secret. Fails if the Secret
/// has no valid patch.
fn fill_in_text_from_secret(
    patch: &mut TalosConfigPatch,
    secrets: &[Secret],
) -> Result<(), String> {
    if let Some(reference) = &patch.spec.secret_ref
        && let Some(secret) = secrets
            .iter()
            .find(|secret| secret.name_any() == reference.name)
    {
        patch.spec.patch = ichor_webhook::patch_text(reference, Some(secret))
            .map_err(|error| error.to_string())?;
        parse(&patch.spec, &allowed(patch.annotations()))
            .map_err(|why| concealed(std::iter::once(&patch.spec)).message(&why))?;
    }
    Ok(())
}

/// Renders a machine's configuration with placeholder secrets, and returns the error, if any. An
/// adopted machine is spared the checks for a first installation, because it may already run a
/// configuration that Ichor would not install.
fn render_error(objects: &Objects, tested: &TestedPatches) -> Option<ConfigurationError> {
    let secrets = Secrets::placeholders("sample");
    if objects.machine.spec.adopted {
        objects
            .render_complete_using(None, &secrets, tested)
            .and_then(|config| objects.refuse_repeats(&config, &secrets))
            .err()
    } else {
        objects.render_first(&secrets).err()
    }
}

fn other_patch_may_solve(error: &ConfigurationError) -> bool {
    matches!(
        error,
        ConfigurationError::Patch { .. }
            | ConfigurationError::Unusable(_)
            | ConfigurationError::Render(RenderError::Patch { .. })
    )
}

/// Returns the name of the last patch without which the machine would not have this error.
fn causing_patch<'a>(
    objects: &'a Objects,
    error: &ConfigurationError,
    tested: &TestedPatches,
) -> Option<&'a String> {
    let names = objects
        .patches
        .iter()
        .filter_map(|patch| patch.metadata.name.as_ref());
    names.rev().find(|name| {
        let mut others = objects.clone();
        others
            .patches
            .retain(|patch| patch.metadata.name.as_ref() != Some(name));
        render_error(&others, tested).as_ref() != Some(error)
    })
}

/// Returns a field path and a warning if a target names an unknown machine, or if its selector
/// matches no machine. Returns `None` if the files have no machines of the cluster to compare with.
fn unmatched_target_warning(
    cluster: &LocalReference,
    target: &MachineTarget,
    machines: &[TalosMachine],
) -> Option<(String, &'static str)> {
    let cluster_machines: Vec<_> = machines
        .iter()
        .filter(|machine| applies(cluster, None, machine))
        .collect();
    if cluster_machines.is_empty() {
        return None;
    }
    let is_unknown = |name: &String| {
        !cluster_machines
            .iter()
            .any(|machine| machine.metadata.name.as_ref() == Some(name))
    };
    if let Some(index) = target.machines.iter().position(is_unknown) {
        return Some((
            format!("spec.target.machines[{index}]"),
            "no machine of the cluster in these files has this UUID",
        ));
    }
    let selects_nothing = target.selector.is_some()
        && !cluster_machines
            .iter()
            .any(|machine| applies(cluster, Some(target), machine));
    let text =
        "selects no machine in these files; compare it with metadata.labels of the TalosMachines";
    selects_nothing.then(|| ("spec.target".to_owned(), text))
}
