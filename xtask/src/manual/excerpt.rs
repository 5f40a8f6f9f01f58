//! A part of the checkout under other names, such as the pages in a package. Its links keep working.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::markdown;
use crate::tidy::file_tree::Tree;

pub(super) struct Excerpt<'a> {
    pub(super) checkout: &'a Tree,
    /// Files and directories of the checkout, and their names in the excerpt. The first match counts.
    pub(super) places: &'a [(&'a str, &'a str)],
}

impl Excerpt<'_> {
    /// Writes all files of the excerpt into `directory`.
    pub(super) fn write(&self, directory: &Path) -> Result<()> {
        for (path, text) in self.checkout.iter() {
            let Some(place) = self.place(path) else { continue };
            let file = directory.join(&place);
            fs::create_dir_all(file.parent().unwrap_or(directory))?;
            let text = if path.ends_with(".md") { &self.page(path, &place, text)? } else { text };
            fs::write(&file, text).with_context(|| format!("writing {}", file.display()))?;
        }
        Ok(())
    }

    /// Returns the name in the excerpt of a file of the checkout.
    fn place(&self, path: &str) -> Option<String> {
        self.places.iter().find_map(|(source, name)| {
            let rest = path.strip_prefix(source)?;
            let place = format!("{name}{rest}").trim_start_matches('/').to_owned();
            (rest.is_empty() || rest.starts_with('/')).then_some(place)
        })
    }

    /// Returns the page with links that work at `place`. A link to a file that the excerpt lacks, or to
    /// a directory without a README, becomes text that names its path.
    fn page(&self, path: &str, place: &str, text: &str) -> Result<String> {
        let mut page = text.to_owned();
        // Going backwards keeps the spans of the remaining links valid.
        for link in markdown::local_links(text).into_iter().rev() {
            let (file, anchor) =
                link.target.split_at(link.target.find('#').unwrap_or(link.target.len()));
            if file.is_empty() {
                continue;
            }
            let written = &text[link.span.clone()];
            let (label, _) = written
                .rsplit_once("](")
                .with_context(|| format!("{path}: write {written} as [text](target)"))?;
            let target = markdown::resolve(path, file)
                .with_context(|| format!("{path}: {file} leaves the repository"))?;
            let new_link = match self.place_of_target(&target) {
                Some(new_target) => format!("{label}]({}{anchor})", relative(place, &new_target)),
                None => format!(
                    "{} (`{target}{anchor}` in the repository)",
                    label.trim_start_matches(['!', '['])
                ),
            };
            page.replace_range(link.span, &new_link);
        }
        Ok(page)
    }

    /// A link to a directory leads to its README.
    fn place_of_target(&self, target: &str) -> Option<String> {
        let readme = Path::new(target).join("README.md");
        let mut files = [target, readme.to_str()?].into_iter();
        self.place(files.find(|file| self.checkout.get(file).is_some())?)
    }
}

/// Returns the link from the page `from` to the file `to`.
fn relative(from: &str, to: &str) -> String {
    let mut directories = Vec::from_iter(from.split('/'));
    directories.pop();
    let parts = Vec::from_iter(to.split('/'));
    let shared = directories.iter().zip(&parts).take_while(|(own, other)| own == other).count();
    "../".repeat(directories.len() - shared) + &parts[shared..].join("/")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::links;
    use expect_test::expect;

    #[test]
    fn links_follow_their_files_and_the_others_become_text() {
        let page = "# A\n[top](#a) [`tool`](../../tool#use) ![plot](b.svg) [chart](../helm)\n\
                    [code](../../tool/main.rs) [web](https://example.com) `[no](link)`\n";
        let checkout = Tree::of(&[
            ("deploy/pages/a.md", page),
            ("deploy/pages/b.svg", ""),
            ("deploy/helm/values.yaml", ""),
            ("deployed.md", ""),
            ("tool/README.md", "# Use\n[a](../deploy/pages/a.md#a)"),
            ("tool/main.rs", ""),
        ]);
        let places = [("tool/README.md", "README-tool.md"), ("deploy", "Docs")];
        let directory = tempfile::tempdir().unwrap();
        Excerpt { checkout: &checkout, places: &places }.write(directory.path()).unwrap();
        let written = Tree::read(directory.path()).unwrap();
        assert_eq!(written.iter().count(), 4);
        assert_eq!(links::check_pages(&written), [""; 0]);
        expect![[r"
            # A
            [top](#a) [`tool`](../../README-tool.md#use) ![plot](b.svg) chart (`deploy/helm` in the repository)
            code (`tool/main.rs` in the repository) [web](https://example.com) `[no](link)`
        "]]
        .assert_eq(written.get("Docs/pages/a.md").unwrap());
    }
}
