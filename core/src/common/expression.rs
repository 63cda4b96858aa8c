//! Runs CEL expressions on Kubernetes objects.

use serde_json::Value;
use std::collections::HashMap;

/// Size of the stack for an expression that is nested 32 levels deep. Only the used part needs memory.
const STACK: usize = 32 << 20;

/// Runs the parser or the interpreter, which may need more stack than a thread of the controller has. `None` if it panics.
pub(crate) fn with_stack<T: Send>(run: impl FnOnce() -> T + Send) -> Option<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK);
        thread.spawn_scoped(scope, run).ok()?.join().ok()
    })
}

/// Converts an object as Kubernetes does. The library would make a positive number unsigned, so that `replicas - 1` fails.
pub(crate) fn converted(value: &Value) -> cel::Value {
    match value {
        Value::Null => cel::Value::Null,
        Value::Bool(it) => (*it).into(),
        Value::Number(it) => it
            .as_i64()
            .map_or_else(|| it.as_f64().unwrap_or_default().into(), Into::into),
        Value::String(it) => it.as_str().into(),
        Value::Array(all) => all.iter().map(converted).collect::<Vec<_>>().into(),
        Value::Object(all) => {
            let fields = all
                .iter()
                .map(|(key, value)| (key.clone(), converted(value)));
            fields.collect::<HashMap<_, _>>().into()
        }
    }
}
