//! Reports files that would stop the next start. A running member keeps what it has read, so a slip would otherwise
//! show only at a reboot, and on all members that share the file.

use std::fs::File;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcd_bootstrap::{Error, blocking};
use etcd_gateway::AppState;
use etcd_metrics::families;
use tokio::sync::watch;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Changes beyond this length of a file go unnoticed.
const MAX_COMPARED_BYTES: u64 = 4 << 20;

/// Files that a start reads together, such as a certificate and its key.
pub struct StartFiles {
    kind: &'static str,
    paths: Vec<PathBuf>,
    load: Box<dyn Fn() -> Result<(), Error> + Send>,
    /// The hash of the contents that were last loaded, or why they could not be.
    loaded: Option<Result<u64, String>>,
}

impl StartFiles {
    /// `kind` is the label of the metric. `load` reads the files as a start does; it is called when they have changed.
    pub fn new(
        kind: &'static str,
        paths: impl IntoIterator<Item = PathBuf>,
        load: impl Fn() -> Result<(), Error> + Send + 'static,
    ) -> StartFiles {
        StartFiles { kind, paths: paths.into_iter().collect(), load: Box::new(load), loaded: None }
    }

    fn is_unusable(&self) -> bool {
        matches!(self.loaded, Some(Err(_)))
    }

    /// A failure is tried again each time, since its cause may lie outside the files.
    fn check(&mut self) {
        let Some(hash) = self.hash().filter(|hash| self.loaded != Some(Ok(*hash))) else { return };
        let loaded = (self.load)().map(|()| hash).map_err(|error| error.to_string());
        match &loaded {
            Err(error) if self.loaded.as_ref() != Some(&loaded) => {
                tracing::warn!(kind = self.kind, error, "a file would stop the next start");
            }
            Ok(_) if self.is_unusable() => {
                tracing::info!(kind = self.kind, "the files are usable again");
            }
            _ => {}
        }
        self.loaded = Some(loaded);
    }

    /// `None` if one is a pipe or a device, which cannot be read twice.
    fn hash(&self) -> Option<u64> {
        let mut hasher = DefaultHasher::new();
        for path in &self.paths {
            if path.metadata().is_ok_and(|it| !it.is_file() && !it.is_dir()) {
                return None;
            }
            read(path).ok().hash(&mut hasher);
        }
        Some(hasher.finish())
    }
}

/// Registers the gauge `etcd_member_unusable_files`, and returns the task that updates it. Kinds without a file are
/// left out.
pub fn monitor(state: &AppState, mut all: Vec<StartFiles>) -> impl Future<Output = ()> + use<> {
    all.retain(|files| !files.paths.is_empty());
    let (found, latest) = watch::channel(series(&all));
    families::register(&state.registry, "start_files", move |families| {
        let series = latest.borrow().clone();
        families.gauges(
            "etcd_member_unusable_files",
            "Whether the files of this kind have changed so that the next start would fail.",
            series
                .into_iter()
                .map(|(kind, is_unusable)| (vec![("kind", kind)], is_unusable.into())),
        );
    });
    async move {
        while !all.is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
            all = blocking(move || {
                all.iter_mut().for_each(StartFiles::check);
                all
            })
            .await;
            found.send_replace(series(&all));
        }
    }
}

fn series(all: &[StartFiles]) -> Vec<(&'static str, bool)> {
    all.iter().map(|files| (files.kind, files.is_unusable())).collect()
}

fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut contents = Vec::new();
    File::open(path)?.take(MAX_COMPARED_BYTES).read_to_end(&mut contents)?;
    Ok(contents)
}
