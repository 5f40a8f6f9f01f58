//! Makes one sector of a member's file answer reads with `EIO`.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::{Member, preloaded};

/// The file `$BAD_SECTOR` has an inode and an offset, if a sector is bad.
const FAILING_READ: &str = r#"
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pread64(int file, void *bytes, size_t len, off_t start) {
    unsigned long inode = 0, offset = 0;
    struct stat status;
    FILE *setting = fopen(getenv("BAD_SECTOR"), "r");
    if (setting) {
        if (fscanf(setting, "%lu %lu", &inode, &offset) != 2) inode = 0;
        fclose(setting);
    }
    if (offset - start >= len || fstat(file, &status) || status.st_ino != inode)
        return syscall(SYS_pread64, file, bytes, len, start);
    errno = EIO;
    return -1;
}
"#;

/// The disk of one member.
pub struct BadSector {
    setting: PathBuf,
    /// Keeps the inode from being reused.
    file: Option<File>,
}

impl BadSector {
    /// Preloads the library into a member from its next start on.
    ///
    /// # Panics
    ///
    /// When there is no C compiler.
    pub fn under(member: &mut Member, home: &Path) -> BadSector {
        let setting = home.join("bad-sector");
        let [source, library] = ["c", "so"].map(|extension| setting.with_extension(extension));
        fs::write(&source, FAILING_READ).expect("the directory is writable");
        preloaded::compile(&source, &library, &[]);
        for (name, path) in [("LD_PRELOAD", &library), ("BAD_SECTOR", &setting)] {
            member.environment.push((name.to_owned(), path.display().to_string()));
        }
        BadSector { setting, file: None }
    }

    /// Fails all reads of a file that cover `offset`.
    ///
    /// # Panics
    ///
    /// When there is no such file.
    pub fn fail(&mut self, file: &Path, offset: u64) {
        let inode =
            self.file.insert(File::open(file).expect("a file")).metadata().expect("a file").ino();
        fs::write(&self.setting, format!("{inode} {offset}")).expect("the directory is writable");
    }

    /// Lets the reads succeed again.
    pub fn repair(&self) {
        let _ = fs::remove_file(&self.setting);
    }
}
