//! Plans `ichor init`: reads the machines and renders their configurations, without sending or
//! storing anything.
//!
//! The "record" of a machine is its [`Member`] in the state folder: the TalosMachine that the user
//! has confirmed, and the configuration call that was sent to it, if any.

use super::{Init, MachineRequest, PlannedMachine};
use crate::access::{Maintenance, Probe, machine_identity, probe};
use crate::actions::config::replace_patches;
use crate::actions::machine::approval::{Approval, ApprovalRequest, Installation};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures::future::join_all;
use ichor_core::MachineExt as _;
use ichor_core::cluster::authorities::{installer_problem, post_quantum_problem};
use ichor_core::common::version::{Minor, too_old};
use ichor_core::config::configuration::{self, Objects, Rendered};
use ichor_core::config::fleet::Fleet;
use ichor_core::config::image::check_first;
use ichor_core::machines::is_same;
use ichor_core::setup::discovery::{self, Decision, Incumbent, Place, Sighting};
use ichor_core::setup::init::{Member, install_image, moves_to, newer_talos};
use ichor_crds::{NodeAddress, TalosMachine};
use ichor_machineconfig::Config;
use kube::ResourceExt as _;

/// Number of attempts to reach a machine.
const PROBE_ATTEMPTS: u32 = 4;

/// A machine whose fingerprint and disk a person has to confirm [compare-at-the-console].
#[derive(Debug)]
pub struct Candidate {
    /// The address at which the machine responded.
    pub address: NodeAddress,
    /// The machine with its hardware.
    pub machine: TalosMachine,
    /// The planned spec of the machine, with the fingerprint and the disk to confirm.
    pub approval: Approval,
    /// What the installation does to the disks of the machine.
    pub installation: Installation,
}

impl Init {
    /// Reads the machines and renders their configurations. Returns the machines that the user has
    /// not confirmed in an earlier run. Fails if any machine cannot be installed.
    pub async fn plan(&mut self) -> Result<Vec<Candidate>> {
        let requests = self.request.machines.clone();
        let probes = join_all(
            requests
                .iter()
                .map(|request| probe_with_retries(&self.dialer, request.address)),
        )
        .await;
        self.follow_booted_talos(&probes)?;
        let mut candidates = Vec::new();
        let mut planned: Vec<Objects> = Vec::new();
        for (request, probe) in requests.iter().zip(probes) {
            let address = request.address;
            let found = self.plan_member(request, probe).await;
            let (member, approval) = found.with_context(|| format!("machine {address}"))?;
            let uuid = member.machine.name_any();
            ensure!(
                planned.iter().all(|other| other.machine.name_any() != uuid),
                "machine {address} has the UUID {uuid}, like another one in the list. List each machine once, and give each its own UUID"
            );
            let objects = self.objects_to_render(&member.machine);
            if let Some(approval) = approval {
                candidates.push(Candidate {
                    address,
                    machine: member.machine.clone(),
                    installation: Installation::of(&objects, &approval.disk, Vec::new())?,
                    approval,
                });
            }
            planned.push(objects);
            self.state.machines.insert(uuid, member);
        }
        // Reject a patch that applies to no machine. It would be lost, because the adoption stores
        // only what the machines run.
        let applied_patches: Vec<_> = planned
            .iter()
            .flat_map(|objects| &objects.patches)
            .collect();
        if let Some(unused) = self
            .request
            .patches
            .iter()
            .find(|patch| !applied_patches.contains(patch))
        {
            let name = unused.name_any();
            bail!("TalosConfigPatch {name} applies to none of the machines; correct or remove it");
        }
        let listed = requests.iter().zip(&planned).map(|(request, objects)| {
            let listed = self.render(request.address, objects, &planned);
            listed.with_context(|| format!("machine {}", request.address))
        });
        self.planned = listed.collect::<Result<_>>()?;
        Ok(candidates)
    }

    /// In the first run, gives the cluster the Talos that its machines have booted, and so the contract and
    /// the keys of that release.
    fn follow_booted_talos(&mut self, probes: &[Probe]) -> Result<()> {
        let booted = probes.iter().filter_map(|probe| match probe {
            Probe::Maintenance(seen) => Some(seen.talos_version.as_str()),
            // The first run fails for such a machine.
            Probe::Configured | Probe::Silence | Probe::Unclear | Probe::Other => None,
        });
        let spec = &mut self.request.cluster.spec;
        if !self.request.has_talos_version
            && self.state.machines.is_empty()
            && let Some(version) = newer_talos(&Vec::from_iter(booted), spec)
        {
            version.clone_into(&mut spec.talos_version);
            (_, self.keys) = self.folder.read(version, self.request.with_pqc)?;
            self.state.talos_version = Some(version.to_owned());
        }
        Ok(())
    }

    /// Returns the record for a machine. If the user still has to confirm the machine, also returns
    /// the approval to show.
    async fn plan_member(
        &self,
        request: &MachineRequest,
        probe: Probe,
    ) -> Result<(Member, Option<Approval>)> {
        let known = match probe {
            Probe::Maintenance(seen) => return self.plan_member_in_maintenance(request, &seen),
            Probe::Configured => self.find_configured(request.address).await.context(
                "it already has a configuration that is not from this state folder. To manage its cluster, use \"ichor adopt\"; to use the machine, wipe it",
            )?,
            Probe::Silence | Probe::Unclear | Probe::Other => self.find_by_sent_address(request.address).context(
                "Talos does not respond at port 50000. Boot the machine with Talos and without a configuration",
            )?,
        };
        Ok((updated_from_request(known, request), None))
    }

    /// Finds the record of a configured machine by its identity, because DHCP may have given the
    /// machine another address. Falls back to the address if the identity cannot be read.
    async fn find_configured(&self, address: NodeAddress) -> Option<&Member> {
        let read = async {
            let credential = self.credential().ok()?;
            let connection = self.dialer.connect(address.ip(), &credential).await;
            connection.ok()?.identity().await.ok()
        };
        let Some(identity) = read.await else {
            return self.find_by_sent_address(address);
        };
        let identity = machine_identity(&identity);
        self.state
            .machines
            .values()
            .find(|member| is_same(&member.machine, &identity))
    }

    /// Finds the record of the machine to which an earlier run has sent a configuration at this
    /// address.
    fn find_by_sent_address(&self, address: NodeAddress) -> Option<&Member> {
        self.state.machines.values().find(|member| {
            member.configuration.is_some() && member.address() == address.to_string()
        })
    }

    /// Implements [`Self::plan_member`] for a machine in maintenance mode.
    fn plan_member_in_maintenance(
        &self,
        request: &MachineRequest,
        seen: &Maintenance,
    ) -> Result<(Member, Option<Approval>)> {
        ensure!(
            !self.state.finished,
            "it is in maintenance mode, but the cluster of this state folder is complete. To add the machine, use \"ichor machine add\"; to create another cluster, use another --state-dir"
        );
        let known = self
            .state
            .machines
            .values()
            .find(|member| is_same(&member.machine, &seen.identity));
        let sent = known.and_then(|member| member.configuration.clone());
        let confirmed_fingerprint =
            known.and_then(|member| member.machine.spec.maintenance_fingerprint.as_ref());
        // A machine that was sent its configuration and still has the confirmed certificate may be
        // installing Talos right now. Keep its record instead of planning again, because its disk
        // may no longer be empty.
        if let Some(known) = known
            && sent.is_some()
            && confirmed_fingerprint == Some(&seen.fingerprint)
        {
            return Ok((updated_from_request(known, request), None));
        }
        self.check_versions(&seen.talos_version)?;
        let mut machine =
            discovered_machine(&self.request.cluster.name_any(), request.address, seen)?;
        let approval = ApprovalRequest {
            role: Some(request.role),
            hostname: request.hostname.clone(),
            disk: request.disk.clone(),
            ..ApprovalRequest::default()
        };
        let mut approval = approval.plan(&machine)?;
        let spec = &self.request.cluster.spec;
        if let Some(install) = &mut approval.spec.install {
            let image = install_image(&seen.hardware, &seen.talos_version, spec);
            install.image = image.map_err(anyhow::Error::msg)?;
        }
        machine.spec = approval.spec.clone();
        let needs_confirmation = known.is_none_or(|member| member.machine.spec != machine.spec);
        // Keep the record of a sent configuration only during the same boot. A machine that has
        // rebooted into maintenance mode may be sent a configuration again.
        let configuration = sent.filter(|sent| sent.boot.is_some() && sent.boot == seen.boot_id);
        let member = Member {
            machine,
            configuration,
        };
        Ok((member, needs_confirmation.then_some(approval)))
    }

    /// Fails if the booted Talos is older than the cluster's contract, or does not support the
    /// cluster's Kubernetes version.
    fn check_versions(&self, booted: &str) -> Result<()> {
        let spec = &self.request.cluster.spec;
        if let Some(why) = post_quantum_problem(booted).filter(|_| self.request.with_pqc) {
            bail!("it runs Talos {booted}, but {why}. Boot a newer image, or leave out --with-pqc");
        }
        if let Some((release, contract)) = too_old(booted, spec) {
            bail!(
                "it runs Talos {release}, which is older than {contract}. Boot a newer image, or add --talos-version {booted}"
            );
        }
        match Minor::of(booted).zip(Minor::of(&spec.kubernetes_version)) {
            Some((talos, kubernetes)) if !talos.runs(kubernetes) => bail!(
                "it runs Talos {talos}, which does not support Kubernetes {kubernetes}. Boot another image, or change --kubernetes-version"
            ),
            _ => Ok(()),
        }
    }

    /// Returns the objects from which the configuration of a machine is rendered.
    fn objects_to_render(&self, machine: &TalosMachine) -> Objects {
        let mut objects = Objects {
            machine: machine.clone(),
            cluster: self.request.cluster.clone(),
            patches: Vec::new(),
            storages: Vec::new(),
        };
        replace_patches(&mut objects, &self.request.patches);
        objects
    }

    /// Renders the first configuration of a machine, and checks it as the controller would
    /// [check-the-render].
    fn render(
        &self,
        address: NodeAddress,
        objects: &Objects,
        all: &[Objects],
    ) -> Result<PlannedMachine> {
        let (rendered, claims) = objects.render_first_with_claims(&self.keys.secrets)?;
        let machines = all.iter().map(|planned| &planned.machine);
        let fleet = Fleet::new(&objects.cluster, machines, &self.request.patches, []);
        fleet.check_first(&objects.machine, &claims)?;
        check_installer(&objects.machine, &rendered, self.request.with_pqc)?;
        if let Some(other) = moves_to(address.ip(), &claims) {
            bail!("a patch moves it to {other}. Boot it with that address, and list it there");
        }
        let uuid = objects.machine.name_any();
        let member = self.state.machines.get(&uuid);
        let sent = member.and_then(|member| member.configuration.as_ref());
        ensure!(
            sent.is_none_or(|sent| sent.hash == rendered.hash()),
            "an earlier run has sent it another configuration. Use the name, flags and patches of that run, and change the settings with Ichor afterwards"
        );
        Ok(PlannedMachine {
            uuid,
            address,
            rendered,
        })
    }
}

/// Probes an address until the result is clear, at most `PROBE_ATTEMPTS` times. A single probe
/// gives up quickly, because it is designed for network scans.
pub async fn probe_with_retries(dialer: &ichor_talos::Dialer, address: NodeAddress) -> Probe {
    for _ in 1..PROBE_ATTEMPTS {
        let found = Box::pin(probe(dialer, address.ip())).await;
        if !matches!(found, Probe::Silence | Probe::Unclear) {
            return found;
        }
    }
    Box::pin(probe(dialer, address.ip())).await
}

/// Returns the TalosMachine that discovery would create for a machine in maintenance mode.
pub fn discovered_machine(
    cluster: &str,
    address: NodeAddress,
    seen: &Maintenance,
) -> Result<TalosMachine> {
    let place = Place {
        cluster,
        namespace: None,
        address: address.ip(),
        is_endpoint: false,
        is_managed: true,
    };
    let sighting = Sighting {
        identity: seen.identity.clone(),
        hardware: seen.hardware.clone(),
        fingerprint: seen.fingerprint.clone(),
        talos_version: Some(seen.talos_version.clone()).filter(|version| !version.is_empty()),
    };
    // Decide as if no TalosMachines existed, so that the result is always a new object.
    match discovery::decide(place, &sighting, &[], &Incumbent::Nothing, 0) {
        Decision::Register(machine) | Decision::Update(machine) => Ok(*machine),
        Decision::Report(finding) => Err(anyhow!(finding.note)),
        Decision::Nothing => Err(anyhow!("it cannot be identified")),
    }
}

/// Fails if the installer image in a machine's first configuration does not fit the image that the
/// machine has booted [keep-what-runs], or a post-quantum CA [cas-fit-talos].
pub(crate) fn check_installer(
    machine: &TalosMachine,
    rendered: &Rendered,
    is_post_quantum: bool,
) -> Result<()> {
    let hardware = machine.hardware().filter(|_| is_post_quantum);
    if let Some(why) = hardware.and_then(|hardware| installer_problem(rendered, hardware)) {
        bail!(why);
    }
    let config = Config::parse(rendered.text())?;
    match configuration::install_image(&config).zip(machine.hardware()) {
        Some((image, hardware)) => check_first(image, hardware).map_err(anyhow::Error::msg),
        None => Ok(()),
    }
}

/// Updates the record of an already configured machine with the address, role and host name of the
/// request. A changed role or host name changes the rendered configuration, which [`Init::render`]
/// then rejects.
fn updated_from_request(known: &Member, request: &MachineRequest) -> Member {
    let mut member = known.clone();
    let spec = &mut member.machine.spec;
    spec.endpoint = Some(request.address.to_string());
    spec.role = Some(request.role);
    spec.hostname.clone_from(&request.hostname);
    member
}
