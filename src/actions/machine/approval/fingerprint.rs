//! Checks the fingerprint that a person copies from a machine's console. It identifies the
//! certificate that the machine presents in maintenance mode.

/// Minimum number of characters of a fingerprint that a person must type, which is 96 bits. Half as
/// many would not be enough: a key whose fingerprint starts with 48 given bits can be computed
/// within hours [compare-at-the-console].
pub const MIN_TYPED_CHARS: usize = 16;

/// Whether a person typed enough of the fingerprint to confirm it.
pub fn confirms_fingerprint(typed: &str, fingerprint: &str) -> bool {
    let typed = without_quotes_and_spaces(typed);
    typed.len() >= MIN_TYPED_CHARS && fingerprint.starts_with(&typed)
}

/// Parses a whole fingerprint: a SHA-256 in base64.
pub fn fingerprint(text: &str) -> Result<String, String> {
    let text = without_quotes_and_spaces(text);
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/".contains(&byte);
    // In base64, 32 bytes are 43 characters and one `=`.
    match text.strip_suffix('=') {
        Some(digits) if digits.len() == 43 && digits.bytes().all(is_base64) => Ok(text),
        _ => Err("must be the whole fingerprint: 44 characters that end with \"=\"".to_owned()),
    }
}

/// Removes the quotes that the console shows around a fingerprint, and the spaces that people type
/// between groups of characters.
fn without_quotes_and_spaces(typed: &str) -> String {
    typed.replace(
        |character: char| character.is_whitespace() || "\"'“”".contains(character),
        "",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRINT: &str = "5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=";

    #[test]
    fn the_first_16_characters_confirm_a_fingerprint() {
        for (typed, want) in [
            ("5MyYvGEYNLhaDCqS", true),
            ("5MyYvGEYNLhaDCqSeI", true),
            (PRINT, true),
            (&format!("\"{PRINT}\""), true),
            ("\"5MyYvGEYNLhaDCqS", true),
            ("5MyY vGEY NLha DCqS", true),
            ("5MyY vGEY NLha DCq", false),
            ("5myy vgey nlha dcqs", false),
            ("\"              \"", false),
            ("5MyYvGEYNLhaDCq", false),
            ("5myyvgeynlhadcqs", false),
            ("eI9zIZPmSsO3a7hQ", false),
            (&format!("{PRINT}x"), false),
            ("", false),
        ] {
            assert_eq!(confirms_fingerprint(typed, PRINT), want, "{typed:?}");
        }
    }

    #[test]
    fn the_flag_takes_a_fingerprint_as_it_is_pasted() {
        let (start, end) = PRINT.split_at(20);
        for pasted in [format!("\"{PRINT}\""), format!("'{start} {end}'\r")] {
            assert_eq!(fingerprint(&pasted).as_deref(), Ok(PRINT), "{pasted}");
        }
    }
}
