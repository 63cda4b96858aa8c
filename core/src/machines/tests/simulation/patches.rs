//! The patches of the simulation, what they do to a machine, and their renders.

use crate::config::configuration::tests::secrets;
use crate::config::configuration::{Objects, Rendered, Update};
use crate::config::content::patches_of_change;
use crate::last_change::Content;
use crate::machines::tests::upkeep::{between, joined, objects};
use serde_json::json;
use std::cell::RefCell;
use std::collections::HashMap;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Setting {
    Sysctl,
    /// It needs a reboot.
    Env,
    /// An item of a list.
    Name,
    Label,
    /// It cures a machine that another setting sickens.
    Remedy,
    /// It is sent in try mode.
    Link,
    /// The only control plane gets it in try mode, if Ichor runs inside.
    Kubelet,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Value {
    #[default]
    Absent,
    Good,
    /// The Node is not ready.
    Sickens,
    /// The machine does not answer.
    Kills,
    /// A controller of Talos fails. The Node is ready until the next boot.
    Unusable,
    /// The boot stops before the service `cri`.
    Stalls,
}

/// The value of each setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Patches(pub [Value; 7]);

/// The index of a setting, and its value.
pub type Part = (usize, Value);
type Role = &'static str;
/// The patches of a machine, and the stored parts of its last change.
type LastChange = (Role, Patches, Vec<String>);

thread_local! {
    static FIRST: RefCell<HashMap<(Role, Patches), Rendered>> = RefCell::default();
    static UPDATES: RefCell<HashMap<(Role, Patches, Patches), Update>> = RefCell::default();
    static SOURCES: RefCell<HashMap<LastChange, Vec<String>>> = RefCell::default();
}

impl Value {
    pub(crate) fn is_bad(self) -> bool {
        matches!(
            self,
            Self::Sickens | Self::Kills | Self::Unusable | Self::Stalls
        )
    }
}

impl Patches {
    pub fn kill(self) -> bool {
        self.0.contains(&Value::Kills)
    }

    pub(crate) fn stall(self) -> bool {
        self.0.contains(&Value::Stalls)
    }

    pub(crate) fn are_usable(self) -> bool {
        !self.0.contains(&Value::Unusable)
    }

    pub(crate) fn harm(self) -> bool {
        self.harm_at_once() || !self.are_usable()
    }

    pub(crate) fn harm_at_once(self) -> bool {
        let is_cured = self.0[Setting::Remedy as usize] == Value::Good;
        self.kill() || self.stall() || (self.0.contains(&Value::Sickens) && !is_cured)
    }

    /// Returns the settings that have other values than `before`.
    pub fn changed(self, before: Self) -> impl Iterator<Item = usize> {
        (0..self.0.len()).filter(move |at| self.0[*at] != before.0[*at])
    }

    /// Returns the same with their values.
    pub(crate) fn parts_since(self, before: Self) -> impl Iterator<Item = Part> {
        self.changed(before).map(move |at| (at, self.0[at]))
    }

    pub(crate) fn have(self, (at, value): Part) -> bool {
        self.0[at] == value
    }

    pub fn render(self, role: Role) -> Rendered {
        let render = || {
            self.objects(role)
                .render_first(&secrets())
                .expect("a render")
        };
        FIRST.with_borrow_mut(|all| all.entry((role, self)).or_insert_with(render).clone())
    }

    pub fn update(self, role: Role, runs: Self) -> Update {
        let update = || between(&runs.objects(role), &self.objects(role));
        UPDATES.with_borrow_mut(|all| all.entry((role, runs, self)).or_insert_with(update).clone())
    }

    /// Returns the names of the patches that have parts of a change.
    pub(crate) fn of_change(self, role: Role, change: &Content) -> Vec<String> {
        let parts = change.parts().iter().map(ToString::to_string);
        let key = (role, self, parts.collect());
        let find = || {
            let names = patches_of_change(&self.objects(role), &secrets(), change);
            Vec::from_iter(names.expect("a render"))
        };
        SOURCES.with_borrow_mut(|all| all.entry(key).or_insert_with(find).clone())
    }

    /// Returns objects with one patch for each setting, which has the name of its field.
    fn objects(self, role: Role) -> Objects {
        let mut all = objects(&joined(role), "");
        let fields = [
            "sysctls",
            "env",
            "certSANs",
            "nodeLabels",
            "sysfs",
            "network",
            "kubelet",
        ];
        for (field, value) in fields.into_iter().zip(self.0) {
            let text = format!("{value:?}").to_lowercase();
            let setting = match (field, value) {
                (_, Value::Absent) => continue,
                ("network", _) => {
                    json!({"interfaces": [{"interface": "eth9", "mtu": 1500 + value as u16}]})
                }
                ("kubelet", _) => json!({"extraArgs": {"key": text}}),
                ("certSANs", _) => json!([text]),
                _ => json!({"key": text}),
            };
            let text = json!({"machine": {(field): setting}}).to_string();
            let mut patch = objects(&all.machine, &text).patches.remove(0);
            patch.metadata.name = Some(field.to_lowercase());
            all.patches.push(patch);
        }
        all
    }
}
