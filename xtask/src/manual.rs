//! `cargo xtask manual`: builds the manual's site, and lays out the pages that go into the packages.

mod excerpt;
mod mdbook;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::checkout::Checkout;
use crate::subprocess::run_checked;
use crate::tidy::file_tree::Tree;
use crate::tidy::links;
use excerpt::Excerpt;

/// The site's directory among the pages of a package.
pub(crate) const SITE: &str = "html";

/// Paths in the checkout, and their names in a package, which are those of etcd's archives.
const IN_PACKAGES: [(&str, &str); 5] = [
    ("LICENSE", "LICENSE"),
    ("README.md", "README.md"),
    ("crates/etcdctl/README.md", "README-etcdctl.md"),
    ("crates/etcdutl/README.md", "README-etcdutl.md"),
    ("deploy", "Documentation"),
];
/// Paths in the checkout, and their names in the book. mdBook renames a `README.md` too, but not the links to it.
const IN_BOOK: [(&str, &str); 3] =
    [("deploy/book.toml", "book.toml"), ("deploy/README.md", "src/index.md"), ("deploy", "src")];
const ALERTS: &str = "deploy/helm/monitoring/etcd-rules.yaml";

pub(crate) fn run(checkout: &Checkout) -> Result<()> {
    let pages = write(checkout)?;
    say!("Open {}", pages.join(SITE).join("index.html").display());
    Ok(())
}

/// Writes the pages of the packages and the site, and returns their directory. Fails if a link is dead.
pub(crate) fn write(checkout: &Checkout) -> Result<PathBuf> {
    let mdbook = mdbook::provide(checkout)?;
    let tree = Tree::read(&checkout.root)?;
    // An excerpt would turn these into text.
    refuse(&links::check_pages(&tree), &checkout.root)?;

    let pages = checkout.target.join("manual");
    if pages.exists() {
        fs::remove_dir_all(&pages).context("removing the earlier site")?;
    }
    Excerpt { checkout: &tree, places: &IN_PACKAGES }.write(&pages)?;
    let book = tempfile::tempdir()?;
    Excerpt { checkout: &tree, places: &IN_BOOK }.write(book.path())?;
    let mut build = Command::new(mdbook);
    run_checked(build.arg("build").arg(book.path()).arg("--dest-dir").arg(pages.join(SITE)))?;
    write_redirects(tree.get(ALERTS).context(ALERTS)?, &pages.join(SITE))?;

    refuse(&links::check_pages(&Tree::read(&pages)?), &pages)?;
    Ok(pages)
}

/// An alert's `runbook_url` ends in `.md`, as in the repository. A web server takes that name for a
/// directory, and its index leads to the page.
fn write_redirects(alerts: &str, site: &Path) -> Result<()> {
    for link in links::manual_pages(alerts) {
        let name = link.rsplit('/').next().and_then(|file| file.split_once(".md"));
        let (name, _) = name.with_context(|| format!("{link} is no page"))?;
        let directory = site.join(format!("manual/{name}.md"));
        fs::create_dir_all(&directory)?;
        let redirect = format!(
            "<!DOCTYPE html>\n<a href=\"../{name}.html\">Continue to the runbook</a>\n\
             <script>location.replace('../{name}.html' + location.hash)</script>\n"
        );
        fs::write(directory.join("index.html"), redirect)?;
    }
    Ok(())
}

fn refuse(dead_links: &[String], directory: &Path) -> Result<()> {
    let list = dead_links.join("\n");
    ensure!(dead_links.is_empty(), "links are dead in {}:\n{list}", directory.display());
    Ok(())
}
