//! Collects the lines that have left the main document, and writes them as new documents.

use crate::migration::outline::{comments_in, indented};
use crate::migration::table::{MAIN, SWITCHED, is_for_control_planes, kind_and_name};

/// The lines for new documents, in the order in which the patch had them.
#[derive(Default)]
pub(super) struct Documents(Vec<Piece>);

/// Lines of a new document.
pub(in crate::migration) struct Piece {
    pub document: String,
    /// Whether only control planes may get them. They are never in the same document as other lines.
    pub is_for_control_planes: bool,
    /// Whether they are the deletion of the document. That stays before a later document of the same name.
    pub deletes: bool,
    /// The names of the maps around the lines.
    pub parents: Vec<&'static str>,
    /// The lines, without indentation.
    pub text: String,
    pub need: Need,
}

/// The machines that need a piece.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::migration) enum Need {
    Always,
    /// The piece is only a comment.
    Never,
    /// Those with the document that it deletes.
    Document,
    /// Those with the key that it deletes in this map.
    Key(&'static str, &'static str),
    /// Those on which the feature of its document is on.
    Feature,
    /// Control planes without their taint.
    NoTaint,
    /// Those without a disk selector, which Talos prefers to a disk.
    NoSelector,
    /// Those whose `HostnameConfig` gets no name from their spec or from the old field.
    NoHostname,
    /// Those without any static host name, and without that document.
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
            need: if SWITCHED.contains(&document) {
                Need::Feature
            } else {
                Need::Always
            },
        }
    }

    /// Returns comments that stay in the main document.
    pub fn remark(comments: String) -> Self {
        Self::new(MAIN, comments).needed(Need::Never)
    }

    pub fn needed(self, need: Need) -> Self {
        Self { need, ..self }
    }

    /// Returns its comments, and as comments the lines that a person has written.
    pub fn as_comments(&self) -> String {
        if self.need == Need::Feature {
            commented(&self.text)
        } else {
            comments_in(&self.text)
        }
    }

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

    /// Puts comments above a piece.
    pub fn comment(&mut self, index: usize, comments: &str) {
        if let Some(piece) = self.0.get_mut(index) {
            piece.text.insert_str(0, comments);
        }
    }

    /// Returns the documents for control planes if they are `split` off, and the others.
    pub fn texts(self, split: bool) -> (Vec<String>, Vec<String>) {
        let mut groups: Vec<Vec<&Piece>> = Vec::new();
        for piece in &self.0 {
            let same = groups.iter_mut().find(|group| belongs(piece, group[0]));
            match same {
                Some(group) => group.push(piece),
                None => groups.push(vec![piece]),
            }
        }
        let (mut apart, mut beside) = (Vec::new(), Vec::new());
        for group in groups {
            let is_apart = split && group[0].is_for_control_planes;
            if is_apart { &mut apart } else { &mut beside }.push(write(&group));
        }
        (apart, beside)
    }
}

/// The settings of a feature that is switched off go with its deletion. A named item that is deleted may be added again.
fn belongs(piece: &Piece, first: &Piece) -> bool {
    let is_item = first.is_for_control_planes && kind_and_name(&first.document).1.is_some();
    piece.document == first.document
        && piece.is_for_control_planes == first.is_for_control_planes
        && !is_item
}

fn write(pieces: &[&Piece]) -> String {
    let header = header(&pieces[0].document);
    let Some(deletion) = pieces.iter().position(|it| it.deletes) else {
        return header + &nest(pieces, 0);
    };
    let texts = pieces.iter().enumerate().map(|(index, piece)| {
        if index == deletion {
            return piece.text.clone();
        }
        commented(&piece.text)
    });
    header + &texts.collect::<String>()
}

/// Writes the pieces below their parents, of which the first `depth` are written.
fn nest(pieces: &[&Piece], depth: usize) -> String {
    let (mut text, mut written) = (String::new(), Vec::new());
    for piece in pieces {
        match piece.parents.get(depth) {
            None => text.push_str(&piece.text),
            Some(parent) if written.contains(&parent) => {}
            Some(parent) => {
                written.push(parent);
                let mut inner = pieces.to_vec();
                inner.retain(|it| it.parents.get(depth) == Some(parent));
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
pub(super) fn commented(text: &str) -> String {
    let lines = text.split_inclusive('\n');
    let lines = lines.flat_map(|it| {
        [
            if it.starts_with(['#', '\n']) {
                ""
            } else {
                "# "
            },
            it,
        ]
    });
    lines.collect()
}

/// Returns a patch that deletes these documents.
pub fn deletions(documents: &[&str]) -> String {
    let texts = documents.iter().map(|it| header(it) + "$patch: delete\n");
    texts.collect::<Vec<_>>().join("---\n")
}
