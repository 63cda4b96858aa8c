//! Files as people save them.
#![allow(clippy::expect_used, reason = "a test fails by panicking")]

use crate::common::golden;
use ichor_certs::SecretsBundle;
use ichor_certs::file::{self, FileError, MAX_BYTES};

const ENCRYPTED: &str = "ENC[AES256_GCM,data:c2VjcmV0,iv:aXY=,tag:dGFn,type:str]";

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

/// The same text as different programs save it.
fn encodings(text: &str) -> Vec<Vec<u8>> {
    let windows = text.replace('\n', "\r\n");
    let texts = [text.to_owned(), format!("\u{feff}{windows}"), windows];
    let all = texts.iter().flat_map(|text| {
        let (little, big) = (utf16(text, u16::to_le_bytes), utf16(text, u16::to_be_bytes));
        [text.as_bytes().to_vec(), little, big]
    });
    all.collect()
}

#[test]
fn every_encoding_gives_the_same_text() {
    let text = "# Zürich 🏔\na: |\n  one\n\n  two\n";
    for bytes in encodings(text) {
        assert_eq!(*file::read(&bytes).expect("text"), text, "{bytes:?}");
    }
}

#[test]
fn empty_documents_become_comments() {
    for (text, want) in [
        ("a: 1\n---\n", "a: 1\n#\n"),
        ("a: 1\n---", "a: 1\n#\n"),
        ("---\n# one\n---\na: 1\n", "#\n# one\n---\na: 1\n"),
        (
            "a: 1\n--- # two\n\n...\n---\nb: 2",
            "a: 1\n#\n#\n#\n---\nb: 2",
        ),
        ("null\n---\na: 1\n", "#\n---\na: 1\n"),
        ("a: |+\n  x\n---\n\n  # y\n", "a: |+\n  x\n#\n#\n  # y\n"),
        ("a: 1\n\u{feff}---\nb: 2\n", "a: 1\n---\nb: 2\n"),
    ] {
        assert_eq!(*file::read(text.as_bytes()).expect(text), want);
    }
    for text in [
        "",
        "---\na: 1\n...\n",
        "--- {a: 1}\n",
        "--- |\n# text\n",
        "a: |\n  ---\n  ---\n",
        "a: 1\n----\n",
    ] {
        assert_eq!(*file::read(text.as_bytes()).expect(text), text);
    }
}

#[test]
fn what_is_not_text_is_refused_with_its_line() {
    let mut cut = utf16("\u{feff}a: 1\nb: 2\nc", u16::to_le_bytes);
    cut.pop();
    for (bytes, line) in [
        (&b"a: 1\n# Z\xfcrich\n"[..], 2),
        (b"\x1f\x8b\x08\x00", 1),
        (b"\xff\xfe\x00\x00a\x00\x00\x00", 1),
        (b"\xff\xfe\n\x00\x00\xd8", 2),
        (&cut, 3),
    ] {
        assert_eq!(file::read(bytes), Err(FileError::NotText { line }));
    }
    let large = vec![b'#'; MAX_BYTES + 1];
    assert_eq!(file::read(&large), Err(FileError::TooLarge));
}

#[test]
fn damage_from_pasting_is_named() {
    for (text, want) in [
        (
            "```yaml\na: 1\n```\n",
            "line 1 of the file has a code fence",
        ),
        ("a:\n\tb: 1\n", "line 2 of the file has a tab"),
        (
            "a:\n  b:\u{a0}1\n  c: 2\n",
            "line 2 of the file has a no-break space",
        ),
    ] {
        let said = file::read(text.as_bytes()).expect_err(text).to_string();
        assert!(said.starts_with(want), "{said}");
    }
    for text in ["a: |\n  x\n  \ty:\u{a0}z\n  ```\n", "a: [\n"] {
        assert_eq!(*file::read(text.as_bytes()).expect(text), text);
    }
}

#[test]
fn a_file_is_encrypted_if_one_of_its_values_is() {
    for (text, is_encrypted) in [
        (
            format!("a: {ENCRYPTED}\nsops: {{mac: '{ENCRYPTED}'}}"),
            true,
        ),
        (format!(r#"{{"a": [{{"b": "{ENCRYPTED}"}}]}}"#), true),
        (format!("a: 1\n---\nb: {ENCRYPTED}"), true),
        (format!("a: 1\nsops:\n  mac: {ENCRYPTED}"), false),
        (format!("manifest: |\n  password: {ENCRYPTED}"), false),
        (format!("a: 1 # {ENCRYPTED}"), false),
    ] {
        let want = is_encrypted.then_some(FileError::Encrypted);
        assert_eq!(file::read(text.as_bytes()).err(), want, "{text}");
    }
}

#[test]
fn a_bundle_is_read_however_it_was_saved() {
    let text = golden("v1.14.yaml");
    let want = SecretsBundle::validate(text.as_bytes()).expect("a bundle");
    for text in [format!("{text}---\n"), format!("---\n# prod\n---\n{text}")] {
        for bytes in encodings(&text) {
            let bundle = SecretsBundle::parse(&bytes).expect("a bundle");
            assert_eq!(
                (bundle.cluster_id(), bundle.check_values()),
                (&*want, Ok(()))
            );
        }
    }
    let two = format!("{text}---\n{}", golden("v1.9.yaml"));
    SecretsBundle::parse(two.as_bytes()).expect_err("two bundles");
}
