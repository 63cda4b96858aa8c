//! Reads the values in `extraArgs` as the programs of Kubernetes and etcd do.

use serde_json::Value;

/// Reads the value of an argument as a decimal number. A list stands for a repeated argument: every
/// value must be a number, and the last value wins.
pub fn argument_number(value: &Value) -> Option<i64> {
    match value {
        Value::Array(values) => {
            let numbers: Option<Vec<_>> = values.iter().map(argument_number).collect();
            numbers?.pop()
        }
        Value::String(text) => text.parse().ok(),
        other => other.as_i64(),
    }
}
