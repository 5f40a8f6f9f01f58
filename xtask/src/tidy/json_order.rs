//! No library reorders the JSON maps of the program that uses it.
//!
//! Cargo unifies features, so those that a library turns on apply to the whole program.

use super::file_tree::Tree;

pub(super) fn check(tree: &Tree) -> Vec<String> {
    let mut problems = Vec::from_iter(check_json_order(tree, "Cargo.toml"));
    for name in tree.crates() {
        if tree.get(&format!("crates/{name}/src/lib.rs")).is_some() {
            problems.extend(check_json_order(tree, &format!("crates/{name}/Cargo.toml")));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_that_reorders_json_is_reported() {
        let manifest = "[dependencies]\nserde_json = { features = [\"preserve_order\"] }\n";
        assert_eq!(
            check(&Tree::of(&[("crates/a/src/lib.rs", ""), ("crates/a/Cargo.toml", manifest)])),
            ["crates/a/Cargo.toml: preserve_order reorders the JSON maps of other programs"]
        );
    }
}
