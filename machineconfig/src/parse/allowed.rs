//! Lists the settings that a patch or a configuration may contain although Ichor does not know them
//! [name-unknown-settings].

/// The unknown kinds and fields that a patch or a configuration may contain. The default allows
/// none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allowed {
    allows_all: bool,
    names: Vec<String>,
}

impl Allowed {
    /// Allows every unknown kind and field.
    pub fn all() -> Self {
        Self {
            allows_all: true,
            names: Vec::new(),
        }
    }

    /// Allows the kinds and fields in a list such as
    /// `NewConfig, machine.newField, LinkConfig.routes.newField`.
    pub fn named(list: &str) -> Self {
        let names = list
            .split([',', ' ', '\t', '\r', '\n'])
            .filter(|name| !name.is_empty());
        Self {
            allows_all: false,
            names: names.map(str::to_owned).collect(),
        }
    }

    /// Also allows the setting at a path.
    pub(crate) fn add(&mut self, path: &str) {
        self.names.push(name_of(path));
    }

    /// Whether a kind, or the field at a path, is allowed.
    pub fn has(&self, path: &str) -> bool {
        self.allows_all || self.names.contains(&name_of(path))
    }
}

/// Turns the path of a setting into the name that allows it. For example,
/// `LinkConfig eth0: routes[1].mtu` becomes `LinkConfig.routes.mtu`.
pub(crate) fn name_of(path: &str) -> String {
    let fields = without_indices(path);
    match fields.split_once(": ") {
        Some((document, fields)) => format!(
            "{}.{fields}",
            document.split(' ').next().unwrap_or(document)
        ),
        None => fields,
    }
}

/// Removes the list indices from a path. For example, `routes[1].mtu` becomes `routes.mtu`.
pub(crate) fn without_indices(path: &str) -> String {
    let mut parts = path.split('[');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |start, part| {
        start + part.split_once(']').map_or(part, |(_, rest)| rest)
    })
}
