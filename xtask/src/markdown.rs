//! Reads the links and the headings of a Markdown page, as GitHub and mdBook do.

use std::collections::BTreeSet;
use std::ops::Range;

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

/// A link or an image.
pub(crate) struct Link {
    /// The bytes of the whole link in its page.
    pub(crate) span: Range<usize>,
    pub(crate) target: String,
}

/// Returns the links and images of a page in their order, except those to other sites.
pub(crate) fn local_links(page: &str) -> Vec<Link> {
    let links = parse(page).into_offset_iter().filter_map(|(event, span)| match event {
        Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
            Some(Link { span, target: dest_url.into_string() })
        }
        _ => None,
    });
    links.filter(|link| !link.target.contains(':')).collect()
}

/// Returns the anchors that GitHub gives a page's headings.
pub(crate) fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in headings(page) {
        let mut name = heading.to_lowercase().replace(' ', "-");
        name.retain(|c| c.is_alphanumeric() || "-_".contains(c));
        let numbered = (1..=anchors.len()).map(|number| format!("{name}-{number}"));
        let unused =
            [name.clone()].into_iter().chain(numbered).find(|name| !anchors.contains(name));
        anchors.extend(unused);
    }
    anchors
}

/// Returns the path that the page at `from` means by `file`, or `None` if that leaves the root.
pub(crate) fn resolve(from: &str, file: &str) -> Option<String> {
    let mut parts: Vec<_> = from.split('/').collect();
    if file.starts_with('/') {
        parts.clear();
    } else if !file.is_empty() {
        parts.pop();
    }
    for part in file.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop()?,
            name => parts.push(name),
        }
    }
    Some(parts.join("/"))
}

fn headings(page: &str) -> Vec<String> {
    let mut headings = Vec::new();
    let mut text = String::new();
    for event in parse(page) {
        match event {
            Event::Start(Tag::Heading { .. }) => text.clear(),
            Event::Text(part) | Event::Code(part) => text.push_str(&part),
            Event::End(TagEnd::Heading(_)) => headings.push(text.clone()),
            _ => {}
        }
    }
    headings
}

fn parse(page: &str) -> Parser<'_> {
    Parser::new_ext(page, Options::ENABLE_TABLES)
}
