//! Reads the input files that a user names, with a limit on their size.

use anyhow::Context as _;
use ichor_certs::file;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Reads a text file, or standard input if the path is "-". `content` describes the file in error
/// messages.
pub fn input(path: &Path, content: &str) -> anyhow::Result<String> {
    let text = input_bytes(path).and_then(|bytes| decode(&bytes));
    text.with_context(|| format!("reading the {content} from {}", name(path)))
}

/// Reads a file, or standard input for "-", without decoding it.
pub fn input_bytes(path: &Path) -> io::Result<Vec<u8>> {
    if is_standard_input(path) {
        return read_limited(io::stdin());
    }
    read_limited(File::open(path)?)
}

/// Returns the name of an input, for messages.
pub fn name(path: &Path) -> String {
    if is_standard_input(path) {
        return "standard input".to_owned();
    }
    path.display().to_string()
}

/// Whether the path stands for standard input.
pub fn is_standard_input(path: &Path) -> bool {
    path == Path::new("-")
}

/// Reads a YAML file and decodes it with [`file::read`], which refuses a file that is too large,
/// not text, or encrypted.
pub fn read(path: &Path) -> io::Result<String> {
    decode(&read_limited(File::open(path)?)?)
}

fn read_limited(source: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    // Read one byte beyond the limit, so that the decoder can tell that the file is too large.
    let mut limited = source.take(file::MAX_BYTES as u64 + 1);
    limited.read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn decode(bytes: &[u8]) -> io::Result<String> {
    let mut text = file::read(bytes).map_err(io::Error::other)?;
    Ok(std::mem::take(&mut text))
}
