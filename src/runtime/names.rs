//! Validates names on the command line. They become parts of URLs, so each is checked before a request is sent.

use ichor_crds::{SystemUuid, is_namespace_name, is_object_name};

/// Parses the name of an object.
pub fn object(name: &str) -> Result<String, String> {
    if is_object_name(name) {
        return Ok(name.to_owned());
    }
    Err(
        "not a valid object name: use lower-case letters, digits, \"-\" and \".\", at most 253 characters"
            .to_owned(),
    )
}

/// Parses the name or the host name of a machine. Firmware shows a UUID in capitals, and Windows in braces.
pub fn machine(name: &str) -> Result<String, String> {
    match name.trim_matches(['{', '}']).parse::<SystemUuid>() {
        Ok(uuid) => Ok(uuid.to_string()),
        Err(_) => object(name),
    }
}

/// Parses the name of a machine, or an IP address.
pub fn machine_or_address(text: &str) -> Result<String, String> {
    if text.parse::<std::net::IpAddr>().is_ok() {
        return Ok(text.to_owned());
    }
    machine(text)
}

/// Parses the name of a namespace.
pub fn namespace(name: &str) -> Result<String, String> {
    if is_namespace_name(name) {
        return Ok(name.to_owned());
    }
    Err("not a valid namespace name: use lower-case letters, digits and \"-\", at most 63 characters".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_uuid_is_converted_to_the_name_of_its_machine() {
        let name = "4c4c4544-0042-3510-8052-b4c04f463133";
        for (typed, want) in [
            (name, Some(name)),
            ("4C4C4544-0042-3510-8052-B4C04F463133", Some(name)),
            ("{4C4C4544-0042-3510-8052-b4c04f463133}", Some(name)),
            ("worker-7", Some("worker-7")),
            ("4C4C4544-0042-3510-8052", None),
            ("{worker-7}", None),
        ] {
            assert_eq!(machine(typed).ok().as_deref(), want, "{typed}");
        }
    }

    #[test]
    fn only_valid_names_are_accepted() {
        for (name, is_object, is_namespace) in [
            ("reclaim-x7k2p", true, true),
            ("4c4c4544-0042-3510-8052-b4c04f463133", true, true),
            ("lab.example", true, false),
            ("", false, false),
            ("a..b", false, false),
            ("-a", false, false),
            ("a-", false, false),
            ("Prod", false, false),
            ("../../../../api/v1/secrets", false, false),
            ("x?watch=1", false, false),
            ("x/status", false, false),
            ("x%2fstatus", false, false),
            (&"a".repeat(64), true, false),
            (&"a".repeat(254), false, false),
        ] {
            assert_eq!(object(name).is_ok(), is_object, "{name}");
            assert_eq!(namespace(name).is_ok(), is_namespace, "{name}");
        }
    }
}
