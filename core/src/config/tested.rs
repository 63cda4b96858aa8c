//! Parses a patch before a render, and repeats the tests that admission has run on it.
//!
//! Admission alone is not enough, because a patch may be older than its cluster, and its Secret may
//! have changed since [declare-in-any-order] [patches-keep-trust] [patches-keep-specs].

use super::patch_text;
use ichor_crds::{
    ALLOW_UNKNOWN, MachineRole, TalosClusterSpec, TalosConfigPatch, TalosMachineSpec,
};
use ichor_machineconfig::{Circumstances, Patch};
use kube::ResourceExt as _;
use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

/// A stored patch, with the part of it that a machine gets.
pub(super) type Tested<'a> = (&'a TalosConfigPatch, Rc<Patch>);

/// A cache of the patches that pass their tests on every machine of a role. The tests take several
/// times as long as a render.
#[derive(Default)]
pub struct TestedPatches(RefCell<HashMap<Inputs, Rc<Patch>>>);

/// The key of the cache: everything that the test of a cached patch depends on.
#[derive(PartialEq, Eq, Hash)]
struct Inputs {
    text: String,
    allowed: Option<String>,
    contract: String,
    names_contract: bool,
    is_secret: bool,
    control_plane: bool,
}

/// Why a patch cannot be used.
pub(super) enum Refusal {
    /// The reason and the remedy. They may have values from a Secret.
    Patch(String),
    /// Ichor cannot render this contract.
    Contract(String),
}

impl TestedPatches {
    /// Tests a patch that a machine gets after the `earlier` patches. Returns the part of the patch
    /// that applies to the role of the machine.
    pub(super) fn test(
        &self,
        stored: &TalosConfigPatch,
        earlier: &[Tested<'_>],
        cluster: &TalosClusterSpec,
        machine: &TalosMachineSpec,
    ) -> Result<Rc<Patch>, Refusal> {
        if let Some(reason) = patch_text::other_contract(&stored.spec, cluster) {
            return Err(Refusal::Patch(reason));
        }
        let contract = patch_text::contract_of(cluster);
        let control_plane = machine.role == Some(MachineRole::ControlPlane);
        let inputs = Inputs {
            text: stored.spec.patch.clone(),
            allowed: stored.annotations().get(ALLOW_UNKNOWN).cloned(),
            contract: contract.to_owned(),
            names_contract: stored.spec.contract.is_some(),
            is_secret: stored.spec.secret_ref.is_some(),
            control_plane,
        };
        if let Some(cached) = self.0.borrow().get(&inputs) {
            return Ok(Rc::clone(cached));
        }
        let allowed = patch_text::allowed(stored.annotations());
        let mut patch = patch_text::parse(&stored.spec, &allowed).map_err(Refusal::Patch)?;
        if let Cow::Owned(part) = patch_text::for_role(&stored.spec, &patch, control_plane) {
            patch = part;
        }
        let mut trial = patch.try_on_sample(contract, control_plane);
        let passes_alone = matches!(&trial, Some(Ok(alone)) if alone.rejections.is_empty());
        if !passes_alone {
            let earlier = earlier.iter().map(|(_, other)| &**other);
            trial = patch.try_after(earlier, contract, control_plane);
        }
        let trial = trial
            .ok_or_else(|| Refusal::Contract(contract.to_owned()))?
            .map_err(|error| Refusal::Patch(error.to_string()))?;
        let forbidden = trial.forbidden(&Circumstances {
            patch: &stored.spec,
            cluster: Some(cluster),
            has_hostname: machine.hostname.is_some(),
            // For an inline patch, admission has already checked the permissions of its author.
            may_read_bundle: true,
        });
        if let Some(change) = forbidden.first() {
            let remedy = change.remedy.as_deref().unwrap_or("remove this field");
            return Err(Refusal::Patch(format!(
                "it may not change {}; {remedy}",
                change.field
            )));
        }
        // Check the Node labels only for a patch from a Secret. Admission checks an inline patch,
        // and lets it keep bad labels that it had before [old-defects-may-stay].
        if inputs.is_secret
            && let Some(problem) = trial.node.problems(control_plane).into_iter().next()
        {
            return Err(Refusal::Patch(problem));
        }
        let patch = Rc::new(patch);
        // Cache the patch only if the result depends neither on earlier patches nor on the specs.
        if passes_alone && trial.protected.is_empty() {
            self.0.borrow_mut().insert(inputs, Rc::clone(&patch));
        }
        Ok(patch)
    }
}
