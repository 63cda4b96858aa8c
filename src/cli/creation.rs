//! Reports what is left if a command could not create its objects.

use super::interrupt::Interrupts;
use super::outcome::Outcome;
use super::screen::{Label, Line, Screen};
use super::secret;
use crate::actions::api::creation::{Fate, NotCreated};

/// Reports what is left, and returns the error unless a signal stopped the command. The error
/// itself is printed like in kubectl, without additions. `unknown` gets the name of an object that
/// may or may not exist, and returns the advice for that object.
pub fn not_created(
    failure: NotCreated,
    unknown: impl FnOnce(&str) -> String,
    screen: &mut Screen,
    interrupts: &Interrupts,
) -> anyhow::Result<Outcome> {
    let left = match (&failure.fate, failure.secret.map(secret::describe)) {
        (Fate::Refused, Some(cleanup)) if cleanup.needs_action => cleanup.text,
        (Fate::Refused, _) => return Err(failure.error.into()),
        (Fate::Unknown(name), Some(cleanup)) => format!("{}\n{}", unknown(name), cleanup.text),
        (Fate::Unknown(name), None) => unknown(name),
        (Fate::Abandoned, Some(cleanup)) => cleanup.text,
        (Fate::Abandoned, None) => "nothing was created".to_owned(),
    };
    if let Some(stop) = interrupts.stop()
        && failure.fate != Fate::Refused
    {
        let text = format!("{}; {left}", stop.word());
        screen.print_last(&[Line::step(Label::Failed, text)]);
        return Ok(Outcome::Stopped(stop));
    }
    screen.print_last(&[Line::step(Label::Warning, left)]);
    Err(failure.error.into())
}
