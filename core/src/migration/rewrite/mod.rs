//! Moves the lines of deprecated fields from the main document of a patch into documents of their own. All other text stays as it is.

mod document;
mod field;

pub(super) use document::{Need, Piece, deletions};
pub(super) use field::SINGLE_DELETIONS;

use super::outline::{Block, Entry, comments_in, documents, is_filler, split_marker};
use super::saved::Saved;
use super::table::{
    self, Fate, HOSTNAME, INSTALL, Part, REMAINING, RESOLVER, TABLE, kind_and_name,
};
use document::Documents;
use std::collections::{BTreeMap, BTreeSet};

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

/// The machines that get the patch.
pub(super) trait Machines {
    /// Whether one of them has an old field before the patch.
    fn have(&self, path: &str) -> bool;

    /// Returns where they need a piece.
    fn place(&self, piece: &Piece) -> Placement;
}

/// Where a piece is written.
pub(super) enum Placement {
    InPatch,
    Nowhere,
    /// In a new patch for these machines.
    Beside(Vec<String>),
}

/// Stands for the machines of a patch whose new text is not used.
struct Unknown;

impl Machines for Unknown {
    fn have(&self, _: &str) -> bool {
        false
    }

    fn place(&self, _: &Piece) -> Placement {
        Placement::InPatch
    }
}

/// A patch after its move.
#[derive(Default)]
pub(super) struct Rewritten {
    pub text: String,
    /// The documents that a [`Usage::SharedFile`] cannot have.
    pub for_control_planes: Option<String>,
    /// Whether a [`Usage::SharedFile`] has nothing left for workers, and was not split.
    pub is_for_control_planes: bool,
    /// The texts of new patches, by the machines that need them.
    pub beside: Vec<(Vec<String>, String)>,
    /// The parts in the old format of which it sets fields.
    pub kept: BTreeSet<&'static str>,
    /// Its deprecated fields that still work.
    pub staying: BTreeSet<String>,
    /// The fields that cannot be moved, each with the reason and the remedy.
    pub refusals: Vec<String>,
}

/// Rewrites a patch, except for the parts in `keep`.
pub(super) fn rewrite(
    text: &str,
    keep: &[&'static Part],
    usage: Usage,
    machines: &dyn Machines,
) -> Rewritten {
    // A stored text may still have the line ends of its file.
    let saved = text
        .contains(['\r', '\u{feff}'])
        .then(|| Saved::read(text.as_bytes()));
    let Some(saved) = saved.flatten() else {
        return rewrite_lines(text, keep, usage, machines);
    };
    let mut result = rewrite_lines(&saved.text(), keep, usage, machines);
    result.text = String::from_utf8_lossy(&saved.write(&result.text)).into_owned();
    result
}

fn rewrite_lines(
    text: &str,
    keep: &[&'static Part],
    usage: Usage,
    machines: &dyn Machines,
) -> Rewritten {
    let is_open = !text.ends_with('\n');
    let whole = text.to_owned() + if is_open { "\n" } else { "" };
    let mut walk = Walk {
        keep,
        machines,
        deleted: deleted_documents(&whole),
        has_new_format: has_new_format(&whole),
        moved: Documents::default(),
        beside: BTreeMap::new(),
        result: Rewritten::default(),
    };
    let (mut shared, mut separate) = (String::new(), Vec::new());
    // The documents of a patch are applied after its main one, wherever they stand.
    let (mut written, mut before_written) = (Vec::new(), None);
    for document in documents(&whole) {
        let (marker, body) = split_marker(&document);
        let block = Block::parse(body).filter(|it| it.get("kind").is_none());
        let Some(rest) = block.and_then(|it| walk.document(&it)) else {
            for (name, _) in named_documents(&document) {
                before_written.get_or_insert(shared.len());
                written.push(name);
            }
            shared.push_str(&document);
            continue;
        };
        let (apart, mut beside) = std::mem::take(&mut walk.moved).texts(usage == Usage::SharedFile);
        if let Some(position) = &mut before_written {
            let is_written = |text: &mut String| {
                named_documents(text)
                    .iter()
                    .any(|(name, _)| written.contains(name))
            };
            for text in beside.extract_if(.., is_written) {
                let has_marker = !split_marker(&shared[*position..]).0.is_empty();
                let text = if has_marker {
                    format!("---\n{text}")
                } else {
                    format!("{text}---\n")
                };
                shared.insert_str(*position, &text);
                *position += text.len();
            }
        }
        shared.push_str(&assemble(marker, &rest, &beside));
        separate.extend(apart);
    }
    let mut result = walk.result;
    for (machines, documents) in walk.beside {
        let (_, texts) = documents.texts(false);
        result.beside.push((machines, texts.join("---\n")));
    }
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

/// Whether a patch has a document of contract v1.14.
pub(super) fn has_new_format(text: &str) -> bool {
    named_documents(text).iter().any(|(document, _)| {
        let kind = kind_and_name(document).0;
        // Older contracts have a ResolverConfig, too, but not this field of it.
        table::is_new(kind) || (kind == RESOLVER && text.contains("hostDNS"))
    })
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
        && !rewrite(text, &[part], Usage::Object, &Unknown)
            .kept
            .is_empty()
}

struct Walk<'a> {
    keep: &'a [&'static Part],
    machines: &'a dyn Machines,
    has_new_format: bool,
    /// The documents that the patch deletes.
    deleted: BTreeSet<String>,
    /// What has left the current document.
    moved: Documents,
    /// What has left the patch, by the machines that need it.
    beside: BTreeMap<Vec<String>, Documents>,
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
        match fate {
            None if REMAINING.contains(&parent) => None,
            Some(Fate::Hostname | Fate::StableName) if self.deleted.contains(HOSTNAME) => None,
            Some(Fate::Stays) => {
                self.result.staying.insert(path.to_owned());
                None
            }
            Some(fate) => self.translate(path, fate, entry),
            None => {
                self.refuse(path, "cannot be moved; set or delete each field by itself");
                None
            }
        }
    }

    /// Moves a field. Returns the comments that remain of it; `None` if it is refused.
    fn translate(&mut self, path: &str, fate: Fate, entry: &Entry) -> Option<String> {
        match field::translate(path, fate, entry) {
            Ok(pieces) => Some(pieces.into_iter().map(|piece| self.place(piece)).collect()),
            Err(why) => {
                self.refuse(path, &why);
                None
            }
        }
    }

    /// Puts a piece where it is needed. Returns the comments that remain if that is nowhere.
    fn place(&mut self, piece: Piece) -> String {
        match self.machines.place(&piece) {
            Placement::InPatch => self.moved.push(piece),
            Placement::Beside(machines) => self.beside.entry(machines).or_default().push(piece),
            Placement::Nowhere => return piece.as_comments(),
        }
        String::new()
    }

    /// Replaces the deletion of a section with those of the fields that machines have in it. Returns the comments that remain of them.
    fn delete_fields(&mut self, section: &str) -> String {
        // This document is invalid without its fields.
        if section == "machine.install" {
            return self.place(Piece::deletion(INSTALL, ""));
        }
        let deletion = Block::parse("it:\n  $patch: delete\n");
        let mut comments = String::new();
        for (path, fate) in TABLE {
            let is_kept = Part::of(path).is_some_and(|part| self.keep.contains(&part));
            if table::is_below(path, section)
                && !is_kept
                && self.machines.have(path)
                && let Some(entry) = deletion.as_ref().and_then(|block| block.get("it"))
            {
                comments.extend(self.translate(path, *fate, entry));
            }
        }
        comments
    }

    /// Like [`Self::entry`], for a field with listed ones below it. If all of them leave, its comments go with the first.
    fn parent(&mut self, path: &str, entry: &Entry, is_kept: bool) -> Option<String> {
        let may_remain = is_kept || REMAINING.contains(&path);
        if entry.is_deletion() && !may_remain {
            return Some(field::former(path, entry) + &self.delete_fields(path));
        }
        // The deletion stays for the fields that do not move. After an earlier move, the others are deleted already.
        if entry.is_deletion() && !is_kept && !self.has_new_format {
            let start = self.moved.len();
            self.delete_fields(path);
            return (self.moved.len() > start).then(|| entry.above.clone() + &entry.text);
        }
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
        self.result.refusals.push(table::refusal(path, why));
    }
}
