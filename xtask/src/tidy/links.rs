//! Checks the links and anchors of Markdown pages, and the pages of the manual that other files name.

use std::collections::BTreeSet;

use super::file_tree::Tree;

const MANUAL: &str = "deploy/manual/";

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, text) in tree.iter() {
        let mut targets = if path.ends_with(".md") { links(text) } else { manual_pages(text) };
        if is_shown_by_rustdoc(tree, path) {
            let files = targets.iter().filter(|target| !target.starts_with('#'));
            problems
                .extend(files.map(|it| format!("{path}: {it}: dead on docs.rs; name it instead")));
            targets.extend(manual_pages(text));
        }
        for target in targets {
            if let Err(problem) = follow(tree, path, &target) {
                problems.push(format!("{path}: {target}: {problem}"));
            }
        }
    }
    problems
}

fn is_shown_by_rustdoc(tree: &Tree, page: &str) -> bool {
    let root = page.strip_suffix("README.md").and_then(|it| tree.get(&format!("{it}src/lib.rs")));
    root.is_some_and(|text| text.contains("include_str!(\"../README.md\")"))
}

/// The targets of a page's links and images, except those on other sites.
fn links(page: &str) -> Vec<String> {
    let text = prose(page).collect::<Vec<_>>().join("\n");
    let without_code = text.split("\n\n").flat_map(|paragraph| paragraph.split('`').step_by(2));
    let inline = without_code.flat_map(|text| text.split("](").skip(1));
    let definitions =
        prose(page).filter_map(|line| Some(line.strip_prefix('[')?.split_once("]: ")?.1));
    let targets = inline.chain(definitions).filter_map(|rest| rest.split([')', ' ']).next());
    targets.filter(|target| !target.contains(':')).map(str::to_owned).collect()
}

/// The pages that an alert, a message or a comment names, as links from the root.
fn manual_pages(text: &str) -> Vec<String> {
    let ends_name = |c: char| !c.is_alphanumeric() && !"-_.#".contains(c);
    let names = text.split(MANUAL).skip(1).filter_map(|rest| rest.split(ends_name).next());
    let pages = names.filter(|name| name.contains(".md"));
    pages.map(|name| format!("/{MANUAL}{}", name.trim_end_matches('.'))).collect()
}

fn follow(tree: &Tree, from: &str, target: &str) -> Result<(), &'static str> {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = resolve(from, file).ok_or("leaves the repository")?;
    let directory = if path.is_empty() { String::new() } else { format!("{path}/") };
    if !tree.iter().any(|(other, _)| other == path || other.starts_with(&directory)) {
        return Err("no such file");
    }
    let page = tree.get(&path).or_else(|| tree.get(&format!("{directory}README.md")));
    if !anchor.is_empty() && !anchors(page.unwrap_or_default()).contains(anchor) {
        return Err("no such heading");
    }
    Ok(())
}

fn resolve(from: &str, file: &str) -> Option<String> {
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

/// The anchors that GitHub gives a page's headings.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in prose(page).filter(|line| line.starts_with('#')) {
        let mut name = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        name.retain(|c| c.is_alphanumeric() || "-_".contains(c));
        let numbered = (1..=anchors.len()).map(|number| format!("{name}-{number}"));
        let unused =
            [name.clone()].into_iter().chain(numbered).find(|name| !anchors.contains(name));
        anchors.extend(unused);
    }
    anchors
}

/// The lines outside of code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut in_code = false;
    page.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        in_code ^= is_fence;
        !in_code && !is_fence
    })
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
            "![a](man) [`b`](manual#comment) [c](../..)\n\n[d]: #gone",
            expect![[r"
                deploy/a.md: man: no such file
                deploy/a.md: manual#comment: no such heading
                deploy/a.md: ../..: leaves the repository
                deploy/a.md: #gone: no such heading"]],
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
