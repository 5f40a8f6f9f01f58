//! A library that is preloaded into members. It shifts their wall clock, and plants defects in syncs.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;

use super::defect::Defect;
use crate::{Cluster, preloaded};

const SOURCE: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile int64_t *offset;
static int (*real_clock)(clockid_t, struct timespec *);

__attribute__((constructor)) static void map_offset(void) {
    int file = open(getenv("CLOCK_OFFSET_FILE"), O_RDONLY);
    offset = mmap(0, sizeof *offset, PROT_READ, MAP_SHARED, file, 0);
    close(file);
    real_clock = dlsym(RTLD_NEXT, "clock_gettime");
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!real_clock) return syscall(SYS_clock_gettime, clock, time);
    int result = real_clock(clock, time);
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) time->tv_sec += *offset;
    return result;
}

#if defined LOST_SYNC
int fdatasync(int file) { return 0; }
#elif defined LEAKED_FILE
int fdatasync(int file) { return syscall(SYS_fdatasync, dup(file)); }
#endif
"#;

/// The wall clock of one member.
pub struct WallClock {
    offset: File,
}

impl WallClock {
    /// Sets how far it is ahead of the machine's clock.
    pub fn set_offset(&self, seconds: i64) {
        self.offset.write_all_at(&seconds.to_ne_bytes(), 0).expect("a writable file");
    }
}

/// Preloads the library into all members, which must not run yet.
pub fn install(cluster: &mut Cluster, defect: Option<Defect>) -> Vec<WallClock> {
    let home = cluster.home.path();
    let (source, library) = (home.join("preload.c"), home.join("preload.so"));
    fs::write(&source, SOURCE).expect("a writable directory");
    let define = match defect {
        Some(Defect::LostSync) => Some("-DLOST_SYNC"),
        Some(Defect::LeakedFile) => Some("-DLEAKED_FILE"),
        _ => None,
    };
    preloaded::compile(&source, &library, define.as_slice());
    let mut clocks = Vec::new();
    for member in &mut cluster.members {
        let path = home.join(format!("{}.clock", member.name));
        let clock = WallClock { offset: File::create(&path).expect("a writable directory") };
        clock.set_offset(0);
        for (name, value) in [("LD_PRELOAD", &library), ("CLOCK_OFFSET_FILE", &path)] {
            member.environment.push((name.to_owned(), value.display().to_string()));
        }
        clocks.push(clock);
    }
    clocks
}
