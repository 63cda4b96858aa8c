//! Recognizes the objects that Flux or Argo CD manages.

use kube::core::ObjectMeta;

/// A program that applies objects from Git.
#[derive(Debug, PartialEq, Eq)]
pub struct Tool {
    /// The name of the tool in messages.
    pub name: &'static str,
    /// The keys of the labels or annotations that the tool puts on its objects.
    pub marks: [&'static str; 2],
    /// The field managers under which the tool writes.
    pub managers: [&'static str; 2],
    /// The key and the value of the annotation that keeps the tool from deleting an object.
    pub keep: (&'static str, &'static str),
}

/// The field manager of a Kustomization of Flux.
pub const KUSTOMIZE_CONTROLLER: &str = "kustomize-controller";

/// The tools that Ichor recognizes.
pub static TOOLS: [Tool; 2] = [
    Tool {
        name: "Flux",
        marks: [
            "kustomize.toolkit.fluxcd.io/name",
            "helm.toolkit.fluxcd.io/name",
        ],
        managers: [KUSTOMIZE_CONTROLLER, "helm-controller"],
        keep: ("kustomize.toolkit.fluxcd.io/prune", "disabled"),
    },
    Tool {
        name: "Argo CD",
        marks: [
            "argocd.argoproj.io/tracking-id",
            "argocd.argoproj.io/instance",
        ],
        managers: ["argocd-controller", "argocd-application-controller"],
        keep: (
            "argocd.argoproj.io/sync-options",
            "Prune=false,Delete=false",
        ),
    },
];

impl Tool {
    /// Returns the tool that manages an object, by its labels and annotations or else by its field
    /// managers.
    pub fn of(meta: &ObjectMeta) -> Option<&'static Self> {
        let is_marked = |key: &&str| {
            meta.labels
                .iter()
                .chain(&meta.annotations)
                .any(|marks| marks.contains_key(*key))
        };
        TOOLS
            .iter()
            .find(|tool| tool.marks.iter().any(is_marked))
            .or_else(|| {
                meta.managed_fields
                    .iter()
                    .flatten()
                    .find_map(|entry| Self::of_manager(entry.manager.as_deref()?))
            })
    }

    /// Returns the tool that has this field manager.
    pub fn of_manager(manager: &str) -> Option<&'static Self> {
        TOOLS.iter().find(|tool| tool.managers.contains(&manager))
    }

    /// Returns the warning for a direct edit of an object that this tool manages.
    pub fn warning(&self, kind: &str) -> String {
        format!(
            "{} manages this {kind}, and may revert the change. Make it in Git instead, or there too.",
            self.name
        )
    }
}

/// Whether a field manager is one of Ichor's programs.
pub fn is_ichor(manager: &str) -> bool {
    manager == "ichor" || manager.starts_with("ichor-")
}
