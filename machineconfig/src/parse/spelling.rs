//! Suggests the correct name for a misspelled kind or field of Talos.

use crate::talos::schema::{self, MAIN, Type};

/// Maximum edit distance between a misspelled name and its suggestion.
const DISTANCE_MAX: usize = 2;

/// Returns a hint such as ` (did you mean "LinkConfig"?)` for an unknown kind. The hint is
/// empty if no known kind is similar.
pub(crate) fn hint_for_kind(kind: &str) -> String {
    did_you_mean(closest_name(kind, schema::kinds().map(|(name, _)| name)))
}

/// Returns a "did you mean" hint for the path of an unknown field. The hint is empty if the
/// field's parent has no similar field.
pub(crate) fn hint_for_field(path: &str) -> String {
    // A correct deletion is not read as a field, so this one has a typo in its key or its value.
    let key = path.rsplit(['.', ' ']).next().unwrap_or_default();
    if strsim::osa_distance(&key.to_lowercase(), "$patch") <= 1 {
        return did_you_mean(Some("$patch: delete"));
    }
    let (document, field) = path.split_once(": ").unwrap_or((MAIN, path));
    let kind = document.split(' ').next().and_then(schema::kind);
    did_you_mean(kind.and_then(|kind| closest_field(&kind.ty, field)))
}

/// Returns a "did you mean" hint for an unknown key of the struct named `parent`.
pub(crate) fn hint_for_key(parent: &str, key: &str) -> String {
    did_you_mean(closest_name(
        key,
        schema::fields(parent).keys().map(String::as_str),
    ))
}

/// Follows a path through the schema, and returns the known field that is most similar to the last
/// part of the path.
fn closest_field(ty: &'static Type, path: &str) -> Option<&'static str> {
    let path = path.trim_start_matches('.');
    match ty {
        Type::Pointer(inner) => closest_field(inner, path),
        Type::List(_) | Type::Keyed(_) => {
            let (_index, rest) = path.split_once(']')?;
            closest_field(ty.item(), rest)
        }
        // The key of a map may contain dots, so try every position at which the key could end.
        Type::Map(of) => path
            .match_indices(['.', '['])
            .find_map(|(end, _)| closest_field(of, &path[end..])),
        Type::Struct(name) => match path.find(['.', '[']) {
            Some(end) => closest_field(ty.field(&path[..end])?, &path[end..]),
            None => closest_name(path, schema::fields(name).keys().map(String::as_str)),
        },
        _ => None,
    }
}

/// Returns the known name that is most similar to `wrong`, ignoring case. Short names must match
/// more closely: at most one edit is allowed for every three letters.
fn closest_name(wrong: &str, known: impl Iterator<Item = &'static str>) -> Option<&'static str> {
    let lower = wrong.to_lowercase();
    let similar = known.filter(|name| name.len().abs_diff(wrong.len()) <= DISTANCE_MAX);
    let (distance, name) = similar
        .map(|name| (strsim::osa_distance(&lower, &name.to_lowercase()), name))
        .min()?;
    (name != wrong && distance <= DISTANCE_MAX.min(wrong.len() / 3)).then_some(name)
}

fn did_you_mean(name: Option<&str>) -> String {
    name.map_or_default(|name| format!(" (did you mean {name:?}?)"))
}

#[cfg(test)]
mod tests {
    use crate::Patch;

    #[test]
    fn a_misspelt_name_gets_a_suggestion() {
        for (patch, want) in [
            ("machine: {sysctl: {}}", Some("sysctls")),
            ("machine: {certSans: []}", Some("certSANs")),
            ("machine: {files: [{pth: a}]}", Some("path")),
            (
                "machine: {network: {interfaces: [{adresses: []}]}}",
                Some("addresses"),
            ),
            (
                "machine: {registries: {mirrors: {a.b.io: {endpoint: []}}}}",
                Some("endpoints"),
            ),
            (
                "{apiVersion: v1alpha1, kind: LinkConfig, name: a, mut: 1}",
                Some("mtu"),
            ),
            (
                "{apiVersion: v1alpha1, kind: LinkConfg, name: a}",
                Some("LinkConfig"),
            ),
            ("{apiVersion: v9, kind: LinkConfig, name: a}", None),
            (
                "machine: {install: {$patch: delet}}",
                Some("$patch: delete"),
            ),
            (
                "machine: {install: {$pacth: delete}}",
                Some("$patch: delete"),
            ),
            ("cluster: {sysctl: {}}", None),
            ("machine: {xy: {}}", None),
        ] {
            let error = Patch::parse(patch).err().expect(patch).to_string();
            let suggested = error
                .split_once("did you mean \"")
                .and_then(|(_, rest)| rest.split('"').next());
            assert_eq!(suggested, want, "{error}");
        }
    }
}
