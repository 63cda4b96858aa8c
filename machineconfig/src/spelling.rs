//! Suggests the kind or the field of Talos that a misspelt name stands for.

use crate::schema::{self, MAIN, Type};

/// Maximum number of wrong letters.
const DISTANCE_MAX: usize = 2;

/// Returns the remark for an unknown kind; empty if no kind is similar.
pub(crate) fn of_kind(kind: &str) -> String {
    remark(closest(kind, schema::kinds()))
}

/// Returns the remark for the path of an unknown field; empty if its parent has no similar one.
pub(crate) fn of_field(path: &str) -> String {
    let (document, field) = path.split_once(": ").unwrap_or((MAIN, path));
    let kind = document.split(' ').next().and_then(schema::kind);
    remark(kind.and_then(|kind| below(&kind.ty, field)))
}

/// Returns the remark for an unknown key of the struct with this name.
pub(crate) fn of_key(parent: &str, key: &str) -> String {
    remark(closest(key, schema::fields(parent).keys()))
}

fn below(ty: &'static Type, path: &str) -> Option<&'static String> {
    let path = path.trim_start_matches('.');
    match ty {
        Type::Pointer(inner) => below(inner, path),
        Type::List(_) | Type::Keyed(_) => below(ty.item(), path.split_once(']')?.1),
        // The key of a map may have dots.
        Type::Map(of) => path
            .match_indices(['.', '['])
            .find_map(|(end, _)| below(of, &path[end..])),
        Type::Struct(name) => match path.find(['.', '[']) {
            Some(end) => below(ty.field(&path[..end])?, &path[end..]),
            None => closest(path, schema::fields(name).keys()),
        },
        _ => None,
    }
}

fn closest(wrong: &str, known: impl Iterator<Item = &'static String>) -> Option<&'static String> {
    let lower = wrong.to_lowercase();
    let similar = known.filter(|name| name.len().abs_diff(wrong.len()) <= DISTANCE_MAX);
    let (distance, name) = similar
        .map(|name| (strsim::osa_distance(&lower, &name.to_lowercase()), name))
        .min()?;
    (name != wrong && distance <= DISTANCE_MAX.min(wrong.len() / 3)).then_some(name)
}

fn remark(name: Option<&String>) -> String {
    name.map(|name| format!(" (did you mean {name:?}?)"))
        .unwrap_or_default()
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
