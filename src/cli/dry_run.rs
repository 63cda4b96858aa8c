//! `--dry-run`, as in kubectl.

/// The value of `--dry-run`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum DryRun {
    /// Create the object.
    None,
    /// Print the object without sending it.
    Client,
    /// Let the API server validate the object without storing it.
    Server,
}

impl DryRun {
    /// Returns the text that kubectl prints after "created".
    pub(crate) fn suffix(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Client => " (dry run)",
            Self::Server => " (server dry run)",
        }
    }
}
