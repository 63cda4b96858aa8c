//! Determines the machine roles for which Talos must accept a patch.

use crate::rules::rendered::Sources;
use ichor_crds::{MachineRole, TalosConfigPatchSpec};
use std::collections::HashSet;

/// The roles of the machines that a patch targets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Roles {
    Both,
    Only(MachineRole),
    /// The target lists only machines that are not approved yet. The patch must then fit at least
    /// one role. The controller checks the rendered configuration once the real role is known
    /// [declare-in-any-order].
    Unknown,
}

impl Roles {
    /// Returns the role that the patch's target names, or else the roles of the approved machines
    /// that the target lists.
    pub(super) fn of(spec: &TalosConfigPatchSpec, sources: &Sources) -> Self {
        let Some(target) = &spec.target else {
            return Self::Both;
        };
        if let Some(role) = target.role {
            return Self::Only(role);
        }
        if target.machines.is_empty() {
            return Self::Both;
        }
        let names: HashSet<&String> = target.machines.iter().collect();
        let listed = sources.machines.iter().filter(|machine| {
            let name = machine.metadata.name.as_ref();
            machine.is_approved() && name.is_some_and(|name| names.contains(name))
        });
        let mut roles = listed.filter_map(|machine| machine.spec.role);
        let Some(first) = roles.next() else {
            return Self::Unknown;
        };
        if roles.all(|role| role == first) {
            Self::Only(first)
        } else {
            Self::Both
        }
    }

    /// Whether a targeted machine may have this role.
    pub(super) fn may_be(self, role: MachineRole) -> bool {
        match self {
            Self::Only(only) => only == role,
            Self::Both | Self::Unknown => true,
        }
    }
}
