//! Builds trees from the events of the parser, with limits.

use super::{Data, Node};
use crate::Error;
use crate::parse::limits::{MAP, MAX_BYTES, MAX_DEPTH, MAX_DOCUMENTS};
use granit_parser::{Event, Parser, ScalarStyle, ScanError, Span, Tag};
use std::collections::{HashMap, HashSet};

/// Parses the documents of a text with at most `most` nodes.
pub(crate) fn parse(text: &str, most: usize) -> Result<Vec<Node>, Error> {
    if text.len() > MAX_BYTES {
        return Err(Error::TooLarge {
            limit: "4 MiB of text",
        });
    }
    // This parser accepts them, but Talos's does not (YAML 1.2.2 section 5.1).
    let marked = text.strip_prefix('\u{feff}').unwrap_or(text);
    if let Some(at) = marked.find(|letter| !is_printable(letter)) {
        let line = 1 + marked[..at].matches('\n').count();
        return Err(Error::ControlCharacter { line });
    }
    let mut builder = Builder {
        most,
        ..Builder::default()
    };
    for next in events(text) {
        // The error of the parser may quote secrets.
        let (event, span) = next.map_err(|fault| Error::NotYaml {
            line: fault.marker().line(),
        })?;
        builder.take(event, span.start.line())?;
    }
    Ok(builder.documents)
}

/// Returns the events of a text, without comments.
pub(crate) fn events(text: &str) -> impl Iterator<Item = Result<(Event<'_>, Span), ScanError>> {
    let mut options = granit_parser::options! {
        // Talos's parser rejects %YAML 1.2, and no configuration requires %TAG.
        disallow_directives: true,
        flow_nesting_limit: MAX_DEPTH,
        block_nesting_limit: MAX_DEPTH,
    };
    options.set_emit_comments(false);
    Parser::new_from_str_with_options(text, options)
}

/// Whether YAML allows the character.
fn is_printable(letter: char) -> bool {
    matches!(letter,
        '\t' | '\n' | '\r' | ' '..='~' | '\u{85}' | '\u{a0}'..='\u{d7ff}' | '\u{e000}'..='\u{fefe}' | '\u{ff00}'..='\u{fffd}' | '\u{10000}'..)
}

/// Builds trees from events without recursion.
#[derive(Default)]
struct Builder {
    documents: Vec<Node>,
    open: Vec<Open>,
    anchors: HashMap<usize, Node>,
    nodes: usize,
    /// The maximum of `nodes`.
    most: usize,
    /// Number of bytes copied by anchors and aliases.
    copied: usize,
}

/// An open list or map. A map also has the key for the next value.
struct Open {
    anchor: usize,
    node: Node,
    key: Option<Key>,
    merges: Vec<Node>,
}

struct Key {
    text: String,
    line: usize,
    /// Whether it is the merge key `<<`.
    merge: bool,
}

impl Builder {
    fn take(&mut self, event: Event<'_>, line: usize) -> Result<(), Error> {
        match event {
            Event::DocumentStart(..) => self.anchors.clear(),
            Event::Scalar(text, style, anchor, tag) => {
                let plain = plain(style, tag.as_deref(), line)?;
                let text = text.into_owned();
                let node = Node {
                    line,
                    data: Data::Scalar { text, plain },
                };
                self.complete(node, anchor)?;
            }
            Event::SequenceStart(_, anchor, tag) => {
                collection(tag.as_deref(), "seq", line)?;
                self.open(Data::List(Vec::new()), anchor, line)?;
            }
            Event::MappingStart(_, anchor, tag) => {
                collection(tag.as_deref(), "map", line)?;
                self.open(Data::Map(Vec::new()), anchor, line)?;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                if let Some(mut done) = self.open.pop() {
                    if let Data::Map(entries) = &mut done.node.data {
                        unique(entries)?;
                        for merged in done.merges {
                            merge_key(entries, merged)?;
                        }
                        if !entries.is_empty() {
                            self.nodes += MAP;
                        }
                    }
                    self.nodes -= 1; // counted again as a value
                    self.complete(done.node, done.anchor)?;
                }
            }
            Event::Alias(id) => {
                // An incomplete anchor contains this alias, so the tree would be infinite.
                let target = self.anchors.get(&id).ok_or(Error::NotYaml { line })?;
                let node = target.clone();
                let depth = self.count_copy(&node, line)?;
                if depth + self.open.len() > MAX_DEPTH {
                    return Err(Error::TooDeep { line });
                }
                self.nodes -= 1; // counted again as a value
                self.complete(node, 0)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn count(&mut self, line: usize) -> Result<(), Error> {
        self.nodes += 1;
        if self.nodes > self.most {
            return Err(self.too_many(line));
        }
        Ok(())
    }

    /// Counts the size of a copied node, and returns its depth.
    fn count_copy(&mut self, node: &Node, line: usize) -> Result<usize, Error> {
        let left = self.most.saturating_sub(self.nodes);
        let (nodes, depth) = node.measure(left).ok_or_else(|| self.too_many(line))?;
        self.nodes += nodes;
        self.copied += node.bytes();
        if self.copied > MAX_BYTES {
            return Err(Error::TooLarge {
                limit: "4 MiB of text, aliases written out",
            });
        }
        Ok(depth)
    }

    fn too_many(&self, line: usize) -> Error {
        Error::TooManyNodes {
            line,
            most: self.most,
        }
    }

    fn open(&mut self, data: Data, anchor: usize, line: usize) -> Result<(), Error> {
        self.count(line)?;
        if self.open.len() >= MAX_DEPTH {
            return Err(Error::TooDeep { line });
        }
        self.open.push(Open {
            anchor,
            node: Node { line, data },
            key: None,
            merges: Vec::new(),
        });
        Ok(())
    }

    /// Adds a complete node to the open list or map, or to the documents.
    fn complete(&mut self, node: Node, anchor: usize) -> Result<(), Error> {
        let line = node.line;
        self.count(line)?;
        if anchor > 0 {
            self.count_copy(&node, line)?;
            self.anchors.insert(anchor, node.clone());
        }
        let Some(parent) = self.open.last_mut() else {
            if self.documents.len() >= MAX_DOCUMENTS {
                return Err(Error::TooLarge {
                    limit: "1000 documents",
                });
            }
            self.documents.push(node);
            return Ok(());
        };
        match (&mut parent.node.data, parent.key.take()) {
            (Data::List(items), _) => items.push(node),
            (Data::Map(_), None) => parent.key = Some(key(node)?),
            (Data::Map(_), Some(key)) if key.merge => parent.merges.push(node),
            (Data::Map(entries), Some(key)) => {
                let line = key.line; // where a person looks for the field
                entries.push((key.text, Node { line, ..node }));
            }
            (Data::Scalar { .. }, _) => {}
        }
        Ok(())
    }
}

fn key(node: Node) -> Result<Key, Error> {
    let line = node.line;
    match node.data {
        Data::Scalar { text, plain } => Ok(Key {
            merge: plain && text == "<<",
            text,
            line,
        }),
        _ => Err(Error::KeyNotText { line }),
    }
}

fn unique(entries: &[(String, Node)]) -> Result<(), Error> {
    let mut seen = HashSet::new();
    match entries.iter().find(|(key, _)| !seen.insert(key)) {
        Some((_, node)) => Err(Error::KeyTwice { line: node.line }),
        None => Ok(()),
    }
}

/// `<<: *defaults` adds the keys that the map itself does not have.
fn merge_key(entries: &mut Vec<(String, Node)>, node: Node) -> Result<(), Error> {
    let line = node.line;
    let maps = match node.data {
        Data::Map(_) => vec![node],
        Data::List(items) => items,
        Data::Scalar { .. } => return Err(Error::NotYaml { line }),
    };
    let mut seen: HashSet<String> = entries.iter().map(|(key, _)| key.clone()).collect();
    for map in maps {
        let Data::Map(merged) = map.data else {
            return Err(Error::NotYaml { line });
        };
        entries.extend(
            merged
                .into_iter()
                .filter(|(key, _)| seen.insert(key.clone())),
        );
    }
    Ok(())
}

/// Whether the value of a scalar depends on its text. Quotes and `!!str` make it a string. The other core tags are
/// redundant, and all other tags (such as `!!binary`) are rejected, because no field requires them.
fn plain(style: ScalarStyle, tag: Option<&Tag>, line: usize) -> Result<bool, Error> {
    match tag {
        None => Ok(style == ScalarStyle::Plain),
        Some(tag) if tag.core_suffix() == Some("str") => Ok(false),
        Some(_) => Err(Error::Tag { line }),
    }
}

fn collection(tag: Option<&Tag>, expected: &str, line: usize) -> Result<(), Error> {
    match tag {
        Some(tag) if tag.core_suffix() != Some(expected) => Err(Error::Tag { line }),
        _ => Ok(()),
    }
}
