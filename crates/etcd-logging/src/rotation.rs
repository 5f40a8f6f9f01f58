//! Log rotation, with the file names and options of etcd.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use chrono::{Days, Local, NaiveDateTime, Utc};
use etcd_config::LogRotation;
use flate2::Compression;
use flate2::write::GzEncoder;

/// The format of the time in the name of an old file, such as `etcd-2006-01-02T15-04-05.000.log`.
const TIME_FORMAT: &str = "%Y-%m-%dT%H-%M-%S%.3f";
/// The suffix of compressed files.
const COMPRESSED: &str = ".gz";
/// The default maximum size of a file, in MiB.
const DEFAULT_MAX_SIZE: u64 = 100;
/// The mode of new files.
const PRIVATE: u32 = 0o600;
/// The name of the thread that deletes and compresses old files.
const CLEANUP_THREAD: &str = "log-rotation";

/// The current log file. If the next line would make it too large, the file is renamed and a new one created.
pub struct RotatingFile {
    file: Arc<File>,
    len: u64,
    max_len: u64,
    backups: Arc<Backups>,
}

impl RotatingFile {
    /// Opens the file at `path`, or creates it.
    pub fn open(path: &Path, rotation: &LogRotation) -> io::Result<RotatingFile> {
        let max_size = match rotation.max_size {
            0 => DEFAULT_MAX_SIZE,
            given => given,
        };
        let file = Arc::new(create_with_directory(path)?);
        let len = file.metadata()?.len();
        let backups = Backups::new(path, rotation);
        backups.start_cleanup()?;
        let max_len = max_size.saturating_mul(1 << 20);
        Ok(RotatingFile { file, len, max_len, backups })
    }

    /// The file that has the last line. Each rotation opens another one.
    pub fn file(&self) -> &Arc<File> {
        &self.file
    }

    /// Creates the file anew if another program has moved or deleted it, and notices if it was truncated.
    pub fn reopen_if_moved(&mut self) -> io::Result<()> {
        let (open, named) = (self.file.metadata()?, fs::metadata(&self.backups.path));
        if !named.is_ok_and(|named| (named.dev(), named.ino()) == (open.dev(), open.ino())) {
            self.reopen()?;
        }
        self.len = self.file.metadata()?.len();
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        match fs::rename(&self.backups.path, self.backups.next_name()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed?,
        }
        self.reopen()?;
        self.len = 0;
        self.backups.start_cleanup()
    }

    fn reopen(&mut self) -> io::Result<()> {
        self.file = Arc::new(create_with_directory(&self.backups.path)?);
        Ok(())
    }
}

impl Write for RotatingFile {
    /// Writes a whole line.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let len = line.len() as u64;
        if self.len > 0 && self.len.saturating_add(len) > self.max_len {
            // If this fails, the old file grows beyond its limit, so that no line is lost.
            let _ = self.rotate();
        }
        self.file.write_all(line)?;
        self.len += len;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The rotated files of a log.
struct Backups {
    path: PathBuf,
    rotation: LogRotation,
    /// Lets one cleanup run at a time.
    cleanup: Mutex<()>,
}

/// A rotated log file.
#[derive(Debug)]
struct Backup {
    path: PathBuf,
    rotated_at: NaiveDateTime,
    is_compressed: bool,
}

impl Backups {
    fn new(path: &Path, rotation: &LogRotation) -> Arc<Backups> {
        let (path, rotation) = (path.to_owned(), rotation.clone());
        Arc::new(Backups { path, rotation, cleanup: Mutex::new(()) })
    }

    /// The current time in the configured time zone.
    fn now(&self) -> NaiveDateTime {
        if self.rotation.local_time { Local::now().naive_local() } else { Utc::now().naive_utc() }
    }

    /// The new name for the current file.
    fn next_name(&self) -> PathBuf {
        let mut rotated_at = self.now();
        loop {
            let name = self.backup_path(rotated_at);
            if !name.exists() {
                return name;
            }
            // Another file was rotated in the same millisecond.
            rotated_at += chrono::Duration::milliseconds(1);
        }
    }

    fn backup_path(&self, rotated_at: NaiveDateTime) -> PathBuf {
        let (stem, extension) = self.parts();
        self.path.with_file_name(format!("{stem}-{}{extension}", rotated_at.format(TIME_FORMAT)))
    }

    /// The stem of the file name, and the extension with its dot.
    fn parts(&self) -> (String, String) {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        match name.rfind('.') {
            Some(dot) => (name[..dot].to_owned(), name[dot..].to_owned()),
            None => (name, String::new()),
        }
    }

    /// Deletes and compresses old files on another thread.
    fn start_cleanup(self: &Arc<Backups>) -> io::Result<()> {
        let backups = Arc::clone(self);
        let clean_up = move || {
            let _cleanup = backups.cleanup.lock().unwrap_or_else(PoisonError::into_inner);
            if let Err(error) = backups.clean_up() {
                tracing::warn!(%error, "cannot delete or compress old log files");
            }
        };
        std::thread::Builder::new().name(CLEANUP_THREAD.to_owned()).spawn(clean_up).map(drop)
    }

    /// Deletes files that are too old or too many, and compresses the others if configured.
    fn clean_up(&self) -> io::Result<()> {
        let mut files = self.list()?;
        files.sort_by_key(|file| std::cmp::Reverse(file.rotated_at));
        let LogRotation { max_age, max_backups, compress, .. } = self.rotation;
        let count = usize::try_from(max_backups).ok().filter(|count| *count > 0);
        let oldest = self.now().checked_sub_days(Days::new(max_age)).filter(|_| max_age > 0);
        for (number, file) in files.into_iter().enumerate() {
            let exceeds_count = count.is_some_and(|count| number >= count);
            if exceeds_count || oldest.is_some_and(|oldest| file.rotated_at < oldest) {
                fs::remove_file(file.path)?;
            } else if compress && !file.is_compressed {
                compress_file(&file.path)?;
            }
        }
        Ok(())
    }

    fn directory(&self) -> &Path {
        self.path.parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."))
    }

    fn list(&self) -> io::Result<Vec<Backup>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(self.directory())? {
            let path = entry?.path();
            if let Some((rotated_at, is_compressed)) = self.parse_name(&path) {
                files.push(Backup { path, rotated_at, is_compressed });
            }
        }
        Ok(files)
    }

    /// Returns when a file was rotated and whether it is compressed; `None` if it is not a backup
    /// of this log.
    fn parse_name(&self, path: &Path) -> Option<(NaiveDateTime, bool)> {
        let (stem, extension) = self.parts();
        let name = path.file_name()?.to_str()?;
        let (name, is_compressed) = match name.strip_suffix(COMPRESSED) {
            Some(name) => (name, true),
            None => (name, false),
        };
        let time = name.strip_prefix(&stem)?.strip_prefix('-')?.strip_suffix(&extension)?;
        Some((NaiveDateTime::parse_from_str(time, TIME_FORMAT).ok()?, is_compressed))
    }
}

/// Opens a log file for appending. New files are readable only by their owner, as lines may contain keys.
pub(crate) fn append_to(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).mode(PRIVATE).open(path)
}

/// Like [`append_to`], and creates missing directories. etcd does so only for a rotated log.
fn create_with_directory(path: &Path) -> io::Result<File> {
    if let Some(directory) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    }
    append_to(path)
}

/// Compresses a file and deletes the original. Overwrites the result of an interrupted attempt.
fn compress_file(path: &Path) -> io::Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(COMPRESSED);
    let mut options = OpenOptions::new();
    let file = options.write(true).create(true).truncate(true).mode(PRIVATE).open(&name)?;
    let mut encoder = GzEncoder::new(file, Compression::default());
    io::copy(&mut File::open(path)?, &mut encoder)?;
    encoder.finish()?.sync_all()?;
    fs::remove_file(path)
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    fn rotation(max_backups: u64, max_age: u64, compress: bool) -> LogRotation {
        LogRotation { max_backups, max_age, compress, ..LogRotation::default() }
    }

    /// The sorted file names in a directory.
    fn names(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).expect("the directory exists");
        let name = |entry: io::Result<fs::DirEntry>| {
            entry.expect("an entry").file_name().to_string_lossy().into_owned()
        };
        let mut names: Vec<String> = entries.map(name).collect();
        names.sort();
        names
    }

    fn create_backups(directory: &Path, rotation: &LogRotation, days_ago: &[u64]) -> Arc<Backups> {
        let backups = Backups::new(&directory.join("etcd.log"), rotation);
        for days in days_ago {
            let rotated_at = backups.now().checked_sub_days(Days::new(*days)).expect("a date");
            fs::write(backups.backup_path(rotated_at), days.to_string()).expect("a file");
        }
        backups
    }

    #[test]
    fn a_full_file_is_renamed_with_the_time() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("etcd.log");
        let mut file = RotatingFile::open(&path, &rotation(0, 0, false)).expect("it opens");
        file.max_len = 6;
        for line in ["one\n", "2\n", "three\n", "a long line\n", "5\n"] {
            file.write_all(line.as_bytes()).expect("a line");
        }
        let names = names(directory.path());
        let backups: Vec<&String> = names.iter().filter(|name| *name != "etcd.log").collect();
        let text = |name: &str| fs::read_to_string(directory.path().join(name)).expect("text");
        let texts: Vec<String> = backups.iter().map(|name| text(name)).collect();
        assert_eq!(texts, ["one\n2\n", "three\n", "a long line\n"]);
        assert_eq!(text("etcd.log"), "5\n");
        for name in backups {
            assert_eq!(name.len(), "etcd-2006-01-02T15-04-05.000.log".len(), "{name}");
        }
    }

    #[test]
    fn new_files_are_readable_only_by_their_owner() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("etcd.log");
        let compressing = rotation(0, 0, true);
        let mut file = RotatingFile::open(&path, &compressing).expect("it opens");
        file.max_len = 1;
        file.write_all(b"one\n").expect("a line");
        file.write_all(b"two\n").expect("a line");
        // The cleanup thread that the rotation has started must not run at the same time.
        let _cleanup = file.backups.cleanup.lock().expect("it does not panic");
        file.backups.clean_up().expect("the files are compressed");
        let entries = fs::read_dir(directory.path()).expect("a directory").flatten();
        let modes: Vec<u32> =
            entries.map(|entry| entry.metadata().expect("a mode").mode() & 0o777).collect();
        assert_eq!(modes, [0o600, 0o600], "{:?}", names(directory.path()));
    }

    #[test]
    fn the_existing_length_of_a_file_counts() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("log");
        fs::write(&path, vec![b'x'; 1 << 20]).expect("a full file");
        let one = LogRotation { max_size: 1, ..LogRotation::default() };
        let mut file = RotatingFile::open(&path, &one).expect("it opens");
        file.write_all(b"line\n").expect("a line");
        assert_eq!(fs::read(&path).expect("bytes"), b"line\n");
        assert_eq!(names(directory.path()).len(), 2);
    }

    #[test]
    fn too_many_and_too_old_files_are_deleted() {
        let directory = tempfile::tempdir().expect("a directory");
        fs::write(directory.path().join("etcd-notes.log"), "")
            .expect("an unrelated file is written");
        let backups = create_backups(directory.path(), &rotation(3, 5, false), &[0, 1, 2, 3]);
        backups.clean_up().expect("the cleanup succeeds");
        assert_eq!(names(directory.path()).len(), 4, "three backups and the unrelated file remain");
        create_backups(directory.path(), &rotation(0, 0, false), &[4, 6, 7]);
        create_backups(directory.path(), &rotation(0, 5, false), &[])
            .clean_up()
            .expect("the cleanup succeeds");
        assert_eq!(names(directory.path()).len(), 5, "two that are older than five days are gone");
    }

    #[test]
    fn compressed_files_have_the_same_contents() {
        let directory = tempfile::tempdir().expect("a directory");
        let backups = create_backups(directory.path(), &rotation(2, 0, true), &[1, 2, 3]);
        backups.clean_up().expect("the files are compressed");
        let names = names(directory.path());
        assert!(
            names.len() == 2 && names.iter().all(|name| name.ends_with(".log.gz")),
            "{names:?}"
        );
        let file = File::open(directory.path().join(&names[1])).expect("the newest");
        let mut text = String::new();
        flate2::read::GzDecoder::new(file).read_to_string(&mut text).expect("text");
        assert_eq!(text, "1");
        backups.clean_up().expect("nothing is left to do");
    }

    #[test]
    fn file_names_use_the_configured_time_zone() {
        let directory = tempfile::tempdir().expect("a directory");
        let local = LogRotation { local_time: true, ..LogRotation::default() };
        let (local, utc) = (local, LogRotation::default());
        let path = directory.path().join("etcd.log");
        let between = Backups::new(&path, &local).now() - Backups::new(&path, &utc).now();
        let offset = i64::from(Local::now().offset().local_minus_utc());
        assert!((between.num_seconds() - offset).abs() <= 2, "{between}");
    }

    #[test]
    fn a_missing_directory_is_created_at_the_start_and_at_a_rotation() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("log/etcd/etcd.log");
        let mut file = RotatingFile::open(&path, &rotation(0, 0, false)).expect("it opens");
        file.max_len = 6;
        for line in ["one\n", "two\n"] {
            file.write_all(line.as_bytes()).expect("a line");
            assert_eq!(fs::read_to_string(&path).expect("text"), line);
            fs::remove_dir_all(directory.path().join("log")).expect("removed");
        }
    }
}
