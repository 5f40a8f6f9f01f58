//! Checks that a crate uses only crates in lower layers of the table in
//! `crates/README.md`.

use std::collections::BTreeMap;

use super::file_tree::Tree;
use crate::cargo::Package;

const MAP: &str = "crates/README.md";

/// Reports dependencies on the same or a higher layer, and differences between the table and
/// `crates/`.
pub(crate) fn check(tree: &Tree, packages: &[Package]) -> Vec<String> {
    let layers = layers(tree.get(MAP).unwrap_or_default());
    let mut problems = Vec::new();
    for name in tree.crates() {
        if !layers.contains_key(name) {
            problems.push(format!("{MAP}: {name} has no layer"));
        }
    }
    for name in layers.keys().filter(|name| !tree.crates().contains(*name)) {
        problems.push(format!("{MAP}: there is no crate {name}"));
    }
    for package in packages {
        let Some(layer) = layers.get(package.name.as_str()) else { continue };
        for dependency in &package.dependencies {
            let below = layers.get(dependency.name.as_str());
            if let Some(other) = below.filter(|other| *other >= layer) {
                problems.push(format!(
                    "{} (layer {layer}) uses {} (layer {other}): a crate uses only lower layers",
                    package.name, dependency.name
                ));
            }
        }
    }
    problems
}

/// Parses table rows like `| 3 | etcd-raft | … |`.
fn layers(map: &str) -> BTreeMap<&str, u8> {
    map.lines()
        .filter_map(|line| {
            let mut cells = line.strip_prefix('|')?.split('|').map(str::trim);
            let layer = cells.next()?.parse().ok()?;
            Some((cells.next()?.trim_matches('`'), layer))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cargo::Dependency;
    use expect_test::{Expect, expect};

    const TABLE: &str = "| layer | crate |\n|---|---|\n| 2 | `b` | x |\n| 2 | c | y |\n| 1 | a |\n";

    fn check_uses(map: &str, uses: &[(&str, &str)], expected: Expect) {
        let tree = Tree::of(&[
            (MAP, map),
            ("crates/a/Cargo.toml", ""),
            ("crates/b/Cargo.toml", ""),
            ("crates/c/Cargo.toml", ""),
        ]);
        let package = |(name, other): &(&str, &str)| Package {
            license: None,
            source: None,
            id: String::new(),
            name: (*name).to_owned(),
            version: String::new(),
            manifest_path: String::new().into(),
            dependencies: vec![Dependency { name: (*other).to_owned() }],
        };
        let packages: Vec<_> = uses.iter().map(package).collect();
        expected.assert_eq(&check(&tree, &packages).join("\n"));
    }

    #[test]
    fn dependencies_on_lower_layers_are_allowed() {
        check_uses(TABLE, &[("b", "a"), ("c", "a"), ("a", "bytes")], expect![[""]]);
    }

    #[test]
    fn dependencies_on_the_same_or_a_higher_layer_are_reported() {
        check_uses(
            TABLE,
            &[("a", "b"), ("c", "b")],
            expect![[r#"
            a (layer 1) uses b (layer 2): a crate uses only lower layers
            c (layer 2) uses b (layer 2): a crate uses only lower layers"#]],
        );
    }

    #[test]
    fn the_map_has_every_crate_and_no_other() {
        check_uses(
            "| 1 | a |\n| 2 | b |\n| 3 | d |",
            &[],
            expect![[r#"
            crates/README.md: c has no layer
            crates/README.md: there is no crate d"#]],
        );
    }
}
