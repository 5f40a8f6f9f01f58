//! Blocks a member's `fdatasync` calls for as long as a test wants.

use std::fs;
use std::path::{Path, PathBuf};

use crate::{Member, preloaded};

/// An `LD_PRELOAD` replacement for `fdatasync`. It blocks while the file `$HELD_BY` exists, and
/// signals that by creating `$HELD_BY.waiting`.
const BLOCKING_SYNC: &str = r#"
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int file) {
    const char *holder = getenv("HELD_BY");
    if (holder && strlen(holder) < 4000 && access(holder, F_OK) == 0) {
        char waiting[4096];
        strcpy(waiting, holder);
        close(open(strcat(waiting, ".waiting"), O_CREAT | O_WRONLY, 0600));
        while (access(holder, F_OK) == 0) usleep(1000);
    }
    return syscall(SYS_fdatasync, file);
}
"#;

/// The disk of one member.
pub struct StalledDisk {
    flag_file: PathBuf,
}

impl StalledDisk {
    /// Preloads the library into a member that is not started yet. This has no effect on programs
    /// that make system calls directly, as Go programs do.
    ///
    /// # Panics
    ///
    /// When there is no C compiler.
    pub fn under(member: &mut Member, home: &Path) -> StalledDisk {
        let (source, library) = (home.join("held_disk.c"), home.join("held_disk.so"));
        if !library.exists() {
            fs::write(&source, BLOCKING_SYNC).expect("the directory is writable");
            preloaded::compile(&source, &library, &[]);
        }
        let flag_file = home.join(format!("{}.held", member.name));
        let text = |path: &Path| path.to_str().expect("a path in UTF-8").to_owned();
        member.environment.push(("LD_PRELOAD".to_owned(), text(&library)));
        member.environment.push(("HELD_BY".to_owned(), text(&flag_file)));
        StalledDisk { flag_file }
    }

    /// Blocks all later syncs until [`StalledDisk::release`].
    pub fn hold(&self) {
        fs::write(&self.flag_file, "").expect("the directory is writable");
    }

    /// Whether a sync has been blocked.
    pub fn has_blocked_sync(&self) -> bool {
        self.flag_file.with_extension("held.waiting").exists()
    }

    /// Unblocks the syncs.
    pub fn release(&self) {
        fs::remove_file(&self.flag_file).expect("it was held");
    }
}

impl Drop for StalledDisk {
    fn drop(&mut self) {
        // It may be released already.
        let _ = fs::remove_file(&self.flag_file);
    }
}
