//! Protects settings from patches: the identity, credentials and trust settings of a cluster [patches-keep-trust], and
//! fields that the specs of Ichor set [patches-keep-specs].

mod exceptions;

pub use exceptions::{Circumstances, Forbidden};

use crate::check::node::NodeChanges;
use crate::check::reject::{Rejection, rejections};
use crate::config::Config;
use crate::merge::normalize;
use crate::settings::sample::{BySample, default_config, sample};
use crate::talos::kinds::{self, Patches};
use crate::talos::protected::{ARGUMENTS, MAIN, ROLE, SPECS};
use crate::talos::releases::version::Minor;
use crate::talos::schema;
use crate::talos::schema::Merging;
use crate::{Error, Patch};
use serde_json::Value;
use std::borrow::Borrow;
use std::fmt;
use std::sync::LazyLock;

/// The protected fields that differ between two configurations.
pub fn protected_changes(before: &Config, after: &Config) -> Vec<&'static Protected> {
    Trusted::of(before).changes(&Trusted::of(after))
}

/// Whether a path in a document is in a field for identity, credentials or trust.
pub(crate) fn covers(kind: &str, path: &[String]) -> bool {
    PROTECTED.iter().any(|field| {
        let parts: Vec<String> = field.parts().map(str::to_owned).collect();
        field.spec.is_none() && field.kind == kind && path.starts_with(&parts)
    })
}

/// A field that patches may not change. Its text is the path.
#[derive(Debug, PartialEq, Eq)]
pub struct Protected {
    kind: &'static str,
    /// Empty for a whole document.
    path: String,
    /// The field of Ichor's objects that sets it; `None` for identity, credentials and trust settings.
    pub spec: Option<&'static str>,
}

/// The result of testing a patch.
#[derive(Clone, Debug)]
pub struct Trial {
    /// The protected fields that the patch would change with any secrets. Setting the value of the sample still changes
    /// a real cluster. [`Self::forbidden`] leaves out those that are allowed.
    pub protected: Vec<&'static Protected>,
    /// Reasons why Talos would reject the configuration.
    pub rejections: Vec<Rejection>,
    /// The labels and taints that the patch gives the machine's Kubernetes Node.
    pub node: NodeChanges,
    trusted: Trusted,
    /// The fields of specs to which the patch gives the same value in any configuration, with the items of that value.
    assigned: Vec<(&'static Protected, Vec<String>)>,
}

impl Trial {
    /// The protected fields that differ after another patch of the same configuration.
    pub fn protected_changes(&self, other: &Self) -> Vec<&'static Protected> {
        self.trusted.changes(&other.trusted)
    }
}

impl Patch {
    /// Applies the patch to a representative configuration (such as a [`sample`](crate::sample())), and returns the
    /// problems of the result. Like a render, it skips deletions of values that do not exist.
    pub fn try_on(&self, base: &Config, merging: Merging) -> Result<Trial, Error> {
        self.try_with(base, merging, &Baseline::of(base))
    }

    /// Like [`Self::try_on`] with the [`sample`](crate::sample()) of a contract, which is prepared only once. `None` if the
    /// contract has no sample.
    pub fn try_on_sample(
        &self,
        contract: &str,
        control_plane: bool,
    ) -> Option<Result<Trial, Error>> {
        static BASELINES: BySample<Baseline> = BySample::new();
        let release = Minor::of_contract(contract)?;
        let base = default_config(release, control_plane)?;
        let baseline = BASELINES.get_or_init(release, control_plane, || Baseline::of(base))?;
        Some(self.try_with(base, Merging::of(contract), baseline))
    }

    /// Like [`Self::try_on_sample`]. A patch that fails alone is tried after the `earlier` ones, because it may change
    /// what they add, or require that they delete a document.
    pub fn try_after(
        &self,
        earlier: impl IntoIterator<Item = impl Borrow<Self>>,
        contract: &str,
        control_plane: bool,
    ) -> Option<Result<Trial, Error>> {
        let alone = self.try_on_sample(contract, control_plane)?;
        if alone.as_ref().is_ok_and(|it| it.rejections.is_empty()) {
            return Some(alone);
        }
        let merging = Merging::of(contract);
        let base = earlier
            .into_iter()
            .fold(sample(contract, control_plane)?, |base, patch| {
                let changed = patch
                    .borrow()
                    .change(base.clone(), merging, &mut Vec::new());
                changed.unwrap_or(base)
            });
        Some(self.try_on(&base, merging))
    }

    fn try_with(
        &self,
        base: &Config,
        merging: Merging,
        baseline: &Baseline,
    ) -> Result<Trial, Error> {
        let mut missing = Vec::new();
        let result = self.change(base.clone(), merging, &mut missing)?;
        let rejections = rejections(base, &result);
        let node = NodeChanges::between(base, &result);
        let trusted = Trusted::of(&result);
        drop(result); // the next one may be as large
        let mut protected = baseline.trusted.changes(&trusted);
        // A real configuration may have the value.
        for field in PROTECTED.iter().filter(|_| !missing.is_empty()) {
            let path = field.to_string();
            let mut rests = missing.iter().filter_map(|it| it.path.strip_prefix(&path));
            let is_deleted = rests.any(|rest| rest.is_empty() || rest.starts_with(['.', '[', ':']));
            if is_deleted && !protected.contains(&field) {
                protected.push(field);
            }
        }
        // The patch may test or move values that only the other configuration lacks. That it fails is not a change.
        let mut assigned = Vec::new();
        if let Ok(result) = self.change(baseline.other.clone(), merging, &mut Vec::new()) {
            let other = Trusted::of(&result);
            let changes = baseline.other_trusted.changes(&other).into_iter();
            let new: Vec<_> = changes.filter(|it| !protected.contains(it)).collect();
            protected.extend(new);
            let same = protected.iter().copied();
            let same = same.filter(|it| it.spec.is_some() && trusted.get(it) == other.get(it));
            assigned.extend(same.map(|it| (it, items(trusted.get(it)))));
        }
        protected
            .retain(|it| !(schema::SAFEGUARDS.contains(&it.name()) && trusted.get(it) == [true]));
        Ok(Trial {
            protected,
            rejections,
            node,
            trusted,
            assigned,
        })
    }
}

/// The texts in lists, and in arguments such as `a,b`.
fn items(values: &[Value]) -> Vec<String> {
    let each = values.iter().flat_map(|value| match value {
        Value::Array(list) => items(list),
        Value::String(text) => text.split(',').map(str::to_owned).collect(),
        _ => Vec::new(),
    });
    each.collect()
}

/// The parts of a trial that do not depend on the patch.
struct Baseline {
    trusted: Trusted,
    /// The configuration with other secrets.
    other: Config,
    other_trusted: Trusted,
}

impl Baseline {
    fn of(base: &Config) -> Self {
        let other = with_other_secrets(base);
        Self {
            trusted: Trusted::of(base),
            other_trusted: Trusted::of(&other),
            other,
        }
    }
}

/// Every protected field.
static PROTECTED: LazyLock<Vec<Protected>> = LazyLock::new(|| {
    let field = |kind, path, spec| Protected { kind, path, spec };
    let main = MAIN.map(|path| field(schema::MAIN, path.to_owned(), None));
    let arguments = ARGUMENTS.iter().flat_map(|(kind, path, names)| {
        let paths = names.iter().map(move |name| format!("{path}.{name}"));
        paths.map(move |path| field(kind, path, None))
    });
    let documents = kinds::ROWS
        .iter()
        .filter(|row| row.patches != Patches::Allowed)
        .map(|row| field(row.kind, String::new(), None));
    let specs = SPECS.iter().flat_map(|(kind, paths, spec)| {
        let paths = paths.iter().map(|path| (*path).to_owned());
        paths.map(move |path| field(kind, path, Some(*spec)))
    });
    let trust = main.into_iter().chain(documents).chain(arguments);
    trust.chain(specs).collect()
});

impl Protected {
    /// The names of the fields from the top of the document to this one.
    fn parts(&self) -> impl Iterator<Item = &str> {
        self.path.split('.').filter(|part| !part.is_empty())
    }

    /// The name of the field without its parents.
    pub fn name(&self) -> &str {
        self.parts().last().unwrap_or_default()
    }
}

impl fmt::Display for Protected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.kind, self.path.as_str()) {
            (schema::MAIN, path) => f.write_str(path),
            (kind, "") => f.write_str(kind),
            (kind, path) => write!(f, "{kind}: {path}"),
        }
    }
}

/// Replaces every protected value with a different text, except the role, which is that of all machines with this
/// configuration.
fn with_other_secrets(config: &Config) -> Config {
    let mut config = config.clone();
    let mut number = 0;
    for field in PROTECTED.iter().filter(|it| it.spec != Some(ROLE)) {
        for document in &mut config.documents {
            let start = (document.id.kind == field.kind).then_some(&mut document.value);
            let mut parts = field.parts();
            let found =
                start.and_then(|start| parts.try_fold(start, |value, part| value.get_mut(part)));
            if let Some(value) = found {
                replace(value, &mut number);
            }
        }
    }
    config
}

fn replace(value: &mut Value, number: &mut u32) {
    match value {
        Value::String(text) => {
            *number += 1;
            *text = format!("{number:08}"); // base64 as well, which keys are
        }
        Value::Array(items) => items.iter_mut().for_each(|it| replace(it, number)),
        Value::Object(fields) => {
            let fields = fields.iter_mut();
            let fields = fields.filter(|(key, _)| *key != "kind" && *key != "apiVersion");
            fields.for_each(|(_, it)| replace(it, number));
        }
        _ => {}
    }
}

/// The values of the protected fields without empty ones, in the order of [`PROTECTED`].
#[derive(Clone)]
struct Trusted(Vec<Vec<Value>>);

impl Trusted {
    fn of(config: &Config) -> Self {
        let mut values = vec![Vec::new(); PROTECTED.len()];
        for document in config.documents() {
            let normalized = normalize::of(document);
            for (field, values) in PROTECTED.iter().zip(&mut values) {
                let mut parts = field.parts();
                let start = (field.kind == document.kind()).then_some(&normalized);
                let found = start.and_then(|start| parts.try_fold(start, |it, part| it.get(part)));
                values.extend(found.cloned());
            }
        }
        Self(values)
    }

    fn get(&self, field: &Protected) -> &[Value] {
        let found = PROTECTED.iter().zip(&self.0).find(|(it, _)| *it == field);
        found.map_or(&[], |(_, values)| values)
    }

    /// The fields that differ.
    fn changes(&self, other: &Self) -> Vec<&'static Protected> {
        let values = self.0.iter().zip(&other.0);
        let changed = PROTECTED
            .iter()
            .zip(values)
            .filter(|(_, (old, new))| old != new);
        changed.map(|(field, _)| field).collect()
    }
}

impl fmt::Debug for Trusted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Trusted") // the values are secrets
    }
}
