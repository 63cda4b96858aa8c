//! Reads the values in `extraArgs` as the programs of Kubernetes and etcd do.

use serde_json::Value;

/// Reads the value of an argument as a decimal number. Of a repeated one, a program takes the last.
pub fn argument_number(value: &Value) -> Option<i64> {
    match value {
        Value::Array(all) => {
            let numbers: Option<Vec<_>> = all.iter().map(argument_number).collect();
            numbers?.pop()
        }
        Value::String(text) => text.parse().ok(),
        other => other.as_i64(),
    }
}
