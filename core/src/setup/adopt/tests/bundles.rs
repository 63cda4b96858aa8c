//! Tests control planes whose encryption gives no bundle, or several [keys-never-change].

use super::layouts::providers;
use super::*;

fn blocked(members: &[Member], bundle: &str) -> Vec<String> {
    let secrets = Secrets::parse(bundle).expect("a bundle");
    let planned = try_plan(members, &secrets, &Stored::default(), false);
    let blocked = planned.map_or_else(|blocked| blocked, |plan| plan.blocked);
    blocked.iter().map(ToString::to_string).collect()
}

#[test]
fn most_control_planes_decide_and_a_person_may_choose_another() {
    let renamed = providers("{secretbox: {keys: [{name: key1, secret: KEY}]}}");
    let members = [
        member(2, "v1.14", CP, &[&renamed]),
        member(3, "v1.14", CP, &[]),
        member(4, "v1.14", CP, &[]),
    ];
    let texts = blocked(&members, &bundle_of(&members).expect("a bundle"));
    assert_eq!(texts.len(), 1, "{texts:?}");
    for part in [
        "m2 has secretbox/key1",
        "m3, m4 have secretbox/key2",
        "give its bundle with --bundle: ichor config bundle",
    ] {
        assert!(texts[0].contains(part), "{texts:?}");
    }
    assert!(texts[0].starts_with("m2") && !texts[0].contains("Leave out"));
    let chosen = Keys::bundle_in(&members[0].config).expect("a bundle");
    assert!(
        blocked(&members, &chosen)
            .iter()
            .all(|text| !text.starts_with("m2"))
    );
}

#[test]
fn a_cluster_without_encryption_gets_one_advice_that_works() {
    let without = "cluster: {secretboxEncryptionSecret: {$patch: delete}}";
    let members = [member(2, "v1.13", CP, &[without])];
    assert_eq!(bundle_of(&members), Err(NoBundle::Unencrypted));
    let texts = blocked(&members, &golden("v1.13", "secrets"));
    assert!(
        texts[0].ends_with(&NoBundle::Unencrypted.to_string()),
        "{texts:?}"
    );
    let key = format!(
        "cluster: {{secretboxEncryptionSecret: {}}}",
        layouts::OTHER_KEY
    );
    adopted(&[member(2, "v1.13", CP, &[without, &key])]);
}
