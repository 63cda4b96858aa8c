//! Restores etcd without a controller or an API server. The operation and its steps are those of an `etcdRestore`, and a file holds its status.
//!
//! [`Recovery::open`] verifies the snapshot and reads the machines. A person confirms them, and [`Recovery::run`] does the work. A run that was
//! killed continues from the state folder, and no longer needs the store.

use super::newcomer::{Succession, changes, retargeted};
use super::newer_cas::not_reached;
use super::request::Request;
use super::runner::Runner;
use super::source::stored_objects;
use super::survey::survey;
use super::{Saved, Source};
use crate::access::store::{Packed, Store};
use crate::access::{Nodes, pinned, restoring};
use crate::actions::cluster::init::{Candidate, Event, InitError, Progress};
use crate::actions::credentials::ClientConfig;
use crate::actions::files::folder::StateFolder;
use crate::actions::operation::{VOLUMES, in_time, new_restore};
use crate::actions::text::rows::visible;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures::future::{join_all, try_join_all};
use ichor_core::backup::{is_named, objects_of};
use ichor_core::cluster::volumes::Wipe;
use ichor_core::common::text::namespace_flag;
use ichor_core::operations::preflight;
use ichor_core::operations::{self, Entry, OperationFacts, Plan, Settings, Turn, step_label};
use ichor_core::talos::calls::Answer;
use ichor_crds::conditions::COMPLETE;
use ichor_crds::{
    ABANDON, AccessMode, MachineOperationPhase, OperationPhase, RETRY, TalosCluster, TalosMachine,
    TalosOperation, TalosOperationStatus, YES,
};
use ichor_talos::Dialer;
use jiff::SignedDuration;
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::Duration;
use tempfile::TempDir;

const STATE: &str = "restore.json";
const COPY: &str = "snapshot-";
const CHANGES: &str = "new-machines.yaml";
const DAY: Duration = Duration::from_hours(24);
const SETTINGS: Settings = Settings {
    recheck: Duration::ZERO,
    watch: Duration::from_secs(1),
    observe: Duration::from_mins(2),
    silence: DAY,
    settle: Duration::from_mins(1),
    workers: DAY,
    overdue: Duration::from_mins(15),
    history: DAY,
};

/// Everything that a later run needs besides the secrets. It contains none.
#[derive(Serialize, Deserialize)]
struct State {
    /// The location and the control planes of the request.
    request: (String, Vec<String>),
    /// Name of the folder with the copy of the snapshot. Only this one is ever deleted.
    copy: String,
    operation: TalosOperation,
    cluster: TalosCluster,
    machines: Vec<TalosMachine>,
    successions: Vec<Succession>,
    /// The control planes in the objects that are neither part of the restore nor replaced.
    gone: Vec<String>,
    /// The CAs that come from the objects, although the person has given a bundle.
    #[serde(default)]
    older_cas: Vec<String>,
}

/// The work on one state folder.
pub struct Recovery {
    /// The verified copy of the snapshot.
    pub snapshot: Packed,
    /// The new machines that a person has to confirm.
    pub candidates: Vec<Candidate>,
    /// Whether an earlier run has begun.
    pub has_begun: bool,
    /// Warnings about checks without a result, which a person has to confirm.
    pub unchecked: Vec<String>,
    /// What it wipes, unless it has begun.
    wipe: Option<Wipe>,
    folder: StateFolder,
    /// Deletes a new copy unless the restore begins.
    unconfirmed: Option<TempDir>,
    state: State,
    saved: Saved,
    dialer: Dialer,
    retry: bool,
    timeout: Duration,
}

impl Recovery {
    /// Copies the snapshot into the state folder, verifies it, and reads the machines. No machine is changed.
    pub async fn open(request: Request, dialer: Dialer) -> Result<Self> {
        let folder = StateFolder::open(&request.folder, "backup restore")?;
        let asked = (
            request.location.from.clone(),
            request
                .control_planes
                .iter()
                .map(ToString::to_string)
                .collect(),
        );
        let earlier: Option<State> = folder.json(STATE)?;
        let mut snapshot = match &earlier {
            Some(state) => {
                let (name, path) = (state.snapshot(), folder.path.display());
                ensure!(
                    !state.is_completed(),
                    "an earlier run has restored {name}. To restore again, delete {path}/{STATE}"
                );
                let is_same = state.request == asked
                    && request
                        .snapshot
                        .as_ref()
                        .is_none_or(|it| is_named(name, it));
                ensure!(
                    is_same,
                    "{path} has an unfinished restore of {name}. To continue it, use --from {}{}. {}",
                    state.request.0,
                    if state.request.1.is_empty() {
                        " without --control-planes".to_owned()
                    } else {
                        format!(" --control-planes {}", state.request.1.join(","))
                    },
                    state.again(&folder)?
                );
                Source::folder(&state.copy(&folder)?)?
                    .snapshot(Some(name), request.identities.clone())
                    .await?
            }
            None => {
                Source::at(&request.location)?
                    .snapshot(request.snapshot.as_deref(), request.identities.clone())
                    .await?
            }
        };
        let texts = if request.objects.is_empty() {
            match Saved::text_of(&snapshot).await {
                // The flags say all that is needed for machines that have their configuration.
                Err(_) if request.bundle.is_some() && !request.control_planes.is_empty() => {
                    Vec::new()
                }
                text => Vec::from_iter(text?),
            }
        } else {
            request.objects.clone()
        };
        let mut saved = Saved::parse(
            &texts,
            request.bundle.as_deref(),
            request.cluster.as_deref(),
        )?;
        let older_cas = match &earlier {
            Some(state) => state.older_cas.clone(),
            None => Box::pin(not_reached(&dialer, &saved, &request.control_planes)).await,
        };
        saved.keep_older(&older_cas)?;
        saved.prepare_for(snapshot.keys());
        snapshot.owner = Some(saved.owner()?);
        let (copy, unconfirmed) = if let Some(state) = &earlier {
            (state.copy(&folder)?, None)
        } else {
            let new = TempDir::with_prefix_in(COPY, &folder.path)
                .with_context(|| format!("writing in {}", folder.path.display()))?;
            let store = Store::folder(new.path())?;
            // The folder may be in a Git repository.
            store.write(".gitignore", b"*\n".to_vec()).await?;
            if let Some(stored) = stored_objects(&snapshot).await? {
                store.write(&objects_of(&snapshot.name), stored).await?;
            }
            (new.path().to_owned(), Some(new))
        };
        let (snapshot, _) = snapshot.keep(&copy).await?;
        let (has_begun, mut candidates, mut wipe) = (earlier.is_some(), Vec::new(), None);
        let mut unchecked = Vec::new();
        let state = if let Some(state) = earlier {
            state
        } else {
            let found = Box::pin(survey(&dialer, &saved, &request, snapshot.keys())).await?;
            wipe = Some(found.wipe);
            unchecked = found.unchecked;
            let successions;
            (successions, candidates) = found.newcomers.into_iter().unzip();
            let operation = new_restore(&found.cluster.name_any(), "", ("", &snapshot.name), None);
            State {
                request: asked,
                copy: copy
                    .file_name()
                    .unwrap_or_default()
                    .to_string_lossy()
                    .into_owned(),
                operation,
                cluster: found.cluster,
                machines: found.machines,
                successions,
                gone: found.gone,
                older_cas,
            }
        };
        Ok(Self {
            snapshot,
            candidates,
            has_begun,
            unchecked,
            wipe,
            folder,
            state,
            saved,
            dialer,
            retry: request.retry,
            timeout: request.timeout,
            unconfirmed,
        })
    }

    /// Returns the operation, its cluster and the machines.
    pub fn objects(&self) -> (&TalosOperation, &TalosCluster, &[TalosMachine]) {
        (
            &self.state.operation,
            &self.state.cluster,
            &self.state.machines,
        )
    }

    /// Says which claims the restore destroys: by the running cluster, or else by the record of the snapshot.
    pub async fn data_loss(&self) -> Vec<String> {
        let impact = async {
            let wipe = self
                .wipe
                .as_ref()
                .context("an earlier run has begun the restore")?;
            let name = self.state.cluster.name_any();
            let kubernetes = Nodes::new(self.client().await?, &name, Vec::new());
            let drivers = &self.state.cluster.spec.external_storage_drivers;
            Ok(kubernetes.impact(wipe, drivers).await?)
        };
        let findings = match in_time(VOLUMES, impact).await {
            Ok(impact) => preflight::of_impact(&impact),
            Err(why) => preflight::as_recorded(
                self.snapshot
                    .record
                    .clone()
                    .map(|record| record.snapshot)
                    .as_slice(),
                &why,
            ),
        };
        let texts = preflight::texts(&findings);
        texts.iter().map(|text| visible(text)).collect()
    }

    /// Returns an administrator's client for the endpoint of the cluster.
    async fn client(&self) -> Result<kube::Client> {
        let (cluster, now) = (&self.state.cluster, clock::now());
        let config = ClientConfig::kubernetes(
            self.saved.bundle.kubernetes_ca(now)?,
            &cluster.name_any(),
            &cluster.spec.endpoint,
            SignedDuration::from_hours(24),
            now,
        );
        config?.client().await
    }

    /// Does the work. Returns the result, and the commands that bring the objects of the cluster up to date.
    pub async fn run(
        &mut self,
        report: &mut dyn FnMut(Event),
    ) -> Result<(String, Vec<String>), InitError> {
        let mut progress = Progress::new(report, self.timeout);
        self.unconfirmed.take().map(TempDir::keep);
        self.save()?;
        Box::pin(self.configure(&mut progress)).await?;
        let lease = Fence::new();
        lease.extend(clock::monotonic(), DAY);
        let client = self.client().await?;
        let begun = clock::monotonic();
        if self.retry {
            let mut facts = self.facts(Duration::ZERO);
            facts
                .operation
                .annotations_mut()
                .insert(RETRY.to_owned(), YES.to_owned());
            if let Entry::Retry(status) = operations::entry(&facts) {
                self.set(Some(status))?;
            }
        }
        loop {
            let before = self.status();
            if let Some(why) = before.failure_reason {
                return Err(InitError::Ask(format!(
                    "{why}. To resume, run the command again with --retry"
                )));
            }
            let mut conditions = before.conditions.iter();
            let message = conditions
                .find(|it| it.type_ == COMPLETE)
                .map(|it| it.message.clone())
                .unwrap_or_default();
            if self.state.is_completed() {
                let copy = self.state.copy(&self.folder)?;
                std::fs::remove_dir_all(&copy).with_context(|| {
                    format!(
                        "etcd is restored, but {} could not be deleted",
                        copy.display()
                    )
                })?;
                return Ok((message, self.follow_up()?));
            }
            Box::pin(self.step(self.facts(clock::monotonic() - begun), &client, &lease)).await?;
            let after = self.status();
            match before
                .stage
                .filter(|stage| Some(stage) != after.stage.as_ref())
            {
                Some(stage) => progress.done(stage),
                None if let Some(text) = awaited(&self.state.operation) => {
                    progress.wait(text).await?;
                }
                None => {}
            }
        }
    }

    /// Makes one step for each machine, as the controller does. Requests are sent after their records are on the disk [at-most-once].
    async fn step(
        &mut self,
        mut facts: OperationFacts,
        client: &kube::Client,
        lease: &Fence,
    ) -> Result<()> {
        let tasks = match operations::next(&facts, &SETTINGS) {
            Turn::Report(report) => return self.set(report.status),
            Turn::Start(tasks) | Turn::Continue(tasks) => tasks,
        };
        let runner = Runner {
            dialer: &self.dialer,
            saved: &self.saved,
            snapshot: &self.snapshot,
            client,
            cluster: &self.state.cluster.name_any(),
            lease,
        };
        let progress = try_join_all(tasks.into_iter().map(|task| runner.step(task))).await?;
        facts.now = clock::now();
        let plan = match operations::conclude(&facts, progress, &SETTINGS) {
            Plan::Report(report) => return self.set(report.status),
            Plan::Request(plan) => plan,
        };
        self.set(Some(plan.status().clone()))?;
        let recorded = self.state.operation.clone();
        let orders = plan.recorded(&recorded).into_iter().flatten();
        let answers =
            join_all(orders.map(async |(name, order)| (name, restoring(order, lease).await))).await;
        self.set(operations::answered(
            &recorded,
            &recorded,
            &answers,
            clock::now(),
        ))
    }

    /// Sends each new machine its configuration, once.
    async fn configure(&mut self, progress: &mut Progress<'_>) -> Result<()> {
        while let Some(at) = self.state.successions.iter().position(|it| !it.is_sent) {
            let Succession { new, address, .. } = self.state.successions[at].clone();
            let machine = self.state.machines.iter().find(|it| it.name_any() == new);
            let (objects, machine) = self
                .saved
                .objects
                .as_ref()
                .zip(machine)
                .context("the objects of the first run are missing")?;
            let (rendered, _) = retargeted(objects, &self.state.successions)
                .objects(machine)
                .first(&self.saved.secrets)?;
            let pin = machine
                .spec
                .maintenance_fingerprint
                .as_deref()
                .unwrap_or_default();
            let seen = Box::pin(pinned(&self.dialer, address.parse()?, pin)).await;
            let again = self.state.again(&self.folder)?;
            let seen = seen.map_err(|it| anyhow!("machine {address}: {}. {again}", it.message))?;
            super::newcomer::register_schematic(&objects.cluster.spec, &seen.hardware).await?;
            self.state.successions[at].is_sent = true;
            // With this time, the steps know that the machine is silent because it installs Talos.
            for machine in self
                .state
                .machines
                .iter_mut()
                .filter(|machine| machine.name_any() == new)
            {
                machine.status.get_or_insert_default().applied_at = Some(clock::now().into());
            }
            self.save()?;
            if let Answer::NotCarriedOut { why, .. } = seen.apply(&rendered).await.answer {
                self.state.successions[at].is_sent = false;
                self.save()?;
                bail!("{address} did not accept its configuration: {why}");
            }
            progress.done(format!("configuration sent to {address}"));
        }
        Ok(())
    }

    /// The restored objects describe the machines of the snapshot. Only a person can say that those are gone for good.
    fn follow_up(&self) -> Result<Vec<String>> {
        let State {
            successions,
            machines,
            gone,
            cluster,
            ..
        } = &self.state;
        let lost: Vec<_> = successions
            .iter()
            .map(|it| &it.old)
            .chain(gone)
            .map(String::as_str)
            .collect();
        let Some(objects) = self.saved.objects.as_ref().filter(|_| !lost.is_empty()) else {
            return Ok(Vec::new());
        };
        let namespace = cluster
            .namespace()
            .filter(|it| ichor_crds::is_object_name(it));
        let names = lost
            .into_iter()
            .filter(|it| ichor_crds::is_object_name(it))
            .collect::<Vec<_>>()
            .join(" ");
        let lost = format!(
            "talosmachine {names} -n {}",
            namespace.as_deref().unwrap_or("ichor-system")
        );
        let mut commands = vec![
            format!("kubectl annotate {lost} {ABANDON}=true"),
            format!("kubectl delete {lost}"),
        ];
        if !successions.is_empty() {
            self.folder
                .write(CHANGES, &changes(objects, successions, machines)?)?;
            commands.push(format!(
                "kubectl apply -f {}",
                self.folder.path.join(CHANGES).display()
            ));
        }
        commands.push(format!(
            "ichor machine list{}",
            namespace_flag(namespace.as_deref())
        ));
        Ok(commands)
    }

    fn facts(&self, known: Duration) -> OperationFacts {
        let (now, mut cluster, mut machines) = (
            clock::now(),
            self.state.cluster.clone(),
            self.state.machines.clone(),
        );
        // This process does not run in the cluster, and nobody could lift a pause.
        (
            cluster.spec.kubernetes_access,
            cluster.spec.paused,
            cluster.status,
        ) = (AccessMode::Bundle, None, None);
        for machine in &mut machines {
            machine.spec.paused = None;
        }
        // A control plane that can hold the VIP starts etcd.
        let vip = ichor_core::cluster::vip::observe(&cluster, &Vec::from_iter(&machines));
        cluster.status.get_or_insert_default().endpoint_vip = vip;
        OperationFacts {
            now,
            operation: self.state.operation.clone(),
            cluster: Some(cluster),
            machines,
            own_node: None,
            is_own_cluster: false,
            known,
            leads_since: now,
            superseded_by: None,
        }
    }

    fn status(&self) -> TalosOperationStatus {
        self.state.operation.status.clone().unwrap_or_default()
    }

    fn set(&mut self, status: Option<TalosOperationStatus>) -> Result<()> {
        if status.is_none() || status == self.state.operation.status {
            return Ok(());
        }
        self.state.operation.status = status;
        self.save()
    }

    fn save(&self) -> Result<()> {
        self.folder
            .write(STATE, &serde_json::to_string_pretty(&self.state)?)
    }
}

impl State {
    fn copy(&self, folder: &StateFolder) -> Result<PathBuf> {
        let id = self
            .copy
            .strip_prefix(COPY)
            .filter(|it| it.chars().all(char::is_alphanumeric));
        ensure!(
            id.is_some(),
            "{} is damaged",
            folder.path.join(STATE).display()
        );
        Ok(folder.path.join(&self.copy))
    }

    fn again(&self, folder: &StateFolder) -> Result<String> {
        let (state, copy) = (folder.path.join(STATE), self.copy(folder)?);
        Ok(format!(
            "To start again, delete only {}. etcd may be wiped, and {} has a copy of the snapshot for --from",
            state.display(),
            copy.display()
        ))
    }

    fn snapshot(&self) -> &str {
        ichor_core::operations::Request::of(&self.operation.spec)
            .subject()
            .unwrap_or_default()
    }

    fn is_completed(&self) -> bool {
        self.operation
            .status
            .as_ref()
            .is_some_and(|it| it.phase == OperationPhase::Completed)
    }
}

/// Says what a restore waits for; `None` if it can go on at once.
fn awaited(operation: &TalosOperation) -> Option<String> {
    let status = operation.status.as_ref()?;
    if status.phase == OperationPhase::Paused {
        let waiting = crate::actions::api::conditions::find(
            &status.conditions,
            ichor_crds::conditions::WAITING,
        );
        return waiting.map(|it| it.message.clone());
    }
    let entry = status
        .machines
        .iter()
        .find(|it| it.phase == MachineOperationPhase::InProgress)?;
    let step = entry
        .step
        .as_deref()
        .map(|id| step_label(&operation.spec, id));
    let text = entry.message.as_deref().or(step)?;
    Some(format!(
        "{}: {text}",
        entry.hostname.as_ref().unwrap_or(&entry.name)
    ))
}
