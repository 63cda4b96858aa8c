//! Extracts admission warnings from a response of the API server. They arrive in `Warning` headers
//! (RFC 7234 section 5.5), which kube does not expose.

use http::HeaderMap;
use http::header::WARNING;
use ichor_crds::text::escape;

/// Returns the texts of the `Warning` headers, which have the form `299 - "text"`.
pub fn warnings(headers: &HeaderMap) -> Vec<String> {
    headers
        .get_all(WARNING)
        .into_iter()
        .filter_map(|value| value.to_str().ok())
        .filter_map(|value| value.strip_prefix("299 "))
        .filter_map(|value| value.split_once(" \""))
        .map(|(_agent, quoted)| unquote(quoted))
        .collect()
}

/// Returns the text up to the closing quote. A backslash escapes the next character.
fn unquote(quoted: &str) -> String {
    let mut text = String::new();
    let mut characters = quoted.chars();
    while let Some(character) = characters.next() {
        match character {
            '"' => break,
            '\\' => text.extend(characters.next()),
            other => text.push(other),
        }
    }
    escape(&text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    #[test]
    fn warning_headers_of_the_api_server_are_parsed() {
        let mut headers = HeaderMap::new();
        for value in [
            r#"299 - "spec.force has no effect""#,
            r#"299 kube-apiserver/1.37 "name \"prd\" is \\ not it" "Mon, 30 Nov 2026 00:00:00 GMT""#,
            "199 - \"not from admission\"",
            "299 -",
        ] {
            headers.append(WARNING, HeaderValue::from_static(value));
        }
        assert_eq!(
            warnings(&headers),
            ["spec.force has no effect", r#"name "prd" is \ not it"#]
        );
    }
}
