//! Decodes a file, and encodes a new text with the same encoding, byte order marks and line ends.

use similar::{ChangeTag, TextDiff};

const BYTE_ORDER_MARK: char = '\u{feff}';

/// The text of a file, and how to save a new one in the same way.
pub struct Saved {
    original: String,
    encoding: Encoding,
    /// Whether every line of the file ends with only a carriage return. If so, `original` has line
    /// feeds in their place.
    has_only_returns: bool,
}

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    Utf16Big,
    Utf16Little,
}

impl Saved {
    /// Decodes UTF-8 or UTF-16 (YAML 1.2.2, section 5.2); `None` for anything else.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let utf16 = |unit: fn([u8; 2]) -> u16| {
            let (pairs, rest) = bytes.as_chunks();
            if !rest.is_empty() {
                return None;
            }
            let units: Vec<_> = pairs.iter().copied().map(unit).collect();
            String::from_utf16(&units).ok()
        };
        // Without a byte order mark, the zero byte of the first ASCII character shows the byte
        // order.
        let (original, encoding) = match bytes {
            [0xfe, 0xff, ..] | [0, _, ..] => (utf16(u16::from_be_bytes)?, Encoding::Utf16Big),
            [0xff, 0xfe, ..] | [_, 0, ..] => (utf16(u16::from_le_bytes)?, Encoding::Utf16Little),
            _ => (String::from_utf8(bytes.to_vec()).ok()?, Encoding::Utf8),
        };
        let has_only_returns = original.contains('\r') && !original.contains('\n');
        let original = if has_only_returns {
            original.replace('\r', "\n")
        } else {
            original
        };
        Some(Self {
            original,
            encoding,
            has_only_returns,
        })
    }

    /// Returns the text with Unix line ends, and without byte order marks.
    pub fn text(&self) -> String {
        // A concatenation of files has a byte order mark at the start of each part.
        let lines = self.original.split_inclusive('\n');
        let text: String = lines
            .map(|line| line.trim_start_matches(BYTE_ORDER_MARK))
            .collect();
        text.replace("\r\n", "\n")
    }

    /// Encodes a new text for the file. Unchanged lines keep their bytes. New lines get the line
    /// end that most lines of the file have.
    pub fn write(&self, text: &str) -> Vec<u8> {
        let old = self.text();
        let original_lines: Vec<_> = self
            .original
            .trim_start_matches(BYTE_ORDER_MARK)
            .split_inclusive('\n')
            .collect();
        // More than half of the line ends are `\r\n`.
        let is_windows = old.matches('\n').count() < 2 * self.original.matches("\r\n").count();
        let end = if is_windows { "\r\n" } else { "\n" };
        let mut result = String::from_iter(
            self.original
                .chars()
                .next()
                .filter(|first| *first == BYTE_ORDER_MARK),
        );
        let [old, new] = [&old, text].map(|side| side.split_inclusive('\n').collect::<Vec<_>>());
        let is_uniform = original_lines
            .iter()
            .zip(&old)
            .all(|(original, line)| *original == line.replace('\n', end));
        if is_uniform {
            result.push_str(&text.replace('\n', end));
        } else {
            for line in TextDiff::from_slices(&old, &new).iter_all_changes() {
                match (line.tag(), line.old_index()) {
                    (ChangeTag::Equal, Some(index)) => result.push_str(original_lines[index]),
                    (ChangeTag::Insert, _) => result.push_str(&line.value().replace('\n', end)),
                    _ => {}
                }
            }
        }
        if self.has_only_returns {
            result = result.replace('\n', "\r");
        }
        match self.encoding {
            Encoding::Utf8 => result.into_bytes(),
            Encoding::Utf16Big => result.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            Encoding::Utf16Little => result.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        }
    }
}
