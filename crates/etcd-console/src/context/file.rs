//! The file of contexts: a TOML table for each, with the names and values of flags.

use std::fs::{self, DirBuilder, File};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::{env, fmt};

use etcd_cli::{Failure, quote, shell_word};
use tempfile::NamedTempFile;
use toml_edit::{DocumentMut, Item, Table, Value};

use crate::Result;

/// The flags that a context holds.
pub(crate) const FLAGS: [&str; 12] = [
    "endpoints",
    "discovery-srv",
    "discovery-srv-name",
    "insecure-discovery",
    "cacert",
    "cert",
    "key",
    "insecure-transport",
    "insecure-skip-tls-verify",
    "user",
    "password",
    "auth-jwt-token",
];
/// Those of [`FLAGS`] that name files.
pub(crate) const PATHS: [&str; 3] = ["cacert", "cert", "key"];
/// A context needs one of these. Otherwise its login would go to the default endpoint.
pub(crate) const ADDRESSES: [&str; 2] = ["endpoints", "discovery-srv"];

const MAX_BYTES: u64 = 4 << 20;

/// The parsed `contexts.toml` of this user.
pub struct ContextFile {
    path: PathBuf,
    /// Invariant: each item is a table.
    document: DocumentMut,
}

impl ContextFile {
    /// A missing file has no contexts.
    pub fn read() -> Result<ContextFile> {
        let path = path()?;
        let file = match File::open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Ok(ContextFile { path, document: DocumentMut::new() });
            }
            file => file.map_err(|error| Failure::io("open", &path, &error))?,
        };
        let bytes = etcd_input::read_to_end(&file, MAX_BYTES)
            .map_err(|error| invalid(&path, error.to_string()))?;
        let document = parse(&bytes).map_err(|reason| invalid(&path, reason))?;
        let is_shared = file.metadata()?.mode() & 0o077 != 0;
        if is_shared && document.iter().any(|(_, context)| has_secret(context)) {
            let word = shell_word(path.as_os_str().as_encoded_bytes());
            let reason =
                format!("it has a password or token, but is not private: run chmod 600 {word}");
            return Err(invalid(&path, reason));
        }
        Ok(ContextFile { path, document })
    }

    /// Changes the file in one step, and keeps its comments. Returns its path.
    pub(crate) fn edit(change: impl FnOnce(&mut ContextFile) -> Result) -> Result<PathBuf> {
        let path = path()?;
        // The file may be a link into a repository of settings.
        let target = fs::canonicalize(&path).unwrap_or_else(|_| path.clone());
        let directory = target.parent().expect("the path ends with a file's name");
        let failed = |error| Failure::io("write", &path, &error);
        DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(failed)?;
        let lock = File::open(directory).map_err(failed)?;
        // Some network file systems lock no directory. There the last of two edits at once wins.
        let _ = lock.lock();
        let mut file = ContextFile::read()?;
        change(&mut file)?;
        // Only its owner may read a temporary file.
        let mut new = NamedTempFile::new_in(directory).map_err(failed)?;
        new.write_all(file.document.to_string().as_bytes()).map_err(failed)?;
        new.as_file().sync_all().map_err(failed)?;
        new.persist(&target).map_err(|it| failed(it.error))?;
        Ok(path)
    }

    /// The names of the contexts, in the order of the file.
    pub fn names(&self) -> Vec<String> {
        self.document.iter().map(|(name, _)| name.to_owned()).collect()
    }

    /// The flags of a context, with their values as on a command line.
    pub(crate) fn flags(&self, name: &str) -> Result<Vec<(&'static str, String)>> {
        let context = self.document.get(name).and_then(Item::as_table_like);
        let context = context.ok_or_else(|| self.unknown(name))?;
        let mut flags = Vec::new();
        for (key, item) in context.iter() {
            let Some(flag) = FLAGS.into_iter().find(|flag| *flag == key) else {
                let reason = format!("{} is none of {}", quote(key), FLAGS.join(", "));
                return Err(self.invalid(name, reason));
            };
            let Some(text) = item.as_value().and_then(text) else {
                return Err(self.invalid(name, format!("put the value of {flag} in quotes")));
            };
            flags.push((flag, if PATHS.contains(&flag) { self.resolve(&text) } else { text }));
        }
        if !flags.iter().any(|(flag, text)| ADDRESSES.contains(flag) && !text.is_empty()) {
            return Err(self.invalid(name, "it has no endpoints"));
        }
        Ok(flags)
    }

    pub(crate) fn add(&mut self, name: &str, context: Table) -> Result {
        if self.document.contains_key(name) {
            return Err(self.invalid(name, "it exists: delete it first, or edit the file"));
        }
        self.document.insert(name, Item::Table(context));
        Ok(())
    }

    pub(crate) fn delete(&mut self, name: &str) -> Result {
        self.document.remove(name).map(drop).ok_or_else(|| self.unknown(name))
    }

    /// The error for something that is wrong with a context.
    pub(super) fn invalid(&self, name: &str, reason: impl fmt::Display) -> Failure {
        invalid(&self.path, format!("context {}: {reason}", quote(name)))
    }

    fn unknown(&self, name: &str) -> Failure {
        let reason = match Vec::from_iter(self.names().iter().map(quote)).join(", ") {
            names if names.is_empty() => "see etcdctl context add --help".to_owned(),
            names => format!("it has {names}"),
        };
        invalid(&self.path, format!("no context {}: {reason}", quote(name)))
    }

    /// A path starts in the file's directory, or with `~/` in the home directory.
    fn resolve(&self, path: &str) -> String {
        let resolved = match (path.strip_prefix("~/"), env::home_dir()) {
            _ if path.is_empty() => PathBuf::new(),
            (Some(rest), Some(home)) => home.join(rest),
            _ => self.path.with_file_name(path),
        };
        resolved.to_string_lossy().into_owned()
    }
}

fn path() -> Result<PathBuf> {
    let given = env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
    let directory = given.or_else(|| Some(env::home_dir()?.join(".config")));
    let directory =
        directory.ok_or_else(|| Failure::error("contexts need $HOME or $XDG_CONFIG_HOME"))?;
    Ok(directory.join("etcdctl/contexts.toml"))
}

/// An error quotes no line, since that may have a password.
fn parse(bytes: &[u8]) -> Result<DocumentMut, String> {
    let text = etcd_input::decode(bytes).map_err(|error| error.to_string())?;
    let document = text.parse::<DocumentMut>().map_err(|error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        format!("line {}: {}", 1 + before.filter(|byte| *byte == b'\n').count(), error.message())
    })?;
    if let Some((key, _)) = document.iter().find(|(_, item)| !item.is_table_like()) {
        return Err(format!("{} is in no context: put a line [NAME] above it", quote(key)));
    }
    Ok(document)
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.value().clone()),
        Value::Boolean(switch) => Some(switch.value().to_string()),
        Value::Array(items) => {
            Some(items.iter().map(Value::as_str).collect::<Option<Vec<_>>>()?.join(","))
        }
        _ => None,
    }
}

fn has_secret(context: &Item) -> bool {
    let user = context.get("user").and_then(Item::as_str).unwrap_or_default();
    user.contains(':')
        || ["password", "auth-jwt-token"].iter().any(|key| context.get(key).is_some())
}

fn invalid(path: &Path, reason: String) -> Failure {
    Failure::bad_arguments(format!("{}: {reason}", path.display()))
}
