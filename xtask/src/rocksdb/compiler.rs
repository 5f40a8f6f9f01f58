//! Compiles RocksDB with the definitions that the build script of librocksdb-sys uses on Linux.
//!
//! The script itself would first build jemalloc, zstd, lz4 and bindgen, which the server's build
//! then repeats. RocksDB needs only their headers.

use std::fs;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use indicatif::{ProgressBar, ProgressStyle};

use super::unity::{self, UnityFile};
use crate::cargo::Metadata;
use crate::subprocess::run_checked;
use crate::target::Target;

const FLAGS: &str = "-std=c++20 -include cstdint -w -fPIC -ffunction-sections -fdata-sections \
    -DNDEBUG=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DLZ4=1 -DZSTD=1 -DROCKSDB_JEMALLOC=1 \
    -DJEMALLOC_NO_DEMANGLE=1 -DOS_LINUX -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX \
    -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT \
    -DROCKSDB_RANGESYNC_PRESENT";
/// The directories of headers, by package.
const INCLUDES: [(&str, &str); 6] = [
    ("librocksdb-sys", "rocksdb/include"),
    ("librocksdb-sys", "rocksdb"),
    ("librocksdb-sys", "rocksdb/third-party/gtest-1.8.1/fused-src"),
    ("librocksdb-sys", "."),
    ("lz4-sys", "liblz4/lib"),
    ("zstd-sys", "zstd/lib"),
];

/// One build of the library.
pub(super) struct Compiler<'a> {
    pub(super) graph: &'a Metadata,
    pub(super) target: &'a Target,
    /// An empty directory.
    pub(super) work: &'a Path,
}

impl Compiler<'_> {
    /// Builds the static library and returns its path.
    pub(super) fn build(&self) -> Result<PathBuf> {
        self.generate_jemalloc_header()?;
        let list =
            self.graph.package("librocksdb-sys")?.directory().join("rocksdb_lib_sources.txt");
        let list = fs::read_to_string(list).context("reading the list of RocksDB's sources")?;
        let files = unity::files(&list);
        self.compile_all(&files)?;
        let objects = |is_hot| {
            let selected = files.iter().enumerate().filter(move |(_, file)| file.is_hot == is_hot);
            selected.map(|(number, _)| format!("unity{number}.o"))
        };
        // A linker keeps the first copy of an inline function that it meets. With all optimized
        // code in the object that has the entry points, that is never an unoptimized copy.
        run_checked(self.tool("ld").args(["-r", "-o", "hot.o"]).args(objects(true)))?;
        run_checked(self.tool("ar").args(["crsD", "library.a", "hot.o"]).args(objects(false)))?;
        Ok(self.work.join("library.a"))
    }

    /// The header declares only the interface, which is the same on all supported targets.
    fn generate_jemalloc_header(&self) -> Result<()> {
        let package = self.graph.package("tikv-jemalloc-sys")?;
        let (_, version) = package.version.split_once('+').context("jemalloc has no version")?;
        let copy = self.work.join("jemalloc");
        let sources = package.directory();
        run_checked(Command::new("cp").arg("-r").arg(sources.join("jemalloc")).arg(&copy))?;
        fs::copy(sources.join("configure/configure"), copy.join("configure"))?;
        let arguments = ["configure", "--disable-cxx", &format!("--with-version={version}")];
        run_checked(Command::new("sh").args(arguments).current_dir(copy))
    }

    fn compile_all(&self, files: &[UnityFile]) -> Result<()> {
        let style = "{spinner} compiling RocksDB [{wide_bar}] {pos}/{len} files, {elapsed}";
        let bar =
            ProgressBar::new(files.len() as u64).with_style(ProgressStyle::with_template(style)?);
        bar.enable_steady_tick(Duration::from_millis(500));
        let next = AtomicUsize::new(0);
        let work = || loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some(file) = files.get(number) else { return anyhow::Ok(()) };
            // After a failure, no worker starts another file.
            self.compile(number, file)
                .inspect_err(|_| next.store(files.len(), Ordering::Relaxed))?;
            bar.inc(1);
            if bar.is_hidden() {
                say!("RocksDB: {} of {} files", bar.position(), files.len());
            }
        };
        let result = thread::scope(|scope| {
            let workers: Vec<_> = (0..jobs().min(files.len())).map(|_| scope.spawn(work)).collect();
            workers.into_iter().try_for_each(|worker| worker.join().expect("no worker panics"))
        });
        bar.finish_and_clear();
        result
    }

    fn compile(&self, number: usize, file: &UnityFile) -> Result<()> {
        let name = format!("unity{number}.cc");
        fs::write(self.work.join(&name), &file.text)?;
        let mut command = self.tool("g++");
        command.args(FLAGS.split_whitespace()).arg(if file.is_hot { "-O2" } else { "-O0" });
        // The instructions for checksums. Only on arm64 does RocksDB check for them at run time.
        command.args((self.target.cpu() == "aarch64").then_some("-march=armv8-a+crc+crypto"));
        for (package, directory) in INCLUDES {
            let sources = self.graph.package(package)?.directory();
            command.arg("-I").arg(sources.join(directory));
            // Its logs name source files, and must not name the builder's directories.
            command.arg(format!("-ffile-prefix-map={}={package}", sources.display()));
        }
        run_checked(command.args(["-Ijemalloc/include", "-c", &name]))
    }

    fn tool(&self, name: &str) -> Command {
        let mut command = Command::new(self.target.tool(name));
        command.current_dir(self.work);
        command
    }
}

/// How many compilers run at once. Each needs up to 2 GB of memory.
fn jobs() -> usize {
    let configured = std::env::var("CARGO_BUILD_JOBS").ok().and_then(|jobs| jobs.parse().ok());
    configured.or_else(|| thread::available_parallelism().ok()).map_or(1, NonZero::get)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subprocess::output;

    #[test]
    fn the_flags_are_for_the_locked_version_and_its_features() {
        let advice = "compare FLAGS and INCLUDES with the build script of librocksdb-sys";
        let version = "name = \"librocksdb-sys\"\nversion = \"0.19.0+11.8.1\"";
        assert!(include_str!("../../../Cargo.lock").contains(version), "{advice}");
        let features = r#"["bindgen-runtime", "lz4", "zstd"]"#;
        assert!(include_str!("../../../Cargo.toml").contains(features), "{advice}");
    }

    #[test]
    fn optimized_code_takes_no_method_of_strings_from_elsewhere() {
        let work = tempfile::tempdir().unwrap();
        let user = "void replace(std::string& in, const char* text) { in.replace(1, 2, text); }";
        fs::write(work.path().join("hot.cc"), [unity::STRING_METHODS, user].concat()).unwrap();
        let mut compile = Command::new("g++");
        compile.args(FLAGS.split_whitespace()).args(["-O2", "-c", "hot.cc"]);
        run_checked(compile.current_dir(&work)).unwrap();
        let mut list = Command::new("nm");
        let missing = output(list.args(["--undefined-only", "hot.o"]).current_dir(&work)).unwrap();
        assert!(missing.contains("memcpy") && !missing.contains("basic_string"), "{missing}");
    }
}
