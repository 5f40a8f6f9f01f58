//! Where the lines go.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use etcd_config::{Audit, LogRotation};
use etcd_logging::RotatingFile;

pub(crate) enum Output {
    File(RotatingFile),
    /// A descriptor that the process was started with. Under journald it is a socket, which no path opens.
    Inherited(File),
    /// A named pipe. Opening it blocks until there is a reader, so the writer thread opens it.
    Pipe(PathBuf, LogRotation),
}

impl Output {
    pub(crate) fn open(path: &Path, flags: &Audit) -> io::Result<Output> {
        let inherited = match path.to_str() {
            Some("stdout" | "-" | "/dev/stdout") => {
                Some(io::stdout().as_fd().try_clone_to_owned()?)
            }
            Some("stderr" | "/dev/stderr") => Some(io::stderr().as_fd().try_clone_to_owned()?),
            _ => None,
        };
        if let Some(descriptor) = inherited {
            return Ok(Output::Inherited(descriptor.into()));
        }
        // A pipe or a link must not be renamed.
        let is_special = path.symlink_metadata().is_ok_and(|found| !found.is_file());
        let max_size = Some(flags.audit_log_max_megabytes).filter(|size| *size > 0 && !is_special);
        let rotation = LogRotation {
            max_size: max_size.unwrap_or(u64::MAX),
            max_backups: flags.audit_log_max_backups,
            ..LogRotation::default()
        };
        if path.metadata().is_ok_and(|found| found.file_type().is_fifo()) {
            tracing::warn!(
                path = %path.display(),
                "the audit log is a pipe: while it has no reader, lines wait or are dropped"
            );
            return Ok(Output::Pipe(path.to_owned(), rotation));
        }
        RotatingFile::open(path, &rotation).map(Output::File)
    }

    /// Whether it is a file on a disk. Any other output can stall for as long as its reader likes.
    pub(crate) fn is_regular_file(&self) -> bool {
        matches!(self, Output::File(log) if log.file().metadata().is_ok_and(|it| it.is_file()))
    }

    /// The file for the next lines. May block.
    pub(crate) fn current(&mut self) -> io::Result<&mut dyn Write> {
        match self {
            Output::File(file) => file.reopen_if_moved().map(|()| file as &mut dyn Write),
            Output::Inherited(file) => Ok(file),
            Output::Pipe(path, rotation) => {
                *self = Output::File(RotatingFile::open(path, rotation)?);
                self.current()
            }
        }
    }
}
