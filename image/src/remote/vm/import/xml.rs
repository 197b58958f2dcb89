//! Parses XML within limits, and finds elements by their local names: namespaces differ between versions and vendors.

use anyhow::{Context as _, Result, ensure};
use roxmltree::{Document, ParsingOptions};

const MOST_NODES: u32 = 100_000;
const DEEPEST: usize = 32;
/// The limit for one element. The parser compares each attribute with all others.
const MOST_ATTRIBUTES: usize = 256;
/// The limit for a document. The parser copies the inherited namespaces at each declaration.
const MOST_NAMESPACES: usize = 2048;

/// An element.
pub(super) type Node<'a> = roxmltree::Node<'a, 'a>;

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
    let document = Document::parse_with_options(text, options)
        .context("the XML is damaged, or no description of a VM")?;
    ensure!(
        document.descendants().all(|it| it.ancestors().nth(DEEPEST).is_none()),
        "the XML is nested more than {DEEPEST} levels deep"
    );
    Ok(document)
}

/// Returns the name of an element. OVF 0.9 writes `<Section xsi:type="ovf:DiskSection_Type">` for `<DiskSection>`.
pub(super) fn kind(node: Node<'_>) -> &str {
    match (node.tag_name().name(), attribute(node, "type")) {
        ("Section" | "Content", Some(name)) => {
            name.split_once(':').map_or(name, |it| it.1).trim_end_matches("_Type")
        }
        (name, _) => name,
    }
}

/// Returns the elements directly below an element.
pub(super) fn children(node: Node<'_>) -> impl Iterator<Item = Node<'_>> {
    node.children().filter(roxmltree::Node::is_element)
}

/// Returns the elements with a name at any depth.
pub(super) fn all<'a>(node: Node<'a>, name: &'static str) -> impl Iterator<Item = Node<'a>> {
    node.descendants().filter(move |it| kind(*it) == name)
}

/// Returns the first element at a path such as `os/loader`.
pub(super) fn find<'a>(node: Node<'a>, path: &str) -> Option<Node<'a>> {
    path.split('/').try_fold(node, |above, name| {
        children(above).find(|it| kind(*it).eq_ignore_ascii_case(name))
    })
}

/// Returns an attribute, unless it is empty.
pub(super) fn attribute<'a>(node: Node<'a>, name: &str) -> Option<&'a str> {
    Some(node.attributes().find(|it| it.name() == name)?.value()).filter(|it| !it.is_empty())
}

/// Returns the text at a path such as `os/loader`, or the attribute at `os/loader@type`, unless it is empty.
pub(super) fn value<'a>(node: Node<'a>, path: &str) -> Option<&'a str> {
    match path.split_once('@') {
        Some((path, name)) => attribute(find(node, path)?, name),
        None => content(find(node, path)?),
    }
}

/// Returns the text in an element, unless it is empty.
pub(super) fn content(node: Node<'_>) -> Option<&str> {
    let texts = node.children().filter(roxmltree::Node::is_text);
    texts.filter_map(|it| Some(it.text()?.trim())).find(|it| !it.is_empty())
}

/// Returns the attributes, the text and the names of the children of an element.
pub(super) fn summary(node: Node<'_>) -> String {
    let attributes = node.attributes().map(|it| format!("{}={}", it.name(), it.value()));
    let inner = content(node).into_iter().chain(children(node).map(kind));
    attributes.chain(inner.map(str::to_owned)).collect::<Vec<_>>().join(" ")
}
