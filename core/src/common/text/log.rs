//! Turns the bytes of a log into lines that are safe to show.
//!
//! Talos sends a log in chunks that may end anywhere, even inside a character.

use super::remote::without_keys;
use console::AnsiCodeIterator;
use ichor_crds::text::escape;

/// Maximum length of a line, in bytes. The rest is dropped, so that a log without line breaks
/// cannot use unlimited memory.
const LINE_MAX: usize = 16 << 10;

/// Splits one log into lines. Escapes invisible characters, and hides what looks like a key or a
/// token.
#[derive(Debug, Default)]
pub struct LogLines {
    /// The bytes of the line that is not complete yet.
    line: Vec<u8>,
    /// Whether the incomplete line has exceeded [`LINE_MAX`].
    is_truncated: bool,
}

impl LogLines {
    /// Returns the lines that this chunk completes.
    pub fn push(&mut self, chunk: &[u8]) -> Vec<String> {
        let mut lines = Vec::new();
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            let text = part.strip_suffix(b"\n").unwrap_or(part);
            let free_bytes = LINE_MAX - self.line.len();
            self.is_truncated |= text.len() > free_bytes;
            self.line
                .extend_from_slice(&text[..text.len().min(free_bytes)]);
            let ends_line = text.len() < part.len();
            if ends_line {
                lines.push(self.take_line());
            }
        }
        lines
    }

    /// Returns the last line of a log that has ended without a line break.
    pub fn finish(&mut self) -> Option<String> {
        (!self.line.is_empty()).then(|| self.take_line())
    }

    fn take_line(&mut self) -> String {
        let Self { line, is_truncated } = std::mem::take(self);
        let text = String::from_utf8_lossy(&line);
        let text = without_colours(text.trim_end_matches('\r')).replace('\t', "  ");
        let ellipsis = if is_truncated { "…" } else { "" };
        format!("{}{ellipsis}", escape(&without_keys(&text)))
    }
}

/// Removes the ANSI colour sequences that Talos puts around log levels. Other escape sequences are
/// kept, and later shown as text.
fn without_colours(line: &str) -> String {
    let is_colour = |code: &str| code.starts_with("\x1b[") && code.ends_with('m');
    AnsiCodeIterator::new(line)
        .filter(|(part, is_code)| !(*is_code && is_colour(part)))
        .map(|(part, _)| part)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_become_lines_of_plain_text() {
        // The chunks of a log, and the expected lines.
        let cases: [(&[&[u8]], &[&str]); 8] = [
            (&[b"\x1b]0;an alarm\n"], &[r"\u{1b}]0;an alarm"]),
            (&[b"\x1b[35mDEBUG\x1b[0m cache\n"], &["DEBUG cache"]),
            (&[b"one\ntw", b"o\r\n\nthree"], &["one", "two", "", "three"]),
            (&[b"gr\xc3", b"\xbcn\n\xff\n"], &["grün", "\u{fffd}"]),
            (&[b"\x1b[2J\x07a\rb\n"], &[r"\u{1b}[2J\u{7}a\u{d}b"]),
            (
                &[b"INFO\t<b>up</b> key=pod/a\n"],
                &["INFO  <b>up</b> key=pod/a"],
            ),
            (
                &[b"joined with abcdef.01234", b"56789abcdef\n"],
                &["joined with (hidden)"],
            ),
            (&[b""], &[]),
        ];
        for (chunks, want) in cases {
            let mut log = LogLines::default();
            let mut lines: Vec<_> = chunks.iter().flat_map(|chunk| log.push(chunk)).collect();
            lines.extend(log.finish());
            assert_eq!(lines, want);
        }
    }

    #[test]
    fn an_endless_line_is_cut() {
        let mut log = LogLines::default();
        for _ in 0..100 {
            assert!(log.push(&[b'x'; 1000]).is_empty());
        }
        let want = ["x".repeat(LINE_MAX) + "…", "next".to_owned()];
        assert_eq!(log.push(b"\nnext\n"), want);
    }
}
