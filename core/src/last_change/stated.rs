//! Wraps a value that is stored in a condition, and tracks whether that condition must be written.

use ichor_crds::condition;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;

/// The time and the generation for the conditions that a reconcile writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The current time.
    pub now: Timestamp,
    /// The generation of the TalosMachine.
    pub generation: Option<i64>,
}

/// The value of a condition.
///
/// A value that was read from the status is never written back, so its condition keeps every byte,
/// including a reason or a message of another release. A value from [`Stated::new`] is written, and
/// gets the current generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stated<T> {
    value: T,
    write: Write,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Write {
    /// The condition stays as it is.
    Nothing,
    /// The condition keeps its transition time unless its status changes.
    Update(Stamp),
    /// The condition gets a new transition time.
    Replace(Stamp),
}

/// The status, the reason and the message of a condition.
pub(super) struct Wording {
    pub(super) is_true: bool,
    pub(super) reason: String,
    pub(super) message: String,
}

impl<T> Stated<T> {
    /// States a value. An existing condition keeps its transition time unless its status changes.
    pub fn new(value: T, stamp: Stamp) -> Self {
        Self {
            value,
            write: Write::Update(stamp),
        }
    }

    /// States a value in a new condition, whose transition time is now.
    pub fn with_new_transition(value: T, stamp: Stamp) -> Self {
        Self {
            value,
            write: Write::Replace(stamp),
        }
    }

    pub(super) fn stored(value: T) -> Self {
        Self {
            value,
            write: Write::Nothing,
        }
    }

    /// Returns the value.
    pub fn value(&self) -> &T {
        &self.value
    }
}

/// Writes a value into the condition of type `kind`. Without a value, it removes that condition.
pub(super) fn write<T>(
    conditions: &mut Vec<Condition>,
    kind: &str,
    stated: Option<&Stated<T>>,
    to_wording: impl FnOnce(&T) -> Wording,
) {
    let remove = |conditions: &mut Vec<Condition>| conditions.retain(|other| other.type_ != kind);
    let Some(stated) = stated else {
        return remove(conditions);
    };
    let stamp = match stated.write {
        Write::Nothing => return,
        Write::Update(stamp) => stamp,
        Write::Replace(stamp) => {
            remove(conditions);
            stamp
        }
    };
    let wording = to_wording(&stated.value);
    condition(
        conditions,
        kind,
        wording.is_true,
        &wording.reason,
        &wording.message,
        stamp.generation,
        stamp.now,
    );
}
