//! Reads the machines, and renders their configurations. Nothing is sent or stored.

use super::{Init, Listed, MachineRequest};
use crate::access::{Maintenance, Probe, machine_identity, probe};
use crate::actions::config::replace_patches;
use crate::actions::machine::approval::{Approval, ApprovalRequest, Installation};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures::future::join_all;
use ichor_core::common::version::{Minor, too_old};
use ichor_core::config::configuration::{self, Objects, Rendered};
use ichor_core::config::fleet::Fleet;
use ichor_core::config::image::check_first;
use ichor_core::machines::is_same;
use ichor_core::setup::discovery::{self, Decision, Incumbent, Place, Sighting};
use ichor_core::setup::init::{Member, install_image, moves_to};
use ichor_crds::{NodeAddress, TalosMachine};
use ichor_machineconfig::Config;
use kube::ResourceExt as _;

/// Number of attempts to reach a machine.
const PROBES: u32 = 4;

/// A machine whose fingerprint and disk a person has to confirm [compare-at-the-console].
#[derive(Debug)]
pub struct Candidate {
    /// Its address.
    pub address: NodeAddress,
    /// The machine with its hardware.
    pub machine: TalosMachine,
    /// Its settings, fingerprint and disk.
    pub approval: Approval,
    /// The effect on its disks.
    pub installation: Installation,
}

impl Init {
    /// Reads the machines, and returns those that no earlier run has confirmed. Fails if any of them cannot be installed.
    pub async fn plan(&mut self) -> Result<Vec<Candidate>> {
        let requests = self.request.machines.clone();
        let probes = requests.iter();
        let probes = join_all(probes.map(|it| patiently(&self.dialer, it.address))).await;
        let (mut candidates, mut planned) = (Vec::new(), Vec::<Objects>::new());
        for (request, probe) in requests.iter().zip(probes) {
            let address = request.address;
            let found = self.member(request, probe).await;
            let (member, approval) = found.with_context(|| format!("machine {address}"))?;
            let uuid = member.machine.name_any();
            ensure!(
                planned.iter().all(|it| it.machine.name_any() != uuid),
                "machine {address} has the UUID {uuid}, like another one in the list. List each machine once, and give each its own UUID"
            );
            let objects = self.objects(&member.machine);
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
        // Adoption keeps only what the machines run, so such a patch would be lost.
        let used: Vec<_> = planned.iter().flat_map(|it| &it.patches).collect();
        if let Some(unused) = self.request.patches.iter().find(|it| !used.contains(it)) {
            let name = unused.name_any();
            bail!("TalosConfigPatch {name} applies to none of the machines; correct or remove it");
        }
        let listed = requests.iter().zip(&planned).map(|(request, objects)| {
            let listed = self.render(request.address, objects, &planned);
            listed.with_context(|| format!("machine {}", request.address))
        });
        self.listed = listed.collect::<Result<_>>()?;
        Ok(candidates)
    }

    /// Returns the record for a machine, with its approval if that is new.
    async fn member(
        &self,
        request: &MachineRequest,
        probe: Probe,
    ) -> Result<(Member, Option<Approval>)> {
        let known = match probe {
            Probe::Maintenance(seen) => return self.in_maintenance(request, &seen),
            Probe::Configured => self.configured(request.address).await.context(
                "it already has a configuration that is not from this state folder. To manage its cluster, use \"ichor adopt\"; to use the machine, wipe it",
            )?,
            Probe::Silence | Probe::Unclear | Probe::Other => self.sent_to(request.address).context(
                "Talos does not respond at port 50000. Boot the machine with Talos and without a configuration",
            )?,
        };
        Ok((relisted(known, request), None))
    }

    /// Finds the record of a configured machine. DHCP may have given it another address.
    async fn configured(&self, address: NodeAddress) -> Option<&Member> {
        let read = async {
            let credential = self.credential().ok()?;
            let connection = self.dialer.connect(address.ip(), &credential).await;
            connection.ok()?.identity().await.ok()
        };
        let Some(identity) = read.await else {
            return self.sent_to(address);
        };
        let (identity, mut all) = (machine_identity(&identity), self.state.machines.values());
        all.find(|member| is_same(&member.machine, &identity))
    }

    /// Finds the machine that got a configuration at an address.
    fn sent_to(&self, address: NodeAddress) -> Option<&Member> {
        let mut all = self.state.machines.values();
        all.find(|member| member.configuration.is_some() && member.address() == address.to_string())
    }

    fn in_maintenance(
        &self,
        request: &MachineRequest,
        seen: &Maintenance,
    ) -> Result<(Member, Option<Approval>)> {
        ensure!(
            !self.state.finished,
            "it is in maintenance mode, but the cluster of this state folder is complete. To add the machine, use \"ichor machine add\"; to create another cluster, use another --state-dir"
        );
        let mut all = self.state.machines.values();
        let known = all.find(|member| is_same(&member.machine, &seen.identity));
        let sent = known.and_then(|member| member.configuration.clone());
        let pin = known.and_then(|member| member.machine.spec.maintenance_fingerprint.as_ref());
        // It may be installing Talos, so that its disk is no longer empty.
        if let Some(known) = known.filter(|_| sent.is_some() && pin == Some(&seen.fingerprint)) {
            return Ok((relisted(known, request), None));
        }
        self.check_versions(&seen.talos_version)?;
        let mut machine = sighted(&self.request.cluster.name_any(), request.address, seen)?;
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
        let is_new = known.is_none_or(|member| member.machine.spec != machine.spec);
        // After a new boot, the machine can get a configuration again.
        let configuration = sent.filter(|sent| sent.boot.is_some() && sent.boot == seen.boot_id);
        let member = Member {
            machine,
            configuration,
        };
        Ok((member, is_new.then_some(approval)))
    }

    fn check_versions(&self, booted: &str) -> Result<()> {
        let spec = &self.request.cluster.spec;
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

    fn objects(&self, machine: &TalosMachine) -> Objects {
        let mut objects = Objects {
            machine: machine.clone(),
            cluster: self.request.cluster.clone(),
            patches: Vec::new(),
            storages: Vec::new(),
        };
        replace_patches(&mut objects, &self.request.patches);
        objects
    }

    /// Renders the configuration of a machine, with the checks of the controller [check-the-render].
    fn render(&self, address: NodeAddress, objects: &Objects, all: &[Objects]) -> Result<Listed> {
        let (rendered, claims) = objects.first(&self.keys.secrets)?;
        let machines = all.iter().map(|it| &it.machine);
        let fleet = Fleet::new(&objects.cluster, machines, &self.request.patches, []);
        fleet.check_first(&objects.machine, &claims)?;
        check_installer(&objects.machine, &rendered)?;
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
        Ok(Listed {
            uuid,
            address,
            rendered,
        })
    }
}

/// Probes an address several times. A probe is made for scans, and gives up quickly.
pub async fn patiently(dialer: &ichor_talos::Dialer, address: NodeAddress) -> Probe {
    for _ in 1..PROBES {
        let found = Box::pin(probe(dialer, address.ip())).await;
        if !matches!(found, Probe::Silence | Probe::Unclear) {
            return found;
        }
    }
    Box::pin(probe(dialer, address.ip())).await
}

/// Returns the TalosMachine that discovery would create.
pub fn sighted(cluster: &str, address: NodeAddress, seen: &Maintenance) -> Result<TalosMachine> {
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
        talos_version: Some(seen.talos_version.clone()).filter(|it| !it.is_empty()),
    };
    match discovery::decide(place, &sighting, &[], &Incumbent::Nothing, 0) {
        Decision::Register(machine) | Decision::Update(machine) => Ok(*machine),
        Decision::Report(finding) => Err(anyhow!(finding.note)),
        Decision::Nothing => Err(anyhow!("it cannot be identified")),
    }
}

/// Refuses a first configuration whose installer does not fit what a sighted machine has booted [keep-what-runs].
pub(crate) fn check_installer(machine: &TalosMachine, rendered: &Rendered) -> Result<()> {
    let config = Config::parse(rendered.text())?;
    let hardware = machine.status.as_ref().and_then(|it| it.hardware.as_ref());
    match configuration::install_image(&config).zip(hardware) {
        Some((image, hardware)) => check_first(image, hardware).map_err(anyhow::Error::msg),
        None => Ok(()),
    }
}

/// Returns the record of a machine that has a configuration, as it is listed now. If its role or name differ, so does its render.
fn relisted(known: &Member, request: &MachineRequest) -> Member {
    let mut member = known.clone();
    let spec = &mut member.machine.spec;
    spec.endpoint = Some(request.address.to_string());
    spec.role = Some(request.role);
    spec.hostname.clone_from(&request.hostname);
    member
}
