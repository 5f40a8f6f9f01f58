//! The archive of the Helm chart, which `helm install` takes in place of its directory.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::file_tree::FileTree;

/// The chart's name. Helm gives it to the archive, and to the directory in it.
const NAME: &str = "etcd";

/// Writes the chart of the checkout at `sources` to `out`. Its files get this `time`.
pub(super) fn package(sources: &Path, time: u64, work: &FileTree, out: &FileTree) -> Result<()> {
    let chart = sources.join("deploy/helm");
    let text = fs::read_to_string(chart.join("Chart.yaml")).context("reading Chart.yaml")?;
    let version = text.lines().find_map(|line| line.strip_prefix("version: "));
    let name = format!("{NAME}-{}", version.context("the chart has no version")?);
    let files = work.subtree("chart")?;
    files.copy(&chart, NAME)?;
    files.tar(&out.path(&name), time)?;
    out.gzip(&name)?;
    Ok(fs::rename(out.path(&format!("{name}.gz")), out.path(&format!("{name}.tgz")))?)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::subprocess::output;

    #[test]
    fn the_archive_has_the_name_and_the_layout_that_helm_gives_it() {
        let directory = tempfile::tempdir().unwrap();
        let work = FileTree::create(directory.path().join("work")).unwrap();
        work.write("deploy/helm/Chart.yaml", "apiVersion: v2\nversion: 1.2.3\n").unwrap();
        let out = work.subtree("out").unwrap();
        package(&work.root, 7, &work, &out).unwrap();
        assert_eq!(out.files().unwrap(), ["etcd-1.2.3.tgz"]);
        let listed = output(Command::new("tar").arg("-tzf").arg(out.path("etcd-1.2.3.tgz")));
        assert_eq!(listed.unwrap(), "etcd/\netcd/Chart.yaml\n");
    }
}
