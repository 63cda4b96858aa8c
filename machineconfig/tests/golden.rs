//! `golden/patches`: base, patch, and the result of Talos's own patcher [patch-like-talos].

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "lints treat test helpers as product code"
)]

use ichor_machineconfig::{Config, Error, Patch};
use std::path::{Path, PathBuf};

fn golden() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden")
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|fault| panic!("{}: {fault}", path.display()))
}

fn apply(base: &str, patch: &str) -> Result<Config, Error> {
    Patch::parse(patch)?.apply(&Config::parse(base)?)
}

/// Every case has an equivalent result, or an error.
#[test]
fn patches_give_what_talos_gives() {
    let mut cases = 0;
    for entry in std::fs::read_dir(golden().join("patches")).unwrap() {
        let folder = entry.unwrap().path();
        let base = read(&golden().join(read(&folder.join("base")).trim()));
        let got = apply(&base, &read(&folder.join("patch.yaml")));
        let want = folder.join("want.yaml");
        if want.exists() {
            let got = got.unwrap_or_else(|fault| panic!("{}: {fault}", folder.display()));
            let want = Config::parse(&read(&want)).unwrap();
            assert!(got.same_meaning(&want), "{}", folder.display());
            let again = Config::parse(&got.to_yaml()).unwrap();
            assert_eq!(again, got, "{}: written and read again", folder.display());
        } else {
            assert!(folder.join("error.txt").exists(), "{}", folder.display());
            assert!(got.is_err(), "{} was not refused", folder.display());
        }
        cases += 1;
    }
    assert_eq!(cases, 33);
}

/// The expected errors.
#[test]
fn errors_name_the_problem_and_the_field() {
    for (case, want) in [
        ("empty", "the patch is empty"),
        ("comment-only", "the patch is empty"),
        (
            "unknown-field",
            "machine.kubelett (line 2) is not a field of Talos",
        ),
        ("wrong-type", "machine.certSANs (line 2) must be a list"),
        (
            "unknown-kind",
            "Ichor knows no document kind \"NoSuchConfig\"",
        ),
        ("bad-yaml", "line 1 is not valid YAML"),
        (
            "json6902-multidoc",
            "can change only a configuration with one document, but this one has",
        ),
        (
            "json6902-missing-path",
            "operation 1 of the JSON patch cannot be applied at /machine/absent",
        ),
    ] {
        let folder = golden().join("patches").join(case);
        let base = read(&golden().join(read(&folder.join("base")).trim()));
        let fault = apply(&base, &read(&folder.join("patch.yaml"))).unwrap_err();
        assert!(fault.to_string().contains(want), "{case}: {fault}");
    }
}
