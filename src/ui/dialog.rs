//! Lets the user review a change before it is made [show-before-asking].
//!
//! A change takes two calls of the same method. The first call returns a review and writes nothing.
//! The second call carries a confirmation with the user's answers, and makes the change.

use super::user::User;
use crate::actions::api::gitops;
use crate::actions::text::rows::{Row, Values};
use crate::actions::view::plan::Question;
use connectrpc::ConnectError;
use ichor_api::{Confirmation, Fact, Review};
use serde::Serialize;
use sha2::{Digest as _, Sha256};

/// Validates the answer to one question.
struct AnswerCheck {
    is_right: Box<dyn Fn(&str) -> bool + Send + Sync>,
    /// The error message for a wrong answer.
    error_message: String,
}

/// The review of a change, and the checks for the answers to its questions. The checks stay on the
/// server, so that the browser never learns a fingerprint that the user must read from a console.
pub struct Dialog {
    pub review: Review,
    checks: Vec<AnswerCheck>,
}

/// Whether a call may make its change.
pub enum Outcome {
    /// The user has yet to confirm. The call returns this review, and writes nothing.
    NeedsReview(Box<Review>),
    /// The user has confirmed, or the change needs no confirmation. The call makes the change.
    Confirmed,
}

impl Outcome {
    /// Whether the call should make the change.
    pub(crate) fn is_confirmed(&self) -> bool {
        matches!(self, Self::Confirmed)
    }

    /// Returns the review for the response, or `None` if the change is confirmed.
    pub(crate) fn into_review(self) -> Option<Review> {
        match self {
            Self::NeedsReview(review) => Some(*review),
            Self::Confirmed => None,
        }
    }
}

impl Dialog {
    /// Starts an empty dialog. `subject` holds everything that must not change between the review
    /// and the confirmation.
    pub fn new(subject: &impl Serialize) -> Self {
        Self {
            review: Review {
                digest: digest(subject),
                ..Review::default()
            },
            checks: Vec::new(),
        }
    }

    /// Adds rows of facts to the review.
    pub fn show(&mut self, rows: &[Row]) {
        self.review.facts.extend(facts(rows));
    }

    /// Adds a paragraph to the review.
    pub fn say(&mut self, text: impl Into<String>) {
        self.review.paragraphs.push(text.into());
    }

    /// Adds the YAML of the object, as it will be after the change, to the review. Also warns if
    /// Flux or Argo CD manages the object.
    pub fn show_manifest<K: kube::Resource<DynamicType = ()> + Serialize>(&mut self, object: &K) {
        self.review.yaml = gitops::yaml(object);
        self.review.warnings.extend(gitops::warning(object));
    }

    /// Asks a question. A wrong answer fails with `error_message`.
    pub fn ask(
        &mut self,
        question: &str,
        error_message: String,
        is_right: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) {
        self.review
            .questions
            .push(question.trim_end_matches([':', ' ']).to_owned());
        self.checks.push(AnswerCheck {
            is_right: Box::new(is_right),
            error_message,
        });
    }

    /// Asks the user to type one of the names that the question accepts.
    pub fn ask_name(&mut self, Question { text, names }: Question) {
        let error_message = format!("That is not {}", names.join(" or "));
        self.ask(&text, error_message, move |typed| {
            names.iter().any(|name| name == typed)
        });
    }

    /// Checks the user's confirmation. A call without a confirmation gets the review.
    ///
    /// Fails if the subject has changed since the review, if the review has a refusal, or if an
    /// answer is wrong.
    pub fn check_confirmation(
        mut self,
        user: &User,
        confirmation: Option<&Confirmation>,
    ) -> Result<Outcome, ConnectError> {
        let Some(Confirmation {
            digest, answers, ..
        }) = confirmation
        else {
            let mut warnings = user.warnings();
            warnings.retain(|warning| !self.review.warnings.contains(warning));
            self.review.warnings.extend(warnings);
            return Ok(Outcome::NeedsReview(Box::new(self.review)));
        };
        // A client that sends no digest accepts the change even if the subject has changed.
        if !digest.is_empty() && *digest != self.review.digest {
            return Err(ConnectError::aborted(
                "Something changed after it was shown, so nothing was written. Review it again.",
            ));
        }
        if !self.review.refusal.is_empty() {
            return Err(ConnectError::failed_precondition(self.review.refusal));
        }
        // A missing answer is checked as an empty text.
        let answers = answers
            .iter()
            .map(|answer| answer.trim())
            .chain(std::iter::repeat(""));
        for (check, typed) in self.checks.iter().zip(answers) {
            if !(check.is_right)(typed) {
                let error_message = &check.error_message;
                return Err(ConnectError::invalid_argument(format!(
                    "{error_message}. Nothing was changed."
                )));
            }
        }
        Ok(Outcome::Confirmed)
    }
}

/// Returns the SHA-256 of the subject's JSON, in hexadecimal.
pub fn digest(subject: &impl Serialize) -> String {
    hex::encode(Sha256::digest(
        serde_json::to_vec(subject).unwrap_or_default(),
    ))
}

/// Converts the rows of a view to their form in the API.
pub fn facts(rows: &[Row]) -> Vec<Fact> {
    let fact = |row: &Row| Fact {
        label: row.label.to_owned(),
        values: match row.values.clone() {
            Values::Text(text) => vec![text],
            Values::Separate(values) | Values::List(values) => values,
            Values::Described(entries) => entries
                .iter()
                .map(|(name, about)| format!("{name} ({about})"))
                .collect(),
        },
        ..Fact::default()
    };
    rows.iter().map(fact).collect()
}
