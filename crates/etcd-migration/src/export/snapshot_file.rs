//! Writes a state as a snapshot file, with its digest.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA256};
use etcd_apply::Views;

use crate::{Error, files};

/// Creates `target` atomically and durably, by way of the directory `scratch` on its file system.
pub(crate) fn save_snapshot(views: &Views, scratch: &Path, target: &Path) -> Result<(), Error> {
    let file = tempfile::NamedTempFile::new_in(scratch).map_err(Error::io(target))?;
    write_snapshot(views, file.as_file(), target)?;
    file.persist_noclobber(target).map_err(|failed| Error::io(target)(failed.error))?;
    files::sync(files::parent(target))
}

fn write_snapshot(views: &Views, file: &File, path: &Path) -> Result<(), Error> {
    let mut sink = HashingWriter(BufWriter::new(file), Context::new(&SHA256));
    views.buckets(|it| it.write(it.measure()?, &mut sink)).map_err(Error::state(path))?;
    let HashingWriter(mut sink, hasher) = sink;
    let written = sink.write_all(hasher.finish().as_ref()).and_then(|()| sink.flush());
    written.and_then(|()| file.sync_all()).map_err(Error::io(path))
}

struct HashingWriter<W>(W, Context);

impl<W: Write> Write for HashingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes).inspect(|len| self.1.update(&bytes[..*len]))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
