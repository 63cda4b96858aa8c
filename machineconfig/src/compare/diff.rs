//! Lists the differences between two configurations.

mod mask;
mod named;

use crate::compare::conceal::{Concealed, HIDDEN};
use crate::compare::lists;
use crate::compare::secret;
use crate::compare::unknown;
use crate::config::{Config, Document, Id};
use crate::merge::normalize;
use crate::parse::decode::below;
use crate::talos::features::Feature;
use crate::talos::kinds::effects::{self, Effect};
use crate::talos::kinds::{self, Texts};
use crate::talos::redacted;
use crate::talos::schema::{self, Type};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ichor_crds::text::bounded;
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;

/// Maximum number of differences that are listed. A machine can have any configuration, and each difference has several texts.
pub const DIFFERENCES_MAX: usize = 1_000;

/// A difference between two configurations. Texts that may be secret are hidden [never-show-secrets].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The field, such as `machine.certSANs[0]` or `HostnameConfig: hostname`, or a whole document.
    pub path: String,
    /// The value in the current configuration, if it has one.
    pub current: Option<String>,
    /// The value in the rendered configuration, if it has one.
    pub rendered: Option<String>,
    /// When the rendered value takes effect on a machine that runs the current configuration. A comparison gives the
    /// greatest effect in any version of Talos.
    pub effect: Effect,
    /// The feature with which a newer Talos applies it at once.
    pub live_since: Option<Feature>,
    /// Names the edited file or kernel module, and says if only white space differs, or only a duplicate is removed. Only
    /// [`Concealed::diff_by_name`] sets it.
    pub note: Option<String>,
}

impl Difference {
    /// Returns the difference with the note after its path, for a person to read.
    #[must_use]
    pub fn labelled(mut self) -> Self {
        if let Some(note) = self.note.take() {
            self.path = format!("{} ({note})", self.path);
        }
        self
    }

    /// Whether both differences have the same path, values and effect.
    pub fn is_same_change(&self, other: &Self) -> bool {
        self.path == other.path
            && self.current == other.current
            && self.rendered == other.rendered
            && self.effect == other.effect
    }
}

/// How the kernel modules and the files of two configurations are paired.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pairing {
    ByPosition,
    ByName,
}

/// The greatest effect of the differences.
pub fn effect(differences: &[Difference]) -> Effect {
    let effects = differences.iter().map(|it| it.effect);
    effects.max().unwrap_or_default()
}

/// Lists the differences in meaning between the current configuration of a machine and a rendered one. The unknown
/// settings that the machine keeps are no differences (see [`Config::keep_unknown`]). Only the first 1,000 differences are
/// listed, and the last of them has the greatest effect of the others.
pub fn diff(current: &Config, rendered: &Config) -> Vec<Difference> {
    Concealed::default().diff(current, rendered)
}

impl Concealed {
    /// Like [`diff`](crate::diff()), and also hides these values.
    pub fn diff(&self, current: &Config, rendered: &Config) -> Vec<Difference> {
        differences(current, rendered, self, Pairing::ByPosition)
    }

    /// Like [`Self::diff`], but identifies kernel modules by name and files by path, so their order is no difference. A path has the
    /// position in `rendered`, or in `current` for a removed item.
    pub fn diff_by_name(&self, current: &Config, rendered: &Config) -> Vec<Difference> {
        differences(current, rendered, self, Pairing::ByName)
    }
}

fn differences(
    current: &Config,
    rendered: &Config,
    concealed: &Concealed,
    pairing: Pairing,
) -> Vec<Difference> {
    let mut found = Vec::new();
    let completed =
        unknown::has_unknown_settings(current).then(|| rendered.clone().keep_unknown(current));
    let rendered = completed.as_ref().unwrap_or(rendered);
    let documents = current.documents().iter();
    let mut old: HashMap<_, _> = documents.map(|it| (&it.id, it)).collect();
    for new in rendered.documents() {
        match old.remove(&new.id) {
            Some(old) if old.value == new.value => {}
            Some(old) => compare_documents(old, new, concealed, pairing, &mut found),
            None => {
                add(&mut found, whole(new, true));
                add_known_settings(new, concealed, &mut found);
            }
        }
    }
    let documents = current.documents().iter();
    for removed in documents.filter(|it| old.contains_key(&it.id)) {
        add(&mut found, whole(removed, false));
    }
    found
}

/// Lists the texts that a difference would hide, with the names of their fields. Each is also listed in base64, and
/// decoded if it is a text in base64.
pub fn hidden_texts(config: &Config) -> Vec<(&str, String)> {
    let mut found = Vec::new();
    for document in config.documents() {
        let top = Place::top(document);
        for (key, value) in document.value.as_object().into_iter().flatten() {
            if !Id::FIELDS.contains(&key.as_str()) {
                collect_hidden(key, value, &top.field(key), &mut found);
            }
        }
    }
    found
}

fn collect_hidden<'a>(
    field: &'a str,
    value: &'a Value,
    place: &Place,
    found: &mut Vec<(&'a str, String)>,
) {
    match value {
        Value::String(text) if !place.shown => {
            let decoded = BASE64_STANDARD.decode(text).ok();
            let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok());
            let spellings = [text.clone(), BASE64_STANDARD.encode(text)];
            found.extend(spellings.into_iter().chain(decoded).map(|it| (field, it)));
        }
        Value::Array(items) => {
            for item in items {
                collect_hidden(field, item, place, found);
            }
        }
        Value::Object(fields) => {
            for (key, value) in fields {
                collect_hidden(key, value, &place.field(key), found);
            }
        }
        _ => {}
    }
}

/// Adds a difference, or only its effect if there are too many.
fn add(found: &mut Vec<Difference>, difference: Difference) {
    if found.len() < DIFFERENCES_MAX {
        found.push(difference);
    } else if let Some(last) = found.last_mut() {
        last.effect = last.effect.max(difference.effect);
        last.live_since = None;
    }
}

/// The difference of a document that only one of the configurations has. Its effect is the greatest one of its
/// settings.
fn whole(document: &Document, added: bool) -> Difference {
    let settings = settings_of(document);
    let mut found = Vec::new();
    let (old, new) = if added {
        (None, Some(&settings))
    } else {
        (Some(&settings), None)
    };
    Comparison::of(document, &Concealed::default(), &mut found).compare(
        old,
        new,
        Place::top(document),
    );
    let features: Option<Vec<Feature>> = found
        .iter()
        .filter(|difference| difference.effect != Effect::Immediate)
        .map(|difference| difference.live_since)
        .collect();
    Difference {
        path: bounded(&format!("document {}", document.id), 512),
        current: old.map(|_| PRESENT.to_owned()),
        rendered: new.map(|_| PRESENT.to_owned()),
        effect: effect(&found),
        note: None,
        live_since: features.and_then(|features| features.into_iter().max_by_key(|it| it.since())),
    }
}

/// Adds those settings of a new document that the reader has written, or all for a digest.
fn add_known_settings(document: &Document, concealed: &Concealed, found: &mut Vec<Difference>) {
    if !concealed.has_revealed_values() && !concealed.is_for_digest {
        return;
    }
    let mut all = Vec::new();
    let settings = settings_of(document);
    Comparison::of(document, concealed, &mut all).compare(
        None,
        Some(&settings),
        Place::top(document),
    );
    for setting in all {
        let value = setting.rendered.as_deref();
        if concealed.is_for_digest || value.is_some_and(|text| concealed.is_revealed(&text.into()))
        {
            add(found, setting);
        }
    }
}

fn settings_of(document: &Document) -> Value {
    let mut settings = normalize::of(document);
    if let Some(fields) = settings.as_object_mut() {
        fields.retain(|key, _| !["apiVersion", "kind", "name"].contains(&key.as_str()));
    }
    settings
}

const PRESENT: &str = "(present)";

/// Fields whose texts are shown, including everything below them. They contain no secrets in any document. All other texts
/// are hidden, unless the row of their kind shows them.
const SHOWN: [&str; 32] = [
    "addresses",
    "allowedRoles",
    "certExtraSANs",
    "certSANs",
    "clusterDNS",
    "clusterName",
    "controlPlane",
    "deviceSelector",
    "disk",
    "diskSelector",
    "dnsDomain",
    "domains",
    "hostname",
    "image",
    "interface",
    "logLevel",
    "maxSize",
    "minSize",
    "nameservers",
    "nodeLabels",
    "nodeTaints",
    "podSubnets",
    "registerWithTaints",
    "reserved",
    "routes",
    "scope",
    "servers",
    "serviceSubnets",
    "sysctls",
    "sysfs",
    "type",
    "validSubnets",
];

/// Fields with user-defined keys, whose values may be secret. [`SHOWN`] does not apply inside them.
const FREE_FORM: [&str; 10] = [
    "configuration",
    "credentialProviderConfig",
    "env",
    "extraArgs",
    "extraManifestHeaders",
    "extraTags",
    "headers",
    "registries",
    "variables",
    "webhook",
];

fn compare_documents(
    old: &Document,
    new: &Document,
    concealed: &Concealed,
    pairing: Pairing,
    found: &mut Vec<Difference>,
) {
    let [before, after] = [old, new].map(|it| Some(normalize::of(it)).filter(|it| !it.is_null()));
    let mut comparison = Comparison::of(new, concealed, found);
    comparison.pairing = pairing;
    let mut top = Place::top(new);
    top.secret_field = top.secret_field.or(Place::top(old).secret_field);
    comparison.compare(before.as_ref(), after.as_ref(), top);
}

/// Compares the values of one document.
struct Comparison<'a> {
    kind: &'a str,
    /// The start of all paths, which names the document.
    prefix: String,
    pairing: Pairing,
    concealed: &'a Concealed,
    found: &'a mut Vec<Difference>,
}

/// The place of a value in its document.
struct Place {
    path: String,
    /// Its type; `None` for an unknown setting, and for one whose keys are secret.
    ty: Option<&'static Type>,
    /// Whether its texts are shown.
    shown: bool,
    /// Whether it is in a field for credentials, where even known texts are hidden.
    is_credential: bool,
    /// The effect of a parent that is added or removed as a whole.
    effect: Option<Effect>,
    /// The path to show instead, if the key may be secret.
    hidden_path: Option<String>,
    /// A field below it in which even the keys are secret.
    secret_field: Option<&'static str>,
}

impl Place {
    fn top(document: &Document) -> Self {
        Self {
            secret_field: redacted::switched_field(&document.value),
            ..Self::of(&document.id)
        }
    }

    fn of(document: &Id) -> Self {
        Self {
            path: String::new(),
            ty: document.kind_entry().map(|kind| &kind.ty),
            shown: kinds::of(&document.kind).is_some_and(|row| row.texts == Texts::Shown),
            is_credential: false,
            effect: None,
            hidden_path: None,
            secret_field: None,
        }
    }

    fn field(&self, key: &str) -> Self {
        let ty = self
            .ty
            .and_then(|ty| ty.field(key))
            .filter(|_| self.secret_field != Some(key));
        Self {
            path: below(&self.path, key),
            ty,
            shown: ty.is_some() && (self.shown || (is_shown(key) && !self.is_free_form())),
            is_credential: self.is_credential || secret::is_hidden_in_preview(key),
            effect: self.effect,
            hidden_path: None,
            secret_field: None,
        }
    }

    /// Whether it is an unknown field. Even the keys in its value may be secret, so it is compared as a whole.
    fn is_opaque(&self) -> bool {
        self.ty.is_none() && !self.path.is_empty()
    }

    /// Whether a value here may be shown.
    fn shows(&self, value: &Value, concealed: &Concealed) -> bool {
        let is_known = !self.is_credential
            && (self.is_hashed(value, concealed) || concealed.is_revealed(value));
        let is_plain = !(value.is_string() || has_parts(value));
        let is_public = !self.is_opaque() && (self.shown || is_known || is_plain);
        let is_private = concealed.is_preview && self.is_private(value);
        is_public && !is_private && !concealed.contains(&text(value))
    }

    /// Whether a value here is only input for a digest.
    fn is_hashed(&self, value: &Value, concealed: &Concealed) -> bool {
        concealed.is_for_digest && value.is_string() && self.hidden_path.is_none()
    }

    /// Whether a preview hides a value here, even if the field is harmless. The `key` of a taint is a name.
    fn is_private(&self, value: &Value) -> bool {
        let is_credential =
            self.is_credential && !self.path.to_ascii_lowercase().contains("taints");
        match value {
            Value::String(text) => is_credential || secret::is_private(text),
            Value::Number(_) => is_credential,
            Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => false,
        }
    }

    fn is_free_form(&self) -> bool {
        let mut names = self.path.split(['.', '[']);
        names.any(|name| FREE_FORM.contains(&name))
    }

    fn item(&self, index: usize) -> Self {
        Self {
            path: format!("{}[{index}]", self.path),
            ty: self.ty.map(Type::item),
            hidden_path: None,
            ..*self
        }
    }
}

impl<'a> Comparison<'a> {
    fn of(
        document: &'a Document,
        concealed: &'a Concealed,
        found: &'a mut Vec<Difference>,
    ) -> Self {
        Self {
            kind: document.kind(),
            prefix: document.id.prefix(),
            pairing: Pairing::ByPosition,
            concealed,
            found,
        }
    }

    fn compare(&mut self, old: Option<&Value>, new: Option<&Value>, mut place: Place) {
        if old == new {
            return;
        }
        if old.is_some() != new.is_some() && place.effect.is_none() {
            place.effect = effects::of_whole(self.kind, &place.path, new.is_some());
        }
        match (old, new) {
            (old, new) if place.is_opaque() => self.add_value(old, new, &place),
            (Some(Value::Object(old)), Some(Value::Object(new))) => self.fields(old, new, &place),
            (Some(Value::Array(old)), Some(Value::Array(new))) => self.items(old, new, &place),
            // Lists the parts of a value that exists on one side only.
            (Some(value), None) if has_parts(value) => {
                self.compare(Some(value), Some(&empty(value)), place);
            }
            (None, Some(value)) if has_parts(value) => {
                self.compare(Some(&empty(value)), Some(value), place);
            }
            (old, new) => self.add_value(old, new, &place),
        }
    }

    fn add_value(&mut self, old: Option<&Value>, new: Option<&Value>, place: &Place) {
        let setting = || effects::of_setting(self.kind, &place.path);
        let path = place.hidden_path.as_ref().unwrap_or(&place.path);
        let path = bounded(&format!("{}{path}", self.prefix), 512);
        let is_concealed = |it: &Value| self.concealed.contains(&text(it));
        let shown = |value: &Value| self.shown(value, place);
        // What a value from a Secret replaces is probably its previous version.
        let current = |it| shown(it).filter(|_| !new.is_some_and(is_concealed));
        let rendered = |it| shown(it).unwrap_or_else(|| self.concealed.mask(&path, &text(it)));
        let difference = Difference {
            current: old.map(|it| current(it).unwrap_or_else(|| HIDDEN.to_owned())),
            rendered: new.map(rendered),
            path,
            effect: place.effect.unwrap_or_else(setting),
            note: None,
            live_since: effects::live_since(self.kind, &place.path),
        };
        add(self.found, difference);
    }

    /// Returns the text of a value, unless it is hidden.
    fn shown(&self, value: &Value, place: &Place) -> Option<String> {
        if !place.shows(value, self.concealed) {
            None
        } else if place.is_hashed(value, self.concealed) {
            Some(text(value).into_owned())
        } else {
            // A machine can have any text in its configuration.
            Some(bounded(&text(value), 256))
        }
    }

    fn fields(&mut self, old: &Map<String, Value>, new: &Map<String, Value>, place: &Place) {
        let added = new.keys().filter(|key| !old.contains_key(*key));
        for key in old.keys().chain(added) {
            let (old, new) = (old.get(key), new.get(key));
            let mut field = place.field(key);
            // After a typo was corrected, only the machine has the stray key. Its value is empty.
            let is_removed = new.is_none() && old.is_some_and(is_blank);
            let was_stray =
                is_removed && !field.shown && !field.is_opaque() && !schema::is_field(key);
            if was_stray || self.concealed.is_stray_key(key) {
                field.hidden_path = Some(below(&place.path, HIDDEN));
            }
            self.compare(old, new, field);
        }
    }

    /// Items are compared by their position after the first difference, unless both lists end with the same ones.
    fn items(&mut self, old: &[Value], new: &[Value], place: &Place) {
        if self.pairing == Pairing::ByName
            && let Some(field) = lists::naming_field(self.kind, &place.path)
        {
            return self.compare_named_lists(old, new, field, place);
        }
        let same = |(old, new): &(&Value, &Value)| old == new;
        let start = old.iter().zip(new).take_while(same).count();
        let shorter = old.len().min(new.len()) - start;
        let ends = old.iter().rev().zip(new.iter().rev()).take(shorter);
        let end = ends.take_while(same).count();
        let (old_end, new_end) = (old.len() - end, new.len() - end);
        for at in start..old_end.max(new_end) {
            let old = old.get(at).filter(|_| at < old_end);
            let new = new.get(at).filter(|_| at < new_end);
            self.compare(old, new, place.item(at));
        }
    }
}

fn is_blank(value: &Value) -> bool {
    value.is_null() || value == ""
}

fn has_parts(value: &Value) -> bool {
    match value {
        Value::Object(fields) => !fields.is_empty(),
        Value::Array(items) => !items.is_empty(),
        _ => false,
    }
}

fn empty(value: &Value) -> Value {
    match value {
        Value::Array(_) => Value::Array(Vec::new()),
        _ => Value::Object(Map::new()),
    }
}

fn is_shown(name: &str) -> bool {
    SHOWN.contains(&name)
}

fn text(value: &Value) -> Cow<'_, str> {
    match value {
        Value::String(text) => text.into(),
        value => value.to_string().into(),
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [current, rendered] =
            [&self.current, &self.rendered].map(|it| it.as_deref().unwrap_or("(none)"));
        write!(f, "{}: {current} -> {rendered}", self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_differences_are_not_listed_but_their_effect_remains() {
        let sysctls = (0..2_000).map(|number| format!("    net.x{number}: \"1\"\n"));
        let sysctls: Vec<String> = sysctls.collect();
        let long = format!("machine:\n  type: worker\n  sysctls:\n{}", sysctls.concat());
        let encrypted = format!("{long}  systemDiskEncryption: {{state: {{provider: luks2}}}}\n");
        let rendered = Config::parse("machine: {type: worker}").expect("a configuration");
        for (text, want) in [(long, Effect::Immediate), (encrypted, Effect::Installation)] {
            let current = Config::parse(&text).expect("a configuration");
            let found = diff(&current, &rendered);
            assert_eq!((found.len(), effect(&found)), (DIFFERENCES_MAX, want));
        }
    }
}
