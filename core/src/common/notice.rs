//! The content of a Kubernetes Event.

/// Something that a user wants to know about an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// Whether it is a warning.
    pub warning: bool,
    /// Reason of the Event.
    pub reason: String,
    /// Text of the Event.
    pub note: String,
}
