//! A library changes nothing in the program that uses it, or its README says so.
//!
//! Cargo unifies features, so those that a library turns on apply to the whole program. The README also names the
//! tools that the build needs.

use std::collections::BTreeSet;

use super::file_tree::Tree;
use super::manifests;

/// Words that a README must have if its crate uses one of these libraries, directly or through our crates.
const NOTICES: [(&str, &[&str]); 3] = [
    ("libclang", &["rocksdb"]),
    ("compiler", &["aws-lc-rs", "rcgen", "rocksdb", "rustls", "stacker"]),
    ("install_default", &["object_store", "rustls"]),
];

pub(super) fn check(tree: &Tree) -> Vec<String> {
    let mut problems = Vec::from_iter(check_json_order(tree, "Cargo.toml"));
    for name in tree.crates() {
        if tree.get(&format!("crates/{name}/src/lib.rs")).is_some() {
            problems.extend(check_json_order(tree, &format!("crates/{name}/Cargo.toml")));
            problems.extend(check_readme(tree, name));
        }
    }
    problems
}

/// Allows `preserve_order` only behind the feature `ordered-json`, which a program can turn off.
fn check_json_order(tree: &Tree, manifest: &str) -> Option<String> {
    let mut lines = tree.get(manifest)?.lines().filter(|line| !line.starts_with("ordered-json"));
    let reorders = lines.any(|line| line.contains("preserve_order\""));
    reorders.then(|| format!("{manifest}: preserve_order reorders the JSON maps of other programs"))
}

fn check_readme(tree: &Tree, name: &str) -> Vec<String> {
    let path = format!("crates/{name}/README.md");
    let Some((_, section)) = tree.get(&path).and_then(|text| text.split_once("## Building\n"))
    else {
        return vec![format!("{path}: the section Building is missing")];
    };
    let used = dependencies(tree, name);
    let missing = NOTICES.iter().filter(|(word, _)| !section.contains(word));
    let problems = missing.filter_map(|(word, libraries)| {
        let library = libraries.iter().find(|library| used.contains(*library))?;
        Some(format!("{path}: the crate uses {library}, so Building must mention {word}"))
    });
    problems.collect()
}

/// Returns the dependencies of a crate and of our crates that it uses, without those of tests.
fn dependencies<'t>(tree: &'t Tree, name: &'t str) -> BTreeSet<&'t str> {
    let mut found = BTreeSet::new();
    let mut pending = vec![name];
    while let Some(name) = pending.pop() {
        let manifest = tree.get(&format!("crates/{name}/Cargo.toml")).unwrap_or_default();
        let normal = manifest.split("[dev-dependencies]").next().unwrap_or_default();
        let libraries = manifests::dependencies(normal).map(|line| line.library());
        pending.extend(libraries.filter(|library| found.insert(*library)));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_library(manifest: &str, readme: &str) -> Vec<String> {
        check(&Tree::of(&[
            ("crates/a/src/lib.rs", ""),
            ("crates/a/Cargo.toml", manifest),
            ("crates/a/README.md", readme),
            ("crates/b/Cargo.toml", "[dependencies]\nrustls.workspace = true\n"),
        ]))
    }

    #[test]
    fn a_library_that_reorders_json_is_reported() {
        let manifest = "[dependencies]\nserde_json = { features = [\"preserve_order\"] }\n";
        assert_eq!(
            check_library(manifest, "## Building\n"),
            ["crates/a/Cargo.toml: preserve_order reorders the JSON maps of other programs"]
        );
    }

    #[test]
    fn a_readme_covers_indirect_dependencies_but_not_those_of_tests() {
        let readme = "## Building\nIt needs a C compiler.\n";
        assert_eq!(
            check_library("[dependencies]\nb.workspace = true\n", readme),
            ["crates/a/README.md: the crate uses rustls, so Building must mention install_default"]
        );
        assert!(check_library("[dev-dependencies]\nb.workspace = true\n", readme).is_empty());
    }
}
