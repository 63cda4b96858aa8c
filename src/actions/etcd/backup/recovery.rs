//! Restores etcd without a controller or an API server.
//!
//! The restore runs the same steps as a TalosOperation of the type `etcdRestore`, but keeps the
//! operation's status in a file in the state folder.
//!
//! [`Recovery::open`] verifies the snapshot and reads the machines. The user confirms the plan, and
//! [`Recovery::run`] carries it out. If a run is killed, the next run continues from the state
//! folder and no longer needs the store.

use super::newcomer::{Succession, follow_up_manifests, with_new_targets};
use super::newer_cas::cas_not_yet_rotated;
use super::request::Request;
use super::runner::Runner;
use super::source::stored_objects;
use super::survey::survey;
use super::{Saved, Source};
use crate::access::store::{Packed, Store};
use crate::access::{Nodes, pinned, send_restore_order};
use crate::actions::cluster::init::{Candidate, Event, InitError, Progress};
use crate::actions::credentials::ClientConfig;
use crate::actions::files::folder::StateFolder;
use crate::actions::operation::{VOLUMES_TIMEOUT, new_restore, read_with_timeout};
use crate::actions::text::rows::visible;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures::future::{join_all, try_join_all};
use ichor_core::OperationExt as _;
use ichor_core::backup::{is_named, objects_file_name};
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

/// The file in the state folder that holds the [`State`].
const STATE_FILE: &str = "restore.json";
/// The name prefix of the folder with the copy of the snapshot.
const COPY_FOLDER_PREFIX: &str = "snapshot-";
/// The file with the objects that the user must apply after the restore.
const FOLLOW_UP_FILE: &str = "new-machines.yaml";
const DAY: Duration = Duration::from_hours(24);
/// The intervals and time limits of the operation's steps. The one-day limits are so high that the
/// user's `--timeout` normally ends a wait first.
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

/// Everything that a later run needs to continue, except the secrets.
#[derive(Serialize, Deserialize)]
struct State {
    /// The values of `--from` and `--control-planes`. A later run must use the same values.
    request: (String, Vec<String>),
    /// The name of the folder with the copy of the snapshot. The restore deletes no other folder.
    copy: String,
    operation: TalosOperation,
    cluster: TalosCluster,
    machines: Vec<TalosMachine>,
    successions: Vec<Succession>,
    /// The control planes in the objects that are neither part of the restore nor replaced.
    gone: Vec<String>,
    /// The CAs that are taken from the saved objects although the user has given a newer bundle,
    /// because the machines still use them.
    #[serde(default)]
    older_cas: Vec<String>,
}

/// One restore, with its state folder.
pub struct Recovery {
    /// The verified copy of the snapshot.
    pub snapshot: Packed,
    /// The new machines that the user has to confirm.
    pub candidates: Vec<Candidate>,
    /// Whether this continues a restore that an earlier run has begun.
    pub has_begun: bool,
    /// Warnings about checks that could not be made. The user has to confirm them.
    pub unchecked: Vec<String>,
    /// Warnings about harmful values that the new machines get.
    pub harms: Vec<String>,
    /// What the restore wipes; `None` if an earlier run has begun it.
    wipe: Option<Wipe>,
    folder: StateFolder,
    /// The folder with a new copy of the snapshot. It is deleted on drop, unless the restore
    /// begins.
    unconfirmed_copy: Option<TempDir>,
    state: State,
    saved: Saved,
    dialer: Dialer,
    retry: bool,
    timeout: Duration,
}

impl Recovery {
    /// Copies the snapshot into the state folder, verifies it, and reads the machines. No machine
    /// is changed.
    pub async fn open(request: Request, dialer: Dialer) -> Result<Self> {
        let folder = StateFolder::open(&request.folder, "backup restore")?;
        let arguments = (
            request.location.from.clone(),
            request
                .control_planes
                .iter()
                .map(ToString::to_string)
                .collect(),
        );
        let earlier: Option<State> = folder.json(STATE_FILE)?;
        let mut snapshot = match &earlier {
            Some(state) => {
                state.check_continued_by(&request, &arguments, &folder)?;
                Source::folder(&state.copy_path(&folder)?)?
                    .snapshot(Some(state.snapshot_name()), request.identities.clone())
                    .await?
            }
            None => {
                Source::at(&request.location)?
                    .snapshot(request.snapshot.as_deref(), request.identities.clone())
                    .await?
            }
        };
        let texts = object_texts(&request, &snapshot).await?;
        let mut saved = Saved::parse(
            &texts,
            request.bundle.as_deref(),
            request.cluster.as_deref(),
        )?;
        let older_cas = match &earlier {
            Some(state) => state.older_cas.clone(),
            None => {
                Box::pin(cas_not_yet_rotated(
                    &dialer,
                    &saved,
                    &request.control_planes,
                ))
                .await
            }
        };
        saved.use_older_cas(&older_cas)?;
        saved.allow_unencrypted_objects(snapshot.encryption_keys());
        snapshot.owner = Some(saved.owner()?);
        let (copy, unconfirmed_copy) = if let Some(state) = &earlier {
            (state.copy_path(&folder)?, None)
        } else {
            let new = create_copy_folder(&folder, &snapshot).await?;
            (new.path().to_owned(), Some(new))
        };
        let (snapshot, _) = snapshot.copy_and_verify(&copy).await?;
        let has_begun = earlier.is_some();
        let mut candidates = Vec::new();
        let mut wipe = None;
        let mut unchecked = Vec::new();
        let mut harms = Vec::new();
        let state = if let Some(state) = earlier {
            state
        } else {
            let found = Box::pin(survey(
                &dialer,
                &saved,
                &request,
                snapshot.encryption_keys(),
            ))
            .await?;
            wipe = Some(found.wipe);
            unchecked = found.unchecked;
            harms = found.harms;
            let successions;
            (successions, candidates) = found.newcomers.into_iter().unzip();
            // The operation is never stored in an API server, and refers to no TalosEtcdBackup.
            let operation = new_restore(&found.cluster.name_any(), "", ("", &snapshot.name), None);
            State {
                request: arguments,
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
            harms,
            wipe,
            folder,
            state,
            saved,
            dialer,
            retry: request.retry,
            timeout: request.timeout,
            unconfirmed_copy,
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

    /// Describes which PVCs the restore destroys. The running cluster is asked first. If that
    /// fails, the PVCs that were recorded with the snapshot are used.
    pub async fn data_loss(&self) -> Vec<String> {
        let impact = async {
            let wipe = self
                .wipe
                .as_ref()
                .context("an earlier run has begun the restore")?;
            let name = self.state.cluster.name_any();
            let kubernetes = Nodes::new(self.admin_client().await?, &name, Vec::new());
            let drivers = &self.state.cluster.spec.external_storage_drivers;
            Ok(kubernetes.impact(wipe, drivers).await?)
        };
        let findings = match read_with_timeout(VOLUMES_TIMEOUT, impact).await {
            Ok(impact) => preflight::impact_findings(&impact),
            Err(why) => {
                let recorded = self.snapshot.record.clone().map(|record| record.snapshot);
                preflight::snapshot_findings(recorded.as_slice(), &why)
            }
        };
        let texts = preflight::texts(&findings);
        texts.iter().map(|text| visible(text)).collect()
    }

    /// Returns an administrator's client for the endpoint of the cluster.
    async fn admin_client(&self) -> Result<kube::Client> {
        let cluster = &self.state.cluster;
        let now = clock::now();
        let config = ClientConfig::kubernetes(
            self.saved.bundle.kubernetes_ca(now)?,
            &cluster.name_any(),
            &cluster.spec.endpoint,
            SignedDuration::from_hours(24),
            now,
        );
        config?.client().await
    }

    /// Runs the restore to its end. Returns the final message, and the commands with which the user
    /// brings the restored objects up to date.
    pub async fn run(
        &mut self,
        report: &mut dyn FnMut(Event),
    ) -> Result<(String, Vec<String>), InitError> {
        let mut progress = Progress::new(report, self.timeout);
        if let Some(copy) = self.unconfirmed_copy.take() {
            // The restore begins, so later runs need the copy of the snapshot.
            let _path = copy.keep();
        }
        self.save()?;
        Box::pin(self.configure_new_machines(&mut progress)).await?;
        let lease = Fence::new();
        // Calls are sent only while the fence is open. No controller competes with this command, so
        // the fence simply stays open for a day.
        lease.extend(clock::monotonic(), DAY);
        let client = self.admin_client().await?;
        let started_at = clock::monotonic();
        if self.retry {
            let mut facts = self.facts(Duration::ZERO);
            facts
                .operation
                .annotations_mut()
                .insert(RETRY.to_owned(), YES.to_owned());
            if let Entry::Retry(status) = operations::entry(&facts) {
                self.save_status(Some(status))?;
            }
        }
        loop {
            let before = self.status();
            if let Some(why) = before.failure_reason {
                return Err(InitError::NeedsUser(format!(
                    "{why}. To resume, run the command again with --retry"
                )));
            }
            let message = before
                .conditions
                .iter()
                .find(|condition| condition.type_ == COMPLETE)
                .map_or_default(|condition| condition.message.clone());
            if self.state.is_completed() {
                let copy = self.state.copy_path(&self.folder)?;
                std::fs::remove_dir_all(&copy).with_context(|| {
                    format!(
                        "etcd is restored, but {} could not be deleted",
                        copy.display()
                    )
                })?;
                return Ok((message, self.write_follow_up()?));
            }
            Box::pin(self.step(self.facts(clock::monotonic() - started_at), &client, &lease))
                .await?;
            let after = self.status();
            match before
                .stage
                .filter(|stage| Some(stage) != after.stage.as_ref())
            {
                Some(stage) => progress.done(stage),
                None if let Some(text) = describe_wait(&self.state.operation) => {
                    progress.wait(text).await?;
                }
                None => {}
            }
        }
    }

    /// Advances each machine by one step, as the controller does. A call that changes a machine is
    /// sent only after the status in the state folder announces it [at-most-once].
    async fn step(
        &mut self,
        mut facts: OperationFacts,
        client: &kube::Client,
        lease: &Fence,
    ) -> Result<()> {
        let tasks = match operations::next(&facts, &SETTINGS) {
            Turn::Report(report) => return self.save_status(report.status),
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
            Plan::Report(report) => return self.save_status(report.status),
            Plan::Request(plan) => plan,
        };
        self.save_status(Some(plan.status().clone()))?;
        let recorded = self.state.operation.clone();
        let orders = plan.recorded(&recorded).into_iter().flatten();
        let answers = join_all(
            orders.map(async |(name, order)| (name, send_restore_order(order, lease).await)),
        )
        .await;
        self.save_status(operations::answered(
            &recorded,
            &recorded,
            &answers,
            clock::now(),
        ))
    }

    /// Sends each new machine its configuration, at most once.
    async fn configure_new_machines(&mut self, progress: &mut Progress<'_>) -> Result<()> {
        while let Some(index) = self
            .state
            .successions
            .iter()
            .position(|succession| !succession.is_sent)
        {
            let Succession { new, address, .. } = self.state.successions[index].clone();
            let machine = self
                .state
                .machines
                .iter()
                .find(|machine| machine.name_any() == new);
            let (objects, machine) = self
                .saved
                .objects
                .as_ref()
                .zip(machine)
                .context("the objects of the first run are missing")?;
            let rendered = with_new_targets(objects, &self.state.successions)
                .objects(machine)
                .render_first_despite_harm(&self.saved.secrets)?
                .rendered;
            let pin = machine
                .spec
                .maintenance_fingerprint
                .as_deref()
                .unwrap_or_default();
            let seen = Box::pin(pinned(&self.dialer, address.parse()?, pin)).await;
            let restart_advice = self.state.how_to_start_again(&self.folder)?;
            let seen = seen.map_err(|error| {
                anyhow!("machine {address}: {}. {restart_advice}", error.message)
            })?;
            super::newcomer::register_schematic(&objects.cluster.spec, &seen.hardware).await?;
            self.state.successions[index].is_sent = true;
            // `applied_at` tells the steps that the machine does not respond because it is
            // installing Talos.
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
                self.state.successions[index].is_sent = false;
                self.save()?;
                bail!("{address} did not accept its configuration: {why}");
            }
            progress.done(format!("configuration sent to {address}"));
        }
        Ok(())
    }

    /// Returns the commands that remove the lost machines from the restored cluster and add the new
    /// ones, and writes the file that they apply.
    ///
    /// The restored objects still describe the machines at the time of the snapshot. Ichor does not
    /// run these commands itself, because only the user knows that the lost machines will not
    /// return.
    fn write_follow_up(&self) -> Result<Vec<String>> {
        let State {
            successions,
            machines,
            gone,
            cluster,
            ..
        } = &self.state;
        let lost: Vec<_> = successions
            .iter()
            .map(|succession| &succession.old)
            .chain(gone)
            .map(String::as_str)
            .collect();
        if lost.is_empty() {
            return Ok(Vec::new());
        }
        let Some(objects) = &self.saved.objects else {
            return Ok(Vec::new());
        };
        let namespace = cluster
            .namespace()
            .filter(|namespace| ichor_crds::is_object_name(namespace));
        let names = lost
            .into_iter()
            .filter(|name| ichor_crds::is_object_name(name))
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
            self.folder.write(
                FOLLOW_UP_FILE,
                &follow_up_manifests(objects, successions, machines)?,
            )?;
            commands.push(format!(
                "kubectl apply -f {}",
                self.folder.path.join(FOLLOW_UP_FILE).display()
            ));
        }
        commands.push(format!(
            "ichor machine list{}",
            namespace_flag(namespace.as_deref())
        ));
        Ok(commands)
    }

    /// Returns the facts from which the next step is decided. `known` is the time for which this
    /// process has known the operation.
    fn facts(&self, known: Duration) -> OperationFacts {
        let now = clock::now();
        let mut cluster = self.state.cluster.clone();
        let mut machines = self.state.machines.clone();
        // This process runs outside the cluster, so it needs the bundle for access.
        cluster.spec.kubernetes_access = AccessMode::Bundle;
        cluster.status = None;
        // Ignore pauses, because nobody could lift them without an API server.
        cluster.spec.paused = None;
        for machine in &mut machines {
            machine.spec.paused = None;
        }
        // The steps need to know the endpoint's VIP, so that they start etcd on a control plane
        // that can hold it.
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

    /// Saves a new status of the operation. Does nothing if `status` is `None` or unchanged.
    fn save_status(&mut self, status: Option<TalosOperationStatus>) -> Result<()> {
        if status.is_none() || status == self.state.operation.status {
            return Ok(());
        }
        self.state.operation.status = status;
        self.save()
    }

    fn save(&self) -> Result<()> {
        self.folder
            .write(STATE_FILE, &serde_json::to_string_pretty(&self.state)?)
    }
}

impl State {
    /// Fails unless this restore is unfinished, and `request` asks for the same restore.
    /// `arguments` is the request in the form of [`Self::request`].
    fn check_continued_by(
        &self,
        request: &Request,
        arguments: &(String, Vec<String>),
        folder: &StateFolder,
    ) -> Result<()> {
        let name = self.snapshot_name();
        let path = folder.path.display();
        ensure!(
            !self.is_completed(),
            "an earlier run has restored {name}. To restore again, delete {path}/{STATE_FILE}"
        );
        let is_same_snapshot = request
            .snapshot
            .as_ref()
            .is_none_or(|given| is_named(name, given));
        let (from, control_planes) = &self.request;
        let control_planes_flag = if control_planes.is_empty() {
            " without --control-planes".to_owned()
        } else {
            format!(" --control-planes {}", control_planes.join(","))
        };
        ensure!(
            self.request == *arguments && is_same_snapshot,
            "{path} has an unfinished restore of {name}. To continue it, use --from {from}{control_planes_flag}. {}",
            self.how_to_start_again(folder)?
        );
        Ok(())
    }

    /// Returns the path of the folder with the copy of the snapshot. The stored name is validated,
    /// because this folder is deleted at the end.
    fn copy_path(&self, folder: &StateFolder) -> Result<PathBuf> {
        let id = self
            .copy
            .strip_prefix(COPY_FOLDER_PREFIX)
            .filter(|id| id.chars().all(char::is_alphanumeric));
        ensure!(
            id.is_some(),
            "{} is damaged",
            folder.path.join(STATE_FILE).display()
        );
        Ok(folder.path.join(&self.copy))
    }

    fn how_to_start_again(&self, folder: &StateFolder) -> Result<String> {
        let state = folder.path.join(STATE_FILE);
        let copy = self.copy_path(folder)?;
        Ok(format!(
            "To start again, delete only {}. etcd may be wiped, and {} has a copy of the snapshot for --from",
            state.display(),
            copy.display()
        ))
    }

    fn snapshot_name(&self) -> &str {
        ichor_core::operations::Request::of(&self.operation.spec)
            .subject()
            .unwrap_or_default()
    }

    fn is_completed(&self) -> bool {
        self.operation.phase() == Some(OperationPhase::Completed)
    }
}

/// Returns the texts with the cluster's objects: those that the user has given, or else those that
/// are stored with the snapshot.
async fn object_texts(request: &Request, snapshot: &Packed) -> Result<Vec<String>> {
    if !request.objects.is_empty() {
        return Ok(request.objects.clone());
    }
    match Saved::text_of(snapshot).await {
        // With `--bundle` and `--control-planes`, the objects are not needed to restore machines
        // that are already configured.
        Err(_) if request.bundle.is_some() && !request.control_planes.is_empty() => Ok(Vec::new()),
        text => Ok(Vec::from_iter(text?)),
    }
}

/// Creates the folder for the local copy of a snapshot, and copies the snapshot's objects into it.
async fn create_copy_folder(folder: &StateFolder, snapshot: &Packed) -> Result<TempDir> {
    let new = TempDir::with_prefix_in(COPY_FOLDER_PREFIX, &folder.path)
        .with_context(|| format!("writing in {}", folder.path.display()))?;
    let store = Store::folder(new.path())?;
    // The state folder may be inside a Git repository, and the snapshot must not be committed.
    store.write(".gitignore", b"*\n".to_vec()).await?;
    if let Some(stored) = stored_objects(snapshot).await? {
        store
            .write(&objects_file_name(&snapshot.name), stored)
            .await?;
    }
    Ok(new)
}

/// Says what a restore waits for; `None` if it can go on at once.
fn describe_wait(operation: &TalosOperation) -> Option<String> {
    let status = operation.status.as_ref()?;
    if status.phase == OperationPhase::Paused {
        let waiting = crate::actions::api::conditions::find(
            &status.conditions,
            ichor_crds::conditions::WAITING,
        );
        return waiting.map(|condition| condition.message.clone());
    }
    let entry = status
        .machines
        .iter()
        .find(|entry| entry.phase == MachineOperationPhase::InProgress)?;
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
