//! A TLS configuration that is reloaded when its files change.

use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use crate::Error;
use crate::tls::file_version::FileVersion;
use crate::tls::files::{FileContents, Paths};
use crate::tls::settings::Tls;

/// Builds a configuration from the contents of the files.
pub(crate) type Build<C> = fn(&Tls, &Paths, &FileContents) -> Result<C, Error>;

/// Builds its configuration again when the files have changed.
///
/// As long as the files' metadata stay the same, a handshake reads no file. Unusable files keep their
/// previous contents: an operator may replace the certificate a moment before its key, and clients
/// must be served meanwhile.
pub(crate) struct ReloadingConfig<C> {
    settings: Tls,
    paths: Paths,
    build: Build<C>,
    latest: ArcSwap<Built<C>>,
    /// A lock that is held while the files are read, so that concurrent handshakes read and log once.
    reload: Mutex<()>,
}

/// A configuration and what it was built from.
struct Built<C> {
    /// The versions of the files at the last read. If they were unusable, `contents` is older.
    versions: Vec<FileVersion>,
    contents: Arc<FileContents>,
    config: Arc<C>,
    /// Why the files that were read last are unusable.
    error: Option<String>,
}

/// The result of a reload, for the log.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Unchanged,
    Reloaded,
    Failed(String),
}

impl<C: Send + Sync + 'static> ReloadingConfig<C> {
    pub(crate) fn start(
        settings: Tls,
        paths: Paths,
        build: Build<C>,
    ) -> Result<Arc<ReloadingConfig<C>>, Error> {
        let versions = paths.versions();
        let contents = paths.read()?;
        let config = Arc::new(build(&settings, &paths, &contents)?);
        let built = Built { versions, contents: Arc::new(contents), config, error: None };
        let latest = ArcSwap::from_pointee(built);
        Ok(Arc::new(ReloadingConfig { settings, paths, build, latest, reload: Mutex::new(()) }))
    }

    /// The configuration for one handshake.
    pub(crate) async fn current(self: &Arc<Self>) -> Arc<C> {
        let latest = self.latest.load_full();
        if latest.is_current(&self.paths.versions()) {
            return Arc::clone(&latest.config);
        }
        let this = Arc::clone(self);
        // This fails only while the process shuts down.
        let Ok((config, outcome)) = tokio::task::spawn_blocking(move || this.reload()).await else {
            return Arc::clone(&latest.config);
        };
        self.log(outcome);
        config
    }

    /// The contents that the next handshake will use. It blocks to read files that have changed.
    pub(crate) fn contents(&self) -> Arc<FileContents> {
        self.log(self.reload().1);
        Arc::clone(&self.latest.load().contents)
    }

    fn log(&self, outcome: Outcome) {
        match outcome {
            Outcome::Unchanged => {}
            Outcome::Reloaded => {
                tracing::info!(files = %self.paths, "TLS files have changed; using them")
            }
            Outcome::Failed(error) => tracing::warn!(
                files = %self.paths,
                error,
                "TLS files have changed and cannot be used; keeping their previous contents"
            ),
        }
    }

    /// Reads the files, unless another handshake just has.
    fn reload(&self) -> (Arc<C>, Outcome) {
        let _reload = self.reload.lock();
        let latest = self.latest.load_full();
        let versions = self.paths.versions();
        if latest.is_current(&versions) {
            return (Arc::clone(&latest.config), Outcome::Unchanged);
        }
        let rebuild =
            |contents: Result<FileContents, Error>| self.rebuild(&latest.contents, contents?);
        let (rebuilt, error) = match rebuild(self.paths.read()) {
            Ok(rebuilt) => (rebuilt, None),
            // A CA that was removed must not stay trusted because of a fault in the certificate or the key.
            Err(error) => {
                let rebuilt = rebuild(self.paths.read_authorities(&latest.contents));
                (rebuilt.ok().flatten(), Some(error.to_string()))
            }
        };
        let outcome = match &error {
            Some(new) if error != latest.error => Outcome::Failed(new.clone()),
            None if rebuilt.is_some() => Outcome::Reloaded,
            _ => Outcome::Unchanged,
        };
        let (contents, config) = match rebuilt {
            Some((contents, config)) => (Arc::new(contents), Arc::new(config)),
            None => (Arc::clone(&latest.contents), Arc::clone(&latest.config)),
        };
        self.latest.store(Arc::new(Built {
            versions,
            contents,
            config: Arc::clone(&config),
            error,
        }));
        (config, outcome)
    }

    /// Returns `None` if the contents are unchanged.
    fn rebuild(
        &self,
        before: &FileContents,
        contents: FileContents,
    ) -> Result<Option<(FileContents, C)>, Error> {
        if contents == *before {
            return Ok(None);
        }
        let config = (self.build)(&self.settings, &self.paths, &contents)?;
        if contents.is_cut_off() && !before.is_cut_off() {
            return Err(Error::TlsSettings("the last certificate of a file is cut off".to_owned()));
        }
        Ok(Some((contents, config)))
    }
}

impl<C> Built<C> {
    /// Whether the files have certainly not changed since they were read.
    fn is_current(&self, versions: &[FileVersion]) -> bool {
        self.versions.len() == versions.len()
            && versions.iter().zip(&self.versions).all(|(now, then)| now.is_same(*then))
    }
}

#[cfg(test)]
#[path = "reloading_tests.rs"]
mod tests;
