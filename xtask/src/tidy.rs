//! `cargo xtask tidy`: checks the layout and style rules that the compiler does not enforce.

pub(crate) mod file_tree;
mod layout;
mod source_text;
pub(crate) mod links;
mod manifests;
mod packages;
mod confined_libraries;
mod crate_layering;
mod proxy_dependencies;
mod host_allocator;
mod json_order;
mod module_graph;
mod module_cycles;

use anyhow::{Result, bail};

use crate::cargo;
use crate::checkout::Checkout;
use file_tree::Tree;

/// Checks all rules, and fails with a list of the violations.
pub(crate) fn run(checkout: &Checkout) -> Result<()> {
    let tree = Tree::read(&checkout.root)?;
    let packages = cargo::workspace(&checkout.root)?.packages;
    let mut problems = layout::check(&tree);
    problems.extend(source_text::check(&tree));
    problems.extend(source_text::check_machine(&tree, &checkout.root));
    problems.extend(links::check(&tree));
    problems.extend(manifests::check(&tree));
    problems.extend(confined_libraries::check(&tree));
    problems.extend(module_cycles::check(&tree));
    problems.extend(crate_layering::check(&tree, &packages));
    problems.extend(proxy_dependencies::check(&tree));
    problems.extend(host_allocator::check(&checkout.root)?);
    problems.extend(json_order::check(&tree));
    problems.extend(packages::check(&tree));
    if !problems.is_empty() {
        bail!("tidy found problems:\n{}", problems.join("\n"));
    }
    Ok(())
}
