//! Builds the RocksDB library once per machine. Its C++ takes longer than everything else together.
//!
//! The build script of librocksdb-sys compiles 343 files, which all include the same headers. A
//! unity build of the same sources takes a quarter of the time.
//!
//! The library is cached under a name derived from its build configuration. `.cargo/native.toml`,
//! which the checkout's Cargo configuration includes, makes librocksdb-sys link it.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use indicatif::{HumanDuration, ProgressBar, ProgressStyle};
use serde_json::Value;
use sha1::{Digest, Sha1};

use crate::checkout::Checkout;
use crate::{cargo, native_config};

const LIBRARY: &str = "librocksdb.a";
/// The file next to the library that records its build configuration.
const KEY: &str = "key";
/// The number of unity files: enough to occupy the CPUs of most machines, and few enough that
/// headers are rarely parsed again.
const UNITY_FILES: usize = 12;
/// The list of C++ files that the build script reads.
const SOURCES: &str = "rocksdb_lib_sources.txt";
/// The build script compiles this file separately.
const GENERATED: &str = "util/build_version.cc";
/// How often the progress bar looks for new object files.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Makes sure that cargo, run in this checkout, finds the machine's RocksDB library.
pub(crate) fn provide(checkout: &Checkout) -> Result<()> {
    let configured = native_config::library_directory(&checkout.root);
    if let Some(directory) = std::env::var_os("ROCKSDB_LIB_DIR").map(PathBuf::from)
        && Some(&directory) != configured.as_ref()
    {
        say!("RocksDB: the library in ROCKSDB_LIB_DIR, {}", directory.display());
        return Ok(());
    }
    let config = BuildConfig::read(checkout)?;
    if configured.is_some_and(|directory| is_cached(&directory, &config)) {
        return Ok(());
    }
    let directory = checkout.cache.join(format!("rocksdb-{}", config.digest()));
    fs::create_dir_all(&checkout.cache)?;
    let lock = lock(&checkout.cache.join("rocksdb.lock"))?;
    if !is_cached(&directory, &config) {
        build(checkout, &config, &directory)?;
    }
    drop(lock);
    native_config::write(&checkout.root, &directory)
}

/// All inputs that affect the library.
struct BuildConfig {
    version: String,
    features: Vec<String>,
    target: String,
    rustflags: String,
    /// The directory of librocksdb-sys's own sources.
    package: PathBuf,
}

impl BuildConfig {
    fn read(checkout: &Checkout) -> Result<BuildConfig> {
        let graph = cargo::graph(&checkout.root)?;
        let package = graph
            .packages
            .iter()
            .find(|package| package.name == "librocksdb-sys")
            .context("the workspace does not depend on librocksdb-sys")?;
        let nodes = graph.resolve.context("cargo metadata resolved nothing")?.nodes;
        let node = nodes
            .into_iter()
            .find(|node| node.id == package.id)
            .context("librocksdb-sys is not in the resolved graph")?;
        let directory =
            package.manifest_path.parent().context("a manifest has no parent directory")?;
        let configuration = fs::read_to_string(checkout.root.join(".cargo/config.toml"))?;
        Ok(BuildConfig {
            version: package.version.clone(),
            features: node.features,
            target: cargo::host_target()?,
            rustflags: std::env::var("RUSTFLAGS").unwrap_or_else(|_| rustflags(&configuration)),
            package: directory.to_owned(),
        })
    }

    fn key(&self) -> String {
        format!(
            "librocksdb-sys {}\nfeatures {}\ntarget {}\nrustflags {}\n",
            self.version,
            self.features.join(" "),
            self.target,
            self.rustflags
        )
    }

    fn digest(&self) -> String {
        let digest = Sha1::digest(self.key());
        let short: String = digest.iter().take(6).map(|byte| format!("{byte:02x}")).collect();
        format!("{}-{short}", self.version)
    }

    /// Returns the manifest of a dummy package that only builds the local copy of librocksdb-sys.
    fn manifest(&self) -> String {
        let features: Vec<_> = self.features.iter().map(|name| format!("{name:?}")).collect();
        format!(
            "[package]\nname = \"rocksdb-library\"\nversion = \"0.0.0\"\nedition = \"2024\"\n\n\
             [dependencies]\nlibrocksdb-sys = {{ path = \"librocksdb-sys\", default-features = false, \
             features = [{}] }}\n\n[workspace]\n",
            features.join(", ")
        )
    }
}

/// The lines of a Cargo configuration that give the compiler flags, in a canonical form.
fn rustflags(configuration: &str) -> String {
    let lines = configuration.lines().map(str::trim).filter(|line| line.starts_with("rustflags"));
    lines.collect::<Vec<_>>().join("; ")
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

fn build(checkout: &Checkout, config: &BuildConfig, directory: &Path) -> Result<()> {
    say!("RocksDB {}: building the library, once for this machine", config.version);
    let work = checkout.cache.join("rocksdb-build");
    fs::create_dir_all(work.join("src"))?;
    fs::write(work.join("Cargo.toml"), config.manifest())?;
    fs::write(work.join("src/lib.rs"), "")?;
    prepare_unity_build(&config.package, &work.join("librocksdb-sys"))?;
    // Pins the dependencies of librocksdb-sys to the same versions; cargo drops the other entries.
    fs::copy(checkout.root.join("Cargo.lock"), work.join("Cargo.lock"))?;
    let log = work.join("build.log");
    // Cargo runs in the checkout, so that the checkout's compiler flags apply.
    let mut build = cargo::command(&checkout.root)
        .args(["build", "--release", "--message-format=json", "--manifest-path"])
        .arg(work.join("Cargo.toml"))
        .arg("--target-dir")
        .arg(work.join("target"))
        .env("ROCKSDB_COMPILE", "1")
        .stdout(Stdio::piped())
        .stderr(File::create(&log)?)
        .spawn()
        .context("running cargo build")?;
    let objects = work.join("target/release/build");
    let messages = show_progress(&mut build, &objects)?;
    if !build.wait()?.success() {
        let text = fs::read_to_string(&log).unwrap_or_default();
        bail!("building RocksDB failed; {} ends with\n{}", log.display(), tail(&text, 30));
    }
    let out = out_directory(&messages).context("cargo reported no OUT_DIR for librocksdb-sys")?;
    install(&out.join(LIBRARY), directory, config)?;
    // The sources and object files take half a gigabyte.
    fs::remove_dir_all(&work).context("removing RocksDB's object files")
}

/// Copies the package, and has its build script compile a few files that include all others.
fn prepare_unity_build(package: &Path, copy: &Path) -> Result<()> {
    if copy.exists() {
        fs::remove_dir_all(copy).with_context(|| format!("removing {}", copy.display()))?;
    }
    let status = Command::new("cp").arg("-r").arg(package).arg(copy).status()?;
    if !status.success() {
        bail!("copying {} to {} failed: {status}", package.display(), copy.display());
    }
    let list = copy.join(SOURCES);
    let sources =
        fs::read_to_string(&list).with_context(|| format!("reading {}", list.display()))?;
    let mut names = Vec::new();
    for (number, text) in unity_files(&sources).into_iter().enumerate() {
        let name = format!("unity{number}.cc");
        fs::write(copy.join("rocksdb").join(&name), text)?;
        names.push(name);
    }
    fs::write(&list, names.join("\n")).with_context(|| format!("writing {}", list.display()))
}

/// Returns the contents of the unity files, which include all listed sources in order.
fn unity_files(sources: &str) -> Vec<String> {
    let sources: Vec<_> =
        sources.lines().map(str::trim).filter(|file| !["", GENERATED].contains(file)).collect();
    let include = |file: &&str| format!("#include \"{file}\"\n");
    let size = sources.len().div_ceil(UNITY_FILES).max(1);
    sources.chunks(size).map(|files| files.iter().map(include).collect()).collect()
}

/// Shows the number of object files until the build exits, and returns the build's stdout.
fn show_progress(build: &mut Child, objects: &Path) -> Result<String> {
    let before = ProgressStyle::with_template("{spinner} compiling what RocksDB needs, {elapsed}")?;
    let counted = "{spinner} compiling RocksDB [{wide_bar}] {pos}/{len} files, {elapsed}{msg}";
    let counted = ProgressStyle::with_template(counted)?;
    let total = UNITY_FILES as u64;
    let bar = ProgressBar::new(total).with_style(before);
    let mut output = build.stdout.take().expect("the output is piped");
    let reader = std::thread::spawn(move || {
        let mut text = String::new();
        output.read_to_string(&mut text).map(|_| text)
    });
    let mut first = None;
    let mut reported = 0;
    while build.try_wait()?.is_none() {
        let count = count_objects(objects).min(total);
        if count > 0 {
            let (start, before) = *first.get_or_insert_with(|| {
                bar.set_style(counted.clone());
                (Instant::now(), count)
            });
            bar.set_message(format_eta(start.elapsed(), count - before, total - count));
        }
        // Without a terminal, progress is printed as lines.
        if bar.is_hidden() && count > reported {
            say!("RocksDB: {count} of {total} files");
            reported = count;
        }
        bar.set_position(count);
        bar.tick();
        std::thread::sleep(POLL_INTERVAL);
    }
    bar.finish_and_clear();
    Ok(reader.join().expect("reading does not panic")?)
}

/// Estimates the remaining time from the average time per file so far.
fn format_eta(elapsed: Duration, done: u64, remaining: u64) -> String {
    if done < 2 {
        return String::new();
    }
    let seconds = elapsed.as_secs() * remaining / done;
    format!(", about {} to go", HumanDuration(Duration::from_secs(seconds)))
}

fn count_objects(build: &Path) -> u64 {
    let entries = |directory: PathBuf| fs::read_dir(directory).into_iter().flatten().flatten();
    entries(build.to_path_buf())
        .filter(|entry| entry.file_name().to_string_lossy().starts_with("librocksdb-sys-"))
        .flat_map(|entry| entries(entry.path().join("out")))
        .filter(|entry| entry.path().extension().is_some_and(|extension| extension == "o"))
        .count() as u64
}

/// Where librocksdb-sys's build script put the library.
fn out_directory(messages: &str) -> Option<PathBuf> {
    messages.lines().find_map(|line| {
        let message: Value = serde_json::from_str(line).ok()?;
        let package = message.get("package_id")?.as_str()?;
        let built = message.get("reason")?.as_str()? == "build-script-executed";
        (built && package.contains("librocksdb-sys"))
            .then(|| message.get("out_dir")?.as_str().map(PathBuf::from))?
    })
}

/// Copies the library into the cache. The key is written last and marks the entry as complete.
fn install(library: &Path, directory: &Path, config: &BuildConfig) -> Result<()> {
    fs::create_dir_all(directory)?;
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
    use expect_test::expect;

    fn config() -> BuildConfig {
        BuildConfig {
            version: "0.19.0+11.8.1".into(),
            features: vec!["lz4".into(), "zstd".into()],
            target: "x86_64-unknown-linux-gnu".into(),
            rustflags: "rustflags = []".into(),
            package: PathBuf::from("/registry/librocksdb-sys"),
        }
    }

    #[test]
    fn the_manifest_enables_the_configured_features() {
        expect![[r#"
            [package]
            name = "rocksdb-library"
            version = "0.0.0"
            edition = "2024"

            [dependencies]
            librocksdb-sys = { path = "librocksdb-sys", default-features = false, features = ["lz4", "zstd"] }

            [workspace]
        "#]]
        .assert_eq(&config().manifest());
    }

    #[test]
    fn the_digest_depends_on_the_build_inputs() {
        let same = config().digest();
        let mut other = config();
        other.features.pop();
        assert_ne!(other.digest(), same);
        let mut other = config();
        other.rustflags = "rustflags = [\"-Ctarget-cpu=native\"]".into();
        assert_ne!(other.digest(), same);
        let mut other = config();
        other.package = PathBuf::new();
        assert_eq!(other.digest(), same);
    }

    #[test]
    fn unity_files_include_every_source_once() {
        let all: Vec<_> = (0..30).map(|number| format!("db/{number}.cc")).collect();
        let files = unity_files(&format!("{}\n{GENERATED}\n", all.join("\n")));
        assert_eq!(files.len(), 10);
        let included: Vec<_> = files.iter().flat_map(|text| text.lines()).collect();
        let expected: Vec<_> = all.iter().map(|file| format!("#include \"{file}\"")).collect();
        assert_eq!(included, expected);
    }

    #[test]
    fn only_a_complete_library_with_the_same_config_is_reused() {
        let directory = tempfile::tempdir().unwrap();
        let library = directory.path().join("built.a");
        fs::write(&library, "archive").unwrap();
        let cache = directory.path().join("place");
        assert!(!is_cached(&cache, &config()));
        install(&library, &cache, &config()).unwrap();
        assert!(is_cached(&cache, &config()));
        let mut other = config();
        other.version = "0.20.0".into();
        assert!(!is_cached(&cache, &other));
        fs::remove_file(cache.join(LIBRARY)).unwrap();
        assert!(!is_cached(&cache, &config()));
    }

    #[test]
    fn the_output_directory_is_read_from_cargos_messages() {
        let messages = r#"
{"reason":"compiler-artifact","package_id":"x#librocksdb-sys@1"}
{"reason":"build-script-executed","package_id":"x#zstd-sys@1","out_dir":"/z"}
not json
{"reason":"build-script-executed","package_id":"x#librocksdb-sys@1","out_dir":"/o"}"#;
        assert_eq!(out_directory(messages), Some(PathBuf::from("/o")));
        assert_eq!(out_directory(""), None);
    }

    #[test]
    fn the_eta_needs_two_finished_files() {
        assert_eq!(format_eta(Duration::from_secs(30), 1, 11), "");
        assert_eq!(format_eta(Duration::from_secs(100), 50, 300), ", about 10 minutes to go");
    }

    #[test]
    fn flags_are_read_without_the_rest_of_the_configuration() {
        let text = "[alias]\nx = \"y\"\n[target.a]\n  rustflags = [\"-C1\"]\n";
        assert_eq!(rustflags(text), "rustflags = [\"-C1\"]");
    }
}
