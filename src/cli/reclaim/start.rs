//! Reads the inputs of the command, and starts its request.

use super::args::ReclaimArgs;
use super::finish;
use crate::actions::api::creation::Caller as _;
use crate::actions::api::talosconfig::{self, SingleContext, select_context};
use crate::actions::machine::reclaim::{self, ReclaimRequest, Started};
use crate::cli::creation::not_created;
use crate::cli::interrupt::Interrupts;
use crate::cli::outcome::Outcome;
use crate::cli::screen::{Label, Line, Screen};
use crate::cli::secret;
use crate::runtime::file;
use anyhow::Context as _;
use ichor_crds::text::escape;
use ichor_crds::{MachineReclaim, REQUESTED_BY};
use kube::Client;
use std::ops::ControlFlow;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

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

/// Creates the request, or reads the one that `--request` names. If the command ends here, it reports which objects remain.
pub async fn start(
    client: &Client,
    args: &ReclaimArgs,
    talosconfig: Option<SingleContext>,
    screen: &mut Screen,
    interrupts: &mut Interrupts,
) -> anyhow::Result<ControlFlow<Outcome, Started>> {
    let namespace = &args.connect.namespace;
    let started = if let Some(name) = &args.request {
        let found = reclaim::read_existing(client, namespace, name);
        interrupts.unless_stopped(found).await.map_err(Into::into)
    } else {
        let wanted = ReclaimRequest {
            address: args.address.context("an address is required")?,
            cluster: args.cluster.clone(),
            credential_secret: args.credential_secret.clone(),
            force: args.force,
            force_ungraceful: args.force_ungraceful,
            name: None,
        };
        if talosconfig.as_ref().is_some_and(|it| it.had_proxy) {
            let text = "the proxy-url of the talosconfig is not used: Ichor connects to the machine directly";
            screen.print(&[Line::step(Label::Warning, text)])?;
        }
        reclaim::start(client, namespace, wanted, talosconfig, interrupts).await
    };
    let unknown = |name: &str| {
        format!(
            "it is not known whether machinereclaim/{name} was created; nothing is wiped until the UUID is typed. To delete it if it exists:\n  \
             kubectl delete machinereclaim {name} -n {namespace} --ignore-not-found"
        )
    };
    let mut started = match started {
        Ok(started) => started,
        Err(failure) => {
            return not_created(*failure, unknown, screen, interrupts).map(ControlFlow::Break);
        }
    };
    if let Some((stored, error)) = started.secret.as_ref().zip(started.set_owner_error.take()) {
        screen.print_last(&[Line::step(Label::Warning, secret::not_owned(stored, error))]);
    }
    let Some(stop) = interrupts.stop() else {
        return Ok(ControlFlow::Continue(started));
    };
    let mut lines = vec![Line::step(Label::Request, announce(&started.request, true))];
    lines.extend(finish::continues(&started.request, stop.word()));
    let needed = started.secret.as_ref().map(secret::still_needed);
    lines.extend(needed.map(|text| Line::step(Label::Warning, text)));
    screen.print_last(&lines);
    Ok(ControlFlow::Break(Outcome::Continues))
}

/// `machinereclaim/reclaim-x7k2p created as alice`. The name of the user is the one that admission recorded.
pub fn announce(request: &MachineReclaim, created: bool) -> String {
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
