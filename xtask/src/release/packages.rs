//! The packages that a release checks.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::dist::{self, origin};

#[derive(PartialEq, Eq)]
pub(super) struct Packages {
    /// The text of [`origin::FILE`].
    pub(super) origin: String,
    pub(super) checksums: String,
}

impl Packages {
    /// Fails unless the files in `dist` are whole, and were made from the checkout as it is now.
    pub(super) fn verify(root: &Path, dist: &Path) -> Result<Packages> {
        let commit = origin::commit(root)?.context(
            "a release is of one commit: commit or remove the changes that `git status` shows",
        )?;
        let origin = fs::read_to_string(dist.join(origin::FILE)).unwrap_or_default();
        ensure!(
            origin.lines().next() == Some(&commit),
            "{} has no packages of this commit: run `cargo xtask dist`",
            dist.display()
        );
        Ok(Packages { origin, checksums: dist::verify_checksums(dist)? })
    }
}

/// Unpacks the programs of the tarball into a new directory, and returns the server's path.
pub(super) fn unpack(dist: &Path, directory: &Path) -> Result<PathBuf> {
    // The tests know this project's server by that name.
    let server = directory.join("etcd-server");
    fs::rename(dist::unpack(dist, directory)?, &server)?;
    Ok(server)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::subprocess::run_checked;

    const SET_UP: &str = r#"
git init --quiet && echo dist > .gitignore && git add .gitignore
git -c user.name=a -c user.email=a@example.com -c commit.gpgsign=false commit --quiet --message one
mkdir -p dist/top/Documentation && cd dist
for name in etcd etcdctl etcdutl Documentation/etcd; do echo $name > top/$name; done
ln -s etcd top/etcd-server
tar czf etcd-linux-amd64.tar.gz top && cp etcd-linux-amd64.tar.gz etcd-linux-arm64.tar.gz
rm -r top && mkdir image.oci && touch image.oci/index.json
echo "Commit $(git rev-parse HEAD)" > ORIGIN
sha256sum ORIGIN *.gz image.oci/* > SHA256SUMS
"#;

    /// Returns a checkout with packages in `dist`, after `script` has run in it.
    fn checkout(script: &str) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for script in [SET_UP, script] {
            run_checked(Command::new("sh").args(["-ec", script]).current_dir(&root)).unwrap();
        }
        root
    }

    fn refusal(script: &str) -> String {
        let root = checkout(script);
        let error = Packages::verify(root.path(), &root.path().join("dist")).err();
        error.map(|it| format!("{it:#}")).unwrap_or_default()
    }

    #[test]
    fn only_whole_packages_of_the_checkout_are_taken() {
        assert_eq!(refusal(""), "");
        assert!(refusal("touch new").contains("of one commit"));
        assert!(refusal("echo Commit 0 > dist/ORIGIN").contains("no packages of this commit"));
        assert!(refusal("rm -r dist").contains("no packages of this commit"));
        assert!(refusal("echo >> dist/etcd-linux-amd64.tar.gz").contains("sha256sum"));
    }

    #[test]
    fn a_file_that_the_checksums_lack_is_refused_except_for_the_report() {
        for (script, name) in [
            ("touch dist/old.deb", "old.deb"),
            ("touch dist/image.oci/REPORT", "image.oci/REPORT"),
            ("ln -s ORIGIN dist/link", "link"),
        ] {
            let refusal = refusal(script);
            assert!(refusal.contains(&format!("SHA256SUMS lacks {name}:")), "{script}: {refusal}");
        }
        assert_eq!(refusal(&format!("touch dist/{}", crate::release::report::FILE)), "");
    }

    #[test]
    fn the_server_is_unpacked_with_its_tools_and_nothing_else() {
        let root = checkout("");
        let programs = root.path().join("programs");
        let server = unpack(&root.path().join("dist"), &programs).unwrap();
        let read = |name| fs::read_to_string(server.with_file_name(name)).unwrap();
        assert_eq!(
            ["etcd-server", "etcdctl", "etcdutl"].map(read).concat(),
            "etcd\netcdctl\netcdutl\n"
        );
        assert_eq!(fs::read_dir(programs).unwrap().count(), 3);
    }
}
