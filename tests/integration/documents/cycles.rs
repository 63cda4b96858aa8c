//! Modules with the same parent import each other in one direction only. A module and its submodules may import each other. The import of a
//! re-exported name counts as an import of the module that defines it.

use anyhow::{Context as _, Result, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::iter::Peekable;
use std::path::Path;

/// The path of a module or an item from the root of its crate.
pub(super) type Name = Vec<String>;

/// Returns the sources of a crate by module, without tests.
pub(super) fn modules(src: &Path) -> Result<BTreeMap<Name, String>> {
    let mut files = Vec::new();
    super::sources(src, &mut files)?;
    let mut modules = BTreeMap::<Name, String>::new();
    for file in files {
        let path = file.strip_prefix(src)?.with_extension("");
        let parts = path.iter().map(|part| part.to_string_lossy().into_owned());
        let mut name: Name = parts.collect();
        if name.iter().any(|part| part.ends_with("tests")) {
            continue;
        }
        name.pop_if(|last| ["lib", "main", "mod"].contains(&last.as_str()));
        let text = std::fs::read_to_string(&file)?;
        modules.entry(name).or_default().push_str(&text);
    }
    Ok(modules)
}

/// Returns the length of the comment or literal at the start of a source.
fn literal(source: &str) -> Option<usize> {
    let until = |end: &str| Some(source.find(end).map_or(source.len(), |at| at + end.len()));
    if source.starts_with("//") {
        return until("\n");
    }
    if source.starts_with("/*") {
        return until("*/");
    }
    let raw = source.strip_prefix('b').unwrap_or(source).strip_prefix('r');
    let text = raw.and_then(|raw| raw.trim_start_matches('#').strip_prefix('"'));
    if let (Some(raw), Some(text)) = (raw, text) {
        let end = format!("\"{}", &raw[..raw.len() - text.len() - 1]);
        let length = text.find(&end).map_or(text.len(), |at| at + end.len());
        return Some(source.len() - text.len() + length);
    }
    let mut characters = source.char_indices();
    let (_, quote) = characters.next().filter(|(_, c)| "\"'".contains(*c))?;
    let mut next = characters.clone().map(|(_, c)| c);
    let is_lifetime = quote == '\'' && next.next() != Some('\\') && next.next() != Some('\'');
    if is_lifetime {
        return Some(1);
    }
    while let Some((at, character)) = characters.next() {
        if character == quote {
            return Some(at + 1);
        }
        if character == '\\' {
            characters.next();
        }
    }
    Some(source.len())
}

/// Returns the tokens of a source. `::` is one token.
fn tokens(mut source: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = source.chars().next() {
        if let Some(length) = literal(source) {
            source = &source[length..];
            continue;
        }
        let end = source.find(|c: char| !c.is_alphanumeric() && c != '_');
        let length = match end.unwrap_or(source.len()) {
            0 if source.starts_with("::") => 2,
            0 => first.len_utf8(),
            word => word,
        };
        let (token, rest) = source.split_at(length);
        if !first.is_whitespace() {
            tokens.push(token);
        }
        source = rest;
    }
    tokens
}

/// Skips the item after `#[cfg(test)]`.
fn skip_item<'a>(tokens: &mut impl Iterator<Item = &'a str>) {
    let mut depth = 0;
    for token in tokens {
        match token {
            "{" | "(" | "[" => depth += 1,
            "}" | ")" | "]" => depth -= 1,
            _ => {}
        }
        if depth == 0 && ["}", ";"].contains(&token) {
            return;
        }
    }
}

/// Reads the rest of a path after `::`, which may contain a group.
fn read<'a>(
    tokens: &mut Peekable<impl Iterator<Item = &'a str>>,
    mut path: Name,
    found: &mut Vec<Name>,
) {
    match tokens.next() {
        Some("{") => {
            while let Some(token) = tokens.peek().filter(|token| **token != "}") {
                match *token {
                    "," => drop(tokens.next()),
                    "as" => drop(tokens.nth(1)),
                    _ => read(tokens, path.clone(), found),
                }
            }
            tokens.next();
            return;
        }
        Some("super") => drop(path.pop()),
        // `::<` is followed by types, which are read separately.
        Some("self" | "<") | None => {}
        Some(name) => path.push(name.to_owned()),
    }
    match tokens.next_if_eq(&"::") {
        Some(_) => read(tokens, path, found),
        None => found.push(path),
    }
}

/// Returns the names of its own crate that a module imports.
pub(super) fn imports(module: &Name, source: &str) -> Vec<Name> {
    let mut found = Vec::new();
    let mut tokens = tokens(source).into_iter().peekable();
    while let Some(token) = tokens.next() {
        let parent = module.len().saturating_sub(1);
        let base = match token {
            "cfg" if tokens.clone().take(4).eq(["(", "test", ")", "]"]) => {
                tokens.nth(3);
                skip_item(&mut tokens);
                continue;
            }
            "crate" => &[],
            "super" => &module[..parent],
            "self" => module.as_slice(),
            // This path starts with a submodule. Paths of other crates match no module.
            "use" if !matches!(tokens.peek(), Some(&("crate" | "super" | "self"))) => {
                read(&mut tokens, module.clone(), &mut found);
                continue;
            }
            _ => continue,
        };
        if tokens.next_if_eq(&"::").is_some() {
            read(&mut tokens, base.to_vec(), &mut found);
        }
    }
    found
}

/// Returns the module that defines a name.
pub(super) fn origin<'a>(
    imports: &'a BTreeMap<Name, Vec<Name>>,
    name: &[String],
) -> Option<&'a Name> {
    let mut prefixes = (0..=name.len()).rev().map(|length| &name[..length]);
    let (module, own) = prefixes.find_map(|prefix| imports.get_key_value(prefix))?;
    let inside = module.len() + 1;
    let is_known = |one: &&Name| {
        one.len() > inside && one.starts_with(module) && imports.contains_key(&one[..inside])
    };
    let item = name.get(module.len());
    let mut inner = own.iter().filter(is_known);
    match inner.find(|one| one.last() == item) {
        Some(inner) => origin(imports, inner),
        None => Some(module),
    }
}

/// Returns the imports that form cycles between modules with the same parent, as `MODULE imports crate::NAME`.
fn cycles(modules: &BTreeMap<Name, String>) -> Vec<String> {
    let imports = modules
        .iter()
        .map(|(name, source)| (name.clone(), imports(name, source)));
    let imports: BTreeMap<_, _> = imports.collect();
    let mut uses = BTreeMap::<&[String], BTreeSet<&[String]>>::new();
    let mut all = Vec::new();
    for (module, own) in &imports {
        for import in own {
            let Some(target) = origin(&imports, import) else {
                continue;
            };
            let mut pairs = module.iter().zip(target);
            let Some(fork) = pairs.position(|(one, other)| one != other) else {
                continue;
            };
            let (from, to) = (&module[..=fork], &target[..=fork]);
            uses.entry(from).or_default().insert(to);
            let text = format!("{} imports crate::{}", module.join("::"), import.join("::"));
            all.push((from, to, text));
        }
    }
    let reaches = |from, to| {
        let (mut seen, mut open) = (BTreeSet::new(), vec![from]);
        while let Some(module) = open.pop() {
            if seen.insert(module) {
                open.extend(uses.get(module).into_iter().flatten());
            }
        }
        seen.contains(to)
    };
    all.retain(|(from, to, _)| reaches(*to, *from));
    all.into_iter().map(|(_, _, text)| text).collect()
}

/// These crates are used only by tests, and their modules still import each other.
const NOT_CHECKED: [&str; 2] = ["tests/ground", "tests/simulator"];

#[test]
fn no_import_cycles_between_the_modules_of_a_crate() -> Result<()> {
    let root = ichor_ground::paths::workspace();
    let manifest = std::fs::read_to_string(root.join("Cargo.toml"))?;
    let members = manifest.split_once("members = [");
    let members = members.and_then(|(_, rest)| Some(rest.split_once(']')?.0));
    let members = members.context("Cargo.toml has no members")?;
    let mut found = Vec::new();
    let members = members.split('"').skip(1).step_by(2);
    for member in members.filter(|member| !NOT_CHECKED.contains(member)) {
        let modules = modules(&root.join(member).join("src"))?;
        ensure!(!modules.is_empty(), "{member} has no sources");
        let cycles = cycles(&modules).into_iter();
        found.extend(cycles.map(|import| format!("{member}: {import}")));
    }
    ensure!(
        found.is_empty(),
        "these imports form cycles; move what several modules need into a module below them:\n{}",
        found.join("\n")
    );
    Ok(())
}

#[test]
fn a_cycle_is_reported_with_its_imports() {
    let tree = [
        ("", "mod a; mod b; mod c; pub use a::A;"),
        ("a", "use crate::{b::{self, B}, c as d}; mod inner;"),
        ("a::inner", "use super::{A, inner}; use super::super::c::C;"),
        (
            "b",
            r##"
            use crate::A; // use crate::c::C;
            const TEXT: &str = r#"" crate::c::C "#; const QUOTE: char = '"';
            fn b<'a>(a: &'a str) { a.find("\" crate::c::C"); super::a::inner::run::<u8>() }
            #[cfg(test)]
            mod tests { use crate::c::C; }
            "##,
        ),
        ("c", "#[cfg(test)] mod tests; use std::fmt::{self};"),
    ];
    let name = |text: &str| {
        text.split("::")
            .filter(|part| !part.is_empty())
            .map(str::to_owned)
            .collect()
    };
    let mut modules: BTreeMap<Name, String> = tree
        .map(|(module, source)| (name(module), source.to_owned()))
        .into();
    let expected = [
        "a imports crate::b",
        "a imports crate::b::B",
        "b imports crate::A",
        "b imports crate::a::inner::run",
    ];
    assert_eq!(cycles(&modules), expected);
    modules.remove(&name("b"));
    assert_eq!(cycles(&modules), [""; 0]);
}
