//! Patches with a password and a typo. The tests of `ichor config diff --objects` use them, too.

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;

/// The halves of the password. Each part that one typo can leave of them has a mark.
const HALVES: [&str; 2] = ["qzxgreenqzx", "Qzx7tigerQzx"];
pub(super) const MARK: &str = "zx";

/// Patches with a password at `@`.
const PATCHES: [&str; 12] = [
    "machine: {env: {PROXY_PASSWORD: @}}",
    "machine: {env: {A: b, PROXY_PASSWORD: @, C: \"d\"}}",
    "machine:\n  env:\n    PROXY_PASSWORD: @\n    C: \"d\"\n",
    "machine: {registries: {config: {a: {auth: {username: b, password: @}}}}}",
    "machine:\n  registries:\n    config:\n      a:\n        auth:\n          password: @\n          username: b\n",
    "machine: {kubelet: {extraArgs: {password: @}}}",
    "machine: {kubelet: {extraConfig: {login: {password: @}}}}",
    "machine:\n  kubelet:\n    extraConfig:\n      password: @\n",
    "machine: {files: [{op: create, content: @, path: /var/a}]}",
    "{apiVersion: v1alpha1, kind: RegistryAuthConfig, name: a, password: @, username: b}",
    "apiVersion: v1alpha1\nkind: ExtensionServiceConfig\nname: a\nenvironment: [@]\n",
    "- {op: add, path: /machine/registries, value: {config: {a: {auth: {password: @}}}}}",
];

/// What has a meaning in YAML, and may be in a password or be typed by mistake.
#[rustfmt::skip]
const SIGNS: [&str; 20] = ["", ",", ", ", " ", ":", "=", "#", " #", "{", "}", "[", "]", "\"", "'", "&", "*", "!", "-", "\t", "\u{a0}"];

/// A patch with one mistake: its password lacks the quotes that it needs, or a character near the password is wrong.
pub(super) fn mistyped() -> impl Strategy<Value = String> {
    let signs = || select(&SIGNS[..]);
    let unquoted = (select(&PATCHES[..]), signs(), signs(), signs());
    let unquoted = unquoted.prop_map(|(patch, start, middle, end)| {
        patch.replace('@', &[start, HALVES[0], middle, HALVES[1], end].concat())
    });
    let edit = (0..38_usize, 0..2_usize, signs());
    let edited = (select(&PATCHES[..]), signs(), edit);
    let edited = edited.prop_map(|(patch, middle, (offset, removed, typed))| {
        let password = match middle {
            "" => HALVES.concat(),
            sign => json!(HALVES.join(sign)).to_string(),
        };
        let mut letters: Vec<char> = patch.replace('@', &password).chars().collect();
        let start = patch.find('@').expect("a password") - 6;
        let at = (start + offset).min(letters.len() - 1);
        letters.splice(at..at + removed, typed.chars());
        letters.into_iter().collect()
    });
    prop_oneof![unquoted, edited]
}
