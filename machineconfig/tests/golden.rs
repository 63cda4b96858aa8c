//! `golden/patches`: base, patch, and the result of Talos's own patcher [patch-like-talos].

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "lints treat test helpers as product code"
)]

use ichor_machineconfig::{
    Config, Error, MergeConflict, Merging, Patch, RankedPatch, diff, merge_conflicts,
};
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

/// Under contract v1.15, two patches give Talos's result. Under v1.14, each case is a conflict.
#[test]
fn pairs_of_patches_merge_as_in_talos_1_15() {
    let mut cases = 0;
    for entry in std::fs::read_dir(golden().join("patches-v1.15")).unwrap() {
        let folder = entry.unwrap().path();
        let name = folder.display();
        let base = read(&golden().join(read(&folder.join("base")).trim()));
        let base = Config::parse(&base).unwrap();
        let patches = ["patch-1.yaml", "patch-2.yaml"]
            .map(|file| (file, Patch::parse(&read(&folder.join(file))).unwrap()));
        let got = patches.iter().fold(base.clone(), |config, (_, patch)| {
            patch.apply_skipping(config, Merging::of("v1.15")).unwrap()
        });
        let want = Config::parse(&read(&folder.join("want.yaml"))).unwrap();
        assert_eq!(diff(&want, &got), [], "{name}");

        let ranked = patches.each_ref().map(|(name, patch)| RankedPatch {
            priority: 0,
            name,
            patch,
        });
        let conflicts = |contract| merge_conflicts(contract, || Some(base.clone()), &ranked);
        assert_eq!(conflicts("v1.15"), [], "{name}");
        assert!(
            conflicts("v1.14").iter().any(MergeConflict::is_refused),
            "{name}"
        );
        cases += 1;
    }
    assert_eq!(cases, 5);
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
