//! The patches of the simulation, what they do to a machine, and their renders.

use crate::config::configuration::tests::secrets;
use crate::config::configuration::{Objects, Rendered, Update};
use crate::config::content::patches_of_change;
use crate::last_change::Content;
use crate::machines::tests::upkeep::{between, joined, objects};
use serde_json::json;
use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::Hash;

/// The first release that restarts etcd for its settings.
pub const LIVE_ETCD: &str = "v1.15.0";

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
    /// An item of a list that each machine has at the start. Its only other value, `Sickens`, removes it.
    Needed,
    /// An argument of etcd, which only control planes with Talos 1.15 get. It restarts etcd at once, and
    /// `Sickens` keeps the member down.
    Etcd,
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
pub struct Patches(pub [Value; 9]);

/// The index of a setting, and its value.
pub type Part = (usize, Value);
/// The patches of a machine, and the stored parts of its last change.
type LastChange = (Target, Patches, Vec<String>);

/// The machine for which patches are rendered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Target {
    pub role: &'static str,
    /// A number that a template puts into the values, so that each machine has its own.
    pub number: Option<usize>,
    /// Whether it runs Talos 1.15.
    pub has_live_etcd: bool,
}

thread_local! {
    static FIRST: RefCell<HashMap<(Target, Patches), Rendered>> = RefCell::default();
    static UPDATES: RefCell<HashMap<(Target, Patches, Patches), Update>> = RefCell::default();
    static SOURCES: RefCell<HashMap<LastChange, Vec<String>>> = RefCell::default();
}

impl Target {
    /// Whether no other machine has the same value for this part.
    pub(crate) fn has_own_value(self, (at, _): Part) -> bool {
        self.number.is_some() && at != Setting::Label as usize && at != Setting::Link as usize
    }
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

    pub(crate) fn stop_etcd(self) -> bool {
        self.0[Setting::Etcd as usize] == Value::Sickens
    }

    pub(crate) fn are_usable(self) -> bool {
        !self.0.contains(&Value::Unusable)
    }

    pub(crate) fn harm(self) -> bool {
        self.harm_at_once() || !self.are_usable()
    }

    pub(crate) fn harm_at_once(self) -> bool {
        let is_cured = self.0[Setting::Remedy as usize] == Value::Good;
        self.kill()
            || self.stall()
            || self.stop_etcd()
            || (self.0.contains(&Value::Sickens) && !is_cured)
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

    pub fn render(self, target: Target) -> Rendered {
        let render = || {
            self.objects(target)
                .render_first(&secrets())
                .expect("a render")
        };
        FIRST.with_borrow_mut(|all| remembered(all, (target, self), render))
    }

    pub fn update(self, target: Target, runs: Self) -> Update {
        let update = || between(&runs.objects(target), &self.objects(target));
        UPDATES.with_borrow_mut(|all| remembered(all, (target, runs, self), update))
    }

    /// Returns the names of the patches that have parts of a change.
    pub(crate) fn of_change(self, target: Target, change: &Content) -> Vec<String> {
        let parts = change.parts().iter().map(ToString::to_string);
        let key = (target, self, parts.collect());
        let find = || {
            let names = patches_of_change(&self.objects(target), &secrets(), change);
            Vec::from_iter(names.expect("a render"))
        };
        SOURCES.with_borrow_mut(|all| remembered(all, key, find))
    }

    /// Returns objects with one patch for each setting.
    fn objects(self, target: Target) -> Objects {
        let mut machine = joined(target.role);
        machine.status.get_or_insert_default().talos_version =
            target.has_live_etcd.then(|| LIVE_ETCD.to_owned());
        let mut all = objects(&machine, "");
        let names = [
            "sysctls",
            "env",
            "certsans",
            "nodelabels",
            "sysfs",
            "network",
            "kubelet",
            "needed",
            "etcd",
        ];
        for (name, value) in names.into_iter().zip(self.0) {
            let shared = format!("{value:?}").to_lowercase();
            let own = match target.number {
                Some(number) => format!("{shared}-{number}"),
                None => shared.clone(),
            };
            let settings = match (name, value) {
                ("needed", Value::Absent) => json!({"certSANs": [own]}),
                ("needed", _) | (_, Value::Absent) => continue,
                ("network", _) => {
                    json!({"network": {"interfaces": [{"interface": "eth9", "mtu": 1500 + value as u16}]}})
                }
                ("kubelet", _) => json!({"kubelet": {"extraArgs": {"key": own}}}),
                ("etcd", _) => json!({"etcd": {"extraArgs": {"key": own}}}),
                ("certsans", _) => json!({"certSANs": [own]}),
                ("nodelabels", _) => json!({"nodeLabels": {"key": shared}}),
                _ => json!({(name): {"key": own}}),
            };
            let section = if name == "etcd" { "cluster" } else { "machine" };
            let text = json!({(section): settings}).to_string();
            let mut patch = objects(&all.machine, &text).patches.remove(0);
            patch.metadata.name = Some(name.to_owned());
            all.patches.push(patch);
        }
        all
    }
}

/// Returns the value of a key, and computes it if it is missing. With a value for each machine, the
/// renders of thousands of seeds would not fit into the memory, so a full map begins again.
fn remembered<K: Eq + Hash, V: Clone>(
    all: &mut HashMap<K, V>,
    key: K,
    compute: impl FnOnce() -> V,
) -> V {
    const ENTRIES_MAX: usize = 50_000;
    if all.len() >= ENTRIES_MAX {
        all.clear();
    }
    all.entry(key).or_insert_with(compute).clone()
}
