//! Checks that the proxies use none of a member's libraries.

use std::collections::BTreeSet;

use super::file_tree::Tree;
use super::manifests;

const PROXIES: &str = "etcd-proxy";
const MEMBER_LIBRARIES: [&str; 2] = ["openraft", "rocksdb"];

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let used = dependencies(tree, PROXIES);
    let libraries = MEMBER_LIBRARIES.iter().filter(|library| used.contains(*library));
    libraries.map(|library| format!("{PROXIES} must not depend on {library}")).collect()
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
    fn an_indirect_dependency_of_a_proxy_is_reported() {
        let tree = Tree::of(&[
            ("crates/etcd-proxy/Cargo.toml", "[dependencies]\na.workspace = true"),
            ("crates/a/Cargo.toml", "[dependencies]\nrocksdb.workspace = true"),
            ("crates/b/Cargo.toml", "[dependencies]\nopenraft.workspace = true"),
        ]);
        assert_eq!(check(&tree), ["etcd-proxy must not depend on rocksdb"]);
    }
}
