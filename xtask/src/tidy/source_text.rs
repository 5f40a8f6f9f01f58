//! Checks sources for a module comment, markers of unfinished work, and local paths.

use std::path::Path;

use super::file_tree::Tree;

/// Markers of unfinished work. Each is split in two, so that this file passes the check.
const UNFINISHED: [&str; 3] =
    [concat!("todo", "!("), concat!("unimplemented", "!("), concat!("#[", "ignore")];
pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, text) in tree.sources() {
        if !text.starts_with("//!") {
            problems.push(format!("{path}: a file opens with a `//!` sentence"));
        }
        for (number, line) in (1..).zip(text.lines()) {
            problems.extend(
                UNFINISHED
                    .iter()
                    .filter(|mark| line.contains(*mark))
                    .map(|mark| format!("{path}:{number}: unfinished: {mark}")),
            );
        }
    }
    problems
}

/// Reports files that contain the absolute path of this checkout.
pub(crate) fn check_machine(tree: &Tree, root: &Path) -> Vec<String> {
    let directory = format!("{}/", root.display());
    tree.iter()
        .filter(|(_, text)| text.contains(&directory))
        .map(|(path, _)| format!("{path}: names {directory}, a path of this machine"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::{Expect, expect};

    fn check_file(path: &str, text: &str, expected: Expect) {
        expected.assert_eq(&check(&Tree::of(&[(path, text)])).join("\n"));
    }

    #[test]
    fn unfinished_work_is_reported_with_its_line() {
        for mark in UNFINISHED {
            let text = format!("//! A.\n{mark}");
            let problems = check(&Tree::of(&[("xtask/src/a.rs", &text)]));
            assert_eq!(problems, [format!("xtask/src/a.rs:2: unfinished: {mark}")]);
        }
    }

    #[test]
    fn a_file_without_an_opening_sentence_is_reported() {
        check_file(
            "crates/a/src/b.rs",
            "use std::fs;\n",
            expect!["crates/a/src/b.rs: a file opens with a `//!` sentence"],
        );
    }

    #[test]
    fn generated_code_needs_no_module_comment() {
        check_file("crates/a/src/gen/b.rs", "struct A;\n", expect![[""]]);
    }

    #[test]
    fn a_path_of_this_machine_is_reported() {
        let tree = Tree::of(&[("README.md", "see /home/me/etcd/x"), ("LICENSE", "/home/me")]);
        expect!["README.md: names /home/me/etcd/, a path of this machine"]
            .assert_eq(&check_machine(&tree, Path::new("/home/me/etcd")).join("\n"));
    }
}
