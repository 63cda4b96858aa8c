//! Files as people save them.
#![allow(clippy::expect_used, reason = "a test fails by panicking")]

use crate::common::golden;
use ichor_certs::SecretsBundle;
use ichor_certs::bundle::BundleError;
use ichor_certs::file::{self, FileError, MAX_BYTES};

const ENCRYPTED: &str = "ENC[AES256_GCM,data:c2VjcmV0,iv:aXY=,tag:dGFn,type:str]";

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

/// The same text as different programs save it.
fn encodings(text: &str) -> Vec<Vec<u8>> {
    let windows = text.replace('\n', "\r\n");
    let marked = format!("\u{feff}{windows}");
    vec![
        utf16(&marked, u16::to_le_bytes),
        utf16(&marked, u16::to_be_bytes),
        marked.into(),
        windows.into(),
        text.into(),
    ]
}

#[test]
fn every_encoding_gives_the_same_text() {
    let text = "# Zürich 🏔 \u{fffd}\na: |\n  one\n\n  two\n";
    for bytes in encodings(text) {
        assert_eq!(*file::read(&bytes).expect("text"), text, "{bytes:?}");
    }
}

#[test]
fn concatenated_files_lose_all_their_byte_order_marks() {
    let text = "\u{feff}a: 1\r\n\u{feff}---\r\nb: 2\r\n";
    let read = file::read(text.as_bytes()).expect("text");
    assert_eq!(*read, "a: 1\n---\nb: 2\n");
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
        (&utf16("a: 1", u16::to_le_bytes), 1),
        (&utf16("a: 1", u16::to_be_bytes), 1),
    ] {
        assert_eq!(file::read(bytes), Err(FileError::NotText { line }));
    }
    let large = vec![b'#'; MAX_BYTES + 1];
    assert_eq!(file::read(&large), Err(FileError::TooLarge));
}

#[test]
fn a_syntax_error_in_a_bundle_is_reported_with_its_line() {
    for (text, line) in [("```yaml\na: 1\n```\n", 1), ("a:\n\tb: hunter2\n", 2)] {
        let error = SecretsBundle::parse(text.as_bytes()).expect_err(text);
        assert_eq!(error, BundleError::NotABundle { line: Some(line) });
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
    for text in [
        format!("{text}---\n"),
        format!("{text}--- # end\n...\n---"),
        format!("---\n# prod\n---\n{text}"),
        format!("null\n---\n{text}"),
    ] {
        for bytes in encodings(&text) {
            let bundle = SecretsBundle::parse(&bytes).expect("a bundle");
            assert_eq!(
                (bundle.cluster_id(), bundle.check_values()),
                (&*want, Ok(()))
            );
        }
    }
    let two = format!("{text}---\n{}", golden("v1.9.yaml"));
    let error = SecretsBundle::parse(two.as_bytes()).expect_err("two bundles");
    assert_eq!(error, BundleError::SeveralDocuments);
}
