//! Validates and merges URLs.

/// Go's URL parser rejects only control characters, incomplete escapes, invalid schemes and invalid ports.
pub(crate) fn is_url(text: &str) -> bool {
    let escapes = || {
        text.match_indices('%').all(|(at, _)| {
            let digits = text.as_bytes().get(at + 1..at + 3);
            digits.is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit))
        })
    };
    let parts = UrlParts::of(text);
    let scheme = match text.split_once(':') {
        Some((scheme, _)) if !scheme.contains(['/', '?', '#']) => {
            scheme.starts_with(|c: char| c.is_ascii_alphabetic())
                && scheme
                    .bytes()
                    .all(|it| it.is_ascii_alphanumeric() || b"+-.".contains(&it))
        }
        _ => true,
    };
    let host = parts.host.rsplit('@').next().unwrap_or_default();
    let port = match host.rsplit_once(':') {
        Some((before, port)) if !before.contains(':') || before.ends_with(']') => {
            port.bytes().all(|it| it.is_ascii_digit())
        }
        _ => true,
    };
    !text.chars().any(|it| it.is_ascii_control())
        && !parts.host.contains(' ')
        && escapes()
        && scheme
        && port
}

/// The parts of a URL that Talos merges separately. An empty part keeps the old value.
struct UrlParts<'a> {
    scheme: &'a str,
    host: &'a str,
    path: &'a str,
    query: &'a str,
    fragment: &'a str,
}

impl<'a> UrlParts<'a> {
    fn of(text: &'a str) -> Self {
        let (text, fragment) = text.split_once('#').unwrap_or((text, ""));
        let (text, query) = text.split_once('?').unwrap_or((text, ""));
        let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
        let (host, path) = match rest {
            rest if scheme.is_empty() => ("", rest),
            rest => rest.split_at(rest.find('/').unwrap_or(rest.len())),
        };
        Self {
            scheme,
            host,
            path,
            query,
            fragment,
        }
    }
}

/// The host of a URL, without its port and without the brackets of an IPv6 address.
pub(crate) fn host(url: &str) -> &str {
    let host = UrlParts::of(url).host;
    let host = host.rsplit('@').next().unwrap_or_default();
    match host.strip_prefix('[').and_then(|it| it.split_once(']')) {
        Some((address, _)) => address,
        None => host.split(':').next().unwrap_or_default(),
    }
}

/// Merges two URLs.
pub(crate) fn merge_urls(left: &str, right: &str) -> String {
    let (left, right) = (UrlParts::of(left), UrlParts::of(right));
    let pick = |left: &str, right: &str| if right.is_empty() { left } else { right }.to_owned();
    let mut url = pick(left.scheme, right.scheme);
    if !url.is_empty() {
        url += "://";
    }
    url += &pick(left.host, right.host);
    url += &pick(left.path, right.path);
    for (mark, left, right) in [
        ('?', left.query, right.query),
        ('#', left.fragment, right.fragment),
    ] {
        let part = pick(left, right);
        if !part.is_empty() {
            url.push(mark);
            url += &part;
        }
    }
    url
}
