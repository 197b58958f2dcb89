//! Parses XML within limits, and finds elements by their local names: namespaces differ between versions and vendors.
//!
//! A document records which of its values were taken. [`rest`] lists all others, so a reader cannot lose one silently.

use std::cell::RefCell;
use std::collections::HashSet;

use anyhow::{Context as _, Result, ensure};
use roxmltree::{NodeId, ParsingOptions};

const MOST_NODES: u32 = 100_000;
const DEEPEST: usize = 32;
/// The limit for one element. The parser compares each attribute with all others.
const MOST_ATTRIBUTES: usize = 256;
/// The limit for a document. The parser copies the inherited namespaces at each declaration.
const MOST_NAMESPACES: usize = 2048;

/// The elements whose text only describes their parent to people.
const COMMENTS: [&str; 5] = ["Info", "Label", "Caption", "Description", "Category"];
/// The attributes that are about the file, and not about a VM.
const FORMALITIES: [&str; 4] = ["required", "schemaLocation", "lang", "msgid"];

/// The elements that were found, the texts that were taken, and with their positions the attributes that were taken.
type Marks = RefCell<HashSet<(NodeId, Option<usize>)>>;

/// A parsed file.
pub(super) struct Document<'a> {
    tree: roxmltree::Document<'a>,
    marks: Marks,
}

/// An element.
#[derive(Clone, Copy)]
pub(super) struct Node<'a> {
    inner: roxmltree::Node<'a, 'a>,
    marks: &'a Marks,
}

impl Document<'_> {
    pub(super) fn root_element(&self) -> Node<'_> {
        Node { inner: self.tree.root_element(), marks: &self.marks }
    }
}

/// Parses a document. A DTD is refused, so no entity can name a file or multiply text.
pub(super) fn parse(text: &str) -> Result<Document<'_>> {
    let attributes =
        |tag: &str| tag.split('=').filter(|it| it.trim_start().starts_with(['"', '\''])).count();
    ensure!(
        text.split('<').all(|tag| attributes(tag) <= MOST_ATTRIBUTES)
            && text.matches("xmlns").count() <= MOST_NAMESPACES,
        "the XML has too many attributes"
    );
    let options = ParsingOptions { nodes_limit: MOST_NODES, ..ParsingOptions::default() };
    let document = roxmltree::Document::parse_with_options(text, options)
        .context("the XML is damaged, or no description of a VM")?;
    ensure!(
        document.descendants().all(|it| it.ancestors().nth(DEEPEST).is_none()),
        "the XML is nested more than {DEEPEST} levels deep"
    );
    Ok(Document { tree: document, marks: Marks::default() })
}

/// Returns the name of an element. OVF 0.9 writes `<Section xsi:type="ovf:DiskSection_Type">` for `<DiskSection>`.
pub(super) fn kind(node: Node<'_>) -> &str {
    let name = node.inner.tag_name().name();
    let written = matches!(name, "Section" | "Content").then(|| attribute(node, "type")).flatten();
    written.map_or(name, |it| it.split_once(':').map_or(it, |it| it.1).trim_end_matches("_Type"))
}

/// Returns the elements directly below an element.
pub(super) fn children(node: Node<'_>) -> impl Iterator<Item = Node<'_>> {
    node.inner
        .children()
        .filter(roxmltree::Node::is_element)
        .map(move |inner| Node { inner, ..node })
}

/// Returns an element and the elements at any depth below it.
pub(super) fn descendants(node: Node<'_>) -> impl Iterator<Item = Node<'_>> {
    node.inner
        .descendants()
        .filter(roxmltree::Node::is_element)
        .map(move |inner| Node { inner, ..node })
}

/// Returns the elements with a name at any depth.
pub(super) fn all<'a>(node: Node<'a>, name: &'static str) -> impl Iterator<Item = Node<'a>> {
    descendants(node).filter(move |it| kind(*it) == name)
}

/// Returns the first element at a path such as `os/loader`. The empty path is the element itself.
pub(super) fn find<'a>(node: Node<'a>, path: &str) -> Option<Node<'a>> {
    path.split_terminator('/').try_fold(node, |above, name| {
        children(above).find(|it| kind(*it).eq_ignore_ascii_case(name))
    })
}

/// Returns the text at a path such as `os/loader`, or the attribute at `os/loader@type`, with its mark.
fn locate<'a>(node: Node<'a>, path: &str) -> Option<(&'a str, (NodeId, Option<usize>))> {
    if let Some((path, name)) = path.split_once('@') {
        let owner = find(node, path)?.inner;
        let (position, found) = owner.attributes().enumerate().find(|it| it.1.name() == name)?;
        return Some((found.value(), (owner.id(), Some(position))));
    }
    let owner = find(node, path)?.inner;
    let found = texts(owner).next().map(|(id, text)| (text, (id, None)));
    Some(found.unwrap_or(("", (owner.id(), None))))
}

fn texts<'a>(owner: roxmltree::Node<'a, 'a>) -> impl Iterator<Item = (NodeId, &'a str)> {
    let all = owner.children().filter(roxmltree::Node::is_text);
    all.filter_map(|it| Some((it.id(), it.text()?.trim()))).filter(|it| !it.1.is_empty())
}

/// Returns the value at a path, unless it is empty. It stays in the [`rest`].
pub(super) fn peek<'a>(node: Node<'a>, path: &str) -> Option<&'a str> {
    Some(locate(node, path)?.0).filter(|it| !it.is_empty())
}

/// Takes the value at a path if it is empty, or if `meaning` knows it. Any other value stays in the [`rest`].
pub(super) fn take<'a, T>(
    node: Node<'a>,
    path: &str,
    meaning: impl FnOnce(&'a str) -> Option<T>,
) -> Option<T> {
    let (text, mark) = locate(node, path)?;
    let meant = if text.is_empty() { None } else { Some(meaning(text)?) };
    node.marks.borrow_mut().insert(mark);
    meant
}

/// Takes the value at a path, and returns it unless it is empty.
pub(super) fn value<'a>(node: Node<'a>, path: &str) -> Option<&'a str> {
    take(node, path, Some)
}

/// Takes an attribute, and returns it unless it is empty.
pub(super) fn attribute<'a>(node: Node<'a>, name: &str) -> Option<&'a str> {
    value(node, &format!("@{name}"))
}

/// Takes the text in an element, and returns it unless it is empty.
pub(super) fn content(node: Node<'_>) -> Option<&str> {
    value(node, "")
}

/// Takes the values at these paths, which have no effect on the guest.
pub(super) fn ignore(node: Node<'_>, paths: &str) {
    for path in paths.split(' ') {
        value(node, path);
    }
}

/// Takes all values in and below an element that are left, and returns each with a name that begins with `name`.
pub(super) fn rest(node: Node<'_>, name: &str) -> Vec<(String, String)> {
    let inner = node.inner;
    let mut found = Vec::new();
    let is_new = |mark| node.marks.borrow_mut().insert(mark);
    for (position, it) in inner.attributes().enumerate() {
        if is_new((inner.id(), Some(position))) && !FORMALITIES.contains(&it.name()) {
            let name = if it.name() == "value" { name.to_owned() } else { joined(name, it.name()) };
            found.push((name, it.value().to_owned()));
        }
    }
    let is_comment = COMMENTS.contains(&kind(node));
    let left = texts(inner).filter(|it| is_new((it.0, None)) && !is_comment);
    found.extend(left.map(|it| (name.to_owned(), it.1.to_owned())));
    // An element such as `<acpi/>` is a setting by itself.
    let is_bare = inner.attributes().len() == 0
        && texts(inner).next().is_none()
        && children(node).next().is_none();
    if is_new((inner.id(), None)) && is_bare && !is_comment {
        found.push((name.to_owned(), String::new()));
    }
    for child in children(node) {
        found.extend(rest(child, &joined(name, &step(child))));
    }
    found
}

/// The part of a name that stands for an element. Its key tells it from its siblings, and shows whether it has a secret.
fn step(node: Node<'_>) -> String {
    let name = kind(node);
    let key = ["@key", "@name", "@Name"].into_iter().find(|it| peek(node, it).is_some());
    // The key stays in the rest unless another value has it in its name.
    let is_left =
        |position: &usize| !node.marks.borrow().contains(&(node.inner.id(), Some(*position)));
    let attributes =
        node.inner.attributes().enumerate().filter(|it| !FORMALITIES.contains(&it.1.name()));
    let has_value = attributes.filter(|it| is_left(&it.0)).count() > 1;
    match key.and_then(|it| if has_value { value(node, it) } else { peek(node, it) }) {
        Some(key) if name.ends_with("Config") => format!("{key:.100}"),
        Some(key) => format!("{name:.100}[{key:.100}]"),
        None => format!("{name:.100}"),
    }
}

fn joined(first: &str, second: &str) -> String {
    if first.is_empty() { second.to_owned() } else { format!("{first}.{second}") }
}
