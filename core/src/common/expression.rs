//! Helpers for running CEL expressions on Kubernetes objects.

use serde_json::Value;
use std::collections::HashMap;

/// Stack size in bytes, enough for an expression that is nested 32 levels deep. Only the part that
/// is used takes up memory.
const STACK_SIZE: usize = 32 << 20;

/// Calls `run` on a thread with a large stack, because the CEL parser and interpreter may need more
/// than a controller thread has. Returns `None` if the thread cannot start or panics.
pub(crate) fn with_stack<T: Send>(run: impl FnOnce() -> T + Send) -> Option<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_SIZE);
        thread.spawn_scoped(scope, run).ok()?.join().ok()
    })
}

/// Converts JSON to a CEL value with signed integers, as Kubernetes does. The `cel` crate's own
/// conversion makes positive numbers unsigned, so `replicas - 1` would fail.
pub(crate) fn to_cel(value: &Value) -> cel::Value {
    match value {
        Value::Null => cel::Value::Null,
        Value::Bool(flag) => (*flag).into(),
        Value::Number(number) => number
            .as_i64()
            .map_or_else(|| number.as_f64().unwrap_or_default().into(), Into::into),
        Value::String(text) => text.as_str().into(),
        Value::Array(items) => items.iter().map(to_cel).collect::<Vec<_>>().into(),
        Value::Object(fields) => fields
            .iter()
            .map(|(key, value)| (key.clone(), to_cel(value)))
            .collect::<HashMap<_, _>>()
            .into(),
    }
}
