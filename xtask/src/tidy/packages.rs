//! Checks what users of the crates rely on: a licence in each package, and the README's example.

use super::file_tree::Tree;

/// Its examples are doctests.
const TESTED: &str = "crates/etcd-server/README.md";

pub(super) fn check(tree: &Tree) -> Vec<String> {
    let packages = tree.iter().filter_map(|(path, _)| path.strip_suffix("/Cargo.toml"));
    let licences = packages.map(|it| format!("{it}/LICENSE"));
    let missing = licences.filter(|path| tree.get(path) != tree.get("LICENSE"));
    let mut problems =
        Vec::from_iter(missing.map(|it| format!("{it}: link the root's licence here")));

    let words = |text: &str| String::from_iter(text.split_whitespace());
    let [readme, tested] = ["README.md", TESTED].map(|it| words(tree.get(it).unwrap_or_default()));
    let mut examples = readme.split("```").filter_map(|block| block.strip_prefix("rust"));
    if !examples.all(|example| tested.contains(example)) {
        problems.push(format!("README.md: its Rust code must be part of an example in {TESTED}"));
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_licence_and_an_untested_example_are_reported() {
        let files = [
            ("LICENSE", "text"),
            ("README.md", "```rust\nrun();\n```"),
            ("crates/a/Cargo.toml", ""),
            ("crates/a/LICENSE", "text"),
            (TESTED, "fn main() { run(); }"),
        ];
        assert_eq!([3, 4, 5].map(|count| check(&Tree::of(&files[..count])).len()), [2, 1, 0]);
    }
}
