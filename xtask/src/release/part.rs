//! One row of the table: a command, what it reads, and what it makes.

use super::area::Area;

/// In a part's command and in the path of what it makes, this stands for the target directory.
pub(super) const TARGET: &str = "$TARGET";

#[derive(Default)]
pub(super) struct Part {
    pub(super) name: String,
    /// Variables, a program and its arguments, with spaces between them. A word that ends with `/*` is repeated for
    /// each entry of the directory after its `=`.
    pub(super) line: String,
    /// What it reads beside the product.
    pub(super) areas: Vec<Area>,
    /// The starts of further paths that it reads.
    pub(super) paths: Vec<String>,
    /// The earlier parts whose files it takes.
    pub(super) needs: Vec<String>,
    /// A file or a directory.
    pub(super) makes: Option<String>,
    /// What this machine lacks to run it.
    pub(super) lacks: Option<String>,
}

impl Part {
    pub(super) fn new(name: &str, line: &str, areas: &[Area]) -> Part {
        Part { name: name.into(), line: line.into(), areas: areas.into(), ..Part::default() }
    }

    pub(super) fn needs(mut self, name: &str) -> Part {
        self.needs.push(name.into());
        self
    }

    pub(super) fn makes(self, path: &str) -> Part {
        Part { makes: Some(path.into()), ..self }
    }

    pub(super) fn reads(&self, path: &str, area: Area) -> bool {
        area == Area::Product
            || self.areas.contains(&area)
            || self.paths.iter().any(|start| path.starts_with(start))
    }
}
