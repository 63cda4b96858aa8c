//! Judges volumes with a key in the TPM [test-tpm-volumes-by-boot].
//!
//! With [`Feature::TpmLock`], containerd starts only after all such volumes have opened. A volume that
//! fails on a running machine thus does no harm until the next boot, and then stops the machine.
//!
//! [`Feature::TpmLock`]: crate::common::version::Feature::TpmLock

use super::volumes::{NAME_MAX, Problem, Unready, Volumes};
use crate::common::text::field;
use crate::config::volumes::{find, has_tpm_key, keys, with_tpm_key};
use ichor_machineconfig::{Config, Document};
use serde_json::Value;

/// Judges the volumes with these IDs during their try, once Talos has had time to see them. `None` if the reading does not show their result.
pub fn verdict(ids: &[String], volumes: &Volumes) -> Option<Result<(), String>> {
    let Volumes::Read(unready) = volumes else {
        return None;
    };
    let mut verdict = Ok(());
    for id in ids {
        // A volume with a second key opens with that one.
        let Some(volume) = unready.iter().find(|volume| volume.id == *id) else {
            continue;
        };
        match volume.problem {
            Problem::AwaitsTpm => {}
            Problem::Pending => return None,
            Problem::Failed(_) | Problem::Missing | Problem::DiskGone => {
                verdict = Err(format!(
                    "the only control plane would hang in its boot, because {}",
                    volume.describe()
                ));
            }
        }
    }
    Some(verdict)
}

/// Says why a boot with the configuration `next` would wait for a volume without an end. `volumes` are
/// those of the `running` configuration. Without `can_use_tpm`, the image of the machine unseals no key.
pub fn obstacles(
    running: &Config,
    next: &Config,
    volumes: &Volumes,
    can_use_tpm: bool,
) -> Vec<String> {
    let Volumes::Read(unready) = volumes else {
        return vec!["its volumes cannot be read".to_owned()];
    };
    let obstacle = |(id, document): (String, &Document)| {
        let now = find(running, &id);
        let fault = unready.iter().find(|volume| volume.id == id);
        let has_opened = fault.is_none() && now.is_some_and(has_tpm_key);
        let name = field(document.name()?, NAME_MAX)?;
        if !can_use_tpm && !has_opened {
            return Some(format!(
                "volume {name} has a TPM key, which needs a Secure Boot image"
            ));
        }
        let now = now?;
        let Some(fault) = fault else {
            let keeps_key =
                keys(now).any(|key| keys(document).any(|other| is_same_key(key, other)));
            return (keys(now).next().is_some() && !keeps_key)
                .then(|| format!("volume {name} would lose each key that opens it"));
        };
        // A try cannot test a volume that gets its TPM key together with another disk.
        let selector = |volume: &Document| volume.value()["provisioning"]["diskSelector"].clone();
        let may_be_repaired = selector(now) != selector(document) && has_tpm_key(now);
        (blocks_boot(fault) && !may_be_repaired).then(|| fault.describe())
    };
    with_tpm_key(next).filter_map(obstacle).collect()
}

/// The options of a TPM key count only when Talos seals it.
fn is_same_key(old: &Value, new: &Value) -> bool {
    old == new || (old["slot"] == new["slot"] && !old["tpm"].is_null() && !new["tpm"].is_null())
}

/// Talos does not wait for a missing volume (`IsPending` in `resources/block/volume_status.go`).
fn blocks_boot(volume: &Unready) -> bool {
    match volume.problem {
        Problem::Pending | Problem::Failed(_) | Problem::DiskGone => true,
        Problem::AwaitsTpm | Problem::Missing => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::volumes::{with_added_tpm_key as added, with_new_volumes};
    use crate::talos::volumes::VolumeStatus;

    /// `volume` is empty, or has a key and a disk.
    fn config(volume: &str) -> Config {
        let document = volume.split_once(' ').map_or_default(|(key, disk)| {
            format!(
                "---\n{{apiVersion: v1alpha1, kind: UserVolumeConfig, name: data, provisioning: {{diskSelector: {{match: {disk}}}, minSize: 1GiB}}, \
                 encryption: {{provider: luks2, keys: [{{slot: 0, {key}: {{}}}}]}}}}"
            )
        });
        Config::parse(&format!("{{version: v1alpha1, machine: {{}}}}\n{document}"))
            .expect("a configuration")
    }

    #[test]
    fn a_boot_is_judged_by_its_own_configuration() {
        #[rustfmt::skip]
        let cases = [
            ("tpm system_disk", "tpm system_disk", "ready", true, ""),
            ("tpm system_disk", "tpm system_disk", "locked", true, ""),
            ("tpm system_disk", "tpm system_disk", "missing", true, ""),
            ("tpm system_disk", "tpm system_disk", "failed", true, "volume data has failed"),
            ("tpm system_disk", "tpm system_disk", "waiting", true, "volume data is not ready"),
            ("tpm system_disk", "tpm system_disk", "gone", true, "is gone"),
            ("tpm system_disk", "tpm system_disk", "locked", false, "Secure Boot"),
            ("tpm system_disk", "tpm disk.rotational", "failed", true, ""),
            ("tpm system_disk", "nodeID system_disk", "failed", false, ""),
            ("tpm system_disk", "", "failed", true, ""),
            ("nodeID system_disk", "tpm system_disk", "failed", true, "has failed"),
            ("nodeID system_disk", "tpm disk.rotational", "failed", true, "has failed"),
            ("nodeID system_disk", "tpm system_disk", "ready", true, "would lose each key"),
            ("nodeID system_disk", "tpm system_disk", "ready", false, "Secure Boot"),
            ("", "tpm system_disk", "ready", true, ""),
            ("", "tpm system_disk", "ready", false, "Secure Boot"),
        ];
        for (running, next, state, can_use_tpm, want) in cases {
            let status = VolumeStatus {
                id: "u-data",
                phase: match state {
                    "locked" => "failed",
                    "gone" => "ready",
                    phase => phase,
                },
                awaits_tpm: state == "locked",
                disk: if state == "gone" { "/dev/sdb" } else { "" },
                ..VolumeStatus::default()
            };
            let volumes = Volumes::of([status], &[]);
            let found = obstacles(&config(running), &config(next), &volumes, can_use_tpm).concat();
            let case = format!("{running} to {next}, {state}: {found}");
            assert!(
                found.contains(want) && found.is_empty() == want.is_empty(),
                "{case}"
            );
        }
        let volume = config("tpm system_disk");
        assert_eq!(
            obstacles(&volume, &volume, &Volumes::Unreadable, true).len(),
            1
        );
    }

    #[test]
    fn a_try_passes_only_if_the_locked_tpm_is_the_sole_error() {
        for (phase, awaits_tpm, want) in [
            ("failed", true, Some(true)),
            ("ready", false, Some(true)),
            ("failed", false, Some(false)),
            ("missing", false, Some(false)),
            ("waiting", false, None),
        ] {
            let status = VolumeStatus {
                id: "u-data",
                phase,
                awaits_tpm,
                ..VolumeStatus::default()
            };
            let found = verdict(&["u-data".to_owned()], &Volumes::of([status], &[]));
            assert_eq!(found.map(|it| it.is_ok()), want, "{phase}");
        }
    }

    #[test]
    fn only_a_volume_that_the_machine_lacks_is_tried() {
        let (without, with) = (config(""), config("tpm system_disk"));
        let tried = with_new_volumes(&without, &with);
        assert_eq!(tried, Some((with.clone(), vec!["u-data".to_owned()])));
        assert_eq!(with_new_volumes(&config("nodeID system_disk"), &with), None);
        assert_eq!(added(&config("nodeID system_disk"), &with), ["u-data"]);
        assert_eq!(added(&with, &config("tpm disk.rotational")), [""; 0]);
    }
}
