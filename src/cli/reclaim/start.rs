//! Creates the request with the rights of the user, or reads an existing one.

use super::super::creation::{Creation, creation_of};
use super::super::errors;
use super::super::interrupt::Interrupts;
use super::super::outcome::Outcome;
use super::super::screen::{Label, Line, Screen};
use super::args::ReclaimArgs;
use super::{finish, secret};
use crate::actions::error::{ActionError, bounded};
use crate::actions::object::{self, random_name};
use crate::actions::reclaim::{Credential, NAME_PREFIX, ReclaimRequest};
use crate::actions::stored_secret::StoredSecret;
use crate::actions::talosconfig::{self, SingleContext, check_rights, select_context};
use crate::runtime::file;
use anyhow::Context as _;
use ichor_crds::text::escape;
use ichor_crds::{MachineReclaim, REQUESTED_BY};
use kube::{Api, Client};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// The result of the start.
pub enum Start {
    /// There is a request to follow.
    Started(Box<StartedRequest>),
    /// The command was stopped, and has reported which objects remain.
    Ended(Outcome),
}

/// A request to follow.
pub struct StartedRequest {
    /// The request as it was created or found.
    pub request: MachineReclaim,
    /// Whether this command created it.
    pub created: bool,
    /// The Secret that `--talosconfig` stored for it.
    pub secret: Option<StoredSecret>,
}

/// Creates the client. A credentials plugin may wait for input, so `--timeout` limits the wait.
pub async fn connect(args: &ReclaimArgs) -> anyhow::Result<Client> {
    let (send, created) = oneshot::channel();
    let (connect, context) = (args.connect.clone(), args.kube_context.clone());
    let runtime = Handle::current();
    // If the thread is blocked by the plugin, it ends with the process.
    std::thread::spawn(move || send.send(runtime.block_on(connect.client(context.as_deref()))));
    match tokio::time::timeout(args.timeout, created).await {
        Ok(created) => created.context("the thread that creates the client ended")?,
        Err(_) => anyhow::bail!(
            "Timed out: the kubeconfig could not be read completely, or its credentials plugin did not end"
        ),
    }
}

/// Reads the selected context of `--talosconfig`. The file may be a pipe without a writer, so `--timeout` limits the wait.
pub async fn read_talosconfig(args: &ReclaimArgs) -> anyhow::Result<Option<SingleContext>> {
    let Some(path) = &args.talosconfig else {
        return Ok(None);
    };
    let (send, read) = oneshot::channel();
    let (name, path) = (file::name(path), path.clone());
    // If the thread is blocked in a read, it ends with the process.
    std::thread::spawn(move || send.send(file::input(&path, talosconfig::CONTENT)));
    let read = tokio::time::timeout(args.timeout, read);
    let text = match read.await {
        Ok(read) => read.context("the thread that reads the talosconfig ended")??,
        Err(_) => anyhow::bail!("Timed out: the talosconfig {name} could not be read completely"),
    };
    let selected = select_context(&text, args.context.as_deref())
        .with_context(|| format!("{name} cannot be used"))?;
    Ok(Some(selected))
}

/// Creates the request, or reads the one that `--request` names.
pub async fn start(
    client: &Client,
    args: &ReclaimArgs,
    talosconfig: Option<SingleContext>,
    screen: &mut Screen,
    interrupts: &mut Interrupts,
) -> anyhow::Result<Start> {
    let Some(name) = &args.request else {
        let mut creator = Creator {
            client,
            namespace: &args.connect.namespace,
            screen,
            interrupts,
        };
        return Box::pin(creator.create(args, talosconfig)).await;
    };
    let requests: Api<MachineReclaim> = Api::namespaced(client.clone(), &args.connect.namespace);
    let found = bounded("reading the request", requests.get(name));
    let Some(found) = interrupts.unless_stopped(found).await else {
        return Ok(nothing_created(screen, interrupts));
    };
    let request = found?;
    Ok(Start::Started(Box::new(StartedRequest {
        secret: talosconfig::stored_for(client, &request),
        request,
        created: false,
    })))
}

/// Returns the line with the name of the request.
pub fn announcement(started: &StartedRequest) -> Line {
    Line::step(Label::Request, announce(&started.request, started.created))
}

fn nothing_created(screen: &mut Screen, interrupts: &Interrupts) -> Start {
    Start::Ended(end(screen, interrupts, "nothing was created"))
}

/// Reports which objects remain after a signal stopped the command.
fn end(screen: &mut Screen, interrupts: &Interrupts, left: &str) -> Outcome {
    let Some(stop) = interrupts.stop() else {
        return Outcome::Failed;
    };
    let text = format!("{}; {left}", stop.word());
    screen.print_last(&[Line::step(Label::Failed, text)]);
    Outcome::Stopped(stop)
}

/// Creates a request, and the Secret with its talosconfig. The names of both are chosen here, so that the command can find, delete or
/// report them whenever it ends.
struct Creator<'a> {
    client: &'a Client,
    namespace: &'a str,
    screen: &'a mut Screen,
    interrupts: &'a mut Interrupts,
}

impl Creator<'_> {
    async fn create(
        &mut self,
        args: &ReclaimArgs,
        talosconfig: Option<SingleContext>,
    ) -> anyhow::Result<Start> {
        let address = args.address.context("an address is required")?;
        let stored = match talosconfig {
            None => None,
            Some(talosconfig) => match self.store(talosconfig).await? {
                Some(stored) => Some(stored),
                None => return Ok(Start::Ended(self.outcome())),
            },
        };
        let credential = match (&stored, &args.credential_secret) {
            (Some(stored), _) => Credential::Secret(stored.name.clone()),
            (None, Some(name)) => Credential::Secret(name.clone()),
            (None, None) => Credential::Cluster,
        };
        let wanted = ReclaimRequest {
            address,
            cluster: args.cluster.clone(),
            credential,
            force: args.force,
            force_ungraceful: args.force_ungraceful,
            name: Some(random_name(NAME_PREFIX)),
        };
        let wanted = wanted.build(self.namespace);
        let created = object::create(self.client, &wanted, false);
        match creation_of(self.interrupts.answer(created).await) {
            Creation::Created(request) => self.created(request, stored).await,
            Creation::Refused(error) => self.refused(error, stored).await,
            Creation::Unknown(error) => self.unknown(&wanted, error, stored).await,
        }
    }

    /// Stores the talosconfig after checking that the user may delete it again. Returns `None` if the command was stopped.
    async fn store(&mut self, talosconfig: SingleContext) -> anyhow::Result<Option<StoredSecret>> {
        if talosconfig.had_proxy {
            let text = "the proxy-url of the talosconfig is not used: Ichor connects to the machine directly";
            self.screen.print(&[Line::step(Label::Warning, text)])?;
        }
        let allowed = check_rights(self.client, self.namespace);
        let Some(allowed) = self.interrupts.unless_stopped(allowed).await else {
            end(self.screen, self.interrupts, "nothing was created");
            return Ok(None);
        };
        allowed?;
        let content = talosconfig::secret(self.namespace, talosconfig.text);
        let mut secret = StoredSecret::planned(self.client, &content, talosconfig::CONTENT);
        let answer = self.interrupts.answer(secret.create(&content)).await;
        let (error, answered) = match creation_of(answer) {
            Creation::Created(_) if self.interrupts.stop().is_none() => return Ok(Some(secret)),
            Creation::Created(_) => (None, true),
            Creation::Refused(error) => return Err(error.into()),
            Creation::Unknown(error) => (error, false),
        };
        let (_, left) = self.delete_secret(&secret, answered).await;
        if self.interrupts.stop().is_some() {
            end(self.screen, self.interrupts, &left);
            return Ok(None);
        }
        self.failed(error, left).map(|_| None)
    }

    /// Reports which objects remain, and returns the error. The error itself is printed like in kubectl, without additions.
    fn failed(&mut self, error: Option<ActionError>, left: String) -> anyhow::Result<Start> {
        self.screen.print_last(&[Line::step(Label::Warning, left)]);
        Err(error.map_or_else(
            || anyhow::anyhow!("the API server did not answer"),
            anyhow::Error::from,
        ))
    }

    async fn created(
        &mut self,
        request: MachineReclaim,
        stored: Option<StoredSecret>,
    ) -> anyhow::Result<Start> {
        if let Some(stored) = &stored {
            let answer = self.interrupts.answer(stored.set_owner(&request)).await;
            let cause = match answer {
                Some(Ok(())) => None,
                Some(Err(error)) => Some(errors::render(&error.into())),
                None => Some("the API server did not answer".to_owned()),
            };
            if let Some(cause) = cause {
                let text = secret::not_owned(stored, &cause);
                self.screen.print_last(&[Line::step(Label::Warning, text)]);
            }
        }
        let started = StartedRequest {
            request,
            created: true,
            secret: stored,
        };
        if let Some(stop) = self.interrupts.stop() {
            let mut lines = vec![announcement(&started)];
            lines.extend(finish::continues(&started.request, stop.word()));
            let needed = started.secret.as_ref().map(secret::still_needed);
            lines.extend(needed.map(|text| Line::step(Label::Warning, text)));
            self.screen.print_last(&lines);
            return Ok(Start::Ended(Outcome::Continues));
        }
        Ok(Start::Started(Box::new(started)))
    }

    /// Handles a request that was rejected: the Secret is deleted.
    async fn refused(
        &mut self,
        error: ActionError,
        stored: Option<StoredSecret>,
    ) -> anyhow::Result<Start> {
        let Some(stored) = &stored else {
            return Err(error.into());
        };
        match self.delete_secret(stored, true).await {
            (true, _) => Err(error.into()),
            (false, left) => self.failed(Some(error), left),
        }
    }

    /// Handles a request that was not answered: it is looked up once. If it is not found, the Secret is deleted, because admission rejects
    /// a request without its Secret.
    async fn unknown(
        &mut self,
        wanted: &MachineReclaim,
        error: Option<ActionError>,
        stored: Option<StoredSecret>,
    ) -> anyhow::Result<Start> {
        let found = self
            .interrupts
            .answer(object::find(self.client, wanted))
            .await;
        let error = match (found, error) {
            (Some(Ok(Some(request))), _) => return self.created(request, stored).await,
            // The API server itself failed and stored nothing: the request will not appear later.
            (Some(Ok(None)), Some(error)) if error.is_internal() => {
                return self.refused(error, stored).await;
            }
            (_, error) => error,
        };
        let name = wanted.metadata.name.as_deref().unwrap_or_default();
        let namespace = self.namespace;
        let mut left = format!(
            "it is not known whether machinereclaim/{name} was created; nothing is wiped until the UUID is typed. To delete it if it exists:\n  \
             kubectl delete machinereclaim {name} -n {namespace} --ignore-not-found"
        );
        if let Some(stored) = &stored {
            let (_, secret) = self.delete_secret(stored, true).await;
            left = format!("{left}\n{secret}");
        }
        if self.interrupts.stop().is_some() {
            return Ok(Start::Ended(end(self.screen, self.interrupts, &left)));
        }
        self.failed(error, left)
    }

    async fn delete_secret(&mut self, secret: &StoredSecret, exists: bool) -> (bool, String) {
        secret::delete(secret, exists, self.interrupts).await
    }

    fn outcome(&self) -> Outcome {
        self.interrupts
            .stop()
            .map_or(Outcome::Failed, Outcome::Stopped)
    }
}

/// `machinereclaim/reclaim-x7k2p created as alice`. The name of the user is the one that admission recorded.
fn announce(request: &MachineReclaim, created: bool) -> String {
    let name = request.metadata.name.as_deref().unwrap_or_default();
    let annotations = request.metadata.annotations.as_ref();
    let by = annotations.and_then(|all| all.get(REQUESTED_BY));
    let by = by.map(|user| escape(user));
    let how = match (created, by) {
        (true, Some(user)) => format!("created as {user}"),
        (true, None) => "created".to_owned(),
        (false, Some(user)) => format!("for {}, created by {user}", request.spec.address),
        (false, None) => format!("for {}", request.spec.address),
    };
    format!("machinereclaim/{name} {how}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::MachineReclaimSpec;
    use std::collections::BTreeMap;

    #[test]
    fn the_announcement_has_the_name_of_the_requester() {
        let spec = MachineReclaimSpec {
            address: "10.5.0.7".to_owned(),
            ..MachineReclaimSpec::default()
        };
        let mut request = MachineReclaim::new("reclaim-x7k2p", spec);
        assert_eq!(
            announce(&request, true),
            "machinereclaim/reclaim-x7k2p created"
        );
        let by = BTreeMap::from([(REQUESTED_BY.to_owned(), "alice".to_owned())]);
        request.metadata.annotations = Some(by);
        assert_eq!(
            announce(&request, true),
            "machinereclaim/reclaim-x7k2p created as alice"
        );
        assert_eq!(
            announce(&request, false),
            "machinereclaim/reclaim-x7k2p for 10.5.0.7, created by alice"
        );
    }
}
