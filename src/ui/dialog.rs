//! Every change is shown first, and made when the same call returns with the answers [show-before-asking].

use super::user::User;
use crate::actions::api::gitops;
use crate::actions::text::rows::{Row, Values};
use crate::actions::view::plan::Question;
use connectrpc::ConnectError;
use ichor_api::{Confirmation, Fact, Review};
use serde::Serialize;
use sha2::{Digest as _, Sha256};

type Check = Box<dyn Fn(&str) -> bool + Send + Sync>;

/// What is shown, and the checks of the answers. These stay on the server, because a fingerprint must come from a console.
pub struct Dialog {
    pub review: Review,
    checks: Vec<(Check, String)>,
}

impl Dialog {
    /// `subject` is everything that must not change between the review and the confirmation.
    pub fn new(subject: &impl Serialize) -> Self {
        Self {
            review: Review {
                digest: digest(subject),
                ..Review::default()
            },
            checks: Vec::new(),
        }
    }

    pub fn show(&mut self, rows: &[Row]) {
        self.review.facts.extend(facts(rows));
    }

    pub fn say(&mut self, text: impl Into<String>) {
        self.review.paragraphs.push(text.into());
    }

    /// Shows the object after the change, and warns if it comes from Git.
    pub fn writes<K: kube::Resource<DynamicType = ()> + Serialize>(&mut self, object: &K) {
        self.review.yaml = gitops::yaml(object);
        self.review.warnings.extend(gitops::warning(object));
    }

    /// Asks a question. `wrong` is the error for a wrong answer.
    pub fn ask(
        &mut self,
        question: &str,
        wrong: String,
        is_right: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) {
        self.review
            .questions
            .push(question.trim_end_matches([':', ' ']).to_owned());
        self.checks.push((Box::new(is_right), wrong));
    }

    pub fn ask_name(&mut self, Question { text, names }: Question) {
        let wrong = format!("That is not {}", names.join(" or "));
        self.ask(&text, wrong, move |typed| {
            names.iter().any(|it| it == typed)
        });
    }

    /// Returns the review without a confirmation, and `None` if the change is to be made.
    pub fn unless_confirmed(
        mut self,
        user: &User,
        confirmation: Option<&Confirmation>,
    ) -> Result<Option<Review>, ConnectError> {
        let Some(Confirmation {
            digest, answers, ..
        }) = confirmation
        else {
            let mut warnings = user.warnings();
            warnings.retain(|warning| !self.review.warnings.contains(warning));
            self.review.warnings.extend(warnings);
            return Ok(Some(self.review));
        };
        if !digest.is_empty() && *digest != self.review.digest {
            return Err(ConnectError::aborted(
                "Something changed after it was shown, so nothing was written. Review it again.",
            ));
        }
        if !self.review.refusal.is_empty() {
            return Err(ConnectError::failed_precondition(self.review.refusal));
        }
        let answers = answers
            .iter()
            .map(|it| it.trim())
            .chain(std::iter::repeat(""));
        match self
            .checks
            .iter()
            .zip(answers)
            .find(|((is_right, _), typed)| !is_right(typed))
        {
            Some(((_, wrong), _)) => Err(ConnectError::invalid_argument(format!(
                "{wrong}. Nothing was changed."
            ))),
            None => Ok(None),
        }
    }
}

pub fn digest(subject: &impl Serialize) -> String {
    format!(
        "{:x}",
        Sha256::digest(serde_json::to_vec(subject).unwrap_or_default())
    )
}

pub fn facts(rows: &[Row]) -> Vec<Fact> {
    let fact = |row: &Row| Fact {
        label: row.label.to_owned(),
        values: match row.values.clone() {
            Values::Text(text) => vec![text],
            Values::Separate(all) | Values::List(all) => all,
            Values::Described(all) => all
                .iter()
                .map(|(name, about)| format!("{name} ({about})"))
                .collect(),
        },
        ..Fact::default()
    };
    rows.iter().map(fact).collect()
}
