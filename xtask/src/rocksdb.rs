//! Builds the RocksDB library once per machine.
//!
//! The build script of librocksdb-sys compiles 343 files, which all include the same headers. A
//! unity build of the same sources takes a fraction of the time.
//!
//! The library is cached under a name derived from its build configuration. `.cargo/native.toml`,
//! which the checkout's Cargo configuration includes, makes librocksdb-sys link it.

mod unity;
mod compiler;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use sha1::{Digest, Sha1};

use crate::cargo::{self, Metadata};
use crate::checkout::Checkout;
use crate::native_config;
use crate::subprocess::output;
use crate::target::Target;
use compiler::Compiler;

const LIBRARY: &str = "librocksdb.a";
/// The linker finds this beside the library, before the shared one. So the programs also run in the tests' containers
/// and hosts, whose libstdc++ may be older than the compiler's.
const RUNTIME: &str = "libstdc++.a";
/// The file next to the library that records its build configuration.
const KEY: &str = "key";
/// Raise this with each change of the compiler's flags or of the lists of sources, so that cached libraries are rebuilt.
const RECIPE: u32 = 4;

/// Makes sure that cargo, run in this checkout, finds the machine's RocksDB library.
pub(crate) fn provide(checkout: &Checkout) -> Result<()> {
    let configured = native_config::library_directory(&checkout.root);
    if let Some(directory) = std::env::var_os("ROCKSDB_LIB_DIR").map(PathBuf::from)
        && Some(&directory) != configured.as_ref()
    {
        say!("RocksDB: the library in ROCKSDB_LIB_DIR, {}", directory.display());
        return Ok(());
    }
    let graph = cargo::graph(&checkout.root)?;
    let target = Target::host()?;
    let config = BuildConfig::read(&graph, &target)?;
    if configured.is_some_and(|directory| is_cached(&directory, &config)) {
        return Ok(());
    }
    native_config::write(&checkout.root, &library_directory(checkout, &graph, &target)?)
}

/// Returns the directory of the library for `target`. Builds the library unless it is cached.
pub(crate) fn library_directory(
    checkout: &Checkout,
    graph: &Metadata,
    target: &Target,
) -> Result<PathBuf> {
    let config = BuildConfig::read(graph, target)?;
    let directory = checkout.cache.join(format!("rocksdb-{}", config.digest()));
    fs::create_dir_all(&checkout.cache)?;
    let _lock = lock(&checkout.cache.join("rocksdb.lock"))?;
    if is_cached(&directory, &config) {
        return Ok(directory);
    }
    say!("RocksDB {}: building the library, once for this machine", config.version);
    let work = checkout.cache.join("rocksdb-build");
    if work.exists() {
        fs::remove_dir_all(&work).context("removing an interrupted build of RocksDB")?;
    }
    fs::create_dir(&work)?;
    let library = Compiler { graph, target, work: &work }.build().context("building RocksDB")?;
    let runtime =
        output(Command::new(target.tool("g++")).arg(format!("-print-file-name={RUNTIME}")))?;
    // Some distributions have it in a separate package.
    let runtime = Some(Path::new(runtime.trim())).filter(|path| path.is_absolute());
    install(&library, runtime, &directory, &config)?;
    fs::remove_dir_all(&work).context("removing RocksDB's object files")?;
    Ok(directory)
}

/// What identifies a library in the cache.
struct BuildConfig {
    version: String,
    features: Vec<String>,
    target: String,
    compiler: String,
}

impl BuildConfig {
    fn read(graph: &Metadata, target: &Target) -> Result<BuildConfig> {
        let package = graph.package("librocksdb-sys")?;
        let mut nodes = graph.resolve.iter().flat_map(|resolve| &resolve.nodes);
        let node = nodes
            .find(|node| node.id == package.id)
            .context("librocksdb-sys is not in the resolved graph")?;
        Ok(BuildConfig {
            version: package.version.clone(),
            features: node.features.clone(),
            target: target.triple.clone(),
            compiler: output(Command::new(target.tool("g++")).arg("-dumpfullversion"))?,
        })
    }

    fn key(&self) -> String {
        format!(
            "librocksdb-sys {}\nfeatures {}\ntarget {}\ng++ {}\nrecipe {RECIPE}\n",
            self.version,
            self.features.join(" "),
            self.target,
            self.compiler.trim()
        )
    }

    fn digest(&self) -> String {
        let digest = Sha1::digest(self.key());
        let short: String = digest.iter().take(6).map(|byte| format!("{byte:02x}")).collect();
        format!("{}-{short}", self.version)
    }
}

fn is_cached(directory: &Path, config: &BuildConfig) -> bool {
    let key = fs::read_to_string(directory.join(KEY));
    directory.join(LIBRARY).is_file() && key.is_ok_and(|key| key == config.key())
}

/// Waits until no other process builds the library.
fn lock(path: &Path) -> Result<File> {
    let file = File::create(path).with_context(|| format!("creating {}", path.display()))?;
    if file.try_lock().is_err() {
        say!("RocksDB: another process is building it; waiting for that");
        file.lock().with_context(|| format!("locking {}", path.display()))?;
    }
    Ok(file)
}

/// Copies the libraries into the cache. The key is written last and marks the entry as complete.
fn install(
    library: &Path,
    runtime: Option<&Path>,
    directory: &Path,
    config: &BuildConfig,
) -> Result<()> {
    fs::create_dir_all(directory)?;
    if let Some(runtime) = runtime {
        fs::copy(runtime, directory.join(RUNTIME))?;
    }
    let temporary = directory.join("librocksdb.a.part");
    fs::copy(library, &temporary).with_context(|| format!("copying {}", library.display()))?;
    fs::rename(&temporary, directory.join(LIBRARY))?;
    fs::write(directory.join(KEY), config.key())?;
    Ok(())
}

/// The last `count` lines.
pub(crate) fn tail(text: &str, count: usize) -> String {
    let lines: Vec<_> = text.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> BuildConfig {
        BuildConfig {
            version: "0.19.0+11.8.1".into(),
            features: vec!["lz4".into(), "zstd".into()],
            target: "x86_64-unknown-linux-gnu".into(),
            compiler: "16.2.0".into(),
        }
    }

    #[test]
    fn the_digest_depends_on_the_build_inputs() {
        let same = config().digest();
        let mut other = config();
        other.features.pop();
        assert_ne!(other.digest(), same);
        let other = BuildConfig { compiler: "12.2.0".into(), ..config() };
        assert_ne!(other.digest(), same);
        let mut other = config();
        other.target = "aarch64-unknown-linux-gnu".into();
        assert_ne!(other.digest(), same);
    }

    #[test]
    fn only_a_complete_library_with_the_same_config_is_reused() {
        let directory = tempfile::tempdir().unwrap();
        let library = directory.path().join("built.a");
        fs::write(&library, "archive").unwrap();
        let cache = directory.path().join("place");
        assert!(!is_cached(&cache, &config()));
        install(&library, None, &cache, &config()).unwrap();
        assert!(is_cached(&cache, &config()));
        let mut other = config();
        other.version = "0.20.0".into();
        assert!(!is_cached(&cache, &other));
        fs::remove_file(cache.join(LIBRARY)).unwrap();
        assert!(!is_cached(&cache, &config()));
    }
}
