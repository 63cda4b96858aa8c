//! Reports objects that this version cannot decode [isolate-undecodable-objects].

use super::events::EventQueue;
use super::keys::Kind;
use super::store::Change;
use crate::runtime::metrics::Metrics;
use kube::ResourceExt;
use std::collections::HashMap;

/// Returns a subscriber that counts the undecodable objects of a kind, and writes an Event for each version of them.
pub(super) fn report<K: Kind>(
    events: EventQueue,
    metrics: Metrics,
) -> impl FnMut(&Change<K>) + Send + 'static {
    // By UID, with the last resourceVersion.
    let mut known = HashMap::<String, Option<String>>::new();
    move |change| {
        let before = known.len();
        match change {
            Change::Applied { object, .. } if !object.is_complete() => {
                let version = object.resource_version();
                let uid = object.uid().unwrap_or_default();
                if known.insert(uid, version.clone()) != Some(version) {
                    events.undecodable::<K>(object.meta());
                }
            }
            Change::Applied { object, .. } | Change::Deleted(object) => {
                known.remove(&object.uid().unwrap_or_default());
            }
        }
        if known.len() != before {
            metrics.undecodable(K::NAME, known.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::metrics::text;
    use ichor_core::Parsed;
    use ichor_crds::MachineReclaim;
    use prometheus_client::registry::Registry;
    use serde_json::{Value, json};
    use std::sync::Arc;

    #[test]
    fn each_version_of_an_undecodable_object_gets_one_event() {
        let (events, mut queued) = EventQueue::new();
        let mut registry = Registry::default();
        let metrics = Metrics::register(&mut registry);
        let mut subscriber = report::<MachineReclaim>(events, metrics);
        let object = |version: &str, force: Value| {
            let object = json!({
                "metadata": {"name": "a", "uid": "a", "resourceVersion": version},
                "spec": {"address": "10.5.0.7", "force": force},
            });
            Arc::new(Parsed::read(&object).expect("an object"))
        };
        let applied = |object| Change::Applied {
            object,
            before: None,
        };
        let odd = |version| object(version, json!("perhaps"));
        for (change, written, number) in [
            (applied(odd("1")), 1, 1),
            (applied(odd("1")), 0, 1),
            (applied(odd("2")), 1, 1),
            (applied(object("3", json!(true))), 0, 0),
            (applied(odd("4")), 1, 1),
            (Change::Deleted(odd("4")), 0, 0),
        ] {
            subscriber(&change);
            let events = std::iter::from_fn(|| queued.try_recv().ok());
            assert_eq!(events.count(), written, "{change:?}");
            let line =
                format!("ichor_undecodable_objects{{controller=\"machinereclaim\"}} {number}");
            let text = text(&registry).expect("text");
            assert!(text.contains(&line), "{change:?}: {text}");
        }
    }
}
