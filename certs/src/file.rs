//! Decodes and cleans up a user's YAML file before it is parsed.
//!
//! Secrets bundles, talosconfigs, kubeconfigs and patches all pass through here, whether they come
//! from a path, standard input or a Secret.

use serde_saphyr::granit_parser::{Event, Parser};
use zeroize::Zeroizing;

/// The size limit of a file. A kubeconfig with a thousand clusters fits.
pub const MAX_BYTES: usize = 16 << 20;

/// The start of a value that SOPS has encrypted.
pub(crate) const ENCRYPTED: &str = "ENC[AES256_GCM,";

/// Why a file cannot be read. The messages never quote the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    /// The file has more than [`MAX_BYTES`].
    #[error("the file is larger than {} MiB; check that it is the right one", MAX_BYTES >> 20)]
    TooLarge,
    /// The file is binary, or has another encoding.
    #[error("the file is not text in UTF-8 or UTF-16 (line {line}); save it as UTF-8")]
    NotText {
        /// The first line that cannot be decoded.
        line: usize,
    },
    /// The file is invalid YAML because of something that is easy to overlook, and that usually
    /// comes from an editor or a web page, such as a no-break space.
    #[error("line {line} of the file has {cause}, which YAML does not allow; {remedy}")]
    Pasted {
        /// The number of the line, starting at 1.
        line: usize,
        /// What was added.
        cause: &'static str,
        /// What to do.
        remedy: &'static str,
    },
    /// The file has values that SOPS has encrypted.
    #[error("the file is encrypted with SOPS; decrypt it with sops --decrypt")]
    Encrypted,
}

/// Returns the text of a file as [`decode`] does, but rejects a file that is encrypted with SOPS or
/// was damaged by pasting.
pub fn read(bytes: &[u8]) -> Result<Zeroizing<String>, FileError> {
    let text = decode(bytes)?;
    if is_encrypted(&text) {
        return Err(FileError::Encrypted);
    }
    find_paste_damage(&text).map_or(Ok(text), Err)
}

/// Decodes a file in UTF-8 or UTF-16. The result has Unix line ends, no byte order marks and no
/// empty YAML documents. Line numbers and the meaning of all values are unchanged.
pub fn decode(bytes: &[u8]) -> Result<Zeroizing<String>, FileError> {
    if bytes.len() > MAX_BYTES {
        return Err(FileError::TooLarge);
    }
    let text = decode_unicode(bytes)?;
    let text = Zeroizing::new(text.replace("\r\n", "\n"));
    // Concatenated files have a byte order mark at the start of each part.
    let lines: Vec<_> = text
        .split_inclusive('\n')
        .map(|line| line.trim_start_matches('\u{feff}'))
        .collect();
    let mut clean = Zeroizing::new(String::with_capacity(text.len()));
    for document in lines.chunk_by(|_, next| after_document_marker(next).is_none()) {
        let is_empty = document.iter().all(|line| has_no_value(line));
        for line in document {
            let is_dropped = is_empty && !is_comment(line);
            // A dropped line becomes a comment. An empty line could become part of a block scalar
            // at the end of the previous document.
            clean.push_str(if is_dropped { "#\n" } else { line });
        }
    }
    Ok(clean)
}

/// Decodes UTF-8 or UTF-16, and detects the encoding as YAML does (YAML 1.2.2, section 5.2). UTF-16
/// is supported because Windows PowerShell writes it.
fn decode_unicode(bytes: &[u8]) -> Result<Zeroizing<String>, FileError> {
    let mut text = Zeroizing::new(String::with_capacity(bytes.len()));
    let read_utf16_unit: Option<fn([u8; 2]) -> u16> = match bytes {
        [0xfe, 0xff, ..] | [0, _, ..] => Some(u16::from_be_bytes),
        [0xff, 0xfe, ..] | [_, 0, ..] => Some(u16::from_le_bytes),
        _ => None,
    };
    // Bytes that cannot be decoded become a NUL character. A text file never contains NUL, so the
    // first NUL marks the line to report.
    if let Some(read_utf16_unit) = read_utf16_unit {
        let (pairs, rest) = bytes.as_chunks();
        let decoded = char::decode_utf16(pairs.iter().copied().map(read_utf16_unit));
        text.extend(decoded.map(Result::unwrap_or_default));
        text.extend(rest.first().map(|_| '\0'));
    } else if let Some(chunk) = bytes.utf8_chunks().next() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().first().map(|_| '\0'));
    }
    match text.split_once('\0') {
        Some((before, _)) => Err(FileError::NotText {
            line: 1 + before.matches('\n').count(),
        }),
        None => Ok(text),
    }
}

/// Returns the text after `---` if the line starts a YAML document.
fn after_document_marker(line: &str) -> Option<&str> {
    let rest = line.strip_prefix("---")?;
    (rest.is_empty() || rest.starts_with([' ', '\t', '\n'])).then_some(rest)
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with('#')
}

fn has_no_value(line: &str) -> bool {
    let content = after_document_marker(line).unwrap_or(line);
    is_comment(content) || matches!(content.trim(), "" | "..." | "null" | "~")
}

/// Returns the likely cause of a YAML syntax error, if it is a typical result of pasting. Valid
/// YAML is never reported, because a string value may contain the same characters.
fn find_paste_damage(text: &str) -> Option<FileError> {
    let error = Parser::new_from_str(text).find_map(Result::err)?;
    // If a damaged line looks like the continuation of a value, the parser reports the line in
    // which that value starts. So the search includes the line after the reported one.
    let numbered_lines = (1..=error.marker().line() + 1).zip(text.lines());
    let causes = numbered_lines.filter_map(|(line, content)| {
        let start = content.trim_start_matches(' ');
        let (cause, remedy) = if content.starts_with("```") {
            ("a code fence of Markdown", "remove it")
        } else if content.starts_with("<<<<<<< ") {
            ("a conflict marker of Git", "resolve the conflict")
        } else if start.starts_with('\t') {
            ("a tab in its indentation", "use spaces")
        } else if start.starts_with('\u{a0}') || content.contains(":\u{a0}") {
            ("a no-break space", "replace it with a space")
        } else {
            return None;
        };
        Some(FileError::Pasted {
            line,
            cause,
            remedy,
        })
    });
    causes.last()
}

/// Whether SOPS has encrypted a value of the file.
///
/// Only a value that is encrypted as a whole counts, because a patch may embed a manifest that is
/// meant to stay encrypted. The checksum `mac` does not count, because SOPS also writes it into a
/// file in which it found nothing to encrypt.
fn is_encrypted(text: &str) -> bool {
    if !text.contains(ENCRYPTED) {
        return false;
    }
    let mut follows_mac_key = false;
    for (event, _) in Parser::new_from_str(text).map_while(Result::ok) {
        let Event::Scalar(value, ..) = event else {
            continue;
        };
        if !follows_mac_key && value.starts_with(ENCRYPTED) {
            return true;
        }
        follows_mac_key = value == "mac";
    }
    false
}
