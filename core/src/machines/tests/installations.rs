//! Tests what a machine reports between its first configuration and a working API server.

use super::*;
use crate::talos::health::{ApiServer, Node};
use crate::talos::membership::is_running;
use crate::talos::readyz::{Answer, Probe, Question, Server};

/// Returns a control plane that got its first configuration long ago, and has joined if it has a Node.
fn control_plane(node: Option<&str>, reading: Reading) -> Facts {
    let mut machine = machine(1, "controlplane");
    machine.status = configured(SETTINGS.overdue, node);
    Facts {
        cluster: Ok(existing()),
        ..facts(machine, reading)
    }
}

fn asked(answer: Answer) -> Probe {
    let question = Question {
        server: Server::Machine("10.5.0.1:6443".parse().expect("an address")),
        needs_answer: false,
    };
    Probe { question, answer }
}

#[test]
#[rustfmt::skip]
fn a_new_control_plane_runs_only_when_its_api_server_is_seen_to_work() {
    let silent = || Answer::Missing("the connection was refused".to_owned());
    let (new, joined) = (None, Some("node-1"));
    for (node_name, api_server, answer, node, runs_after, words) in [
        (new, ApiServer::Unknown, silent(), Node::Unreported, false, "talosctl logs -k"),
        (new, ApiServer::NotReady, silent(), Node::Unreported, false, "talosctl logs -k"),
        (new, ApiServer::ImageNotPulled, silent(), Node::Unreported, false, "cannot be pulled"),
        (new, ApiServer::Unknown, Answer::NotReady(Vec::new()), Node::Ready, false, "is not ready"),
        (new, ApiServer::Unknown, Answer::Ready, Node::Unreported, true, "the kubelet has not reported"),
        (new, ApiServer::Ready, silent(), Node::Unreported, true, "the kubelet has not reported"),
        (new, ApiServer::Unknown, silent(), Node::NotReady(None), true, "Node is not ready"),
        (new, ApiServer::Unknown, silent(), Node::Ready, true, "Not checked"),
        // What an earlier release has stored keeps its state.
        (joined, ApiServer::Unknown, silent(), Node::Unreported, true, "talosctl logs -k"),
        (joined, ApiServer::Unknown, silent(), Node::Ready, true, "Not checked"),
    ] {
        let mut facts = control_plane(node_name, runs(1, Etcd::Member));
        let health = &mut running(&mut facts).health;
        (health.api_server, health.readyz, health.node) = (api_server, Some(asked(answer)), node);
        let case = format!("{node_name:?} {health:?}");
        let status = reported(&facts).status;
        assert!(ready(&status).2.contains(words), "{case}: {:?}", ready(&status));
        assert_eq!(ready(&status).2.contains("talosctl logs"), words.contains("talosctl logs"), "{case}");
        facts.machine.status = Some(status);
        assert_eq!(is_running(&facts.machine), runs_after, "{case}");
    }
}

#[test]
fn the_error_of_an_installation_comes_first_and_has_its_remedy() {
    for (stage, etcd, error, remedy) in [
        (
            "installing",
            Etcd::Starting,
            "no such image",
            "restart the machine, and approve it again: ichor",
        ),
        (
            "booting",
            Etcd::Absent,
            "no such image",
            "restart the machine, and approve it again: ichor",
        ),
        (
            "booting",
            Etcd::Absent,
            "task \"upgrade\" failed: exit code 1",
            "erase its disk",
        ),
    ] {
        let mut facts = control_plane(None, runs(1, etcd));
        let seen = running(&mut facts);
        seen.stage = Some(stage.to_owned());
        seen.health.installation_error = Some(error.to_owned());
        let status = reported(&facts).status;
        let (_, why, message) = ready(&status);
        assert_eq!(why, reason::INSTALLING);
        assert!(
            message.starts_with(&format!("installation: {error}")),
            "{message}"
        );
        assert!(message.contains(remedy), "{message}");
    }
}

#[test]
fn a_failed_installer_holds_a_member_of_etcd_until_its_next_boot() {
    let mut facts = control_plane(None, runs(1, Etcd::Member));
    running(&mut facts).health.installation_error = Some("exit code 7".to_owned());
    let status = reported(&facts).status;
    assert!(ready(&status).2.contains("first run talosctl etcd leave"));

    facts.machine.status = Some(status);
    running(&mut facts).health.installation_error = None;
    assert_eq!(ready(&reported(&facts).status).1, reason::INSTALLING);
    running(&mut facts).boot_id = Some("another".to_owned());
    assert_ne!(ready(&reported(&facts).status).1, reason::INSTALLING);
}

#[test]
fn only_a_machine_that_never_ran_is_told_to_erase_its_disk() {
    for (node, stage, erases) in [
        (None, "maintenance", true),
        (None, "installing", true),
        (None, "booting", true),
        (None, "running", false),
        (Some("node-1"), "rebooting", false),
    ] {
        let mut facts = control_plane(node, Reading::Failed(failure(Cause::Unreachable)));
        facts.machine.status.as_mut().expect("a status").stage = Some(stage.to_owned());
        let status = reported(&facts).status;
        let (_, why, message) = ready(&status);
        assert_eq!(why, reason::CURRENT_CONFIG_UNAVAILABLE);
        assert_eq!(
            message.contains("erase its disk"),
            erases,
            "{stage}: {message}"
        );
        // A dead mirror looks the same from outside, and needs no erased disk.
        let (before_erasing, _) = message.split_once("erase its disk").unwrap_or_default();
        assert_eq!(
            before_erasing.contains("cannot be pulled, correct the image or the registry mirrors"),
            erases,
            "{stage}: {message}"
        );
    }
}

#[test]
fn a_new_machine_that_is_back_in_maintenance_mode_names_its_installation() {
    for (node, boot, has_failed) in [
        (None, "boot-2", true),
        (None, "boot-1", false),
        (Some("node-1"), "boot-2", false),
    ] {
        let mut facts = Facts {
            cluster: Ok(cluster()),
            ..control_plane(node, in_maintenance(1))
        };
        let seen = waiting(&mut facts);
        (seen.boot_id, seen.fingerprint) = (Some(boot.to_owned()), "another".to_owned());
        let status = reported(&facts).status;
        let (_, why, message) = ready(&status);
        assert_eq!(why, reason::MAINTENANCE_CERTIFICATE_CHANGED);
        assert_eq!(
            message.contains("installation has failed"),
            has_failed,
            "{message}"
        );
    }
}

#[test]
fn only_a_member_with_talos_and_its_data_has_lost_its_configuration() {
    let (lost, approve) = (
        reason::CONFIGURATION_LOST,
        reason::MAINTENANCE_CERTIFICATE_CHANGED,
    );
    for (what, node, has_talos, partition, want) in [
        (
            "only STATE is gone",
            Some("node-1"),
            true,
            "EPHEMERAL",
            lost,
        ),
        ("a reset", Some("node-1"), true, "META", approve),
        (
            "another system disk",
            Some("node-1"),
            false,
            "EPHEMERAL",
            approve,
        ),
        ("never joined", None, true, "EPHEMERAL", approve),
    ] {
        let mut facts = Facts {
            cluster: Ok(cluster()),
            ..control_plane(node, in_maintenance(1))
        };
        let stored = facts.machine.status.get_or_insert_default();
        stored.kubernetes_version = Some("v1.36.1".to_owned());
        stored.encryption = Some(Box::default());
        let seen = waiting(&mut facts);
        seen.fingerprint = "another".to_owned();
        seen.hardware.disks = vec![ichor_crds::HardwareDisk {
            system: Some(has_talos),
            contents: vec![partition.to_owned()],
            ..disk("/dev/sda").hardware
        }];
        let status = reported(&facts).status;
        assert_eq!(ready(&status).1, want, "{what}");
        assert_eq!(status.kubernetes_version.is_some(), want == lost, "{what}");
        assert_eq!(status.encryption.is_some(), want == lost, "{what}");
        facts.machine.status = Some(status);
        let awaits_approval = crate::overview::awaits_approval(&facts.machine);
        assert_eq!(awaits_approval, want == approve, "{what}");
    }
}
