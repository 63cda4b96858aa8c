//! Shows what happens while a command follows an object.

pub use crate::actions::api::follow::{Follower, Update};

use super::errors;
use super::screen::{Label, Line, Screen};
use crate::actions::api::error::ActionError;
use crate::actions::api::object::Namespaced;
use tokio::time::{Instant, timeout_at};

/// Returns the line to print for [`Update::Unreachable`].
pub fn still_trying(error: ActionError) -> Line {
    let cause = errors::render(&error.into());
    let text = format!("the API server cannot be reached ({cause}); still trying");
    Line::step(Label::Wait, text)
}

/// Waits for one update of `object`, which messages call `name`. Returns false if the deadline passes first.
pub async fn update<K: Namespaced + Send + 'static>(
    follower: &mut Follower<K>,
    object: &mut K,
    name: &str,
    screen: &mut Screen,
    deadline: Instant,
) -> anyhow::Result<bool> {
    let Ok(update) = timeout_at(deadline, follower.next()).await else {
        return Ok(false);
    };
    match update? {
        Update::Changed(changed) => *object = *changed,
        Update::Deleted => anyhow::bail!("{name} was deleted"),
        Update::Unreachable(error) => screen.print(&[still_trying(error)])?,
    }
    Ok(true)
}
