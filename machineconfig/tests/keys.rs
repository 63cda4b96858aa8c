//! Tests the comparison of keys [keys-never-change].

#![allow(
    clippy::unwrap_used,
    reason = "lints treat test helpers as product code"
)]

use crate::common::{Objects, ROLES, golden};
use ichor_machineconfig::{CONTRACTS, Config, Keys, Secrets};

#[test]
fn a_control_plane_from_talos_has_the_keys_of_its_bundle() {
    for contract in CONTRACTS {
        let bundle = Keys::of_bundle(&Objects::new(contract, "worker").secrets);
        for role in ROLES {
            let generated = golden(&format!("{contract}/{role}-default.yaml"));
            let keys = Keys::of_config(&Config::parse(&generated).unwrap());
            assert_eq!(keys.replaced_in(&bundle), [""; 0], "{contract} {role}");
            assert_eq!(keys.hash() == bundle.hash(), role == "controlplane");
        }
    }
}

#[test]
fn other_keys_are_found_across_contracts() {
    let keys = |contract: &str, bundle: &str| {
        let mut objects = Objects::new(contract, "controlplane");
        objects.secrets = Secrets::parse(bundle).unwrap();
        Keys::of_config(&objects.render().unwrap())
    };
    let (bundle, other) = (golden("v1.13/secrets.yaml"), golden("v1.14/secrets.yaml"));
    let older = bundle.replace("secretboxencryptionsecret", "aescbcencryptionsecret");
    let both = [
        "secrets.secretboxencryptionsecret",
        "secrets.aescbcencryptionsecret",
    ];
    let running = keys("v1.13", &bundle);
    for contract in CONTRACTS {
        assert_eq!(running, keys(contract, &bundle), "{contract}");
        assert_eq!(running.replaced_in(&keys(contract, &other)).len(), 14);
        assert_eq!(running.replaced_in(&keys(contract, &older)), both);
    }
}
