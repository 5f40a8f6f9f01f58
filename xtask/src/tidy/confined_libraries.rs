//! Checks that certain libraries are used by only one crate.

use super::file_tree::Tree;
use super::manifests;

struct Rule {
    /// The text that marks a use in source code.
    pattern: &'static str,
    /// The dependency's name, if the rule covers the whole library.
    library: Option<&'static str>,
    owner: &'static str,
}

const RULES: [Rule; 6] = [
    Rule { pattern: "rocksdb::", library: Some("rocksdb"), owner: "etcd-storage" },
    Rule { pattern: "openraft::", library: Some("openraft"), owner: "etcd-raft" },
    Rule { pattern: "opentelemetry", library: Some("opentelemetry"), owner: "etcd-spans" },
    Rule { pattern: "tokio::net", library: None, owner: "etcd-transport" },
    Rule { pattern: "object_store::", library: Some("object_store"), owner: "etcd-backup" },
    Rule { pattern: "rustls_pemfile", library: Some("rustls-pemfile"), owner: "etcd-transport" },
];

/// Reports uses outside the owning crate. Code outside `crates/` and integration tests are exempt.
pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, text) in tree.iter() {
        let Some((name, rest)) = path.strip_prefix("crates/").and_then(|p| p.split_once('/'))
        else {
            continue;
        };
        for rule in RULES.iter().filter(|rule| rule.owner != name) {
            if rest.starts_with("src/") && rest.ends_with(".rs") {
                problems.extend(sources(path, text, rule));
            } else if rest == "Cargo.toml" {
                problems.extend(manifest(path, text, rule));
            }
        }
    }
    problems
}

fn sources(path: &str, text: &str, rule: &Rule) -> Vec<String> {
    (1..)
        .zip(text.lines())
        .filter(|(_, line)| line.contains(rule.pattern))
        .map(|(number, _)| format!("{path}:{number}: {} belongs to {}", rule.pattern, rule.owner))
        .collect()
}

fn manifest(path: &str, text: &str, rule: &Rule) -> Vec<String> {
    manifests::dependencies(text)
        .filter(|line| Some(line.library()) == rule.library)
        .map(|line| format!("{path}: {} belongs to {}", line.library(), rule.owner))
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
    fn only_the_owner_may_use_a_library() {
        let uses = "//! Uses.\nuse rocksdb::DB;\nuse openraft::Raft;\nuse tokio::net::TcpStream;\n";
        check_file(
            "crates/etcd-storage/src/log.rs",
            uses,
            expect![[r#"
            crates/etcd-storage/src/log.rs:3: openraft:: belongs to etcd-raft
            crates/etcd-storage/src/log.rs:4: tokio::net belongs to etcd-transport"#]],
        );
        check_file(
            "crates/etcd-raft/src/log.rs",
            uses,
            expect![[r#"
            crates/etcd-raft/src/log.rs:2: rocksdb:: belongs to etcd-storage
            crates/etcd-raft/src/log.rs:4: tokio::net belongs to etcd-transport"#]],
        );
        check_file("tests/src/lib.rs", uses, expect![[""]]);
        check_file("crates/etcd-storage/tests/all.rs", uses, expect![[""]]);
    }

    #[test]
    fn only_the_owner_may_depend_on_a_library() {
        let text = "[dependencies]\nrocksdb.workspace = true\ntokio.workspace = true\n";
        check_file(
            "crates/etcd-mvcc/Cargo.toml",
            text,
            expect!["crates/etcd-mvcc/Cargo.toml: rocksdb belongs to etcd-storage"],
        );
        check_file("crates/etcd-storage/Cargo.toml", text, expect![[""]]);
        check_file("tests/Cargo.toml", text, expect![[""]]);
    }
}
