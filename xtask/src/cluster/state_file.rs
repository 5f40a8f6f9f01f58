//! `cluster.json`: the state that the cluster commands share.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use serde::{Deserialize, Serialize};

use super::member::Member;
use super::topology::Topology;

/// The cluster in `target/cluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cluster {
    /// The topology that the user requested.
    pub(crate) shape: Topology,
    /// The server that the members run.
    pub(crate) program: PathBuf,
    pub(crate) members: Vec<Member>,
}

impl Cluster {
    /// The cluster that was started last in this directory, if there ever was one.
    pub(crate) fn find(directory: &Path) -> Result<Option<Cluster>> {
        let path = file(directory);
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).with_context(|| format!("reading {}", path.display())),
        };
        serde_json::from_slice(&text).map(Some).with_context(|| {
            format!(
                "{} is not readable; `cargo xtask cluster-up --fresh` starts anew",
                path.display()
            )
        })
    }

    /// Like [`Cluster::find`], but fails if there is no cluster.
    pub(crate) fn read(directory: &Path) -> Result<Cluster> {
        Cluster::find(directory)?
            .ok_or_else(|| anyhow!("there is no cluster here; `cargo xtask cluster-up` starts one"))
    }

    /// Writes `cluster.json` atomically.
    pub(crate) fn save(&self, directory: &Path) -> Result<()> {
        fs::create_dir_all(directory)
            .with_context(|| format!("creating {}", directory.display()))?;
        let temporary = directory.join("cluster.json.part");
        fs::write(&temporary, serde_json::to_vec_pretty(self)?)?;
        fs::rename(&temporary, file(directory)).context("writing cluster.json")
    }

    /// Returns the index of a member, given its name or its number (starting at 1).
    pub(crate) fn position(&self, member: &str) -> Result<usize> {
        let by_name = self.members.iter().position(|m| m.name == member);
        let by_number = member.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
        by_name.or(by_number).filter(|position| *position < self.members.len()).ok_or_else(|| {
            let names: Vec<_> = self.members.iter().map(|m| m.name.as_str()).collect();
            anyhow!("there is no member {member}; there are {}", names.join(", "))
        })
    }
}

fn file(directory: &Path) -> PathBuf {
    directory.join("cluster.json")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::plan;
    use crate::cluster::topology::Security;

    fn cluster() -> Cluster {
        plan::local(Path::new("/c"), 3, 2379, Security::Plain).unwrap()
    }

    #[test]
    fn a_saved_cluster_round_trips() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("new");
        assert_eq!(Cluster::find(&path).unwrap(), None);
        let mut cluster = cluster();
        cluster.members[1].process = Some(42);
        cluster.save(&path).unwrap();
        assert_eq!(Cluster::read(&path).unwrap(), cluster);
    }

    #[test]
    fn a_corrupt_file_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(file(directory.path()), "{").unwrap();
        assert!(Cluster::find(directory.path()).unwrap_err().to_string().contains("--fresh"));
    }

    #[test]
    fn a_member_is_found_by_name_and_by_number() {
        let cluster = cluster();
        assert_eq!(cluster.position("m2").unwrap(), 1);
        assert_eq!(cluster.position("3").unwrap(), 2);
        for unknown in ["0", "4", "m4", ""] {
            let error = cluster.position(unknown).unwrap_err().to_string();
            assert!(error.contains("m1, m2, m3"), "{error}");
        }
    }
}
