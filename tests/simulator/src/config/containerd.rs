//! The settings of containerd that Talos validates only when it uses them: customizations, and the endpoints of mirrors.

use serde_json::Value;

use super::documents::list;

/// The file of `machine.files` that customizes containerd.
pub const CUSTOMIZATION: &str = "/etc/cri/conf.d/20-customization.part";

/// Returns the entries of `machine.files` that customize containerd.
pub fn customization_files(main: &Value) -> impl Iterator<Item = &Value> {
    list(&main["machine"]["files"]).filter(|file| file["path"] == CUSTOMIZATION)
}

/// Returns the names and contents of the customizations in the order in which Talos merges them. Of the files, only the first one is used.
pub fn customizations<'a>(main: &'a Value, documents: &'a [Value]) -> Vec<(&'a str, &'a str)> {
    let text = |value: &'a Value| value.as_str().unwrap_or_default();
    let file = customization_files(main).next();
    let mut parts: Vec<_> = documents
        .iter()
        .filter(|document| document["kind"] == "CRICustomizationConfig")
        .map(|document| (text(&document["name"]), text(&document["content"])))
        .chain(file.map(|file| ("customization", text(&file["content"]))))
        .collect();
    parts.sort_unstable();
    parts
}

/// Returns the error for a customization that is no TOML. Unlike that of Talos, it quotes the line.
pub fn toml_error(name: &str, content: &str) -> Option<String> {
    let error = content.parse::<toml_edit::DocumentMut>().err()?;
    let start = error.span().unwrap_or_default().start;
    let number = content
        .get(..start)
        .unwrap_or_default()
        .matches('\n')
        .count();
    let line = content.lines().nth(number).unwrap_or_default();
    Some(format!(
        "error decoding \"20-{name}.part\": toml: {} (in {line:?})",
        error.message()
    ))
}

/// Returns the error for an endpoint in `machine.registries.mirrors` that is no URL.
pub fn mirror_error(main: &Value) -> Option<String> {
    let mirrors = main["machine"]["registries"]["mirrors"].as_object()?;
    mirrors.iter().find_map(|(host, mirror)| {
        let mut endpoints = list(&mirror["endpoints"]).filter_map(Value::as_str);
        endpoints.find_map(|endpoint| {
            let problem = url_problem(endpoint)?;
            Some(format!(
                "error parsing endpoint {endpoint:?} for host {host:?}: parse {endpoint:?}: {problem}"
            ))
        })
    })
}

/// Returns the error of a `RegistryMirrorConfig`. Unlike the older field, this document is validated when it is applied.
pub fn mirror_document_error(document: &Value) -> Option<String> {
    if document["kind"] != "RegistryMirrorConfig" {
        return None;
    }
    let mut endpoints = list(&document["endpoints"]).enumerate();
    let error = endpoints.find_map(|(index, endpoint)| {
        let url = endpoint["url"].as_str()?;
        if let Some(problem) = url_problem(url) {
            return Some(format!("parse {url:?}: {problem}"));
        }
        let scheme = scheme(url).unwrap_or_default().to_lowercase();
        let is_supported = scheme == "http" || scheme == "https";
        (!is_supported)
            .then(|| format!("endpoints[{index}].url has unsupported scheme: {scheme:?}"))
    })?;
    let name = document["name"].as_str().unwrap_or_default();
    Some(format!("RegistryMirrorConfig/{name}: {error}"))
}

/// Returns why Go's `url.Parse` rejects a text. Only its common errors are simulated.
fn url_problem(url: &str) -> Option<String> {
    if url.starts_with(':') {
        return Some("missing protocol scheme".to_owned());
    }
    let Some(scheme) = scheme(url) else {
        let has_colon = url.split(['/', '?', '#']).next()?.contains(':');
        return has_colon.then(|| "first path segment in URL cannot contain colon".to_owned());
    };
    let rest = url[scheme.len()..].strip_prefix("://")?;
    let host = rest.split(['/', '?', '#']).next()?.rsplit('@').next()?;
    if let Some((_, port)) = host.rsplit(']').next()?.rsplit_once(':')
        && !port.bytes().all(|byte| byte.is_ascii_digit())
    {
        return Some(format!("invalid port \":{port}\" after host"));
    }
    let invalid = host.chars().find(|letter| " \\^`{|}".contains(*letter))?;
    Some(format!("invalid character \"{invalid}\" in host name"))
}

fn scheme(url: &str) -> Option<&str> {
    let (scheme, _) = url.split_once(':')?;
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "+-.".contains(letter);
    let is_scheme = scheme.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && scheme.chars().all(is_allowed);
    is_scheme.then_some(scheme)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_parsed_as_in_go() {
        for (url, is_rejected) in [
            ("https://user:password@mirror.example.com:5000/v2", false),
            ("http://[2001:db8::1]", false),
            ("mirror.example.com", false),
            // The name is taken for a scheme.
            ("mirror.example.com:5000", false),
            ("192.0.2.9:5000", true),
            ("://mirror", true),
            ("http://mirror:port", true),
            ("http://${MIRROR}", true),
        ] {
            assert_eq!(url_problem(url).is_some(), is_rejected, "{url}");
        }
    }
}
