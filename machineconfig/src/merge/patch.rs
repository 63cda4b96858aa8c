//! Patches: strategic merge patches of one or more documents, and JSON patches (RFC 6902).

mod conflicts;
mod differences;
mod operations;
mod overriding;

pub use conflicts::{MergeConflict, merge_conflicts};
pub use differences::MergedValue;
pub use overriding::Written;

use crate::config::{Config, Document, Id};
use crate::merge::delete::{self, Delete, Missing};
use crate::merge::values::merge;
use crate::parse::limits::{MAX_DELETES, MAX_PATCH_NODES};
use crate::parse::yaml::{self, Data, Node};
use crate::talos::schema::{self, Merging, Type};
use crate::{Allowed, Error, Typos};
use operations::Operations;
use serde_json::Value;

/// A parsed patch. Whether it can be applied depends on the configuration.
#[derive(Clone)]
pub struct Patch(Form);

/// A patch with its rank. Patches are applied in ascending order of priority, then of name.
#[derive(Clone, Copy)]
pub struct RankedPatch<'a> {
    /// `spec.priority` of the TalosConfigPatch.
    pub priority: i32,
    /// The name of the TalosConfigPatch.
    pub name: &'a str,
    /// The parsed patch. Whether it changes protected fields is tested before (see [`Patch::try_on`]).
    pub patch: &'a Patch,
}

#[derive(Clone)]
enum Form {
    Merge(Vec<Step>),
    Json(Operations),
}

/// One step of a strategic merge patch.
#[derive(Clone)]
enum Step {
    Merge(Document),
    /// Version and kind may be unknown: any document can be deleted.
    Delete(Id, Delete),
}

impl Step {
    fn id(&self) -> &Id {
        match self {
            Self::Merge(document) => &document.id,
            Self::Delete(id, _) => id,
        }
    }

    /// Talos applies the deletions in the main document first, then the main document, and then the others in their
    /// order (`Documents` in `pkg/machinery/config/container`).
    fn rank(&self) -> u8 {
        match self {
            Self::Delete(id, _) if id.is_main() => 0,
            Self::Merge(document) if document.id.is_main() => 1,
            _ => 2,
        }
    }
}

impl Patch {
    /// Parses a patch in YAML or JSON; a list is a JSON patch. Checks fields and types. [`Typos`] are accepted if Talos
    /// accepts them.
    pub fn parse(text: &str) -> Result<Self, Error> {
        Self::parse_allowing(text, &Allowed::default())
    }

    /// Like [`Self::parse`], for a patch that may have these unknown kinds and fields.
    pub fn parse_allowing(text: &str, allowed: &Allowed) -> Result<Self, Error> {
        let nodes = yaml::parse(text, MAX_PATCH_NODES)?;
        let is_cluster = nodes.iter().any(describes_cluster);
        let escaped = nodes.iter().find_map(delete::escaped);
        // After a typo, the name of an unknown field may be a part of a password.
        Self::read(nodes, allowed).map_err(|error| {
            if is_cluster {
                return Error::ClusterDescription;
            }
            let escaped = escaped.map(|line| Error::EscapedDelete { line });
            escaped.or_else(|| Typos::of(text).first()).unwrap_or(error)
        })
    }

    fn read(mut nodes: Vec<Node>, allowed: &Allowed) -> Result<Self, Error> {
        nodes.retain(|node| !node.is_null());
        if let [
            Node {
                data: Data::List(items),
                ..
            },
        ] = nodes.as_slice()
        {
            return Ok(Self(Form::Json(Operations::read(items, allowed)?)));
        }
        let mut steps = Vec::new();
        let mut left = MAX_DELETES;
        for mut node in nodes {
            if !matches!(node.data, Data::Map(_)) {
                return Err(Error::NotADocument { line: node.line });
            }
            // The fields next to the deletions identify the document, and are removed with them.
            let id = Id::of(&node);
            let has_name = node.get("name").is_some();
            let (deletes, rest) = delete::take(&mut node)?;
            left = left
                .checked_sub(deletes.len())
                .ok_or(Error::TooManyDeletes)?;
            for mut delete in deletes {
                let target = target(&id, &delete, node.line)?;
                delete.has_stray_name = has_name && target.name.is_none() && !target.is_main();
                steps.push(Step::Delete(target, delete));
            }
            if rest {
                steps.push(Step::Merge(Document::read(&node, allowed)?));
            }
        }
        if steps.is_empty() {
            return Err(Error::EmptyPatch);
        }
        steps.sort_by_key(Step::rank);
        Ok(Self(Form::Merge(steps)))
    }

    /// The patch with its deletions in the main document last, so that they also remove what it has just set. A running
    /// configuration may have been rendered in this order. `None` if the order cannot matter.
    pub fn with_deletions_last(&self) -> Option<Self> {
        let Form::Merge(steps) = &self.0 else {
            return None;
        };
        let has = |rank| steps.iter().any(|step| step.rank() == rank);
        (has(0) && has(1)).then(|| {
            let mut steps = steps.clone();
            steps.sort_by_key(|step| step.rank() != 1);
            Self(Form::Merge(steps))
        })
    }

    /// The patch without the documents that Talos rejects on a worker.
    #[must_use]
    pub fn for_workers(&self) -> Self {
        let mut patch = self.clone();
        if let Form::Merge(steps) = &mut patch.0 {
            steps.retain(|step| !schema::is_for_control_planes(&step.id().kind));
        }
        patch
    }

    /// Returns the documents that the patch merges.
    pub fn into_documents(self) -> Vec<Document> {
        let Form::Merge(steps) = self.0 else {
            // A JSON patch changes only the main document.
            return Vec::new();
        };
        let documents = steps.into_iter().filter_map(|step| match step {
            Step::Merge(document) => Some(document),
            Step::Delete(..) => None,
        });
        documents.collect()
    }

    /// The values that the patch writes, without the fields that identify its documents.
    pub(crate) fn values(&self) -> Vec<&Value> {
        let steps = match &self.0 {
            Form::Merge(steps) => steps.iter(),
            Form::Json(operations) => return operations.values().collect(),
        };
        let documents = steps.filter_map(|step| match step {
            Step::Merge(document) => document.value.as_object(),
            Step::Delete(..) => None,
        });
        let fields = documents.flatten();
        let fields = fields.filter(|(key, _)| !Id::FIELDS.contains(&key.as_str()));
        fields.map(|(_, value)| value).collect()
    }

    /// Applies the patch to a configuration as talosctl does. So it fails if there is nothing to delete.
    pub fn apply(&self, config: &Config) -> Result<Config, Error> {
        let mut missing = Vec::new();
        let changed = self.change(config.clone(), Merging::TALOSCTL, &mut missing);
        missing
            .into_iter()
            .find_map(|it| it.error)
            .map_or(changed, Err)
    }

    /// Applies the patch as a render does, which skips deletions of values that do not exist.
    pub fn apply_skipping(&self, config: Config, merging: Merging) -> Result<Config, Error> {
        self.change(config, merging, &mut Vec::new())
    }

    /// Applies the patch. Deletions of values that do not exist are skipped, and added to `missing`: the patch that sets
    /// the value may arrive later, or be deleted first [declare-in-any-order].
    pub(crate) fn change(
        &self,
        config: Config,
        merging: Merging,
        missing: &mut Vec<Missing>,
    ) -> Result<Config, Error> {
        match &self.0 {
            Form::Merge(steps) => {
                let mut documents = config.documents;
                for step in steps {
                    take_step(step, merging, &mut documents, missing)?;
                }
                Config::new(documents)
            }
            Form::Json(operations) => operations.apply(config, missing),
        }
    }
}

/// Whether a document is talhelper's `talconfig.yaml`. A document of Talos with such fields would have a kind.
fn describes_cluster(document: &Node) -> bool {
    let has = |field| document.get(field).is_some();
    has("clusterName") && has("nodes") && !has("kind")
}

/// Finds the document of a deletion.
fn target(id: &Result<Id, Error>, delete: &Delete, line: usize) -> Result<Id, Error> {
    match id {
        Ok(id) if !id.is_main() => Ok(id.clone()),
        // Without a kind it is the main document, which cannot be deleted as a whole.
        Ok(_) | Err(Error::NoKind { .. }) if delete.is_whole() => Err(Error::BadDelete {
            path: "the top of the document".to_owned(),
            line,
            reason: "the document with machine and cluster cannot be deleted; to delete another one, name it by apiVersion, kind and name",
        }),
        other => other.clone(),
    }
}

fn take_step(
    step: &Step,
    merging: Merging,
    documents: &mut Vec<Document>,
    missing: &mut Vec<Missing>,
) -> Result<(), Error> {
    let id = step.id();
    let finds_nothing =
        merging.is_exact() && matches!(step, Step::Delete(_, delete) if delete.has_stray_name);
    let position = documents
        .iter()
        .position(|it| it.id == *id && !finds_nothing);
    match (step, position) {
        (Step::Merge(document), None) => documents.push(document.clone()),
        (Step::Merge(document), Some(at)) => {
            if let Some(old) = documents.get_mut(at) {
                let ty = id
                    .kind_entry()
                    .map_or(&Type::Any, |kind| kind.merged_as(merging));
                let (left, right) = (old.value.take(), document.value.clone());
                let merged = merge(merging, ty, Some(left), Some(right), false, &id.prefix())?;
                old.value = merged.unwrap_or_default();
            }
        }
        (Step::Delete(_, delete), None) => missing.push(Missing {
            path: format!("the document {id}"),
            target: delete.target(&id.prefix()),
            error: None,
        }),
        (Step::Delete(_, delete), Some(at)) if delete.is_whole() => {
            documents.remove(at);
        }
        (Step::Delete(id, delete), Some(at)) => {
            if let Some(old) = documents.get_mut(at) {
                let ty = schema::kind(&id.kind).map_or(&Type::Any, |it| &it.ty);
                missing.extend(
                    delete
                        .apply(merging, ty, &mut old.value, &id.prefix())
                        .err(),
                );
            }
        }
    }
    Ok(())
}
