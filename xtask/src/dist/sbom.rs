//! Lists what is linked into the programs: a CycloneDX bill of materials, and the licences' texts.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::ARCHITECTURE;
use super::file_tree::FileTree;
use super::programs::PACKAGES;
use crate::cargo::{self, Package};
use crate::subprocess::output;
use crate::target::Target;

pub(super) const FILE: &str = "sbom.cdx.json";
pub(super) const LICENSES: &str = "THIRD-PARTY-LICENSES";
/// C and C++ libraries whose licence differs from that of the crate that bundles them. Their
/// version follows the `+` in the crate's.
const BUNDLED: [(&str, &str, &str); 4] = [
    ("librocksdb-sys", "rocksdb", "(Apache-2.0 OR GPL-2.0-only) AND BSD-3-Clause"),
    ("lz4-sys", "lz4", "BSD-2-Clause"),
    ("tikv-jemalloc-sys", "jemalloc", "BSD-2-Clause"),
    ("zstd-sys", "zstd", "BSD-3-Clause OR GPL-2.0-only"),
];

/// The builder's libraries that the programs contain: their Debian packages, names and licences.
pub(super) const SYSTEM: [(&str, &str, &str); 2] = [
    ("libc6", "glibc", "LGPL-2.1-or-later"),
    ("libstdc++6", "libstdc++", "GPL-3.0-or-later WITH GCC-exception-3.1"),
];

/// Writes both files to `documents`.
pub(super) fn write(
    root: &Path,
    target: &Target,
    version: &str,
    documents: &FileTree,
) -> Result<()> {
    // Unlike `cargo metadata`, this leaves out what only tests and tools switch on.
    let mut tree = cargo::command(root);
    tree.args(["tree", "--locked", "--prefix=none", "--edges=normal,no-proc-macro"]);
    tree.args(PACKAGES.map(|package| format!("--package={package}")));
    let tree = output(tree.args(["--target", &target.triple]))?;
    let linked: BTreeSet<_> = tree.lines().filter_map(|line| line.split(" (").next()).collect();
    let mut packages = cargo::graph_for(root, &target.triple)?.packages;
    packages.retain(|package| linked.contains(label(package).as_str()));
    let mut components = packages.iter().map(component).collect::<Result<Vec<_>>>()?;
    let mut glibc = Command::new("dpkg-query");
    glibc.args(["--show", "--showformat=${Version}", &format!("libc6:{ARCHITECTURE}")]);
    // The compiler links its own libstdc++, which need not be Debian's.
    let mut compiler = Command::new("g++");
    compiler.arg("-dumpfullversion");
    for ((_, name, license), mut query) in SYSTEM.into_iter().zip([glibc, compiler]) {
        components.push(library(name, output(&mut query)?.trim(), license));
    }
    let bom = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {"type": "application", "name": "etcd-rust", "version": version}},
        "components": components,
    });
    documents.write(FILE, format!("{bom:#}\n"))?;
    documents.write(LICENSES, license_texts(&packages)?)
}

fn label(package: &Package) -> String {
    format!("{} v{}", package.name, package.version)
}

fn library(name: &str, version: &str, license: &str) -> Value {
    let licenses = json!([{"expression": license}]);
    json!({"type": "library", "name": name, "version": version, "licenses": licenses})
}

fn component(package: &Package) -> Result<Value> {
    let Package { name, version, license, .. } = package;
    let license = license.as_ref().with_context(|| format!("{name} names no licence"))?;
    let choices: Vec<_> = license.split('/').map(str::trim).collect();
    let mut component = library(name, version, &choices.join(" OR "));
    // A package URL would name the registry's crate of the same name.
    if package.source.is_some() {
        component["purl"] = format!("pkg:cargo/{name}@{}", version.replace('+', "%2B")).into();
    }
    if let Some((_, bundled, license)) = BUNDLED.iter().find(|(wrapper, ..)| wrapper == name) {
        let (_, suffix) = version.split_once('+').context("a bundled library has no version")?;
        let version = suffix.trim_start_matches(bundled).trim_start_matches(['-', '.']);
        component["components"] = json!([library(bundled, version, license)]);
    }
    Ok(component)
}

/// Returns each distinct text once, under the names of the files that have it.
fn license_texts(packages: &[Package]) -> Result<String> {
    let mut texts: BTreeMap<String, String> = BTreeMap::new();
    for package in packages.iter().filter(|package| package.source.is_some()) {
        let sources = FileTree { root: package.directory().to_owned() };
        for file in sources.files()? {
            let name = file.rsplit('/').next().unwrap_or_default().to_uppercase();
            let starts = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];
            if starts.iter().any(|start| name.starts_with(start)) {
                let text = String::from_utf8_lossy(&fs::read(sources.path(&file))?).into_owned();
                *texts.entry(text).or_default() += &format!("==== {}: {file}\n", label(package));
            }
        }
    }
    Ok(texts.iter().map(|(text, files)| format!("{files}\n{text}\n")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_component_has_an_spdx_expression_and_its_bundled_library() {
        let mut package: Package = serde_json::from_value(json!({
            "id": "", "name": "lz4-sys", "version": "1.1.0+lz4-1.10.0", "manifest_path": "",
            "dependencies": [], "license": "MIT / ISC", "source": "registry",
        }))
        .unwrap();
        let listed = component(&package).unwrap();
        assert_eq!(listed["licenses"][0]["expression"], "MIT OR ISC");
        assert_eq!(listed["purl"], "pkg:cargo/lz4-sys@1.1.0%2Blz4-1.10.0");
        assert_eq!(listed["components"][0]["version"], "1.10.0");
        package.license = None;
        assert!(component(&package).is_err());
    }
}
