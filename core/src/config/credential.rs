//! Finds credentials in a patch or in other text [never-show-secrets].
//!
//! Commands refuse and fail because of this rule, so it needs evidence: a value under the name of a
//! credential or in a field that Talos redacts, a private key, or a password in a URL. Comments, variables and values that SOPS has
//! encrypted are not credentials.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ichor_crds::text::bounded;
use ichor_machineconfig::talos::redacted::{may_become_secret, secrets_in};
use serde_json::{Map, Value};
use std::fmt;

/// The endings of the names of credentials, in lower case and without punctuation.
const NAMES: [&str; 16] = [
    "accesskey",
    "apikey",
    "authkey",
    "clientsecret",
    "clustersecret",
    "encryptionkey",
    "encryptionsecret",
    "passphrase",
    "passwd",
    "password",
    "presharedkey",
    "privatekey",
    "psk",
    "setupkey",
    "sharedsecret",
    "token",
];
/// The endings of names whose value is either a credential, or the name of a Secret or a method.
const AMBIGUOUS_NAMES: [&str; 6] = [
    "auth",
    "authorization",
    "credential",
    "credentials",
    "secret",
    "secretkey",
];
/// The parts of names that always refer to a Secret, such as `TS_KUBE_SECRET`.
const REFERENCES: [&str; 4] = ["existing", "kubesecret", "pullsecret", "tlssecret"];
/// Values that switch something on or off.
const SWITCHES: [&str; 11] = [
    "basic", "disabled", "enabled", "false", "no", "none", "null", "off", "on", "true", "yes",
];
/// The endings of the keys under which a Secret has public values.
const PUBLIC_KEYS: [&str; 9] = [
    ".crt",
    ".pub",
    "host",
    "known_hosts",
    "name",
    "project",
    "type",
    "url",
    "user",
];
/// How private keys and secrets bundles begin in base64.
const BASE64_KEY_PREFIXES: [&str; 6] = [
    "LS0tLS1CRUdJTiBFQyBQUklWQVRF",     // ECDSA
    "LS0tLS1CRUdJTiBFRDI1NTE5IFBSSVZB", // Ed25519
    "LS0tLS1CRUdJTiBQUklWQVRF",         // PKCS #8
    "LS0tLS1CRUdJTiBSU0EgUFJJVkFU",     // RSA
    "Y2x1c3RlcjoKICAgIGlk",             // a bundle
    "Y2x1c3RlcjoKICBpZDog",             // a bundle, indented by two spaces
];
/// The fields of Ichor's objects that have free text.
const TEXT_FIELDS: [&str; 4] = [
    "spec.patch",
    "spec.cni.cilium.values",
    "spec.schematic",
    "spec.install.schematic",
];
/// Maximum number of YAML texts that are parsed within each other, such as a Secret's file in a
/// manifest in a patch. Deeper texts are searched line by line.
const NESTED_TEXTS_MAX: usize = 5;
/// Maximum depth of a field that Talos redacts.
const PATH_DEPTH_MAX: usize = 16;
/// Minimum length of a token that takes the place of the user in a URL.
const URL_TOKEN_MIN: usize = 20;
/// Maximum length of a name in a message.
const NAME_MAX: usize = 64;

/// A credential in a text. `Display` says what it is, and never shows its value. The type has no
/// `Debug`, so that the value cannot end up in a log.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    kind: CredentialKind,
    value: String,
}

/// What makes a value a credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CredentialKind {
    /// It belongs to a field, a variable or an argument with this name.
    Named(String),
    /// It is a private key.
    PrivateKey,
    /// It is the password in a URL.
    UrlPassword,
    /// It is in the manifest of a Secret.
    SecretData,
}

impl fmt::Display for CredentialKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(name) => write!(f, "a credential in {name}"),
            Self::PrivateKey => f.write_str("a private key"),
            Self::UrlPassword => f.write_str("a password in a URL"),
            Self::SecretData => f.write_str("the data of a Secret"),
        }
    }
}

impl Credential {
    /// Returns the credentials in a text, which may be YAML, JSON or anything else.
    pub fn all_in(text: &str) -> Vec<Self> {
        let mut search = Search::default();
        search.text(text.trim_start_matches('\u{feff}'));
        search.found
    }

    /// Returns what the first credential in a text is.
    pub fn first_in(text: &str) -> Option<CredentialKind> {
        Some(Self::all_in(text).into_iter().next()?.kind)
    }

    /// Whether a patch has a credential, or a value that another patch may mark as one. That is too little
    /// evidence to refuse the patch, but enough not to copy it to a place without protection.
    pub fn may_be_in(patch: &str) -> bool {
        let documents = serde_saphyr::from_multiple::<Value>(patch.trim_start_matches('\u{feff}'));
        Self::first_in(patch).is_some() || documents.iter().flatten().any(may_become_secret)
    }

    /// Returns what the first credential in a parsed document is.
    pub fn first_in_document(document: &Value) -> Option<CredentialKind> {
        let mut search = Search::default();
        search.document(document, &[]);
        Some(search.found.into_iter().next()?.kind)
    }

    /// Searches the free text of one of Ichor's objects. Returns the path of the first field with a
    /// credential, and what that credential is.
    pub fn first_in_object(object: &Value) -> Option<(&'static str, CredentialKind)> {
        TEXT_FIELDS.into_iter().find_map(|path| {
            let field = path.split('.').try_fold(object, Value::get)?;
            Some((path, Self::first_in(field.as_str()?)?))
        })
    }
}

/// Whether a line has a private key or a secrets bundle in base64.
pub fn has_encoded_key(line: &str) -> bool {
    BASE64_KEY_PREFIXES.iter().any(|start| line.contains(start))
}

/// Whether a line has an age identity, or begins an unencrypted private key in PEM format.
pub fn has_private_key(line: &str) -> bool {
    let mut identities = line.split("AGE-SECRET-KEY-").skip(1);
    let has_age_identity =
        identities.any(|rest| rest.starts_with(|first: char| first.is_ascii_alphanumeric()));
    let begins_plain_pem_key = line
        .split_once("-----BEGIN ")
        .is_some_and(|(before, rest)| {
            // The key fills its lines, or is the value of an assignment. Other text only mentions one.
            let is_value =
                before.is_empty() || before.trim_end_matches([' ', '"', '\'']).ends_with('=');
            is_value && rest.contains("PRIVATE KEY") && !rest.contains("ENCRYPTED")
        });
    has_age_identity || begins_plain_pem_key
}

/// Whether a word is long enough to be generated, and has a digit.
pub(crate) fn may_be_random(word: &str) -> bool {
    word.len() >= 6 && word.contains(|character: char| character.is_ascii_digit())
}

/// Whether a value is not the secret itself: it is empty or encrypted, or a tool replaces it.
pub fn is_placeholder(value: &str) -> bool {
    let has_variable = [("${", "}"), ("$(", ")"), ("{{", "}}")]
        .iter()
        .any(|(open, close)| {
            value
                .split_once(open)
                .is_some_and(|(_, rest)| rest.contains(close))
        });
    value.trim().is_empty() || value.starts_with("ENC[") || has_variable
}

/// The state of a search through a text and the texts within it.
#[derive(Default)]
struct Search {
    found: Vec<Credential>,
    /// Number of YAML texts around the current value.
    depth: usize,
}

impl Search {
    fn add(&mut self, kind: CredentialKind, value: &str) {
        let value = value.to_owned();
        self.found.push(Credential { kind, value });
    }

    fn add_if_credential(&mut self, name: &str, value: &str) {
        if is_credential(name, value) {
            self.add(CredentialKind::Named(bounded(name, NAME_MAX)), value);
        }
    }

    /// Searches the fields of a text that is YAML or JSON, and the lines of any other text.
    fn text(&mut self, text: &str) {
        let may_have_fields = text.contains('\n') || text.contains(": ") || text.contains("\":");
        if may_have_fields
            && self.depth < NESTED_TEXTS_MAX
            && let Ok(documents) = serde_saphyr::from_multiple::<Value>(text)
            && !documents.iter().any(Value::is_string)
        {
            self.depth += 1;
            for document in &documents {
                self.document(document, &documents);
            }
            self.depth -= 1;
            return;
        }
        for line in text.lines().map(without_comment) {
            if has_private_key(line) || has_encoded_key(line) {
                self.add(CredentialKind::PrivateKey, text);
                return;
            }
            self.line(line);
        }
    }

    /// Searches a document. Whatever Talos redacts in it is a credential, unless it is a variable.
    fn document(&mut self, document: &Value, beside: &[Value]) {
        self.value(document);
        let operations = document.as_array().into_iter().flatten();
        let written: Vec<Value> = operations.filter_map(written_by).collect();
        let parts = written.iter().chain([document]);
        for secret in parts.flat_map(|part| secrets_in(part, beside)) {
            let text = secret
                .value
                .as_str()
                .map_or_else(|| secret.value.to_string(), str::to_owned);
            // A file with a variable in one line may have a password in the next.
            let is_variable = is_placeholder(&text) && text.trim().lines().count() <= 1;
            if !is_variable && self.found.iter().all(|found| found.value != text) {
                self.add(CredentialKind::Named(secret.field.to_owned()), &text);
            }
        }
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::String(text) => self.text(text),
            Value::Array(items) => {
                self.flags(items.iter().filter_map(Value::as_str));
                for item in items {
                    self.value(item);
                }
            }
            Value::Object(fields) => self.fields(fields),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    fn fields(&mut self, fields: &Map<String, Value>) {
        // An environment variable of a Pod and an operation of a JSON patch have their name in a
        // field beside `value`.
        if let Some(Value::String(path)) = fields.get("name").or(fields.get("path"))
            && let Some(value) = fields.get("value")
        {
            self.field(path.trim_end_matches("/-"), value);
        }
        for (name, value) in fields {
            // In an ExternalSecret, this field has the name of a key.
            if name == "secretKey" && fields.contains_key("remoteRef") {
                continue;
            }
            // A script may be valid YAML by chance, and then has its commands in the keys.
            if name.contains([' ', '=']) {
                self.line(&format!("{name}: {}", value.as_str().unwrap_or_default()));
            } else {
                self.field(name, value);
            }
            self.value(value);
        }
        if fields.get("kind").is_some_and(|kind| kind == "Secret") {
            self.secret_data(fields);
        }
    }

    fn field(&mut self, name: &str, value: &Value) {
        let name = trailing_name(name);
        match value {
            Value::String(text) => self.add_if_credential(name, text),
            Value::Number(number) => self.add_if_credential(name, &number.to_string()),
            Value::Array(items) => items.iter().for_each(|item| self.field(name, item)),
            Value::Null | Value::Bool(_) | Value::Object(_) => {}
        }
    }

    fn secret_data(&mut self, secret: &Map<String, Value>) {
        let entries = ["data", "stringData"]
            .iter()
            .filter_map(|field| secret.get(*field)?.as_object())
            .flatten();
        for (key, value) in entries {
            let key = key.to_ascii_lowercase();
            let is_public = PUBLIC_KEYS.iter().any(|ending| key.ends_with(ending));
            let text = match value {
                Value::String(text) => text.clone(),
                Value::Number(number) => number.to_string(),
                Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => continue,
            };
            if !is_public && !is_switch(&text) && !is_placeholder(&text) {
                self.add(CredentialKind::SecretData, &text);
            }
        }
    }

    /// Searches a line for `NAME=value`, `name: value`, `--name value`, URLs and NUT's login.
    fn line(&mut self, line: &str) {
        for (index, separator) in line.match_indices(['=', ':']) {
            let (before, rest) = line.split_at(index);
            if let Some((name, value)) = assignment(before, separator, &rest[1..]) {
                self.add_if_credential(name, value);
            }
        }
        self.flags(line.split_whitespace());
        // NUT's upsmon.conf has `MONITOR UPS POWER USER PASSWORD ROLE`.
        let words: Vec<&str> = line.split_whitespace().collect();
        if let ["MONITOR", _, _, _, password, _] = words[..]
            && !is_placeholder(password)
        {
            self.add(CredentialKind::Named("MONITOR".to_owned()), password);
        }
        for password in line.split("://").skip(1).filter_map(url_password) {
            self.add(CredentialKind::UrlPassword, password);
        }
    }

    /// Searches the words of a command line for `--name value`.
    fn flags<'a>(&mut self, words: impl Iterator<Item = &'a str> + Clone) {
        for (flag, value) in words.clone().zip(words.skip(1)) {
            let value = value.trim_matches(['"', '\'']);
            let is_flag = flag.starts_with("--") && trailing_name(flag) == flag;
            if is_flag && !value.starts_with('-') && is_literal(value) {
                self.add_if_credential(flag, value);
            }
        }
    }
}

/// Returns a document with the value that an operation of a JSON patch writes.
fn written_by(operation: &Value) -> Option<Value> {
    let path = operation["path"].as_str()?.strip_prefix('/')?;
    let nest = |value, key: &str| serde_json::json!({ key: value });
    Some(
        path.rsplit('/')
            .take(PATH_DEPTH_MAX)
            .fold(operation.get("value")?.clone(), nest),
    )
}

fn without_comment(line: &str) -> &str {
    let line = line.trim();
    if line.starts_with(['#', ';']) || line.starts_with("//") {
        return "";
    }
    line.split_once(" #").map_or(line, |(code, _)| code)
}

/// Returns the name at the end of a text, such as `PASSWORD` for `/machine/env/PASSWORD`.
fn trailing_name(text: &str) -> &str {
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    &text[text.trim_end_matches(is_in_name).len()..]
}

/// Returns the name and the value around a separator in free text. Returns `None` for prose, and
/// for a value that a script computes.
fn assignment<'a>(before: &'a str, separator: &str, after: &'a str) -> Option<(&'a str, &'a str)> {
    let is_key = after.starts_with(' ') || before.ends_with('"');
    if separator == ":" && !is_key {
        return None;
    }
    // `A= B=c` leaves `A` empty, whereas `a = b` sets `a`.
    if separator == "=" && after.starts_with(' ') && !before.ends_with(' ') {
        return None;
    }
    let before = before.trim_end_matches([' ', '\t', '"', '\'']);
    let name = trailing_name(before);
    let prefix = &before[..before.len() - name.len()];
    if prefix.ends_with('$') || prefix.ends_with("${") {
        return None;
    }
    let after = after.trim_start();
    let quoted = after.strip_prefix(['"', '\'']);
    let text = quoted.unwrap_or(after);
    let text = ["Basic ", "Bearer "]
        .iter()
        .find_map(|scheme| text.strip_prefix(scheme))
        .unwrap_or(text);
    let ends: &[char] = match (quoted, separator) {
        (Some(_), _) => &['"', '\''],
        (None, "=") => &['"', '\'', ',', ';', '&', '=', ' ', '\t'],
        (None, _) => &['"', '\'', ',', ';', ':'],
    };
    let value = text.split(ends).next()?;
    // The quote in `echo "password: " >&2` ends a text, so a space follows it.
    let is_prose = value.starts_with(' ') || (quoted.is_none() && value.trim().contains(' '));
    // A generated password may have any character. In quotes and in an environment variable, a
    // bracket is no code.
    let is_environment = separator == "=" && is_variable_name(name);
    let is_value = if quoted.is_some() || is_environment {
        !is_expanded(value)
    } else {
        is_literal(value)
    };
    (!is_prose && is_value).then_some((name, value))
}

/// Whether a shell or a template replaces the beginning of a word.
fn is_expanded(word: &str) -> bool {
    if let Some(name) = word.strip_prefix('$') {
        // `$1` is an argument, but no variable is called `9kQ`.
        return name.len() == 1 || !name.starts_with(|first: char| first.is_ascii_digit());
    }
    word.starts_with(['`', '\\']) || word.starts_with("{{")
}

fn is_variable_name(name: &str) -> bool {
    !name.contains(|letter: char| letter.is_ascii_lowercase())
}

fn is_switch(value: &str) -> bool {
    SWITCHES.iter().any(|word| value.eq_ignore_ascii_case(word))
}

/// Whether a word in free text is a value, and not a variable, a command or the start of a block.
fn is_literal(word: &str) -> bool {
    !word.starts_with(['$', '`', '{', '[', '|', '>', '<', '\\']) && !word.contains('(')
}

/// Returns the password or the token in a URL, which is given without its scheme.
fn url_password(url: &str) -> Option<&str> {
    let authority = url.split(['/', ' ', '"', '\'', ',']).next()?;
    let (login, _) = authority.rsplit_once('@')?;
    let Some((user, password)) = login.split_once(':') else {
        let is_token = login.len() >= URL_TOKEN_MIN && !is_plain_name(login);
        return (is_token && !is_expanded(login) && !is_placeholder(login)).then_some(login);
    };
    // The colon in `${LOGIN:-me}` belongs to the variable.
    let is_in_variable = user.contains("${") && !user.contains('}');
    (!is_expanded(password) && !is_placeholder(password) && !is_in_variable).then_some(password)
}

/// Whether the value of a field, a variable or an argument is a credential.
pub(crate) fn is_credential(name: &str, value: &str) -> bool {
    // A registry's `auth` is `USER:PASSWORD` in base64.
    let is_login = name.eq_ignore_ascii_case("auth")
        && STANDARD
            .decode(value)
            .is_ok_and(|text| text.contains(&b':'));
    let is_meant = match Naming::of(name) {
        Naming::Credential => true,
        Naming::Ambiguous => is_login || is_variable_name(name) || !is_plain_name(value),
        Naming::Other => false,
    };
    is_meant
        && !is_switch(value)
        && !is_placeholder(value)
        && !value.split(' ').any(is_shell_variable)
        && !is_path(value)
}

/// What the name of a field, a variable or an argument says about its value.
enum Naming {
    /// It is a credential.
    Credential,
    /// It is a credential, or the name of a Secret or a method.
    Ambiguous,
    /// It is something else.
    Other,
}

impl Naming {
    fn of(name: &str) -> Self {
        let lower = name.to_ascii_lowercase();
        let letters: String = lower.matches(char::is_alphanumeric).collect();
        let ends_with = |endings: &[&str]| endings.iter().any(|ending| letters.ends_with(ending));
        // Short names must be whole words, or `bypass` would match.
        let last_word = lower.rsplit(['-', '_', '.']).next().unwrap_or_default();
        if REFERENCES.iter().any(|part| letters.contains(part)) {
            Self::Other
        } else if ends_with(&NAMES) || ["pass", "pwd"].contains(&last_word) {
            Self::Credential
        } else if ends_with(&AMBIGUOUS_NAMES) {
            Self::Ambiguous
        } else {
            Self::Other
        }
    }
}

/// Whether a word is a variable such as `$TOKEN`. A password may also start with a dollar sign.
fn is_shell_variable(word: &str) -> bool {
    word.strip_prefix('$').is_some_and(|name| {
        !name.is_empty() && name.chars().all(|letter| matches!(letter, 'A'..='Z' | '_'))
    })
}

/// Whether a value looks like the name of an object, such as `kube-system/registry-login`.
fn is_plain_name(value: &str) -> bool {
    value
        .split(['-', '_', '.', '/'])
        .all(|word| word.chars().all(char::is_alphanumeric) && !may_be_random(word))
}

/// Whether a value is the path of a file. A key in base64 may also start with a slash, but has
/// capital letters.
fn is_path(value: &str) -> bool {
    let is_in_path = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '/' | '.' | '-' | '_');
    let path = value.strip_prefix("file:").unwrap_or(value);
    path.starts_with('/') && path.chars().all(is_in_path)
}

#[cfg(test)]
mod tests;
