//! A type that proves that a destructive call to Talos was written to the API server before it is
//! sent. A restarted controller then knows of the call, and does not repeat it [at-most-once].

/// The arguments of a destructive call (the "order"), which an object in the API server records.
///
/// Every call that stops, wipes, installs or bootstraps a machine requires this proof. Only this
/// crate can create the proof, and does so from the stored object. Sending the order consumes the
/// proof.
#[derive(Debug)]
pub struct Recorded<T>(T);

impl<T> Recorded<T> {
    /// Returns the proof for `order` if `is_stored`, which says that the stored object records it.
    pub(crate) fn if_stored(is_stored: bool, order: T) -> Option<Self> {
        is_stored.then_some(Self(order))
    }

    /// Returns the order without consuming the proof.
    pub fn order(&self) -> &T {
        &self.0
    }

    /// Consumes the proof, and returns the order to send.
    pub fn into_order(self) -> T {
        self.0
    }
}
