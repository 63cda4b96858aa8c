//! The plan that a user reviews and confirms before an operation is created.

mod cluster;
mod node;

pub use cluster::{obsolete_objects, parse_version};

use crate::actions::text::rows::Row;
use ichor_crds::TalosOperation;

/// An operation that is not created yet, with its description and the questions that confirm it.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The operation to create.
    pub operation: TalosOperation,
    /// The facts about the machine, if the operation acts on a single machine.
    pub rows: Vec<Row>,
    /// The paragraphs that describe what the operation will do.
    pub texts: Vec<String>,
    /// The machines in each stage of a shutdown. Empty for other operations, whose batches come
    /// from a preview.
    pub stages: Vec<Vec<String>>,
    /// The questions that the user must answer to confirm the operation.
    pub questions: Vec<Question>,
}

impl Plan {
    /// Drops the questions if the person has already agreed.
    #[must_use]
    pub fn without_questions_if(mut self, agreed: bool) -> Self {
        if agreed {
            self.questions.clear();
        }
        self
    }
}

/// A question that is answered with a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// The prompt that the user sees.
    pub text: String,
    /// The accepted answers.
    pub names: Vec<String>,
}

impl Question {
    /// Asks the user to type `name` to confirm `action`.
    pub fn name(name: &str, action: &str) -> Self {
        Self {
            text: format!("Type {name} to {action}: "),
            names: vec![name.to_owned()],
        }
    }
}
