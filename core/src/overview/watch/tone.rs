//! The tone of a line in a watch.

/// What an entry means for the reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// Ichor works on the object, or will do so in its turn.
    Working,
    /// The object has no work left.
    Done,
    /// The object has work for later, such as a scheduled upgrade.
    Later,
    /// The user has to act.
    NeedsUser,
    /// The object is broken, or its state is not known.
    Fault,
}
