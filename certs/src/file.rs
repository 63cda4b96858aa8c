//! Decodes a user's YAML file before it is parsed.
//!
//! Secrets bundles, talosconfigs, kubeconfigs and patches all pass through here, whether they come
//! from a path, standard input or a Secret.

use encoding_rs::UTF_8;
use serde_saphyr::granit_parser::{Event, Parser};
use zeroize::Zeroizing;

/// The size limit of a file. A kubeconfig with a thousand clusters fits.
pub const MAX_BYTES: usize = 16 << 20;

/// The start of a value that SOPS has encrypted.
pub(crate) const ENCRYPTED: &str = "ENC[AES256_GCM,";

/// Why a file cannot be read. The messages never quote the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    /// The file has more than [`MAX_BYTES`].
    #[error("the file is larger than {} MiB; check that it is the right one", MAX_BYTES >> 20)]
    TooLarge,
    /// The file is binary, or has another encoding.
    #[error(
        "the file is not text in UTF-8, or in UTF-16 with a byte order mark (line {line}); save it as UTF-8"
    )]
    NotText {
        /// The first line that cannot be decoded.
        line: usize,
    },
    /// The file has values that SOPS has encrypted.
    #[error("the file is encrypted with SOPS; decrypt it with sops --decrypt")]
    Encrypted,
}

/// Returns the text of a file as [`decode`] does, but rejects a file that is encrypted with SOPS.
pub fn read(bytes: &[u8]) -> Result<Zeroizing<String>, FileError> {
    let text = decode(bytes)?;
    if is_encrypted(&text) {
        return Err(FileError::Encrypted);
    }
    Ok(text)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, which Windows PowerShell writes. The result has
/// Unix line ends and no byte order marks. Line numbers are unchanged.
pub fn decode(bytes: &[u8]) -> Result<Zeroizing<String>, FileError> {
    if bytes.len() > MAX_BYTES {
        return Err(FileError::TooLarge);
    }
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    let text = Zeroizing::new(text.into_owned());
    // NUL is valid Unicode, but no text file has it.
    let is_defect =
        |letter| letter == '\0' || (is_malformed && letter == char::REPLACEMENT_CHARACTER);
    if let Some((before, _)) = text.split_once(is_defect) {
        let line = 1 + before.matches('\n').count();
        return Err(FileError::NotText { line });
    }
    let text = Zeroizing::new(text.replace("\r\n", "\n"));
    // Concatenated files have a byte order mark at the start of each part.
    let lines = text.split_inclusive('\n');
    let mut clean = Zeroizing::new(String::with_capacity(text.len()));
    clean.extend(lines.map(|line| line.trim_start_matches('\u{feff}')));
    Ok(clean)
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
