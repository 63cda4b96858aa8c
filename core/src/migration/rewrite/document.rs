//! Collects the lines that a migration moves out of the main (`v1alpha1`) document of a patch, and
//! writes them as new documents.

use crate::migration::outline::{comments_in, indented};
use crate::migration::table::{FEATURE_DOCUMENTS, MAIN, is_for_control_planes, kind_and_name};

/// The pieces of the new documents, in the order in which the patch had their fields.
#[derive(Default)]
pub(super) struct Documents(Vec<Piece>);

/// The texts of the new documents of a patch.
pub(super) struct DocumentTexts {
    /// The documents that are split off, because only control planes may get them.
    pub split_off: Vec<String>,
    /// The documents that stay in the patch.
    pub in_patch: Vec<String>,
}

/// The lines that an old field contributes to a new document.
pub(in crate::migration) struct Piece {
    /// The document, as `Kind` or `Kind name`.
    pub document: String,
    /// Whether only control planes may get the lines. Such lines never share a document with lines
    /// for all machines.
    pub is_for_control_planes: bool,
    /// Whether the lines delete the document. The deletion is written before any later piece that
    /// creates the document again.
    pub deletes: bool,
    /// The names of the maps around the lines.
    pub parents: Vec<&'static str>,
    /// The lines, without indentation.
    pub text: String,
    pub need: Need,
}

/// Which machines need a piece.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::migration) enum Need {
    Always,
    /// No machine, because the piece is only a comment.
    Never,
    /// The machines that have the document which the piece deletes.
    Document,
    /// The machines that have the entry which the piece deletes, given as a map and a key in it.
    Key(&'static str, &'static str),
    /// The machines on which the feature of the piece's document is switched on.
    Feature,
    /// The control planes that lack the control plane taint.
    NoTaint,
    /// The machines without a disk selector. Talos ignores a disk path if there is a selector.
    NoSelector,
    /// The machines that get no host name from their spec or from `machine.network.hostname`.
    NoHostname,
    /// The machines that have neither a static host name nor a `HostnameConfig`.
    NoHostnameDocument,
}

impl Piece {
    pub fn new(document: &str, text: String) -> Self {
        Self {
            document: document.to_owned(),
            is_for_control_planes: is_for_control_planes(document),
            deletes: false,
            parents: Vec::new(),
            text,
            need: if FEATURE_DOCUMENTS.contains(&document) {
                Need::Feature
            } else {
                Need::Always
            },
        }
    }

    /// Creates a piece with only comments, which stay in the main document.
    pub fn comments_only(comments: String) -> Self {
        Self::new(MAIN, comments).with_need(Need::Never)
    }

    /// Sets which machines need the piece.
    pub fn with_need(self, need: Need) -> Self {
        Self { need, ..self }
    }

    /// Returns the comments to leave behind if no machine needs the piece. The user's settings for
    /// a feature that is off are commented out, so that they are not lost.
    pub fn as_comments(&self) -> String {
        if self.need == Need::Feature {
            commented_out(&self.text)
        } else {
            comments_in(&self.text)
        }
    }

    /// Creates a piece that deletes a document.
    pub fn deletion(document: &str, comments: &str) -> Self {
        Self {
            deletes: true,
            need: Need::Document,
            ..Self::new(document, format!("{comments}$patch: delete\n"))
        }
    }
}

impl Documents {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn push(&mut self, piece: Piece) {
        self.0.push(piece);
    }

    /// Puts comments above the piece at `index`.
    pub fn prepend_comments(&mut self, index: usize, comments: &str) {
        if let Some(piece) = self.0.get_mut(index) {
            piece.text.insert_str(0, comments);
        }
    }

    /// Merges the pieces into documents. With `split`, the documents for control planes are
    /// returned separately.
    pub fn into_texts(self, split: bool) -> DocumentTexts {
        let mut groups: Vec<Vec<&Piece>> = Vec::new();
        for piece in &self.0 {
            let existing = groups
                .iter_mut()
                .find(|group| shares_document(piece, group[0]));
            match existing {
                Some(group) => group.push(piece),
                None => groups.push(vec![piece]),
            }
        }
        let mut split_off = Vec::new();
        let mut in_patch = Vec::new();
        for group in groups {
            if split && group[0].is_for_control_planes {
                split_off.push(document_text(&group));
            } else {
                in_patch.push(document_text(&group));
            }
        }
        DocumentTexts {
            split_off,
            in_patch,
        }
    }
}

/// Whether `piece` is written into the document that begins with `first`.
///
/// Pieces for the same document are usually merged, even with its deletion: the settings of a
/// feature that is off must not create its document again. Admission plugins and authorizers are
/// never merged, because one that is deleted may be added again.
fn shares_document(piece: &Piece, first: &Piece) -> bool {
    let (_, name) = kind_and_name(&first.document);
    let is_plugin_or_authorizer = first.is_for_control_planes && name.is_some();
    piece.document == first.document
        && piece.is_for_control_planes == first.is_for_control_planes
        && !is_plugin_or_authorizer
}

/// Returns the text of one document. If a piece deletes the document, the other pieces become
/// comments.
fn document_text(pieces: &[&Piece]) -> String {
    let header = header(&pieces[0].document);
    let Some(deletion) = pieces.iter().position(|piece| piece.deletes) else {
        return header + &nest(pieces, 0);
    };
    let texts = pieces.iter().enumerate().map(|(index, piece)| {
        if index == deletion {
            return piece.text.clone();
        }
        commented_out(&piece.text)
    });
    header + &texts.collect::<String>()
}

/// Returns the pieces nested in their parent maps. The caller has already written the first `depth`
/// parents.
fn nest(pieces: &[&Piece], depth: usize) -> String {
    let mut text = String::new();
    let mut written = Vec::new();
    for piece in pieces {
        match piece.parents.get(depth) {
            None => text.push_str(&piece.text),
            Some(parent) if written.contains(&parent) => {}
            Some(parent) => {
                written.push(parent);
                let mut inner = pieces.to_vec();
                inner.retain(|other| other.parents.get(depth) == Some(parent));
                text.extend([parent, ":\n", &indented(&nest(&inner, depth + 1), 2)]);
            }
        }
    }
    text
}

fn header(document: &str) -> String {
    match kind_and_name(document) {
        (MAIN, _) => String::new(),
        (kind, None) => format!("apiVersion: v1alpha1\nkind: {kind}\n"),
        (kind, Some(name)) => format!("apiVersion: v1alpha1\nkind: {kind}\nname: {name}\n"),
    }
}

/// Turns lines into comments.
pub(super) fn commented_out(text: &str) -> String {
    text.split_inclusive('\n')
        .flat_map(|line| {
            let prefix = if line.starts_with(['#', '\n']) {
                ""
            } else {
                "# "
            };
            [prefix, line]
        })
        .collect()
}

/// Returns a patch that deletes these documents.
pub fn deletions(documents: &[&str]) -> String {
    let texts = documents
        .iter()
        .map(|document| header(document) + "$patch: delete\n");
    texts.collect::<Vec<_>>().join("---\n")
}
