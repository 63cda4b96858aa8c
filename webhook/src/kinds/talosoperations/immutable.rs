//! Only `paused` can change after creation [immutable-until-gone].

use super::Facts;
use crate::review::field::FieldError;
use ichor_core::operations::{Request, blocks};

pub(super) fn only_paused_changes(facts: &Facts) -> Vec<FieldError> {
    let Some((spec, old)) = facts.change_of_spec() else {
        return Vec::new();
    };
    let (new_blocks, old_blocks) = (blocks(spec), blocks(old));
    let removed = old_blocks.keys().filter(|it| !new_blocks.contains_key(*it));
    let changed = new_blocks
        .iter()
        .filter(|(name, block)| old_blocks.get(*name) != Some(block));
    let mut fields = Vec::new();
    fields.extend((spec.cluster_ref != old.cluster_ref).then_some("clusterRef"));
    fields.extend((spec.kind != old.kind).then_some("kind"));
    fields.extend(
        changed
            .map(|(name, _)| name)
            .chain(removed)
            .map(String::as_str),
    );
    let why = "cannot be set, cleared or changed after creation; create another TalosOperation";
    let error = |field| FieldError::forbidden(format!("spec.{field}"), why);
    fields.into_iter().map(error).collect()
}

/// An etcd restore cannot be paused after it has started, but it can be resumed (record 0095, first amendment).
pub(super) fn started_restore_cannot_pause(facts: &Facts) -> Vec<FieldError> {
    let (Some((spec, old)), Some(status)) = (facts.change_of_spec(), facts.status()) else {
        return Vec::new();
    };
    let pauses = spec.paused == Some(true) && old.paused != Some(true);
    if Request::of(old).restore().is_none() || !status.has_started() || !pauses {
        return Vec::new();
    }
    let why = "an etcd restore cannot be paused after it has started; it pauses by itself when a step fails";
    vec![FieldError::forbidden("spec.paused", why)]
}
