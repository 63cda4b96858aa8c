//! Moves the deprecated fields of a patch from its main (`v1alpha1`) document into the documents
//! that replace them in a newer contract.
//!
//! All other text, including comments, stays as it is.

mod document;
mod field;

pub(super) use document::{Need, Piece, deletions};
pub(super) use field::SINGLE_DELETIONS;

use super::outline::{Block, Entry, comments_in, documents, is_blank_or_comment, split_marker};
use super::saved::Saved;
use super::table::{
    self, Fate, HOSTNAME, INSTALL, Part, REMAINING_SECTIONS, RESOLVER, TABLE, Table, kind_and_name,
};
use document::{DocumentTexts, Documents};
use std::collections::{BTreeMap, BTreeSet};

/// How the patch is used.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    /// As a TalosConfigPatch. Admission checks each patch by itself, so a patch that sets fields of
    /// a part in the old format must also delete that part's new documents.
    Object,
    /// As a file for control planes.
    ControlPlaneFile,
    /// As a file that workers may get, too. The documents for control planes need a file of their
    /// own.
    SharedFile,
}

/// The machines that get the patch.
pub(super) trait Machines {
    /// Whether any of the machines has the old field at `path` before the patch is applied.
    fn any_has_field(&self, path: &str) -> bool;

    /// Decides where a piece is written, so that the machines that need it get it.
    fn placement(&self, piece: &Piece) -> Placement;
}

/// Where a piece is written.
pub(super) enum Placement {
    InPatch,
    Nowhere,
    /// In a new patch for these machines.
    Targeted(Vec<String>),
}

/// A stand-in for the machines, for a caller that only needs to know which fields a patch sets and
/// discards the rewritten text.
struct UnknownMachines;

impl Machines for UnknownMachines {
    fn any_has_field(&self, _: &str) -> bool {
        false
    }

    fn placement(&self, _: &Piece) -> Placement {
        Placement::InPatch
    }
}

/// A patch after its migration.
#[derive(Default)]
pub(super) struct Rewritten {
    pub text: String,
    /// The documents that were split off from a [`Usage::SharedFile`], because Talos rejects them
    /// on a worker.
    pub for_control_planes: Option<String>,
    /// Whether a [`Usage::SharedFile`] now has only documents for control planes. They then stay in
    /// `text`, instead of being split off.
    pub is_for_control_planes: bool,
    /// The texts of new patches, which only some of the machines need.
    pub targeted: Vec<TargetedText>,
    /// The names of the parts that stay in the old format, and whose fields the patch sets.
    pub kept: BTreeSet<&'static str>,
    /// The deprecated fields that stay in the patch, because they still work.
    pub staying: BTreeSet<String>,
    /// The fields that cannot be moved, each with the reason and the remedy.
    pub refusals: Vec<String>,
}

impl Rewritten {
    /// Continues with a second rewrite of each text.
    pub fn then(mut self, mut next: impl FnMut(&str, Usage) -> Self, usage: Usage) -> Self {
        let usage = if self.is_for_control_planes {
            Usage::ControlPlaneFile
        } else {
            usage
        };
        let second = next(&self.text, usage);
        let split_off = self
            .for_control_planes
            .map(|text| next(&text, Usage::ControlPlaneFile).text);
        let parts: Vec<String> = split_off
            .into_iter()
            .chain(second.for_control_planes)
            .collect();
        self.refusals.extend(second.refusals);
        Self {
            text: second.text,
            for_control_planes: (!parts.is_empty()).then(|| parts.join("---\n")),
            is_for_control_planes: self.is_for_control_planes || second.is_for_control_planes,
            ..self
        }
    }
}

/// The text of a new patch, and the names of the machines that need it.
pub(super) struct TargetedText {
    pub machines: Vec<String>,
    pub text: String,
}

/// A document of a patch, other than the main document.
pub(super) struct NamedDocument {
    /// `Kind`, or `Kind name` if the document has a name.
    pub id: String,
    /// Whether the patch deletes the document.
    pub is_deleted: bool,
}

/// Moves the fields in `table` out of a patch, except for the parts in `keep`.
pub(super) fn rewrite(
    table: Table,
    text: &str,
    keep: &[&'static Part],
    usage: Usage,
    machines: &dyn Machines,
) -> Rewritten {
    let mut result = Rewritten::default();
    let text = with_plain_lines(text, |plain| {
        result = rewrite_lines(table, plain, keep, usage, machines);
        std::mem::take(&mut result.text)
    });
    Rewritten { text, ..result }
}

/// Edits a text as one with Unix line ends and without a byte order mark. A stored patch may still
/// have those of the file that it came from.
pub(super) fn with_plain_lines(text: &str, edit: impl FnOnce(&str) -> String) -> String {
    let saved = if text.contains(['\r', '\u{feff}']) {
        Saved::read(text.as_bytes())
    } else {
        None
    };
    let Some(saved) = saved else {
        return edit(text);
    };
    let edited = edit(&saved.text());
    // A patch that needs no edit must not count as changed because it has lost the mark.
    if edited == saved.text() {
        text.to_owned()
    } else {
        saved.write(&edited)
    }
}

/// Rewrites a patch that has Unix line ends and no byte order mark.
fn rewrite_lines(
    table: Table,
    text: &str,
    keep: &[&'static Part],
    usage: Usage,
    machines: &dyn Machines,
) -> Rewritten {
    let lacks_line_end = !text.ends_with('\n');
    let whole = text.to_owned() + if lacks_line_end { "\n" } else { "" };
    let mut rewriter = Rewriter {
        table,
        keep,
        machines,
        deleted: deleted_documents(&whole),
        has_new_format: has_new_format(&whole),
        moved: Documents::default(),
        targeted: BTreeMap::new(),
        result: Rewritten::default(),
    };
    let mut new_text = String::new();
    let mut for_control_planes = Vec::new();
    // The documents that the user has written so far, and where the first starts in `new_text`.
    let mut user_documents = Vec::new();
    let mut first_user_document_at = None;
    for document in documents(&whole) {
        let (marker, body) = split_marker(&document);
        let main = Block::parse(body).filter(|block| block.get("kind").is_none());
        let Some(rest) = main.and_then(|block| rewriter.rewrite_document(&block)) else {
            for named in named_documents(&document) {
                first_user_document_at.get_or_insert(new_text.len());
                user_documents.push(named.id);
            }
            new_text.push_str(&document);
            continue;
        };
        let DocumentTexts {
            split_off,
            mut in_patch,
        } = std::mem::take(&mut rewriter.moved).into_texts(usage == Usage::SharedFile);
        // The other documents of a patch are applied after its main document, even if they come
        // first in the text. To keep that order, a moved field is inserted before the user's own
        // document of the same kind and name.
        if let Some(position) = &mut first_user_document_at {
            let has_user_document = |text: &mut String| {
                named_documents(text)
                    .iter()
                    .any(|named| user_documents.contains(&named.id))
            };
            for text in in_patch.extract_if(.., has_user_document) {
                let (next_marker, _) = split_marker(&new_text[*position..]);
                let has_marker = !next_marker.is_empty();
                let text = if has_marker {
                    format!("---\n{text}")
                } else {
                    format!("{text}---\n")
                };
                new_text.insert_str(*position, &text);
                *position += text.len();
            }
        }
        new_text.push_str(&assemble(marker, &rest, &in_patch));
        for_control_planes.extend(split_off);
    }
    let mut result = rewriter.result;
    for (machines, documents) in rewriter.targeted {
        let text = documents.into_texts(false).in_patch.join("---\n");
        result.targeted.push(TargetedText { machines, text });
    }
    if usage == Usage::Object {
        for part in keep.iter().filter(|part| result.kept.contains(part.name)) {
            if !part
                .documents
                .iter()
                .all(|id| rewriter.deleted.contains(*id))
            {
                new_text.push_str("---\n");
                new_text.push_str(&deletions(part.documents));
            }
        }
    }
    let for_control_planes = for_control_planes.join("---\n");
    if has_content(&new_text) {
        result.for_control_planes = Some(for_control_planes).filter(|text| !text.is_empty());
    } else if for_control_planes.is_empty() && new_text != whole {
        // A patch may not be empty.
        new_text.push_str("machine: {}\n");
    } else {
        result.is_for_control_planes = !for_control_planes.is_empty();
        new_text.push_str(&for_control_planes);
    }
    if lacks_line_end {
        new_text.pop();
    }
    result.text = new_text;
    result
}

/// Appends the new documents to what remains of the main document. If only comments remain, the
/// first new document takes its place.
fn assemble(marker: &str, rest: &str, new: &[String]) -> String {
    let has_both = has_content(rest) && !new.is_empty();
    let between = if has_both { "---\n" } else { "" };
    [marker, rest, between, &new.join("---\n")].concat()
}

/// Whether a text has more than comments, empty lines and document markers.
fn has_content(text: &str) -> bool {
    text.lines()
        .any(|line| !is_blank_or_comment(line) && !line.starts_with("---"))
}

/// Returns the documents of a patch that have a `kind`.
pub(super) fn named_documents(text: &str) -> Vec<NamedDocument> {
    let documents = documents(&format!("{text}\n"));
    let named = documents.iter().filter_map(|document| {
        let (_, body) = split_marker(document);
        let block = Block::parse(body)?;
        let text = |key| Some(block.get(key)?.value()?.as_str()?.to_owned());
        let mut id = text("kind")?;
        id.extend(text("name").map(|name| format!(" {name}")));
        Some(NamedDocument {
            id,
            is_deleted: block.get("$patch").is_some(),
        })
    });
    named.collect()
}

/// Whether a patch has a document of contract v1.14.
pub(super) fn has_new_format(text: &str) -> bool {
    named_documents(text).iter().any(|document| {
        let (kind, _) = kind_and_name(&document.id);
        // Older contracts also have a `ResolverConfig`, but without `hostDNS`.
        table::is_new_kind(kind) || (kind == RESOLVER && text.contains("hostDNS"))
    })
}

fn deleted_documents(text: &str) -> BTreeSet<String> {
    if !text.contains("$patch") {
        return BTreeSet::new();
    }
    named_documents(text)
        .into_iter()
        .filter(|document| document.is_deleted)
        .map(|document| document.id)
        .collect()
}

/// Whether a patch already keeps a part in the old format: it deletes the part's documents, and
/// sets old fields of the part.
pub(super) fn keeps_in_old_format(text: &str, part: &'static Part) -> bool {
    // Searching for the kinds first is cheap, and avoids parsing most patches.
    let mentions_kind = |id: &&str| {
        let (kind, _) = kind_and_name(id);
        text.contains(kind)
    };
    part.documents.iter().all(mentions_kind)
        && part
            .documents
            .iter()
            .all(|id| deleted_documents(text).contains(*id))
        && !rewrite(TABLE, text, &[part], Usage::Object, &UnknownMachines)
            .kept
            .is_empty()
}

/// Walks through the main documents of a patch, and moves their deprecated fields out.
struct Rewriter<'a> {
    table: Table,
    keep: &'a [&'static Part],
    machines: &'a dyn Machines,
    has_new_format: bool,
    /// The documents that the patch deletes.
    deleted: BTreeSet<String>,
    /// The pieces that were moved out of the current main document.
    moved: Documents,
    /// The pieces that go into new patches, by the names of the machines that need them.
    targeted: BTreeMap<Vec<String>, Documents>,
    result: Rewritten,
}

impl Rewriter<'_> {
    /// Rewrites a main document. Returns its remaining text, or `None` if it is unchanged.
    fn rewrite_document(&mut self, block: &Block) -> Option<String> {
        let rest = self.rewrite_block("", block)?;
        let left = Block::parse(&rest)?;
        // A document with nothing but `version` is dropped, and only its comments are kept.
        if left.entries.len() == 1
            && let Some(version) = left.get("version")
        {
            return Some(
                [
                    version.above.as_str(),
                    &comments_in(&version.text),
                    &left.below,
                ]
                .concat(),
            );
        }
        Some(rest)
    }

    /// Rewrites the map at the path `parent`. Returns its remaining text, or `None` if it is
    /// unchanged.
    fn rewrite_block(&mut self, parent: &str, block: &Block) -> Option<String> {
        let mut rest = String::new();
        let mut is_changed = false;
        for entry in &block.entries {
            let key = entry.key.as_deref().unwrap_or_default();
            let path = if parent.is_empty() {
                key.to_owned()
            } else {
                format!("{parent}.{key}")
            };
            match self.rewrite_entry(&path, entry) {
                Some(text) => {
                    rest.push_str(&text);
                    is_changed = true;
                }
                None => rest.extend([entry.above.as_str(), &entry.text]),
            }
        }
        is_changed.then(|| rest + &block.below)
    }

    /// Rewrites a field. Returns its remaining text with the comments above it, or `None` if it is
    /// unchanged.
    fn rewrite_entry(&mut self, path: &str, entry: &Entry) -> Option<String> {
        let fate = table::fate(self.table, path);
        let kept = Part::of(path).filter(|part| self.keep.contains(part));
        if table::is_parent(self.table, path) {
            let rest = self.rewrite_parent(path, entry, kept.is_some());
            let has_fields_left = rest.as_deref().is_none_or(has_content);
            if has_fields_left && let Some(part) = kept {
                self.result.kept.insert(part.name);
            }
            return rest;
        }
        if let Some(part) = kept {
            self.result.kept.insert(part.name);
            return None;
        }
        let (parent, _) = path.rsplit_once('.').unwrap_or(("machine", path));
        match fate {
            None if REMAINING_SECTIONS.contains(&parent) => None,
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

    /// Moves a field. Returns the comments that stay in its place, or `None` if the field is
    /// refused.
    fn translate(&mut self, path: &str, fate: Fate, entry: &Entry) -> Option<String> {
        match field::translate(path, fate, entry) {
            Ok(pieces) => Some(
                pieces
                    .into_iter()
                    .map(|piece| self.add_piece(piece))
                    .collect(),
            ),
            Err(why) => {
                self.refuse(path, &why);
                None
            }
        }
    }

    /// Adds a piece to this patch, or to a new patch. If no machine needs the piece, returns the
    /// comments that stay in its place.
    fn add_piece(&mut self, piece: Piece) -> String {
        match self.machines.placement(&piece) {
            Placement::InPatch => self.moved.push(piece),
            Placement::Targeted(machines) => self.targeted.entry(machines).or_default().push(piece),
            Placement::Nowhere => return piece.as_comments(),
        }
        String::new()
    }

    /// Replaces the deletion of a section with a deletion of each field that the machines have in
    /// that section. Returns the comments that stay in the section's place.
    fn delete_fields(&mut self, section: &str) -> String {
        // An `UnattendedInstallConfig` without fields is invalid, so delete the whole document.
        if section == "machine.install" {
            return self.add_piece(Piece::deletion(INSTALL, ""));
        }
        let deletion = Block::parse("it:\n  $patch: delete\n");
        let mut comments = String::new();
        for (path, fate) in self.table {
            let is_kept = Part::of(path).is_some_and(|part| self.keep.contains(&part));
            if table::is_below(path, section)
                && !is_kept
                && self.machines.any_has_field(path)
                && let Some(entry) = deletion.as_ref().and_then(|block| block.get("it"))
            {
                comments.extend(self.translate(path, *fate, entry));
            }
        }
        comments
    }

    /// Rewrites a section that contains deprecated fields. Returns its remaining text, or `None` if
    /// it is unchanged. If all fields move out, the section's comments move with the first field.
    fn rewrite_parent(&mut self, path: &str, entry: &Entry, is_kept: bool) -> Option<String> {
        let may_remain = is_kept || REMAINING_SECTIONS.contains(&path);
        if entry.is_deletion() && !may_remain {
            return Some(field::as_was_comment(path, entry) + &self.delete_fields(path));
        }
        // Keep the deletion of the section for the fields that do not move, and add deletions for
        // the fields that do. A patch that is already migrated has those deletions.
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
        let rest = match self.rewrite_block(path, &children) {
            None if children.entries.is_empty() && !may_remain => children.below,
            rest => rest?,
        };
        if has_content(&rest) {
            return Some([entry.above.as_str(), entry.key_line(), "\n", &rest].concat());
        }
        let comments = comments_in(entry.comment().unwrap_or_default()) + &comments_in(&rest);
        // The comments above a top-level field describe the whole document, so they stay. Comments
        // also stay if no piece was moved that could take them.
        if !path.contains('.') || self.moved.len() == start {
            return Some(entry.above.clone() + &comments);
        }
        self.moved
            .prepend_comments(start, &(comments_in(&entry.above) + &comments));
        Some(String::new())
    }

    fn refuse(&mut self, path: &str, why: &str) {
        self.result.refusals.push(table::refusal(path, why));
    }
}
