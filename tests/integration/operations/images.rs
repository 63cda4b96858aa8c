//! Tests that upgrades keep the image of a machine, and that a schematic in a spec changes it [keep-what-runs].

use super::{ground, own_ground};
use crate::cli::terminal::{check_order, check_output, run};
use crate::common::config::{BOARD, BOARD_TEXT};
use anyhow::{Result, ensure};
use ichor_crds::conditions::VERSIONS_DIFFER;
use ichor_crds::{OperationPhase, TalosCluster, TalosOperation};
use ichor_ground::controller::{NAMESPACE, SHORT_DEADLINE};
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ExistingCluster, ExistingMachine, ensure_eq, eventually};
use ichor_simulator::{ImageFactory, ImageSpec};
use kube::Api;
use serde_json::{Value, json};

/// The flags with which kubectl may write a status.
const AS_CONTROLLER: &[&str] = &[
    "--subresource=status",
    "--as=system:serviceaccount:ichor-system:ichor-controller",
    "--as-group=system:masters",
];
const LONGHORN: &str = "613e1592b2da41ae5e265e8789429f22e121aab91cb4deb6bc3c0b6262961245";

/// An adopted cluster with a board's overlay on its control plane and its worker. The control plane uses Secure Boot. Their configurations name
/// the stock installer.
struct Adopted {
    cluster: ExistingCluster,
    clusters: Api<TalosCluster>,
    operations: Api<TalosOperation>,
}

impl Adopted {
    async fn start(name: &str, factory: &str) -> Result<Self> {
        Self::start_with(name, factory, "v1.13").await
    }

    async fn start_with(name: &str, factory: &str, contract: &'static str) -> Result<Self> {
        let machine = |role: &str, platform: &str, secure_boot| ExistingMachine {
            image: ImageSpec {
                schematic: Some(BOARD.to_owned()),
                definition: BOARD_TEXT.to_owned(),
                platform: platform.to_owned(),
                factory: factory.to_owned(),
                secure_boot,
                ..ImageSpec::default()
            },
            ..ExistingMachine::new(&format!("{name}-{role}"), contract, "v1.13.9", &[])
        };
        let plane = &ground().await?.plane;
        let machines = [
            machine("cp", "metal", true),
            machine("worker", "nocloud", false),
        ];
        let client = plane.client().await?;
        let adopted = Self {
            cluster: ExistingCluster::start(plane, name, &machines).await?,
            clusters: Api::namespaced(client.clone(), NAMESPACE),
            operations: Api::namespaced(client, NAMESPACE),
        };
        let talosconfig = adopted.cluster.talosconfig();
        let line = format!(
            "adopt --cluster {name} --talosconfig={}",
            talosconfig.display()
        );
        check_output(&adopted.ichor(&line).await?, 0, &[])?;
        Ok(adopted)
    }

    async fn ichor(&self, line: &str) -> Result<CommandOutput> {
        self.run(&line.split(' ').collect::<Vec<_>>()).await
    }

    /// Runs a command that accepts the change of the boards' overlay to `overlay`.
    async fn with_overlay(&self, overlay: &str, line: &str) -> Result<CommandOutput> {
        let flag = format!("--accept=overlay=rpi_generic to {overlay}");
        let words: Vec<_> = line.split(' ').chain([flag.as_str()]).collect();
        self.run(&words).await
    }

    async fn run(&self, words: &[&str]) -> Result<CommandOutput> {
        let (kubectl, answer) = (
            ground().await?.plane.kubectl(),
            format!("{}\n", self.cluster.name),
        );
        run(&kubectl, words, &answer).await
    }

    async fn set(&self, kind: &str, name: &str, spec: Value) -> Result<()> {
        let kubectl = ground().await?.plane.kubectl();
        let merged = kubectl
            .merge(kind, name, &json!({"spec": spec}), &[])
            .await?;
        ensure!(merged.ok, "{merged:?}");
        Ok(())
    }

    /// Starts an upgrade with these arguments, checks that it pauses with this text, and deletes it.
    async fn fails(&self, arguments: &str, overlay: &str, text: &str) -> Result<()> {
        let name = &self.cluster.name;
        let line = format!("upgrade talos {arguments} --cluster {name} --watch -o name");
        let failed = self.with_overlay(overlay, &line).await?;
        check_output(&failed, 3, &[text])?;
        let name = failed.out.trim().rsplit('/').next().unwrap_or_default();
        self.operations
            .delete(name, &kube::api::DeleteParams::default())
            .await?;
        eventually("the deletion", async || {
            Ok(self.operations.get_opt(name).await?.is_none().then_some(()))
        })
        .await
    }

    /// Waits until an operation of the cluster has this text in its status.
    async fn operation_says(&self, text: &str) -> Result<()> {
        eventually(text, async || {
            let mut all = self
                .operations
                .list(&kube::api::ListParams::default())
                .await?
                .items;
            all.retain(|it| it.spec.cluster_ref.name == self.cluster.name);
            ensure!(format!("{all:?}").contains(text), "{all:?}");
            Ok(Some(()))
        })
        .await
    }

    /// Waits until the worker has installed this image, and the cluster has no difference and no unfinished operation.
    async fn worker_gets(&self, image: &str) -> Result<()> {
        eventually(image, async || {
            let all = self
                .operations
                .list(&kube::api::ListParams::default())
                .await?;
            let own = all
                .iter()
                .filter(|it| it.spec.cluster_ref.name == self.cluster.name);
            let statuses: Vec<_> = own
                .map(|it| it.status.clone().unwrap_or_default())
                .collect();
            let installs = self.cluster.fleet.nodes()[1].installs();
            ensure!(
                installs.last().is_some_and(|it| it == image),
                "{installs:?} {statuses:?}"
            );
            ensure!(
                statuses
                    .iter()
                    .all(|it| it.phase == OperationPhase::Completed),
                "{statuses:?}"
            );
            Ok(Some(()))
        })
        .await
    }

    async fn cluster_says(&self, text: &str) -> Result<()> {
        eventually(text, async || {
            let status = self.clusters.get(&self.cluster.name).await?.status;
            let conditions = status.unwrap_or_default().conditions;
            let differs = conditions.iter().find(|it| it.type_ == VERSIONS_DIFFER);
            ensure!(
                differs.is_some_and(|it| it.message.contains(text)),
                "{conditions:?}"
            );
            Ok(Some(()))
        })
        .await
    }
}

#[tokio::test]
async fn a_worker_that_was_off_catches_up_and_an_upgrade_removes_what_stalls_its_boot() -> Result<()>
{
    // An operation says why a boot stalls only after this deadline.
    let _ground = own_ground("--operation-observe-timeout", SHORT_DEADLINE).await?;
    let factory = ImageFactory::start().await?;
    factory.add(BOARD, BOARD_TEXT);
    let adopted = Adopted::start("stalls", &factory.url()).await?;
    let worker = &adopted.cluster.fleet.nodes()[1];
    let set = async |spec: Value| adopted.set("taloscluster", "stalls", spec).await;
    let off = adopted
        .ichor("machine power-off stalls-worker --cluster stalls --yes --watch")
        .await?;
    check_output(&off, 0, &["is powered off"])?;
    set(json!({"upgradePolicy": "automatic", "talosVersion": "v1.13.10"})).await?;
    adopted
        .cluster_says("skips machines that are powered off")
        .await?;
    ensure_eq!(adopted.cluster.fleet.nodes()[0].talos_version(), "v1.13.10");
    worker.power_on();
    let good = format!(
        "{}/nocloud-installer/{BOARD}:v1.13.10",
        factory.url().replace("http://", "")
    );
    adopted.worker_gets(&good).await?;

    worker.stall_next_boot();
    let name = worker.uuid().to_lowercase();
    let own = async |schematic: Value| {
        adopted
            .set(
                "talosmachine",
                &name,
                json!({"install": {"schematic": schematic}}),
            )
            .await
    };
    let mut schematic: Value = serde_saphyr::from_str(BOARD_TEXT)?;
    schematic["customization"]["systemExtensions"] =
        json!({"officialExtensions": ["siderolabs/iscsi-tools"]});
    own(schematic.to_string().into()).await?;
    adopted
        .operation_says("these services wait: ext-qemu-guest-agent")
        .await?;
    let kubectl = ground().await?.plane.kubectl();
    let machine = format!("talosmachine/{name}");
    // This controller checks its machines only once an hour.
    kubectl
        .run(&["label", &machine, "read=now", "-n", NAMESPACE])
        .await?;
    kubectl
        .run(&[
            "wait",
            &machine,
            "--for=jsonpath={.status.stage}=booting",
            "--timeout=2m",
            "-n",
            NAMESPACE,
        ])
        .await?;
    set(json!({"accept": [{"setting": "removeFromImage", "value": "iscsi-tools"}]})).await?;
    own(Value::Null).await?;
    // The time limit of the boot is long, so the test ends the operation itself.
    let mut all = adopted
        .operations
        .list(&kube::api::ListParams::default())
        .await?
        .items;
    all.retain(|operation| {
        operation.spec.cluster_ref.name == "stalls"
            && super::phase(operation) != OperationPhase::Completed
    });
    let stalled = all[0].metadata.name.as_deref().unwrap_or_default();
    let failed = json!({"status": {"phase": "Paused", "failureReason": "overdue"}});
    ensure!(
        kubectl
            .merge("talosoperation", stalled, &failed, AS_CONTROLLER)
            .await?
            .ok
    );
    adopted
        .operations
        .delete(stalled, &kube::api::DeleteParams::default())
        .await?;
    adopted.worker_gets(&good).await?;
    ensure_eq!(worker.installs().len(), 3);
    Ok(())
}

#[tokio::test]
async fn adopted_machines_keep_their_schematic_until_the_spec_has_another() -> Result<()> {
    let factory = ImageFactory::start().await?;
    factory.add(BOARD, BOARD_TEXT);
    let (url, host) = (factory.url(), factory.url().replace("http://", ""));
    let adopted = Adopted::start("boards", &url).await?;
    let spec = adopted.clusters.get("boards").await?.spec;
    ensure!(spec.schematic.is_some_and(|it| it.contains("rpi_generic")));
    ensure_eq!(
        (spec.install_image, spec.image_factory),
        (None, Some(url.clone()))
    );

    let set = async |spec: Value| adopted.set("taloscluster", "boards", spec).await;
    // Machines that keep their schematic need only the registry.
    factory.set_silent(true);
    set(json!({"upgradePolicy": "automatic"})).await?;
    eventually("goals that need no operation", async || {
        let status = adopted.clusters.get("boards").await?.status;
        let goals = status.unwrap_or_default().automatic_upgrades;
        Ok((goals.len() == 2 && goals.iter().all(|it| it.operation.is_none())).then_some(()))
    })
    .await?;
    set(json!({"talosVersion": "v1.13.10"})).await?;
    adopted
        .worker_gets(&format!("{host}/nocloud-installer/{BOARD}:v1.13.10"))
        .await?;
    factory.set_silent(false);

    let plan = "upgrade talos v1.13.77 --cluster boards --dry-run";
    check_output(&adopted.ichor(plan).await?, 0, &["has no Talos v1.13.77"])?;
    let unknown = format!("{host}/metal-installer-secureboot/{}", "0".repeat(64));
    let upgrade = format!("v1.13.10 --image {unknown}");
    adopted.fails(&upgrade, "unknown", "could not pull").await?;

    let schematic = |names: &str| json!({"schematic": format!("customization: {{systemExtensions: {{officialExtensions: [{names}]}}}}")});
    set(json!({"upgradePolicy": "manual"})).await?;

    // The schematic of the last machine is checked before the first one is drained.
    let worker = adopted.cluster.fleet.nodes()[1].uuid().to_lowercase();
    let own = async |install: Value| {
        adopted
            .set("talosmachine", &worker, json!({"install": install}))
            .await
    };
    own(schematic("siderolabs/zfs")).await?;
    adopted
        .fails("v1.14.3", "none", "has no siderolabs/zfs for Talos v1.14.3")
        .await?;
    ensure_eq!(adopted.cluster.fleet.nodes()[0].installs().len(), 1);
    own(json!({"schematic": null})).await?;

    set(schematic("siderolabs/iscsi")).await?;
    let line = "upgrade talos v1.13.10 --cluster boards --machine boards-worker --power-cycle --watch -o name";
    let flag = "--accept overlay='rpi_generic to none'";
    check_output(
        &adopted.ichor(line).await?,
        3,
        &["nothing was changed", flag],
    )?;
    let failed = adopted.with_overlay("none", line).await?;
    check_output(
        &failed,
        3,
        &[
            "the upgrade would pause",
            "power cycle instead of kexec: boards-worker",
            "has no siderolabs/iscsi for Talos v1.13.10",
        ],
    )?;
    set(schematic(
        "siderolabs/iscsi-tools, siderolabs/util-linux-tools",
    ))
    .await?;
    let plan = adopted
        .ichor("upgrade talos v1.13.10 --cluster boards --dry-run")
        .await?;
    check_order(
        &plan,
        &[
            "MACHINE",
            "+iscsi-tools, +util-linux-tools, -overlay rpi_generic",
        ],
    )?;
    let name = failed.out.trim().rsplit('/').next().unwrap_or_default();
    ensure!(
        format!("{:?}", adopted.operations.get(name).await?.spec.accept)
            .contains("rpi_generic to none")
    );
    check_output(
        &adopted
            .ichor(&format!("operation resume {name} --watch"))
            .await?,
        0,
        &[],
    )?;
    adopted
        .worker_gets(&format!("{host}/nocloud-installer/{LONGHORN}:v1.13.10"))
        .await?;
    let nodes = adopted.cluster.fleet.nodes();
    ensure_eq!(nodes[0].schematic(), Some(BOARD.to_owned()));
    let reboot = nodes[1].calls_of("Reboot").pop();
    ensure_eq!(
        reboot.map(|it| it.request["mode"].clone()),
        Some(json!("POWERCYCLE"))
    );

    eventually("the extensions", async || {
        let shown = adopted.ichor("machine show boards-worker").await?;
        check_output(&shown, 0, &["iscsi-tools"]).map(Some)
    })
    .await?;
    let media = adopted.ichor("cluster media boards").await?;
    check_output(
        &media,
        0,
        &[&format!("{url}/image/{LONGHORN}/v1.13.10/metal-amd64.iso")],
    )?;
    let versions = adopted.ichor("upgrade talos --cluster boards").await?;
    ensure_eq!(versions.out.trim(), "v1.14.3");
    let versions = adopted
        .ichor("upgrade talos --cluster boards -o json")
        .await?;
    ensure_eq!(
        serde_json::from_str::<Value>(&versions.out)?,
        json!(["v1.14.3"])
    );
    Ok(())
}

/// The worker has GRUB, and a contract without `grubUseUKICmdline`.
#[tokio::test]
async fn a_policy_waits_for_a_changed_overlay_and_notices_an_ignored_kernel_argument() -> Result<()>
{
    let factory = ImageFactory::start().await?;
    factory.add(BOARD, BOARD_TEXT);
    let adopted = Adopted::start_with("edited", &factory.url(), "v1.11").await?;
    let set = async |spec: Value| adopted.set("taloscluster", "edited", spec).await;
    let nodes = adopted.cluster.fleet.nodes();
    let kubectl = ground().await?.plane.kubectl();
    let edit = json!({"spec": {"upgradePolicy": "automatic", "schematic": "customization: {extraKernelArgs: [intel_iommu=on]}"}});
    eventually("admission to know the images of the machines", async || {
        let tried = kubectl
            .merge("taloscluster", "edited", &edit, &["--dry-run=server"])
            .await?;
        ensure!(
            tried
                .err
                .contains("the overlay changes from rpi_generic to none"),
            "{tried:?}"
        );
        Ok(Some(()))
    })
    .await?;
    set(edit["spec"].clone()).await?;
    adopted.operation_says("FindingUnconfirmed").await?;
    ensure!(
        nodes.iter().all(|node| node.installs().is_empty()),
        "a machine got the image"
    );
    let plan = adopted
        .ichor("upgrade talos v1.13.9 --cluster edited --dry-run")
        .await?;
    check_output(
        &plan,
        0,
        &["edited-worker: with GRUB, the installer ignores"],
    )?;

    set(json!({"accept": [{"setting": "overlay", "value": "rpi_generic to none"}]})).await?;
    adopted
        .operation_says(
            "edited-worker: the kernel runs without these arguments of the image: intel_iommu=on",
        )
        .await?;
    ensure_eq!(nodes[0].installs().len(), 1);
    let patch = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": "edited-grub", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "edited"}, "patch": "machine: {install: {grubUseUKICmdline: true}}"},
    });
    kubectl.apply(&patch.to_string()).await?;
    eventually("the patch", async || {
        Ok(nodes[1]
            .config()
            .filter(|text| text.contains("grubUseUKICmdline: true"))
            .map(drop))
    })
    .await?;
    let mut all = adopted
        .operations
        .list(&kube::api::ListParams::default())
        .await?
        .items;
    all.retain(|operation| operation.spec.cluster_ref.name == "edited");
    let name = all[0].metadata.name.clone().unwrap_or_default();
    let resumed = adopted
        .ichor(&format!("operation resume {name} --watch"))
        .await?;
    check_output(&resumed, 0, &["2 of 2"])?;
    ensure_eq!(nodes[1].installs().len(), 2);
    Ok(())
}

/// Ichor 0.2.0 has copied the stock installer from the configuration into the spec, and has kept no record of images.
#[tokio::test]
async fn an_earlier_adoption_keeps_the_schematic_and_a_corrected_version_ends_a_failed_pull()
-> Result<()> {
    let adopted = Adopted::start("earlier", "https://factory.invalid/").await?;
    let set = async |spec: Value| adopted.set("taloscluster", "earlier", spec).await;
    set(json!({"schematic": null, "imageFactory": null, "installImage": "ghcr.io/siderolabs/installer:v1.13.9"})).await?;
    let machines: Api<ichor_crds::TalosMachine> =
        Api::namespaced(adopted.clusters.clone().into_client(), NAMESPACE);
    for node in adopted.cluster.fleet.nodes() {
        let name = node.uuid().to_lowercase();
        eventually("a record with the stock installer", async || {
            let status = machines.get(&name).await?.status.unwrap_or_default();
            let settled = status.image_record.map(|it| it.settled);
            if settled.is_some_and(|it| it != "ghcr.io/siderolabs/installer") {
                forget_images(&name).await?;
                return Ok(None);
            }
            Ok(format!("{:?}", status.conditions)
                .contains("upgrades keep")
                .then_some(()))
        })
        .await?;
    }
    set(json!({"upgradePolicy": "automatic"})).await?;
    adopted.cluster_says("upgrades keep the image").await?;

    let accept = json!([
        {"setting": "overlay", "value": "rpi_generic to unknown"},
        {"setting": "removeFromImage", "value": "r.invalid/missing/installer"},
    ]);
    set(
        json!({"accept": accept, "talosVersion": "v1.13.40", "installImage": "r.invalid/missing/installer:v1.13.40"}),
    )
    .await?;
    adopted
        .operation_says("could not pull r.invalid/missing/installer:v1.13.40")
        .await?;
    set(json!({"talosVersion": "v1.13.10", "installImage": "ghcr.io/siderolabs/installer:v1.13.10"})).await?;
    adopted
        .worker_gets(&format!(
            "factory.invalid/nocloud-installer/{BOARD}:v1.13.10"
        ))
        .await?;
    for node in adopted.cluster.fleet.nodes() {
        ensure_eq!(
            (node.installs().len(), node.schematic()),
            (1, Some(BOARD.to_owned()))
        );
    }
    let signed = format!("factory.invalid/metal-installer-secureboot/{BOARD}:v1.13.10");
    ensure_eq!(adopted.cluster.fleet.nodes()[0].installs(), [signed]);
    let line =
        "upgrade talos v1.13.10 --cluster earlier --image ghcr.io/siderolabs/installer --dry-run";
    check_output(&adopted.ichor(line).await?, 1, &["uses Secure Boot"])?;
    Ok(())
}

/// Removes the record of images from a status, and lets the controller read the machine.
async fn forget_images(name: &str) -> Result<()> {
    let kubectl = ground().await?.plane.kubectl();
    let status = json!({"status": {"imageRecord": null, "joinedAt": null}});
    let label = json!({"metadata": {"labels": {"read": rand::random::<u32>().to_string()}}});
    for (change, flags) in [(status, AS_CONTROLLER), (label, &[])] {
        let merged = kubectl.merge("talosmachine", name, &change, flags).await?;
        ensure!(merged.ok, "{merged:?}");
    }
    Ok(())
}
