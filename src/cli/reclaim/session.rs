//! Follows one request and asks for the consent, until the request or the command ends.

use super::args::ReclaimArgs;
use super::finish;
use super::progress::Progress;
use super::start::announce;
use crate::actions::api::creation::{Caller as _, discard};
use crate::actions::api::error::ActionError;
use crate::actions::api::permission;
use crate::actions::api::stored_secret::StoredSecret;
use crate::actions::machine::reclaim::{self, Consent, Next, Started, confirm_reclaim};
use crate::actions::text::rows::visible;
use crate::cli::answers::{Answers, TRIES};
use crate::cli::follow::{Follower, Update, still_trying};
use crate::cli::interrupt::{Interrupts, Stop};
use crate::cli::outcome::Outcome;
use crate::cli::output::{self, OutputFormat};
use crate::cli::screen::{Label, Line, Screen};
use crate::cli::{errors, secret};
use ichor_core::cluster::webhook_check::failed_call;
use ichor_crds::{MachineReclaim, ReclaimPhase};
use kube::Client;
use tokio::time::Instant;

/// A run of the command with one request.
pub struct Session {
    client: Client,
    request: MachineReclaim,
    secret: Option<StoredSecret>,
    progress: Progress,
    screen: Screen,
    answers: Answers,
    follower: Follower<MachineReclaim>,
    interrupts: Interrupts,
    /// When this command created the request, if it did.
    began: Option<Instant>,
    deadline: Instant,
}

/// The result of a question.
enum Asked {
    /// The correct answer was typed.
    Typed,
    /// There is no answer. The command ends with this outcome, or the request no longer needs the answer.
    Unanswered(Option<Outcome>),
}

impl Session {
    /// Creates a session for a request.
    pub fn new(
        client: Client,
        started: Started,
        screen: Screen,
        interrupts: Interrupts,
        args: &ReclaimArgs,
    ) -> Self {
        let now = Instant::now();
        Self {
            follower: Follower::new(&client, &started.request),
            interrupts,
            client,
            request: started.request,
            secret: started.secret,
            progress: Progress::default(),
            screen,
            answers: Answers::new(),
            began: args.request.is_none().then_some(now),
            deadline: now + args.timeout,
        }
    }

    /// Follows the request, and prints it in this `format`. At the end, it removes the spinner, and the Secret if it is no longer needed.
    pub async fn run(mut self, format: Option<OutputFormat>) -> Outcome {
        let mut ended = self.follow().await;
        if let (Ok(outcome), Some(format)) = (&ended, format) {
            ended = output::print(&self.request, format).map(|()| *outcome);
        }
        let outcome = ended.unwrap_or_else(|error| self.failed(&error));
        if matches!(reclaim::next(&self.request), Next::End(_)) {
            self.delete_secret().await;
        } else if let Some(secret) = self.secret.take() {
            // The controller needs it until the request ends.
            let text = secret::still_needed(&secret);
            self.screen.print_last(&[Line::step(Label::Warning, text)]);
        }
        self.screen.clear_spinner();
        outcome
    }

    /// Deletes the Secret of `--talosconfig`, or shows the command that deletes it.
    async fn delete_secret(&mut self) {
        let Some(secret) = self.secret.take() else {
            return;
        };
        let cleanup = secret::describe(discard(secret, &mut self.interrupts).await);
        if cleanup.needs_action {
            self.screen
                .print_last(&[Line::step(Label::Warning, cleanup.text)]);
        }
    }

    /// Reports the error that ends this command but not the reclaim, and what continues.
    fn failed(&mut self, error: &anyhow::Error) -> Outcome {
        self.screen.clear_spinner();
        errors::print(error);
        let lines = match reclaim::next(&self.request) {
            Next::End(_) => finish::show_again(&self.request),
            Next::Ask => finish::waits_for_confirmation(&self.request, "The command ended"),
            Next::Wait => finish::continues(&self.request, "The command ended"),
        };
        self.screen.print_last(&lines);
        Outcome::Failed
    }

    /// Follows the request until it ends, or until this command has to end.
    async fn follow(&mut self) -> anyhow::Result<Outcome> {
        let text = announce(&self.request, self.began.is_some());
        self.screen.print(&[Line::step(Label::Request, text)])?;
        loop {
            let answered_in = self.began.map(|began| began.elapsed());
            let lines = self.progress.new_lines(&self.request, answered_in);
            self.screen.print(&lines)?;
            let next = reclaim::next(&self.request);
            if matches!(next, Next::End(_)) {
                self.delete_secret().await;
            }
            let ended = match next {
                Next::End(ReclaimPhase::Done) => {
                    let (screen, interrupts) = (&mut self.screen, &mut self.interrupts);
                    return finish::register(&self.client, &self.request, screen, interrupts).await;
                }
                Next::End(_) => return Ok(Outcome::Failed),
                Next::Ask => self.consent().await?,
                Next::Wait => self.wait().await?,
            };
            if let Some(outcome) = ended {
                return Ok(outcome);
            }
        }
    }

    /// Waits for an update. Ctrl-C and the timeout end this command, but not the reclaim.
    async fn wait(&mut self) -> anyhow::Result<Option<Outcome>> {
        let phase = self.request.status.as_ref().map(|status| status.phase);
        self.screen
            .show_spinner(waiting_for(phase.unwrap_or_default()));
        let update = tokio::select! {
            update = self.follower.next() => update?,
            stop = self.interrupts.next() => {
                self.screen.print_last(&finish::continues(&self.request, stop.word()));
                return Ok(Some(Outcome::Continues));
            }
            () = tokio::time::sleep_until(self.deadline) => {
                self.screen.print(&finish::continues(&self.request, "Timed out"))?;
                return Ok(Some(Outcome::Continues));
            }
        };
        match update {
            Update::Changed(request) => self.request = *request,
            Update::Deleted => return self.deleted().await.map(Some),
            Update::Unreachable(error) => self.screen.print(&[still_trying(error)])?,
        }
        Ok(None)
    }

    /// Handles the deletion of the request. If the request did not own its Secret, the Secret still exists and is deleted.
    async fn deleted(&mut self) -> anyhow::Result<Outcome> {
        self.delete_secret().await;
        self.screen.print(&finish::deleted(&self.request))?;
        Ok(Outcome::Failed)
    }

    /// Asks for the consent and writes it to the request.
    async fn consent(&mut self) -> anyhow::Result<Option<Outcome>> {
        let began = Instant::now();
        let ended = self.ask_and_confirm().await;
        if self.answers.on_terminal() {
            // The time that a person takes to type is not a part of the timeout.
            self.deadline += began.elapsed();
        }
        ended
    }

    async fn ask_and_confirm(&mut self) -> anyhow::Result<Option<Outcome>> {
        let status = self.request.status.as_ref();
        let Some(inspection) = status.and_then(|status| status.inspection.clone()) else {
            return Ok(None);
        };
        let metadata = &self.request.metadata;
        let namespace = metadata.namespace.as_deref().unwrap_or_default();
        let verbs = ["patch", "reclaim"];
        let allowed = permission::require::<MachineReclaim>(
            &self.client,
            namespace,
            &verbs,
            metadata.name.as_deref(),
        );
        if let Err(error @ ActionError::NotAllowed(_)) =
            self.interrupts.unless_stopped(allowed).await
        {
            return Err(error.into());
        }
        if let Some(text) = reclaim::objection(&self.request) {
            self.screen.print(&[Line::step(Label::Waiting, text)])?;
        }
        let preamble = reclaim::preamble(&self.request, &inspection);
        let mut preamble: Vec<_> = preamble.into_iter().map(Line::Plain).collect();
        if !self.answers.on_terminal() {
            let text = "Standard input is not a terminal: the answer is read from it until --timeout passes.";
            preamble.push(Line::Plain(text.to_owned()));
        }
        self.screen.print(&preamble)?;
        let question = "Type the machine's UUID to wipe it: ";
        let wrong = format!(
            "that is not the machine's UUID, which is {}; nothing was wiped",
            inspection.identity.uuid
        );
        let is_uuid = |typed: &str| reclaim::is_uuid(typed, &inspection);
        if let Asked::Unanswered(ended) = self.ask(question, &wrong, is_uuid).await? {
            return Ok(ended);
        }
        let consent = Consent::required(&self.request, &inspection);
        if let Some(name) = &consent.cluster_name {
            let question = "Type the cluster's name to force it: ";
            let wrong =
                format!("that is not the cluster's name, which is {name}; nothing was wiped");
            let is_name = |typed: &str| reclaim::is_cluster_name(typed, name);
            if let Asked::Unanswered(ended) = self.ask(question, &wrong, is_name).await? {
                return Ok(ended);
            }
        }
        let confirmed = confirm_reclaim(&self.client, &self.request, &consent);
        match self.interrupts.await_response(confirmed).await {
            Ok(confirmed) => self.request = confirmed,
            Err(ActionError::Unanswered) => {
                let word = self.interrupts.stop().map_or("Interrupted", Stop::word);
                let lines = finish::confirmation_unknown(&self.request, word);
                self.screen.print_last(&lines);
                return Ok(Some(Outcome::Continues));
            }
            Err(error) if error.is_refusal() => return Err(error.into()),
            Err(error) => return Ok(Some(self.consent_unknown(error))),
        }
        self.follower.mark_seen(&self.request);
        let Some(stop) = self.interrupts.stop() else {
            return Ok(None);
        };
        let lines = finish::continues(&self.request, stop.word());
        self.screen.print_last(&lines);
        Ok(Some(Outcome::Continues))
    }

    /// Reports an error after which the consent may be stored. No message may then claim that the
    /// machine is safe, as [`Self::failed`] and the usual text for a silent webhook do.
    fn consent_unknown(&mut self, error: ActionError) -> Outcome {
        self.screen.clear_spinner();
        let webhook_failure = match &error {
            ActionError::Kube(kube::Error::Api(status)) => failed_call(&status.message),
            _ => None,
        };
        let why = if let Some(cause) = webhook_failure {
            format!("Ichor's webhook has not responded ({})", visible(cause))
        } else {
            errors::print(&error.into());
            "The command ended".to_owned()
        };
        let lines = finish::confirmation_unknown(&self.request, &why);
        self.screen.print_last(&lines);
        Outcome::Failed
    }

    /// Asks one question, and repeats it after a wrong answer. Meanwhile, it follows the request, because somebody else may answer.
    async fn ask(
        &mut self,
        question: &str,
        wrong: &str,
        right: impl Fn(&str) -> bool,
    ) -> anyhow::Result<Asked> {
        for _ in 0..TRIES {
            self.screen.prompt(question)?;
            let line = loop {
                tokio::select! {
                    line = self.answers.next(&mut self.screen) => break line?,
                    update = self.follower.next() => match update? {
                        Update::Changed(request) => {
                            self.request = *request;
                            if reclaim::next(&self.request) != Next::Ask {
                                self.screen.prompt("\n")?;
                                return Ok(Asked::Unanswered(None));
                            }
                        }
                        Update::Deleted => {
                            self.screen.prompt("\n")?;
                            return Ok(Asked::Unanswered(Some(self.deleted().await?)));
                        }
                        Update::Unreachable(_) => {}
                    },
                    stop = self.interrupts.next() => {
                        // The terminal may be closed.
                        self.screen.prompt("\n").ok();
                        let lines = finish::waits_for_confirmation(&self.request, stop.word());
                        self.screen.print_last(&lines);
                        return Ok(Asked::Unanswered(Some(Outcome::Waiting)));
                    }
                    () = tokio::time::sleep_until(self.deadline), if !self.answers.on_terminal() => {
                        self.screen.prompt("\n")?;
                        return self.unanswered("Timed out");
                    }
                }
            };
            let Some(line) = line else {
                return self.unanswered("Standard input ended");
            };
            if right(&line) {
                return Ok(Asked::Typed);
            }
            self.screen.print(&[Line::step(Label::Waiting, wrong)])?;
        }
        self.unanswered("Mistyped three times")
    }

    fn unanswered(&mut self, why: &str) -> anyhow::Result<Asked> {
        self.screen
            .print(&finish::waits_for_confirmation(&self.request, why))?;
        Ok(Asked::Unanswered(Some(Outcome::Waiting)))
    }
}

/// Returns the text of the spinner.
fn waiting_for(phase: ReclaimPhase) -> &'static str {
    match phase {
        ReclaimPhase::Pending | ReclaimPhase::Inspecting => "waiting for the inspection",
        ReclaimPhase::AwaitingConfirmation => "waiting for Ichor to process the confirmation",
        ReclaimPhase::Resetting => "wiping",
        _ => "waiting for the machine to come back in maintenance mode",
    }
}
