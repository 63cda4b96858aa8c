//! Moves the lines of deprecated fields from the main document of a patch into documents of their own. All other text stays as it is.

mod document;
mod field;

pub(super) use document::deletions;
pub(super) use field::SINGLE_DELETIONS;

use super::outline::{Block, Entry, comments_in, documents, is_filler, split_marker};
use super::saved::Saved;
use super::table::{self, Fate, HOSTNAME, Part, REMAINING, kind_and_name};
use document::Documents;
use std::collections::BTreeSet;

/// How the patch is used.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    /// As a TalosConfigPatch, which admission judges alone. So it deletes the documents of the parts that stay in the old format.
    Object,
    /// As a file for control planes.
    ControlPlaneFile,
    /// As a file that workers may get, too. The documents for control planes need a file of their own.
    SharedFile,
}

/// A patch after its move.
#[derive(Default)]
pub(super) struct Rewritten {
    pub text: String,
    /// The documents that a [`Usage::SharedFile`] cannot have.
    pub for_control_planes: Option<String>,
    /// Whether a [`Usage::SharedFile`] has nothing left for workers, and was not split.
    pub is_for_control_planes: bool,
    /// The parts in the old format of which it sets fields.
    pub kept: BTreeSet<&'static str>,
    /// Its deprecated fields that still work.
    pub staying: BTreeSet<String>,
    /// The fields that cannot be moved, each with the reason and the remedy.
    pub refusals: Vec<String>,
}

/// Rewrites a patch, except for the parts in `keep`.
pub(super) fn rewrite(text: &str, keep: &[&'static Part], usage: Usage) -> Rewritten {
    // A stored text may still have the line ends of its file.
    let saved = text
        .contains(['\r', '\u{feff}'])
        .then(|| Saved::read(text.as_bytes()));
    let Some(saved) = saved.flatten() else {
        return rewrite_lines(text, keep, usage);
    };
    let mut result = rewrite_lines(&saved.text(), keep, usage);
    result.text = String::from_utf8_lossy(&saved.write(&result.text)).into_owned();
    result
}

fn rewrite_lines(text: &str, keep: &[&'static Part], usage: Usage) -> Rewritten {
    let is_open = !text.ends_with('\n');
    let whole = text.to_owned() + if is_open { "\n" } else { "" };
    let mut walk = Walk {
        keep,
        deleted: deleted_documents(&whole),
        moved: Documents::default(),
        result: Rewritten::default(),
    };
    let (mut shared, mut separate) = (String::new(), Vec::new());
    for document in documents(&whole) {
        let (marker, body) = split_marker(&document);
        let block = Block::parse(body).filter(|it| it.get("kind").is_none());
        let Some(rest) = block.and_then(|it| walk.document(&it)) else {
            shared.push_str(&document);
            continue;
        };
        let (apart, beside) = std::mem::take(&mut walk.moved).texts(usage == Usage::SharedFile);
        shared.push_str(&assemble(marker, &rest, &beside));
        separate.extend(apart);
    }
    let mut result = walk.result;
    let kept = keep.iter().filter(|it| result.kept.contains(it.name));
    for part in kept.filter(|_| usage == Usage::Object) {
        if !part.documents.iter().all(|it| walk.deleted.contains(*it)) {
            shared.push_str("---\n");
            shared.push_str(&deletions(part.documents));
        }
    }
    let separate = separate.join("---\n");
    if has_content(&shared) {
        result.for_control_planes = Some(separate).filter(|it| !it.is_empty());
    } else if separate.is_empty() && shared != whole {
        // A patch may not be empty.
        shared.push_str("machine: {}\n");
    } else {
        result.is_for_control_planes = !separate.is_empty();
        shared.push_str(&separate);
    }
    if is_open {
        shared.pop();
    }
    result.text = shared;
    result
}

/// Puts the new documents after what remains of the main one, or in its place.
fn assemble(marker: &str, rest: &str, new: &[String]) -> String {
    let has_both = has_content(rest) && !new.is_empty();
    let between = if has_both { "---\n" } else { "" };
    [marker, rest, between, &new.join("---\n")].concat()
}

fn has_content(text: &str) -> bool {
    let mut lines = text.lines();
    lines.any(|it| !is_filler(it) && !it.starts_with("---"))
}

/// Returns the documents that a patch has, each with whether the patch deletes it.
pub(super) fn named_documents(text: &str) -> Vec<(String, bool)> {
    let documents = documents(&format!("{text}\n"));
    let named = documents.iter().filter_map(|document| {
        let block = Block::parse(split_marker(document).1)?;
        let text = |key| Some(block.get(key)?.value()?.as_str()?.to_owned());
        let mut id = text("kind")?;
        id.extend(text("name").map(|it| format!(" {it}")));
        Some((id, block.get("$patch").is_some()))
    });
    named.collect()
}

fn deleted_documents(text: &str) -> BTreeSet<String> {
    let named = text.contains("$patch").then(|| named_documents(text));
    let deleted = named.into_iter().flatten().filter(|it| it.1);
    deleted.map(|it| it.0).collect()
}

/// Whether a patch already keeps a part in the old format: it deletes its document, and sets its fields.
pub(super) fn keeps(text: &str, part: &'static Part) -> bool {
    let mut documents = part.documents.iter();
    documents.all(|it| text.contains(kind_and_name(it).0))
        && part
            .documents
            .iter()
            .all(|it| deleted_documents(text).contains(*it))
        && !rewrite(text, &[part], Usage::Object).kept.is_empty()
}

struct Walk<'a> {
    keep: &'a [&'static Part],
    /// The documents that the patch deletes.
    deleted: BTreeSet<String>,
    /// What has left the current document.
    moved: Documents,
    result: Rewritten,
}

impl Walk<'_> {
    /// Returns what remains of a main document; `None` if nothing has left it.
    fn document(&mut self, block: &Block) -> Option<String> {
        let rest = self.block("", block)?;
        let left = Block::parse(&rest)?;
        let version = left.get("version").filter(|_| left.entries.len() == 1);
        // Alone, the version is no document.
        Some(version.map_or(rest.clone(), |it| {
            [it.above.as_str(), &comments_in(&it.text), &left.below].concat()
        }))
    }

    /// Returns what remains of a map; `None` if nothing has left it.
    fn block(&mut self, parent: &str, block: &Block) -> Option<String> {
        let (mut rest, mut is_changed) = (String::new(), false);
        for entry in &block.entries {
            let key = entry.key.as_deref().unwrap_or_default();
            let path = if parent.is_empty() {
                key.to_owned()
            } else {
                format!("{parent}.{key}")
            };
            match self.entry(&path, entry) {
                Some(text) => {
                    rest.push_str(&text);
                    is_changed = true;
                }
                None => rest.extend([entry.above.as_str(), &entry.text]),
            }
        }
        is_changed.then(|| rest + &block.below)
    }

    /// Returns what remains of a field, with the comments above it; `None` if it stays as it is.
    fn entry(&mut self, path: &str, entry: &Entry) -> Option<String> {
        let (fate, part) = (table::fate(path), Part::of(path));
        let kept = part.filter(|it| self.keep.contains(it));
        if table::is_parent(path) {
            let rest = self.parent(path, entry, kept.is_some());
            let is_left = rest.as_deref().is_none_or(has_content);
            self.result
                .kept
                .extend(kept.filter(|_| is_left).map(|it| it.name));
            return rest;
        }
        if let Some(part) = kept {
            self.result.kept.insert(part.name);
            return None;
        }
        let (parent, _) = path.rsplit_once('.').unwrap_or(("machine", path));
        let moved = match fate {
            None if REMAINING.contains(&parent) => return None,
            Some(Fate::Hostname) if self.deleted.contains(HOSTNAME) => return None,
            Some(Fate::Stays) => {
                self.result.staying.insert(path.to_owned());
                return None;
            }
            Some(fate) => field::translate(path, fate, entry, &mut self.moved),
            None => Err("cannot be moved; set or delete each field by itself".to_owned()),
        };
        let refusal = moved.map_err(|why| self.refuse(path, &why));
        refusal.ok().map(|()| String::new())
    }

    /// Like [`Self::entry`], for a field with listed ones below it. If all of them leave, its comments go with the first.
    fn parent(&mut self, path: &str, entry: &Entry, is_kept: bool) -> Option<String> {
        let may_remain = is_kept || REMAINING.contains(&path);
        let Some(children) = entry.children() else {
            if !may_remain {
                self.refuse(path, "has an anchor, an alias or a variable in the place of its fields; write them out");
            }
            return None;
        };
        let start = self.moved.len();
        let rest = match self.block(path, &children) {
            None if children.entries.is_empty() && !may_remain => children.below,
            rest => rest?,
        };
        if has_content(&rest) {
            return Some([entry.above.as_str(), entry.head(), "\n", &rest].concat());
        }
        let own = comments_in(entry.comment().unwrap_or_default()) + &comments_in(&rest);
        // The comments at the top of a document are about all of it.
        if !path.contains('.') || self.moved.len() == start {
            return Some(entry.above.clone() + &own);
        }
        self.moved
            .comment(start, &(comments_in(&entry.above) + &own));
        Some(String::new())
    }

    fn refuse(&mut self, path: &str, why: &str) {
        let other = Part::of(path)
            .map(|it| format!(". Or keep the old format with --keep-old {}", it.name));
        let other = other.unwrap_or_default();
        self.result.refusals.push(format!("{path} {why}{other}"));
    }
}
