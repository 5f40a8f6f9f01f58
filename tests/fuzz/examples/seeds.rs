//! Writes the seed corpus into the given directory, one file per input.

use std::fs;
use std::path::PathBuf;

fn main() -> std::io::Result<()> {
    let directory = std::env::args_os().nth(1).map(PathBuf::from);
    let directory = directory.ok_or_else(|| std::io::Error::other("usage: seeds FOLDER"))?;
    fs::create_dir_all(&directory)?;
    for (name, input) in etcd_fuzz::seeds::seeds() {
        fs::write(directory.join(name), input)?;
    }
    Ok(())
}
