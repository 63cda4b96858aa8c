//! Renders each machine with all objects of its cluster. Admission cannot do this, because it must accept objects in any order.

use super::report::{Object, Report, Severity};
use ichor_core::config::configuration::{ConfigurationError, Objects};
use ichor_core::config::patch_text::{allowed, concealed, is_unread, parse};
use ichor_core::config::target::applies;
use ichor_crds::{
    LocalReference, MachineTarget, TalosCluster, TalosConfigPatch, TalosMachine, TalosStorage,
};
use ichor_machineconfig::{RenderError, Secrets};
use k8s_openapi::api::core::v1::Secret;
use kube::{Resource, ResourceExt as _};
use serde::de::DeserializeOwned;

/// The objects of one kind, with their indices among all objects.
fn of_kind<K: Resource<DynamicType = ()> + DeserializeOwned>(
    all: &[Object<'_>],
) -> Vec<(usize, K)> {
    let found = all
        .iter()
        .enumerate()
        .filter(|(_, it)| it.kind() == K::kind(&()));
    found
        .filter_map(|(index, it)| Some((index, K::deserialize(it.value()).ok()?)))
        .collect()
}

/// Renders the approved machines whose objects have no errors, which would only be reported again.
pub(super) fn render(all: &mut [Object<'_>], secrets: &[Secret], report: &mut Report) {
    let (clusters, machines) = (of_kind::<TalosCluster>(all), of_kind::<TalosMachine>(all));
    let (mut patches, storages) = (
        of_kind::<TalosConfigPatch>(all),
        of_kind::<TalosStorage>(all),
    );
    for (index, patch) in &mut patches {
        if let Err(why) = add_text(patch, secrets) {
            report.about(Severity::Error, &mut all[*index], "spec.secretRef", &why);
        }
    }
    let is_wrong: Vec<_> = all.iter().map(|it| it.has_errors).collect();
    report.secret_patches = patches.iter().filter(|(_, it)| is_unread(&it.spec)).count();
    for (index, machine) in machines.iter().filter(|(_, it)| it.is_approved()) {
        let reference = machine.spec.cluster_ref.as_ref();
        let Some((of_cluster, cluster)) = clusters
            .iter()
            .find(|(_, it)| reference.is_some_and(|own| own.name == it.name_any()))
        else {
            continue;
        };
        let patches: Vec<_> = patches
            .iter()
            .filter(|(_, it)| applies(&it.spec.cluster_ref, it.spec.target.as_ref(), machine))
            .collect();
        let storages: Vec<_> = storages
            .iter()
            .filter(|(_, it)| applies(&it.spec.cluster_ref, it.spec.target.as_ref(), machine))
            .collect();
        let sources = patches
            .iter()
            .map(|it| &it.0)
            .chain(storages.iter().map(|it| &it.0));
        if !cluster.is_managed() || sources.chain([index, of_cluster]).any(|it| is_wrong[*it]) {
            continue;
        }
        let readable = patches.iter().filter(|(_, it)| !is_unread(&it.spec));
        let objects = Objects {
            machine: machine.clone(),
            cluster: cluster.clone(),
            patches: readable.map(|(_, it)| it.clone()).collect(),
            storages: storages.iter().map(|(_, it)| it.clone()).collect(),
        };
        report.rendered += 1;
        let Some(error) = problem(&objects) else {
            continue;
        };
        let of_patch = |name: &String| {
            patches
                .iter()
                .find(|(_, it)| it.metadata.name.as_ref() == Some(name))
                .map(|it| (it.0, "spec.patch"))
        };
        let (blamed, text) = match &error {
            ConfigurationError::Patch { name, reason } => (of_patch(name), reason.clone()),
            ConfigurationError::Render(RenderError::Patch { name, .. }) => {
                (of_patch(name), error.to_string())
            }
            ConfigurationError::Render(RenderError::Volume { volume, .. }) => {
                let storage = storages
                    .iter()
                    .find(|(_, it)| it.spec.volumes.iter().any(|it| it.name == *volume));
                (storage.map(|it| (it.0, "spec.volumes")), error.to_string())
            }
            _ => (
                cause(&objects, &error).and_then(of_patch),
                error.to_string(),
            ),
        };
        let (index, path) = blamed.unwrap_or((*index, "spec"));
        if objects.patches.len() < patches.len() && other_patch_may_solve(&error) {
            let text = format!("{text}. A patch in a Secret may solve this");
            report.about(Severity::Warning, &mut all[index], path, &text);
        } else {
            report.about(Severity::Error, &mut all[index], path, &text);
        }
    }
    let machines: Vec<_> = machines.into_iter().map(|(_, it)| it).collect();
    let patches = patches
        .iter()
        .map(|(index, it)| (index, &it.spec.cluster_ref, &it.spec.target));
    let storages = storages
        .iter()
        .map(|(index, it)| (index, &it.spec.cluster_ref, &it.spec.target));
    for (index, cluster, target) in patches.chain(storages).filter(|it| !is_wrong[*it.0]) {
        if let Some((path, text)) = target
            .as_ref()
            .and_then(|it| missed(cluster, it, &machines))
        {
            report.about(Severity::Warning, &mut all[*index], &path, text);
        }
    }
}

/// Puts the text of its Secret into a patch, if the files have that Secret.
fn add_text(patch: &mut TalosConfigPatch, secrets: &[Secret]) -> Result<(), String> {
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

/// An adopted machine may already run with what Ichor would not install.
fn problem(objects: &Objects) -> Option<ConfigurationError> {
    let secrets = Secrets::placeholders("sample");
    if objects.machine.spec.adopted {
        objects
            .render_complete(None, &secrets)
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

/// Returns the name of a patch without which the machine would not have this problem.
fn cause<'a>(objects: &'a Objects, error: &ConfigurationError) -> Option<&'a String> {
    let names = objects
        .patches
        .iter()
        .filter_map(|it| it.metadata.name.as_ref());
    names.rev().find(|name| {
        let mut others = objects.clone();
        others
            .patches
            .retain(|it| it.metadata.name.as_ref() != Some(name));
        problem(&others).as_ref() != Some(error)
    })
}

/// Returns the field of a target that misses the machines of its cluster, if the files have any.
fn missed(
    cluster: &LocalReference,
    target: &MachineTarget,
    machines: &[TalosMachine],
) -> Option<(String, &'static str)> {
    let own: Vec<_> = machines
        .iter()
        .filter(|it| applies(cluster, None, it))
        .collect();
    own.first()?;
    let is_unknown = |name: &String| !own.iter().any(|it| it.metadata.name.as_ref() == Some(name));
    if let Some(index) = target.machines.iter().position(is_unknown) {
        return Some((
            format!("spec.target.machines[{index}]"),
            "no machine of the cluster in these files has this UUID",
        ));
    }
    let is_empty =
        target.selector.is_some() && !own.iter().any(|it| applies(cluster, Some(target), it));
    is_empty.then(|| ("spec.target".to_owned(), "selects no machine in these files; compare it with metadata.labels of the TalosMachines"))
}
