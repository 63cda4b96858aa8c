//! Tests the commands for new machines: discover, add, approve and reject.

use crate::cli::clusters::bind;
use crate::cli::terminal::{check_order, check_output, run};
use crate::common::{alice, ichor, world};
use anyhow::{Context, Result, ensure};
use ichor::actions::api::error::ActionError;
use ichor::actions::machine::approval::{self, ApprovalRequest};
use ichor_crds::{MachineRole, TalosMachine};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ClusterSetup, Kubectl, eventually};
use ichor_simulator::StartMode;
use kube::Api;
use serde_json::{Value, json};
use tokio::process::Command;

/// Fingerprint on the console of each machine.
const PRINT: &str = "5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=";

/// Returns a user who has only the role `ichor-approver`.
async fn approver(user: &str) -> Result<Kubectl> {
    bind("ichor-approver", user).await?;
    world().await?.plane.kubectl_as(user, &[])
}

/// Creates a machine that waits for approval, with these serial numbers of its disks. Its cluster does not exist, so nothing dials it.
async fn pending(uuid: &str, disks: &[&str]) -> Result<()> {
    let admin = world().await?.plane.kubectl();
    let mac = format!("02:00:00:00:0c:{}", &uuid[34..]);
    let machine = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine",
        "metadata": {"name": uuid, "namespace": NAMESPACE},
        "spec": {
            "approval": "Pending", "clusterRef": {"name": "planned"},
            "identity": {"uuid": uuid, "serial": format!("SN-{uuid}"), "macs": [mac]},
        },
    });
    admin.apply(&machine.to_string()).await?;
    let disks = disks.iter().zip('a'..).map(|(serial, letter)| {
        json!({"path": format!("/dev/sd{letter}"), "transport": "sata", "size": 480_103_981_056_i64,
            "model": "PM883", "serial": serial})
    });
    let hardware = json!({"manufacturer": "Dell", "disks": disks.collect::<Value>()});
    let status = json!({"status": {"maintenanceFingerprint": PRINT, "hardware": hardware}});
    set_status("talosmachine", uuid, &status).await
}

/// Writes a status like the controller, because only its account may do so.
pub async fn set_status(kind: &str, name: &str, status: &Value) -> Result<()> {
    let as_controller = [
        "--subresource=status",
        "--as=system:serviceaccount:ichor-system:ichor-controller",
        "--as-group=system:masters",
    ];
    let admin = world().await?.plane.kubectl();
    let merged = admin.merge(kind, name, status, &as_controller).await?;
    ensure!(merged.ok, "{merged:?}");
    Ok(())
}

async fn spec(uuid: &str) -> Result<Value> {
    let get = ["get", "talosmachine", uuid, "-n", NAMESPACE, "-o", "json"];
    let object = world().await?.plane.kubectl().run(&get).await?;
    let object: Value = serde_json::from_str(&object)?;
    Ok(object["spec"].clone())
}

/// Runs `ichor machine approve` with `typed` as the input of a terminal.
async fn approve_at_terminal(person: &Kubectl, uuid: &str, typed: &str) -> Result<CommandOutput> {
    let command = format!("{} machine approve {uuid} --role worker", ichor().display());
    let mut terminal = Command::new("script");
    terminal.env("NO_COLOR", "1");
    let args = ["-qec", command.as_str(), "/dev/null"];
    person.exec(terminal, &args, typed).await
}

/// [compare-at-the-console]: the fingerprint is shown only after a person has typed its start.
#[tokio::test]
async fn a_person_confirms_the_fingerprint_and_the_disk() -> Result<()> {
    let april = approver("april").await?;
    let uuid = "5c1f0000-0042-3510-8052-b4c04f463101";
    pending(uuid, &["S4YNNE0N801234"]).await?;

    let typed = "5MyYvGEYNLhaDCq\n6MyYvGEYNLhaDCqS\n\n";
    let output = approve_at_terminal(&april, uuid, typed).await?;
    check_output(&output, 1, &["mistyped three times; nothing was changed"])?;
    ensure!(!output.out.contains(PRINT), "{output:?}");
    let output = approve_at_terminal(&april, uuid, "5MyYvGEYNLhaDCqS\n").await?;
    check_output(&output, 3, &[PRINT, "Standard input ended"])?;
    ensure!(spec(uuid).await?["approval"] == "Pending");

    let typed = "5MyYvGEY\n5MyYvGEYNLhaDCqSeI\nS4YNNE0N\nS4YNNE0N801234\n";
    let output = approve_at_terminal(&april, uuid, typed).await?;
    check_output(&output, 0, &[])?;
    let words = [
        uuid,
        "/dev/sda (480 GB, PM883, serial S4YNNE0N801234)",
        "role worker, cluster planned",
        "these are not the first 16 characters of the fingerprint that Ichor has seen",
        PRINT,
        "Talos will be installed on /dev/sda (480 GB, PM883, serial S4YNNE0N801234)",
        "this is not the serial number of the disk",
        "approved",
        &format!("ichor machine show {uuid}"),
    ];
    check_order(&output, &words)?;
    let spec = spec(uuid).await?;
    ensure!(spec["approval"] == "Approved" && spec["role"] == "worker");
    ensure!(spec["maintenanceFingerprint"] == PRINT, "{spec}");
    // `/dev/sda` may be another disk after a reboot.
    let selector = json!({"diskSelector": {"serial": "S4YNNE0N801234"}});
    ensure!(spec["install"] == selector, "{spec}");
    Ok(())
}

#[tokio::test]
async fn a_script_gives_the_whole_fingerprint_and_the_disk() -> Result<()> {
    let (arthur, alice) = (approver("arthur").await?, alice().await?);
    let uuid = "5c1f0000-0042-3510-8052-b4c04f463102";
    pending(uuid, &["S1", "S2"]).await?;
    let approve = async |person: &Kubectl, flags: &[&str], typed: &str| {
        let args = ["machine", "approve", uuid, "--role", "worker"];
        run(person, &[&args[..], flags].concat(), typed).await
    };
    let whole = ["--fingerprint", PRINT, "--disk", "S2"];

    let output = approve(&arthur, &["--fingerprint", PRINT], "").await?;
    let words = [
        "several disks; choose one with --disk",
        "/dev/sda (480 GB, PM883, serial S1)",
        "/dev/sdb (480 GB, PM883, serial S2)",
    ];
    check_output(&output, 1, &words)?;
    // What a script writes to standard input is not typed from a console.
    let output = approve(&arthur, &["--disk", "S2"], "5MyYvGEYNLhaDCqS\n").await?;
    check_output(&output, 3, &["not a terminal", "--fingerprint"])?;
    ensure!(!output.out.contains(PRINT), "{output:?}");
    let output = approve(&arthur, &["--disk", "/dev/sdb", "--fingerprint", PRINT], "").await?;
    check_output(&output, 3, &["--disk with the serial number of the disk"])?;
    let other = "6MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=";
    let output = approve(&arthur, &["--disk", "S2", "--fingerprint", other], "").await?;
    check_output(
        &output,
        1,
        &[
            "not the fingerprint that Ichor has seen",
            "ichor machine discover",
        ],
    )?;
    ensure!(!output.err.contains(PRINT), "{output:?}");

    // An operator may change machines, but not approve them.
    let output = approve(&alice, &whole, "").await?;
    check_output(
        &output,
        1,
        &["may not approve talosmachines", "role ichor-approver"],
    )?;
    ensure!(spec(uuid).await?["approval"] == "Pending");

    let output = approve(&arthur, &whole, "").await?;
    check_output(&output, 0, &["approved"])?;
    ensure!(spec(uuid).await?["install"] == json!({"diskSelector": {"serial": "S2"}}));
    let output = approve(&arthur, &whole, "").await?;
    check_output(&output, 1, &["is already approved"])?;
    // Its approval cannot be taken back like this.
    let output = run(&arthur, &["machine", "reject", uuid], "").await?;
    check_output(&output, 1, &["cannot be revoked without the annotation"])
}

#[tokio::test]
async fn several_machines_are_approved_each_with_its_fingerprint() -> Result<()> {
    let anna = approver("anna").await?;
    let one = "5c1f0000-0042-3510-8052-b4c04f463106";
    let two = "5c1f0000-0042-3510-8052-b4c04f463107";
    let other = "6MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=";
    pending(one, &["S6"]).await?;
    pending(two, &["S7"]).await?;
    let status = json!({"status": {"maintenanceFingerprint": other}});
    set_status("talosmachine", two, &status).await?;
    let both = format!("{one} {two} --disk S6 --disk S7 --fingerprint {PRINT}");
    for (flags, code, words) in [
        (both.clone(), 2, "once for each machine"),
        (
            format!("{one} {two} --addresses 10.9.1.1/24"),
            2,
            "is for one machine",
        ),
        (format!("{one} {one}"), 1, "is named twice"),
        (
            format!("{both} --fingerprint {PRINT}"),
            1,
            "not the fingerprint",
        ),
        (
            format!("{both} --fingerprint {other} --hostname batch-6,batch-7"),
            0,
            "ichor machine list",
        ),
    ] {
        ensure!(spec(one).await?["approval"] == "Pending", "before {flags}");
        let line = format!("machine approve {flags} --role worker");
        let args: Vec<_> = line.split(' ').collect();
        check_output(&run(&anna, &args, "").await?, code, &[words])?;
    }
    for (uuid, fingerprint, hostname) in [(one, PRINT, "batch-6"), (two, other, "batch-7")] {
        let spec = spec(uuid).await?;
        ensure!(
            spec["approval"] == "Approved" && spec["hostname"] == hostname,
            "{spec}"
        );
        ensure!(spec["maintenanceFingerprint"] == fingerprint, "{spec}");
    }
    Ok(())
}

/// Their clusters do not exist, so nothing dials them.
#[tokio::test]
async fn the_cluster_decides_between_machines_with_the_same_name() -> Result<()> {
    let admin = world().await?.plane.kubectl();
    let ichor = async |line: &str| run(&admin, &line.split(' ').collect::<Vec<_>>(), "").await;
    let uuid = |end: &str| format!("5c1f0000-0042-3510-8052-b4c04f4631{end}");
    for (end, cluster, hostname) in [
        ("10", "east", "same-10"),
        ("11", "east", "same-2"),
        ("12", "west", "same-2"),
    ] {
        pending(&uuid(end), &["S1"]).await?;
        let endpoint = json!({"spec": {"endpoint": format!("10.9.2.{end}")}});
        ensure!(
            admin
                .merge("talosmachine", &uuid(end), &endpoint, &[])
                .await?
                .ok
        );
        let approve = format!(
            "machine approve {} --cluster {cluster} --hostname {hostname} --role worker --disk S1 --fingerprint {PRINT}",
            uuid(end)
        );
        check_output(&ichor(&approve).await?, 0, &["approved"])?;
    }
    for command in [
        "machine show",
        "machine reject",
        "node reboot",
        "config render",
    ] {
        let words = [
            "ambiguous; add --cluster",
            "(cluster east)",
            "(cluster west)",
        ];
        check_output(&ichor(&format!("{command} same-2")).await?, 1, &words)?;
        let output = ichor(&format!("{command} same-10 --cluster west")).await?;
        check_output(&output, 1, &["same-10 not found in cluster west"])?;
    }
    let output = ichor("machine show same-2 --cluster west -o name").await?;
    check_output(&output, 0, &[&uuid("12")])?;
    let output = ichor("config diff same-2 --cluster west").await?;
    check_output(&output, 2, &["\"west\" not found"])?;

    // A list has the address at which a machine is now (record 0086), until the spec overrides it.
    let moved =
        json!({"status": {"observedEndpoint": "10.9.2.99", "observedEndpointFor": "10.9.2.11"}});
    set_status("talosmachine", &uuid("11"), &moved).await?;
    let list = ichor("machine list --cluster east").await?;
    check_order(&list, &["same-2", "10.9.2.99", "same-10", "10.9.2.10"])?;
    check_order(
        &ichor("machine list").await?,
        &["CLUSTER", "same-2 east", "same-2 west"],
    )?;
    let name = uuid("11");
    let get = ["get", "talosmachine", &name, "-n", NAMESPACE];
    ensure!(admin.run(&get).await?.contains("10.9.2.99"));
    let edit = json!({"spec": {"endpoint": "10.9.2.50"}});
    ensure!(admin.merge("talosmachine", &name, &edit, &[]).await?.ok);
    eventually("the edited address", async || {
        Ok(admin.run(&get).await?.contains("10.9.2.50").then_some(()))
    })
    .await
}

/// [approve-what-was-shown]: the status changes while a person types.
#[tokio::test]
async fn only_the_certificate_and_the_disk_that_were_shown_are_approved() -> Result<()> {
    let uuid = "5c1f0000-0042-3510-8052-b4c04f463105";
    pending(uuid, &["S1"]).await?;
    let client = world().await?.plane.client().await?;
    let machines: Api<TalosMachine> = Api::namespaced(client.clone(), NAMESPACE);
    let shown = Box::new(machines.get(uuid).await?);
    let request = ApprovalRequest {
        role: Some(MachineRole::Worker),
        ..ApprovalRequest::default()
    };
    let confirmed = request.plan(&shown)?;
    let other = "6MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=";
    for (fingerprint, serial, want) in [
        (other, "S1", "Pending"),
        (PRINT, "S2", "Pending"),
        (PRINT, "S1", "Approved"),
    ] {
        let mut disk = confirmed.disk.clone();
        disk.serial = Some(serial.to_owned());
        let status = json!({"maintenanceFingerprint": fingerprint, "hardware": {"disks": [disk]}});
        set_status("talosmachine", uuid, &json!({"status": status})).await?;
        let written = Box::pin(approval::approve(&client, &shown, &request, &confirmed));
        let error = written.await.err();
        ensure!(
            matches!(error, None | Some(ActionError::Changed(_))),
            "{error:?}"
        );
        let stored = spec(uuid).await?;
        ensure!(
            stored["approval"] == want,
            "{fingerprint} {serial}: {stored}"
        );
    }
    ensure!(spec(uuid).await?["maintenanceFingerprint"] == PRINT);
    Ok(())
}

/// [one-certain-disk]: volumes may be on other disks.
#[tokio::test]
async fn disks_for_volumes_are_shown_before_an_approval() -> Result<()> {
    let (alma, admin) = (approver("alma").await?, world().await?.plane.kubectl());
    let uuid = "5c1f0000-0042-3510-8052-b4c04f463104";
    pending(uuid, &["S1", "S2"]).await?;
    let storage = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosStorage",
        "metadata": {"name": "volumes", "namespace": NAMESPACE},
        "spec": {
            "clusterRef": {"name": "volumes"}, "target": {"machines": [uuid]},
            "volumes": [{"name": "data", "diskSelector": {"match": "!system_disk"}, "minSize": "1GiB"}],
        },
    });
    admin.apply(&storage.to_string()).await?;
    let chosen = ["--cluster", "volumes", "--role", "worker", "--disk", "S1"];
    let chosen = [&chosen[..], &["--fingerprint", PRINT]].concat();
    let approve = [&["machine", "approve", uuid][..], &chosen].concat();
    let output = run(&alma, &approve, "").await?;
    check_output(&output, 1, &["TalosCluster volumes does not exist yet"])?;
    ensure!(spec(uuid).await?["approval"] == "Pending");

    // Its Secret does not exist, so nothing is sent to the machine.
    let cluster = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster",
        "metadata": {"name": "volumes", "namespace": NAMESPACE},
        "spec": {
            "endpoint": "https://127.9.0.10:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.0",
            "secretsBundleRef": {"name": "volumes"}, "kubernetesAccess": "bundle", "bootstrap": true,
        },
    });
    admin.apply(&cluster.to_string()).await?;
    let installing_on = |serial: &str| {
        let text = format!(
            "{{apiVersion: v1alpha1, kind: HostnameConfig, hostname: patched, auto: 'off'}}\n---\n\
             {{apiVersion: v1alpha1, kind: UnattendedInstallConfig, provisioning: {{diskSelector: {{match: 'disk.serial == \"{serial}\"'}}}}}}"
        );
        let patch = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {"name": "own-disk", "namespace": NAMESPACE},
            "spec": {"clusterRef": {"name": "volumes"}, "target": {"machines": [uuid]}, "patch": text},
        });
        patch.to_string()
    };
    admin.apply(&installing_on("S2")).await?;
    let output = run(&alma, &approve, "").await?;
    check_output(&output, 1, &["own-disk", "different installation disk"])?;
    ensure!(spec(uuid).await?["approval"] == "Pending");

    admin.apply(&installing_on("S1")).await?;
    let output = run(&alma, &approve, "").await?;
    check_output(&output, 0, &[])?;
    let words = [
        "hostname patched from a patch",
        "storages volumes",
        "Talos may create volumes on these disks",
        "/dev/sdb (480 GB, PM883, serial S2): data",
        "Talos will be installed on /dev/sda (480 GB, PM883, serial S1)",
        "approved",
    ];
    check_order(&output, &words)
}

#[tokio::test]
async fn a_machine_can_be_rejected_and_approved_later() -> Result<()> {
    let agatha = approver("agatha").await?;
    let uuid = "5c1f0000-0042-3510-8052-b4c04f463103";
    pending(uuid, &["S1"]).await?;
    let output = run(&agatha, &["machine", "reject", uuid], "").await?;
    check_output(&output, 0, &[uuid, "rejected"])?;
    ensure!(spec(uuid).await?["approval"] == "Rejected");
    let output = run(&agatha, &["machine", "show", uuid], "").await?;
    let words = ["rejected", &format!("ichor machine approve {uuid}")];
    check_output(&output, 0, &words)?;
    let whole = ["--role", "worker", "--fingerprint", PRINT, "--disk", "S1"];
    let args = [&["machine", "approve", uuid][..], &whole].concat();
    check_output(&run(&agatha, &args, "").await?, 0, &["approved"])
}

#[tokio::test]
async fn an_added_address_is_probed_at_once() -> Result<()> {
    let (world, alice) = (world().await?, alice().await?);
    let setup = ClusterSetup {
        orphans: 2,
        adjust: |node| {
            if node.name.ends_with("orphan-1") {
                node.mode = StartMode::Maintenance;
                // U+FFFD is sent as a byte that is not valid UTF-8.
                node.serial = Some("SN\u{fffd}1".to_owned());
            }
        },
        ..ClusterSetup::new("sought")
    };
    let cluster = world.cluster(&setup).await?;
    let node = cluster.node("orphan-1")?;
    let (address, uuid) = (node.address().to_string(), node.uuid().to_lowercase());
    let in_cluster = ["--cluster", "sought"];

    let add = [&["machine", "add", &address], &in_cluster[..]].concat();
    let output = run(&alice, &add, "").await?;
    check_output(&output, 0, &[])?;
    let added = format!("{address} added to discovery of sought");
    let approve = format!("ichor machine approve {uuid}");
    check_order(&output, &[&added, "found", &address, &uuid, &approve])?;

    let discover = [&["machine", "discover"], &in_cluster[..]].concat();
    let output = run(&alice, &discover, "").await?;
    check_output(&output, 0, &["found", &uuid])?;
    node.power_off();
    let output = run(&alice, &discover, "").await?;
    check_order(&output, &["warning", &uuid, "does not respond"])?;
    node.power_on();
    ichor_ground::promptly("maintenance mode", || node.in_maintenance()).await?;
    check_output(&run(&alice, &discover, "").await?, 0, &[&approve])?;
    let get = [
        "get",
        "taloscluster",
        "sought",
        "-n",
        NAMESPACE,
        "-o",
        "json",
    ];
    let stored = cluster.kubectl().run(&get).await?;
    let stored: Value = serde_json::from_str(&stored)?;
    let annotations = stored["metadata"]["annotations"].as_object();
    let annotations = annotations.context("annotations")?;
    ensure!(!annotations.contains_key("ichor.maesh.dev/discover-now"));

    // Record 0136, amendment: a node of the cluster without a TalosMachine is an orphan.
    let orphan = cluster.node("orphan-2")?.address().to_string();
    let add = [&["machine", "add", &orphan], &in_cluster[..]].concat();
    let output = run(&alice, &add, "").await?;
    let reclaim = format!("ichor machine reclaim {orphan} --cluster sought");
    check_order(&output, &["warning", "has no TalosMachine", &reclaim])?;
    check_output(&output, 0, &[&format!("no machine at {orphan} is waiting")])?;
    let about = "--field-selector=involvedObject.name=sought,reason=Orphan";
    let get = ["get", "events", "-n", NAMESPACE, about, "-o", "json"];
    let events = cluster.kubectl().run(&get).await?;
    ensure!(events.contains(&reclaim), "{events}");

    // Ichor did not create this cluster, so a person has to configure the machine.
    let disks = node.disks();
    let serial = &disks.first().context("a disk")?.serial;
    let fingerprint = node.fingerprint();
    let confirmed = ["--disk", serial, "--fingerprint", &fingerprint, "--wait"];
    let approve = ["machine", "approve", &uuid, "--role", "worker"];
    let approve = [&approve[..], &confirmed].concat();
    let output = run(&approver("adele").await?, &approve, "").await?;
    let words = ["approved", "Ichor did not create cluster"];
    check_output(&output, 3, &words)?;

    let missing = ["machine", "discover", "--cluster", "none"];
    let output = run(&alice, &missing, "").await?;
    check_output(&output, 1, &["\"none\" not found"])
}
