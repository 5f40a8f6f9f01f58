//! `cargo xtask figures`: measures a release beside etcd, and writes the published figures.

mod results;
mod runs;
mod template;

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::checkout::Checkout;
use crate::codegen;
use results::Results;

/// The templates of the generated blocks.
const README: &str = include_str!("figures/readme.txt");
const PERFORMANCE: &str = include_str!("figures/performance.txt");

/// The pages with figures, and their templates.
const PAGES: [(&str, &str); 2] =
    [("README.md", README), ("deploy/manual/performance.md", PERFORMANCE)];

/// Options of `figures`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// The API server of Kubernetes 1.38 or later.
    #[arg(long, value_name = "PATH", default_value = "kube-apiserver")]
    kube_apiserver: PathBuf,
}

/// Writes no page unless all figures have been measured.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    let server = runs::unpack_server(checkout)?;
    let results = runs::measure(checkout, &server, &options.kube_apiserver)?;
    let pages = PAGES.into_iter().map(|(name, blocks)| page(checkout, name, blocks, &results));
    for (path, text) in pages.collect::<Result<Vec<_>>>()? {
        fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
    }
    // This draws the plots of the new tables.
    codegen::run(checkout, &codegen::Options { check: false, server: Some(server) })?;
    say!("Wrote the figures. Check that the text around them still holds");
    Ok(())
}

fn page(
    checkout: &Checkout,
    name: &str,
    blocks: &str,
    results: &Results,
) -> Result<(PathBuf, String)> {
    let path = checkout.root.join(name);
    let blocks = template::fill(blocks, |placeholder| results.text(placeholder))?;
    let text = template::replace_blocks(&fs::read_to_string(&path)?, &blocks);
    Ok((path, text.with_context(|| format!("updating {name}"))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_have_the_blocks_of_their_templates() {
        for (name, blocks) in PAGES {
            let page = fs::read_to_string(format!("../{name}")).unwrap();
            template::replace_blocks(&page, blocks).unwrap();
        }
    }
}
