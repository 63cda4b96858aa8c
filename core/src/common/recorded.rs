//! The proof that a destructive call was recorded [at-most-once].

/// An order whose record the API server has stored. Every call that stops, wipes, installs or bootstraps a machine requires one. Only this
/// crate creates it, from the object as it was stored, and it can be used only once.
#[derive(Debug)]
pub struct Recorded<T>(T);

impl<T> Recorded<T> {
    /// Returns the proof if the stored object has the record of `order`.
    pub(crate) fn if_stored(is_stored: bool, order: T) -> Option<Self> {
        is_stored.then_some(Self(order))
    }

    /// Returns the order, to look at it.
    pub fn order(&self) -> &T {
        &self.0
    }

    /// Returns the order, to send it.
    pub fn into_order(self) -> T {
        self.0
    }
}
