//! Finds the state and the log in a data directory, or in a directory that a member has kept aside.

use std::path::PathBuf;

use etcd_storage::KeptCopy;

use crate::{DataPaths, Error, check_format, files};

pub(super) struct DataFiles {
    pub(super) state: PathBuf,
    /// `None` for a state that was kept without its log.
    pub(super) log: Option<PathBuf>,
}

impl DataFiles {
    /// Fails for the data of a later release.
    pub(super) fn find(paths: &DataPaths) -> Result<DataFiles, Error> {
        let files = DataFiles::at(paths);
        check_format(files::parent(&files.state)).map(|()| files)
    }

    fn at(paths: &DataPaths) -> DataFiles {
        let DataPaths { data_dir: directory, wal_dir } = paths;
        if !paths.member().exists() && directory.join("state").exists() {
            // The path is a `member` directory, and not a data directory. With `--wal-dir`, the log
            // of `member.damaged` is in `log.damaged` there.
            let is_moved = directory.ends_with("member.damaged");
            let log = match wal_dir.as_ref().map(|it| (it, it.join("log.damaged"))) {
                Some((_, moved)) if is_moved && moved.exists() => moved,
                Some((given, _)) => given.clone(),
                None => directory.join("log"),
            };
            DataFiles { state: directory.join("state"), log: Some(log) }
        } else if !paths.member().exists() && KeptCopy::at(directory).is_some() {
            DataFiles { state: directory.clone(), log: None }
        } else {
            DataFiles { state: paths.state(), log: Some(paths.log()) }
        }
    }
}
