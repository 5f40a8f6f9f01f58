//! The modules of a crate, and which of them each one uses.

use std::collections::{BTreeMap, BTreeSet};

/// The names of a module and of its parents below the crate's root, outermost first.
pub(crate) type Module = Vec<String>;

/// The sources of a crate by module, without comments and tests.
#[derive(Default)]
pub(crate) struct Modules {
    sources: BTreeMap<Module, String>,
}

/// A path in a `use` declaration, and the name that it declares.
struct Import {
    path: String,
    name: String,
}

impl Modules {
    /// Adds a file, whose path is relative to the crate's `src`.
    pub(crate) fn add(&mut self, path: &str, text: &str) {
        let path = path.trim_end_matches(".rs");
        let path = path.strip_suffix("/mod").unwrap_or(path);
        if path.ends_with("tests") {
            return;
        }
        let module = match path {
            "lib" | "main" => Module::new(),
            path => path.split('/').map(str::to_owned).collect(),
        };
        // Unit tests are at the end of their file.
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let lines = code.lines().map(|line| line.split("//").next().unwrap_or_default());
        self.sources.insert(module, lines.collect::<Vec<_>>().join("\n"));
    }

    /// All pairs of a module and another one that it uses.
    pub(crate) fn uses(&self) -> BTreeSet<(&Module, Module)> {
        let uses = self.sources.iter().flat_map(|(module, source)| {
            let imports = imports(source).into_iter().map(|import| import.path);
            let used = imports.chain(inline_paths(source));
            used.filter_map(move |path| Some((module, self.resolve(module, &path)?)))
        });
        uses.filter(|(module, used)| *module != used).collect()
    }

    /// The module that declares what a path names. Follows re-exports. `None` for other crates.
    fn resolve(&self, from: &Module, path: &str) -> Option<Module> {
        let mut parts = path.split("::").peekable();
        let mut module = from.clone();
        match *parts.peek()? {
            "crate" => {
                parts.next();
                module.clear();
            }
            "self" => drop(parts.next()),
            "super" => {
                while parts.next_if_eq(&"super").is_some() {
                    module.pop()?;
                }
            }
            child if self.sources.contains_key(&child_of(from, child)) => {}
            _ => return None,
        }
        for part in parts {
            let child = child_of(&module, part);
            if !self.sources.contains_key(&child) {
                return Some(self.re_exported(&module, part).unwrap_or(module));
            }
            module = child;
        }
        Some(module)
    }

    fn re_exported(&self, module: &Module, name: &str) -> Option<Module> {
        let imports = imports(self.sources.get(module)?);
        let import = imports.into_iter().find(|import| import.name == name)?;
        // Only an import from a child module counts as a re-export.
        let child = child_of(module, import.path.trim_start_matches("self::").split("::").next()?);
        let is_child = self.sources.contains_key(&child);
        is_child.then(|| self.resolve(module, &import.path)).flatten()
    }
}

fn child_of(module: &Module, name: &str) -> Module {
    let mut child = module.clone();
    child.push(name.to_owned());
    child
}

/// The paths of all `use` declarations.
fn imports(source: &str) -> Vec<Import> {
    let mut imports = Vec::new();
    for statement in source.split(';') {
        let lines: Vec<&str> = statement.lines().collect();
        let is_start = |line: &&str| {
            let line = line.trim_start();
            line.starts_with("use ") || line.starts_with("pub") && line.contains(" use ")
        };
        let Some(start) = lines.iter().rposition(is_start) else { continue };
        if let Some((_, tree)) = lines[start..].join(" ").split_once("use ") {
            expand("", tree, &mut imports);
        }
    }
    imports
}

/// Adds each path of a tree like `a::{b, c::d as e}`.
fn expand(prefix: &str, tree: &str, imports: &mut Vec<Import>) {
    let tree = tree.trim();
    if let Some((start, rest)) = tree.split_once('{') {
        let prefix = format!("{prefix}{}", start.trim());
        let inner = rest.strip_suffix('}').unwrap_or(rest);
        let mut depth = 0;
        let branches = inner.split(|letter| {
            depth += i32::from(letter == '{') - i32::from(letter == '}');
            letter == ',' && depth == 0
        });
        branches.for_each(|branch| expand(&prefix, branch, imports));
    } else if !tree.is_empty() {
        let (path, alias) = tree.split_once(" as ").unwrap_or((tree, ""));
        let path = format!("{prefix}{path}").trim_end_matches("::self").to_owned();
        let last = path.rsplit("::").next().unwrap_or_default();
        let name = if alias.is_empty() { last } else { alias }.to_owned();
        imports.push(Import { path, name });
    }
}

/// Paths in the code that begin with `crate` or `super`.
fn inline_paths(source: &str) -> Vec<String> {
    let is_name = |letter: char| letter.is_alphanumeric() || letter == '_';
    let starts = ["crate::", "super::"].into_iter().flat_map(|start| source.match_indices(start));
    let starts = starts.filter(|(at, _)| {
        !source[..*at].ends_with(|letter: char| is_name(letter) || letter == ':' || letter == '$')
    });
    let paths = starts.map(|(at, _)| {
        let rest = &source[at..];
        let end = rest.find(|letter: char| !is_name(letter) && letter != ':');
        rest[..end.unwrap_or(rest.len())].trim_end_matches(':').to_owned()
    });
    // In `use crate::{…}` the path ends at the brace.
    paths.filter(|path| path.contains("::")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::{Expect, expect};

    fn check(files: &[(&str, &str)], expected: Expect) {
        let mut modules = Modules::default();
        files.iter().for_each(|(path, text)| modules.add(path, text));
        let uses = modules.uses().into_iter();
        let uses = uses.map(|(module, used)| format!("{}->{}", module.join("/"), used.join("/")));
        expected.assert_eq(&uses.collect::<Vec<_>>().join(" "));
    }

    #[test]
    fn imports_and_paths_are_uses() {
        let text = "use std::fs;\nuse crate::{\n    b::{self, X},\n    c::Y as Z,\n};\n\
                    fn f() -> crate::d::W { super::e::g() }\n";
        check(
            &[("a.rs", text), ("b.rs", ""), ("c.rs", ""), ("d.rs", ""), ("e.rs", "")],
            expect!["a->b a->c a->d a->e"],
        );
    }

    #[test]
    fn a_re_export_is_a_use_of_the_module_that_declares_it() {
        let lib = "mod a;\nmod b;\n\npub use b::{One, c::Two};\n";
        let files = [
            ("lib.rs", lib),
            ("a.rs", "use crate::Two;"),
            ("b.rs", ""),
            ("b/c.rs", "use super::X;"),
        ];
        check(&files, expect!["->b ->b/c a->b/c b/c->b"]);
    }

    #[test]
    fn comments_and_tests_use_nothing() {
        let text = "// use crate::b;\n#[cfg(test)]\nmod tests {\n    use crate::b;\n}\n";
        check(&[("a.rs", text), ("b.rs", ""), ("b_tests.rs", "use crate::a;")], expect![[""]]);
    }
}
