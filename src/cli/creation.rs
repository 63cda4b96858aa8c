//! Reports what is left if a command could not create its objects.

use super::interrupt::Interrupts;
use super::outcome::Outcome;
use super::screen::{Label, Line, Screen};
use super::secret;
use crate::actions::api::creation::{Fate, NotCreated};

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
