//! Decodes a file, and gives a new text the line ends of that file.

use encoding_rs::UTF_8;

/// The text of a file, and the line end with which to save a new one.
pub struct Saved {
    text: String,
    line_end: &'static str,
}

impl Saved {
    /// Decodes UTF-8, or UTF-16 with a byte order mark; `None` for anything else.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let (original, _, is_malformed) = UTF_8.decode(bytes);
        if is_malformed || original.contains('\0') {
            return None;
        }
        let is_mostly_crlf = 2 * original.matches("\r\n").count() > original.matches('\n').count();
        // For YAML, a lone carriage return ends a line, too.
        let unix = original.replace("\r\n", "\n").replace('\r', "\n");
        // Concatenated files have a byte order mark at the start of each part.
        let text = unix
            .split_inclusive('\n')
            .map(|line| line.trim_start_matches('\u{feff}'))
            .collect();
        let line_end = if is_mostly_crlf { "\r\n" } else { "\n" };
        Some(Self { text, line_end })
    }

    /// Returns the text with Unix line ends, and without byte order marks.
    pub fn text(&self) -> String {
        self.text.clone()
    }

    /// Returns a new text with the line end that most lines of the file have.
    pub fn write(&self, text: &str) -> String {
        text.replace('\n', self.line_end)
    }
}
