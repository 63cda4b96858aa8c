//! The names of the unknown settings that a text may have [name-unknown-settings].

/// The unknown kinds and fields that a text may have. By default, there are none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allowed {
    is_open: bool,
    names: Vec<String>,
}

impl Allowed {
    /// Allows all of them.
    pub fn all() -> Self {
        Self {
            is_open: true,
            names: Vec::new(),
        }
    }

    /// Allows those in a list such as `NewConfig, machine.newField, LinkConfig.routes.newField`.
    pub fn named(list: &str) -> Self {
        let names = list.split([',', ' ', '\t', '\r', '\n']);
        let names = names.filter(|name| !name.is_empty());
        Self {
            is_open: false,
            names: names.map(str::to_owned).collect(),
        }
    }

    /// Also allows the setting at a path.
    pub(crate) fn add(&mut self, path: &str) {
        self.names.push(name_of(path));
    }

    /// Whether a kind, or the field at a path, is allowed.
    pub(crate) fn has(&self, path: &str) -> bool {
        self.is_open || self.names.contains(&name_of(path))
    }
}

/// Turns `LinkConfig eth0: routes[1].mtu` into `LinkConfig.routes.mtu`.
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

/// Removes the positions of list items from a path.
pub(crate) fn without_indices(path: &str) -> String {
    let mut parts = path.split('[');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |start, part| {
        start + part.split_once(']').map_or(part, |(_, rest)| rest)
    })
}
