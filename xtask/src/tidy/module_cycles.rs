//! Rejects dependency cycles between sibling modules. A module and its children may use each other.

use std::collections::{BTreeMap, BTreeSet};

use super::file_tree::Tree;
use super::module_graph::{Module, Modules};

/// Reports the cycles in each crate.
pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut crates: BTreeMap<&str, Modules> = BTreeMap::new();
    for (path, text) in tree.sources() {
        if let Some((name, file)) = path.split_once("/src/") {
            crates.entry(name).or_default().add(file, text);
        }
    }
    let problems = crates.iter().flat_map(|(name, modules)| {
        cycles(modules).into_iter().map(move |cycle| {
            let modules: Vec<String> = cycle.iter().map(|module| module.join("/")).collect();
            format!("{name}: modules use each other in a cycle: {}", modules.join(", "))
        })
    });
    problems.collect()
}

/// Returns the strongly connected components of sibling modules.
fn cycles(modules: &Modules) -> BTreeSet<BTreeSet<Module>> {
    let mut uses: BTreeMap<Module, BTreeSet<Module>> = BTreeMap::new();
    for (module, used) in modules.uses() {
        // Attributes the use to the two ancestors that are siblings.
        let shared = module.iter().zip(&used).take_while(|(one, other)| one == other).count();
        if let (Some(module), Some(used)) = (module.get(..=shared), used.get(..=shared)) {
            uses.entry(module.to_vec()).or_default().insert(used.to_vec());
        }
    }
    let reached: BTreeMap<&Module, BTreeSet<&Module>> =
        uses.keys().map(|module| (module, reached_from(module, &uses))).collect();
    let cycles = reached.iter().map(|(module, others)| {
        let reaches_back =
            |other: &&&Module| reached.get(**other).is_some_and(|reached| reached.contains(module));
        others.iter().filter(reaches_back).map(|other| (*other).clone()).collect()
    });
    cycles.filter(|cycle: &BTreeSet<Module>| !cycle.is_empty()).collect()
}

fn reached_from<'m>(
    module: &Module,
    uses: &'m BTreeMap<Module, BTreeSet<Module>>,
) -> BTreeSet<&'m Module> {
    let mut reached = BTreeSet::new();
    let mut next: Vec<&Module> = uses.get(module).into_iter().flatten().collect();
    while let Some(module) = next.pop() {
        if reached.insert(module) {
            next.extend(uses.get(module).into_iter().flatten());
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::{Expect, expect};

    fn check_files(files: &[(&str, &str)], expected: Expect) {
        expected.assert_eq(&check(&Tree::of(files)).join("\n"));
    }

    #[test]
    fn a_cycle_of_siblings_is_reported() {
        check_files(
            &[
                ("crates/x/src/a.rs", "use crate::b::B;"),
                ("crates/x/src/b.rs", "use crate::c::d::D;"),
                ("crates/x/src/c.rs", "mod d;"),
                ("crates/x/src/c/d.rs", "use crate::a::A;"),
                ("crates/x/src/e.rs", "use crate::a::A;"),
                ("crates/y/src/a.rs", "use crate::b::B;"),
                ("crates/y/src/b.rs", "use crate::c::C;"),
            ],
            expect!["crates/x: modules use each other in a cycle: a, b, c"],
        );
    }

    #[test]
    fn a_parent_and_its_children_may_use_each_other() {
        check_files(
            &[
                ("crates/x/src/lib.rs", "mod a;\npub use a::A;\n"),
                ("crates/x/src/a.rs", "use crate::root;\nuse crate::a::b::B;"),
                ("crates/x/src/a/b.rs", "use super::A;"),
            ],
            expect![[""]],
        );
    }
}
