//! Tests what the migrations of all kinds share.

use crate::{StatusFormat, TalosMachine};
use serde_json::{Value, json};

fn machine(status: &Value) -> serde_json::Result<TalosMachine> {
    serde_json::from_value(json!({
        "metadata": {"name": "a"},
        "spec": {"approval": "Approved", "identity": {"uuid": "a"}},
        "status": status,
    }))
}

#[test]
fn a_status_without_a_format_is_migrated_once() {
    let read = machine(&json!({})).expect("a machine");
    let status = read.status.expect("a status");
    assert_eq!(status.format, StatusFormat::Migrated);
    let written = json!(status);
    assert_eq!(written["format"], 1);
    let again = machine(&written).expect("a machine").status;
    assert_eq!(again.expect("a status").format, StatusFormat::Current);
}

#[test]
fn a_status_of_a_later_format_is_not_read() {
    let error = machine(&json!({"format": 2})).expect_err("an unknown format");
    assert!(error.to_string().contains("status format 2"), "{error}");
}
