//! Tests that no later change loses the encryption or the issuers of an adopted cluster [keys-never-change].

use super::layouts::{ISSUER, OTHER_KEY, bundle, objects_of, patched, providers, template};
use super::*;
use crate::config::content::render_for_unread_machine;
use crate::config::encryption;
use crate::last_change::Content;
use ichor_crds::ClusterCa;
use ichor_machineconfig::Encryption;

fn plain(contract: &str) -> Secrets {
    Secrets::parse(&golden(contract, "secrets")).expect("a bundle")
}

#[test]
fn a_patch_that_deletes_the_only_key_reaches_no_control_plane() {
    let mut members = [member(2, "v1.13", CP, &[])];
    members[0].config = Config::parse(
        &members[0]
            .config
            .to_yaml()
            .replace("secretboxEnc", "aescbcEnc"),
    )
    .expect("a configuration");
    let secrets = secrets(&members);
    let objects = patched(
        objects_of(&adopted(&members), 0),
        "cluster: {aescbcEncryptionSecret: {$patch: delete}}",
    );
    for error in [
        objects.update(&members[0].config, &secrets).err(),
        objects.render_first(&secrets).err(),
    ] {
        let text = error.expect("a refusal").to_string();
        assert!(
            text.contains("with its settings is rejected: it deletes a key"),
            "{text}"
        );
    }
}

#[test]
fn a_control_plane_that_lacks_a_key_gets_a_warning_and_stays_as_it_is() {
    let both = format!("cluster: {{aescbcEncryptionSecret: {OTHER_KEY}}}");
    let members = [
        member(2, "v1.13", CP, &[&both]),
        member(3, "v1.13", CP, &[]),
    ];
    let plan = adopted(&members);
    assert!(
        plan.notes[0].contains("cannot read the same Secrets") && plan.notes[0].contains("on m3."),
        "{:?}",
        plan.notes
    );
    assert!(
        objects_of(&plan, 1)
            .render_first(&secrets(&members))
            .is_err()
    );
}

#[test]
#[rustfmt::skip]
fn a_plain_bundle_stops_a_change_and_a_new_control_plane() {
    let usual = "{secretbox: {keys: [{name: key2, secret: KEY}]}}";
    let entry = "secrets.encryptionconfig";
    for (patch, field, lacks) in [
        (providers(&usual.replace("key2", "key3")), entry, "the encryption keys"),
        (providers("{secretbox: {keys: [{name: key2, secret: KEY}, {name: old, secret: OTHER}]}}"), entry, "the encryption keys"),
        (providers(usual).replace("[secrets]", "[secrets, configmaps]"), entry, "the encrypted resources"),
        (providers(&format!("{{identity: {{}}}}, {usual}")), entry, "the encryption provider identity"),
        (ISSUER.to_owned(), "certs.k8sserviceaccount.issuerurl", "the issuers"),
    ] {
        let members = [member(2, "v1.14", CP, &[&patch])];
        let objects = objects_of(&adopted(&members), 0);
        let update = objects.update(&members[0].config, &plain("v1.14")).expect("an update");
        assert_eq!(update.risks.keys, [field]);
        let new = objects.render(None, &plain("v1.14")).expect("a configuration");
        let recorded = crate::backup::RecordedKeys::of(&members[0].config).expect("keys");
        assert_eq!(recorded.loses_issuers(&new), patch == ISSUER);
        let found = encryption::lacking(&new, &encryption::report(&members[0].config).expect("keys"));
        assert!(found.is_some_and(|text| text.starts_with(lacks)), "{lacks}: {found:?}");
        let [old, complete] = [plain("v1.14"), secrets(&members)].map(|secrets| Keys::of_bundle(&secrets));
        assert_eq!((old.hash(), old.encryption_hash()), (complete.hash(), complete.encryption_hash()));
    }
}

#[test]
fn a_migration_moves_the_keys_with_the_provider_identity_and_can_be_reverted() {
    let members = [member(2, "v1.13", CP, &[])];
    let old = objects_of(&adopted(&members), 0);
    let mut new = old.clone();
    new.cluster.spec.version_contract = Some("v1.14".to_owned());
    let secrets = plain("v1.13");
    let update = new.update(&members[0].config, &secrets).expect("an update");
    let migrated = Config::parse(update.rendered.text()).expect("a configuration");
    assert!(
        migrated.has_split_format()
            && update.rendered.text().contains("identity: {}")
            && update.risks.keys.is_empty()
    );
    assert_eq!(
        Encryption::of(&migrated),
        Encryption::of(&members[0].config)
    );
    assert_eq!(
        new.update(&migrated, &secrets).expect("an update").rendered,
        update.rendered
    );
    assert!(
        old.render(Some(&migrated), &secrets)
            .expect("a revert")
            .same_meaning(&members[0].config)
    );

    let without = new.render(None, &secrets).expect("a configuration");
    assert!(!Encryption::of(&without).has_identity());
    assert_eq!(
        new.update(&without, &secrets.with_identity())
            .expect("an update")
            .differences,
        []
    );
}

#[test]
fn the_change_of_a_lost_machine_is_recognized_in_the_places_that_it_has() {
    type Edit = fn(&mut TalosCluster);
    let edits: [(Member, Edit); 2] = [
        (template(), |cluster| {
            cluster.spec.endpoint = "https://10.5.0.9:6443".to_owned();
        }),
        (member(2, "v1.13", CP, &[]), |cluster| {
            cluster.spec.version_contract = Some("v1.14".to_owned());
        }),
    ];
    for (member, edit) in edits {
        let members = [member];
        let secrets = secrets(&members);
        let plan = adopted(&members);
        let mut objects = objects_of(&plan, 0);
        edit(&mut objects.cluster);
        let update = objects
            .update(&members[0].config, &secrets)
            .expect("an update");
        assert_eq!(update.risks.keys, [""; 0]);
        let change = Content::Parts(Vec::new()).followed_by(&update);
        assert!(change.is_fully_in(
            &render_for_unread_machine(&objects, &secrets, Some(&change)).expect("a render")
        ));
        assert!(
            change.is_partly_in_first_config(
                &objects.render_first(&secrets).expect("a render"),
                true
            )
        );
        objects.cluster = plan.cluster;
        assert!(!change.is_fully_in(
            &render_for_unread_machine(&objects, &secrets, Some(&change)).expect("a render")
        ));
    }
}

#[test]
fn a_rotation_keeps_the_places_and_removes_the_old_ca_everywhere() {
    let old = bundle("v1.14");
    let own = json!({"machine": {"acceptedCAs": [{"crt": old["certs"]["os"]["crt"]}]}}).to_string();
    let mut members = [template()];
    members[0].config = Patch::parse(&own)
        .and_then(|patch| patch.apply(&members[0].config))
        .expect("a configuration");
    let objects = patched(
        objects_of(&adopted(&members), 0),
        "machine: {acceptedCAs: {$patch: delete}}",
    );
    let mut rotated: serde_json::Value =
        serde_saphyr::from_str(&secrets(&members).to_yaml()).expect("a bundle");
    for accepted in [1, 0] {
        for ca in ["os", "k8s"] {
            rotated["certs"][ca] = bundle("v1.9")["certs"][ca].clone();
            if accepted == 1 {
                rotated["certs"][ca]["accepted"] = old["certs"][ca]["crt"].clone();
            }
        }
        let secrets = Secrets::parse(&rotated.to_string()).expect("a bundle");
        let config = objects
            .render(Some(&members[0].config), &secrets)
            .expect("a configuration");
        assert!(!config.has_split_format());
        assert_eq!(Keys::of_config(&config), Keys::of_bundle(&secrets));
        for ca in [ClusterCa::Talos, ClusterCa::Kubernetes] {
            assert_eq!(
                config.trust(ca).expect("a CA").accepted.len(),
                accepted,
                "{ca}"
            );
        }
    }
}

#[test]
fn a_wrong_entry_of_a_bundle_is_named_without_its_value() {
    let complete: serde_json::Value =
        serde_saphyr::from_str(&secrets(&[template()]).to_yaml()).expect("a bundle");
    for (field, value, want) in [
        (
            "secrets.encryptionconfig",
            "${HUNTER}",
            "secrets.encryptionconfig is not",
        ),
        (
            "secrets.secretboxencryptionsecret",
            OTHER_KEY,
            "secrets.encryptionconfig lacks",
        ),
        (
            "certs.k8sserviceaccount.issuerurl",
            "hunter",
            "issuerurl is not a URL",
        ),
        (
            "certs.k8sserviceaccount.accepted",
            "aHVudGVyOiAx",
            "accepted is not",
        ),
        (
            "secrets.encryptionconfig",
            r#"{"resources": ["hunter"]}"#,
            "encryptionconfig must be text",
        ),
        (
            "certs.k8sserviceaccount.accepted",
            r#"{"issuers": ["hunter"]}"#,
            "accepted must be text",
        ),
        (
            "certs.k8sserviceaccount.issuerurl",
            r#"["https://hunter"]"#,
            "issuerurl must be text",
        ),
    ] {
        let mut edited = complete.clone();
        *field
            .split('.')
            .fold(&mut edited, |parent, name| &mut parent[name]) =
            serde_json::from_str(value).unwrap_or(json!(value));
        let text = Secrets::parse(&edited.to_string())
            .expect_err(field)
            .to_string();
        assert!(text.contains(want) && !text.contains(value), "{text}");
    }
}
