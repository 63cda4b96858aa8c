//! Reports what is left if a command could not create its objects.

use super::interrupt::Interrupts;
use super::outcome::Outcome;
use super::screen::{Label, Line, Screen};
use super::secret;
use crate::actions::creation::{Fate, NotCreated};
use crate::actions::error::ActionError;

/// Reports what is left, and returns the error unless a signal stopped the command. The error itself is printed like in kubectl, without
/// additions. `unknown` returns the advice for an object with this name that may exist.
pub fn not_created(
    failure: NotCreated,
    unknown: impl FnOnce(&str) -> String,
    screen: &mut Screen,
    interrupts: &Interrupts,
) -> anyhow::Result<Outcome> {
    let left = match (&failure.fate, failure.secret.map(secret::describe)) {
        (Fate::Refused, None | Some((true, _))) => return Err(failure.error.into()),
        (Fate::Unknown(name), Some((_, secret))) => format!("{}\n{secret}", unknown(name)),
        (Fate::Unknown(name), None) => unknown(name),
        (_, Some((_, secret))) => secret,
        (Fate::Abandoned, None) => "nothing was created".to_owned(),
    };
    if let Some(stop) = interrupts.stop().filter(|_| failure.fate != Fate::Refused) {
        let text = format!("{}; {left}", stop.word());
        screen.print_last(&[Line::step(Label::Failed, text)]);
        return Ok(Outcome::Stopped(stop));
    }
    screen.print_last(&[Line::step(Label::Warning, left)]);
    Err(failure.error.into())
}

/// The result of a request that creates an object.
pub enum Creation<T> {
    /// The object was created.
    Created(T),
    /// The object was not created, and will not be.
    Refused(ActionError),
    /// There was no answer. The object may exist, or may be created later.
    Unknown(Option<ActionError>),
}

/// Returns the result for the answer of the API server. `None` means that there was none.
pub fn creation_of<T>(answer: Option<Result<T, ActionError>>) -> Creation<T> {
    match answer {
        Some(Ok(created)) => Creation::Created(created),
        Some(Err(error)) if error.is_not_created() => Creation::Refused(error),
        Some(Err(error)) => Creation::Unknown(Some(error)),
        None => Creation::Unknown(None),
    }
}
