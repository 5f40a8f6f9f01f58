//! Checks the links and anchors of Markdown and HTML pages, and the pages of the manual that other files name.

use std::collections::BTreeSet;

use super::file_tree::Tree;
use crate::markdown;

const MANUAL: &str = "deploy/manual/";

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut problems = check_pages(tree);
    for (path, text) in tree.iter() {
        let is_in_rustdoc = is_shown_by_rustdoc(tree, path);
        if is_in_rustdoc {
            let files = targets(path, text).into_iter().filter(|target| !target.starts_with('#'));
            problems
                .extend(files.map(|it| format!("{path}: {it}: dead on docs.rs; name it instead")));
        }
        if is_in_rustdoc || !path.ends_with(".md") {
            problems.extend(dead_links(tree, path, manual_pages(text)));
        }
    }
    problems
}

/// Returns the dead links of all Markdown and HTML pages.
pub(crate) fn check_pages(tree: &Tree) -> Vec<String> {
    tree.iter().flat_map(|(path, text)| dead_links(tree, path, targets(path, text))).collect()
}

fn dead_links(tree: &Tree, path: &str, targets: Vec<String>) -> Vec<String> {
    let dead = targets.into_iter().filter_map(|target| {
        let problem = follow(tree, path, &target).err()?;
        Some(format!("{path}: {target}: {problem}"))
    });
    dead.collect()
}

fn is_shown_by_rustdoc(tree: &Tree, page: &str) -> bool {
    let root = page.strip_suffix("README.md").and_then(|it| tree.get(&format!("{it}src/lib.rs")));
    root.is_some_and(|text| text.contains("include_str!(\"../README.md\")"))
}

/// The targets of a page's links and images, except those on other sites. Other files have none.
fn targets(path: &str, text: &str) -> Vec<String> {
    if path.ends_with(".md") {
        markdown::local_links(text).into_iter().map(|link| link.target).collect()
    } else if path.ends_with(".html") {
        let all = attributes(text, "href").into_iter().chain(attributes(text, "src"));
        all.filter(|target| !target.contains(':')).collect()
    } else {
        Vec::new()
    }
}

/// The values of an HTML attribute, as mdBook writes them.
fn attributes(page: &str, name: &str) -> Vec<String> {
    let start = format!(" {name}=\"");
    let values = page.split(&start).skip(1).filter_map(|rest| rest.split_once('"'));
    values.map(|(value, _)| value.to_owned()).collect()
}

/// The pages that an alert, a message or a comment names, as links from the root.
pub(crate) fn manual_pages(text: &str) -> Vec<String> {
    let ends_name = |c: char| !c.is_alphanumeric() && !"-_.#".contains(c);
    let names = text.split(MANUAL).skip(1).filter_map(|rest| rest.split(ends_name).next());
    let pages = names.filter(|name| name.contains(".md"));
    pages.map(|name| format!("/{MANUAL}{}", name.trim_end_matches('.'))).collect()
}

fn follow(tree: &Tree, from: &str, target: &str) -> Result<(), &'static str> {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = markdown::resolve(from, file).ok_or("leaves the repository")?;
    let directory = if path.is_empty() { String::new() } else { format!("{path}/") };
    let page = match tree.get(&path) {
        Some(page) => page,
        None if tree.iter().any(|(other, _)| other.starts_with(&directory)) => {
            tree.get(&format!("{directory}README.md")).unwrap_or_default()
        }
        None => return Err("no such file"),
    };
    if !anchor.is_empty() && !anchors(&path, page).contains(anchor) {
        return Err("no such heading");
    }
    Ok(())
}

fn anchors(path: &str, page: &str) -> BTreeSet<String> {
    if path.ends_with(".html") {
        attributes(page, "id").into_iter().collect()
    } else {
        markdown::anchors(page)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::{Expect, expect};

    fn check_file(path: &str, text: &str, expected: Expect) {
        let page = "# Back to `3.6.0`\n## Again\n## Again\n```sh\n# comment\n```";
        let tree = Tree::of(&[(path, text), (&format!("{MANUAL}README.md"), page)]);
        expected.assert_eq(&check(&tree).join("\n").replace(MANUAL, ""));
    }

    #[test]
    fn links_reach_files_directories_and_headings() {
        let page = "# Top\n[a](#top) [`b`](manual#back-to-360) [c](./manual/README.md#again-1)\n\
                    [d](..) [e](https://example.com) `f[0](code)`\n```\n[g](code)\n```";
        check_file("deploy/a.md", page, expect![""]);
    }

    #[test]
    fn broken_links_are_reported() {
        check_file(
            "deploy/a.md",
            "![a](man) [`b`](manual#comment) [c](../..) [d]\n\n[d]: #gone",
            expect![[r"
                deploy/a.md: man: no such file
                deploy/a.md: manual#comment: no such heading
                deploy/a.md: ../..: leaves the repository
                deploy/a.md: #gone: no such heading"]],
        );
    }

    #[test]
    fn the_links_of_a_site_reach_files_and_ids() {
        let page = r##"<h1 id="top"><a href="#top"><a href="b.html#gone"><img src="c.svg">"##;
        let tree = Tree::of(&[("a.html", page), ("b.html", r#"<a href="a.html#top">"#)]);
        assert_eq!(
            check_pages(&tree),
            ["a.html: b.html#gone: no such heading", "a.html: c.svg: no such file"]
        );
    }

    #[test]
    fn a_readme_in_rustdoc_links_to_no_file() {
        let root = ("a/src/lib.rs", "#![doc = include_str!(\"../README.md\")]");
        let tree = Tree::of(&[root, ("a/README.md", "# Top\n[a](#top) [b](src)")]);
        assert_eq!(check(&tree), ["a/README.md: src: dead on docs.rs; name it instead"]);
    }

    #[test]
    fn an_alert_must_name_a_heading_of_the_manual() {
        let rules = format!("# See {MANUAL}README.md.\nrunbook_url: '{MANUAL}README.md#gone'");
        check_file("a.yaml", &rules, expect!["a.yaml: /README.md#gone: no such heading"]);
    }
}
