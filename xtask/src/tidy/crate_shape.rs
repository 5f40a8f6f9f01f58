//! Checks that folders stay small, the server thin, and the proxies free of a member's libraries.

use std::collections::{BTreeMap, BTreeSet};

use super::file_tree::Tree;
use super::manifests;

const MAX_FILES: usize = 30;
const SERVER: &str = "crates/etcd-server/src/";
const MAX_SERVER_LINES: usize = 2200;
const PROXIES: [&str; 2] = ["etcd-grpcproxy", "etcd-tcpproxy"];
const MEMBER_LIBRARIES: [&str; 2] = ["openraft", "rocksdb"];

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut problems = folders(tree);
    problems.extend(server(tree));
    for proxy in PROXIES {
        let used = dependencies(tree, proxy);
        let libraries = MEMBER_LIBRARIES.iter().filter(|library| used.contains(*library));
        problems.extend(libraries.map(|library| format!("{proxy} must not depend on {library}")));
    }
    problems
}

/// Integration tests are exempt: they are a list of like things.
fn folders(tree: &Tree) -> Vec<String> {
    let mut files: BTreeMap<&str, usize> = BTreeMap::new();
    let sources = tree.sources().filter(|(path, _)| path.contains("/src/"));
    for (folder, _) in sources.filter_map(|(path, _)| path.rsplit_once('/')) {
        *files.entry(folder).or_default() += 1;
    }
    files.retain(|_, count| *count > MAX_FILES);
    let problem =
        |(folder, count)| format!("{folder}: {count} files; group them ({MAX_FILES} at most)");
    files.into_iter().map(problem).collect()
}

fn server(tree: &Tree) -> Option<String> {
    let sources = tree.sources().filter(|(path, _)| path.starts_with(SERVER));
    let lines: usize = sources.map(|(_, text)| text.lines().count()).sum();
    (lines > MAX_SERVER_LINES)
        .then(|| format!("{SERVER}: {lines} lines; it only composes ({MAX_SERVER_LINES} at most)"))
}

/// What a crate depends on, directly or through other crates of the workspace.
fn dependencies<'t>(tree: &'t Tree, name: &'t str) -> BTreeSet<&'t str> {
    let (mut found, mut next) = (BTreeSet::new(), vec![name]);
    while let Some(name) = next.pop() {
        let manifest = tree.get(&format!("crates/{name}/Cargo.toml")).unwrap_or_default();
        let used = manifests::dependencies(manifest).map(|line| line.library());
        next.extend(used.filter(|library| found.insert(*library)));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowded_folder_is_reported() {
        let paths: Vec<_> = (0..=MAX_FILES).map(|n| format!("crates/a/src/f{n}.rs")).collect();
        let files: Vec<_> = paths.iter().map(|path| (path.as_str(), "")).collect();
        assert!(check(&Tree::of(&files[1..])).is_empty());
        assert_eq!(check(&Tree::of(&files)), ["crates/a/src: 31 files; group them (30 at most)"]);
    }

    #[test]
    fn a_large_server_is_reported() {
        let text = "\n".repeat(MAX_SERVER_LINES);
        let files =
            [("crates/etcd-server/src/a.rs", &*text), ("crates/etcd-server/src/a/b.rs", "\n")];
        assert!(check(&Tree::of(&files[..1])).is_empty());
        assert_eq!(
            check(&Tree::of(&files)),
            ["crates/etcd-server/src/: 2201 lines; it only composes (2200 at most)"]
        );
    }

    #[test]
    fn an_indirect_dependency_of_a_proxy_is_reported() {
        let tree = Tree::of(&[
            ("crates/etcd-grpcproxy/Cargo.toml", "[dependencies]\na.workspace = true"),
            ("crates/a/Cargo.toml", "[dependencies]\nrocksdb.workspace = true"),
            ("crates/b/Cargo.toml", "[dependencies]\nopenraft.workspace = true"),
        ]);
        assert_eq!(check(&tree), ["etcd-grpcproxy must not depend on rocksdb"]);
    }
}
