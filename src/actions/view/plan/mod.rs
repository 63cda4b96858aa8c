//! What a person sees and types before an operation is created.

mod cluster;
mod node;

pub use cluster::{obsolete, version};

use crate::actions::text::rows::Row;
use ichor_crds::TalosOperation;

/// An operation to start, and what a person sees and types before.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The operation.
    pub operation: TalosOperation,
    /// The facts about its machine.
    pub rows: Vec<Row>,
    /// What will happen.
    pub texts: Vec<String>,
    /// The machines in each stage of a shutdown. Other operations have a preview.
    pub stages: Vec<Vec<String>>,
    /// The questions.
    pub questions: Vec<Question>,
}

impl Plan {
    /// Drops the questions if the person has already agreed.
    #[must_use]
    pub fn unless(mut self, agreed: bool) -> Self {
        self.questions.retain(|_| !agreed);
        self
    }
}

/// A question that is answered with a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// The question.
    pub text: String,
    /// The right answers.
    pub names: Vec<String>,
}

impl Question {
    /// Asks for the name of what the action is done to.
    pub fn name(name: &str, action: &str) -> Self {
        Self {
            text: format!("Type {name} to {action}: "),
            names: vec![name.to_owned()],
        }
    }
}
