//! The fuzz target of bbolt files.

use std::io::Write as _;

use etcd_bolt::{BoltReader, BoltWriter, Content, Error, Layout};

/// Reads the buckets of a file, and returns the number of their entries.
pub fn run(input: &[u8]) -> usize {
    let mut file = tempfile::tempfile().expect("a temporary file");
    file.write_all(input).expect("room for it");
    let Ok(reader) = BoltReader::of(file) else { return 0 };
    let counts = reader.entries(&reader.root()).flatten().map(|entry| match entry.content {
        Content::Bucket(bucket) => reader.entries(&bucket).flatten().count(),
        Content::Value(_) => 0,
    });
    counts.sum()
}

/// A file with a branch page and an empty bucket.
pub fn seed() -> Vec<u8> {
    fn fill(writer: &mut BoltWriter<'_>) -> Result<(), Error> {
        writer.bucket(b"key")?;
        (0..250).try_for_each(|key| writer.pair(&[key], b"value"))?;
        writer.bucket(b"lease")
    }
    let mut file = Vec::new();
    Layout::measure(fill).and_then(|layout| layout.write(&mut file, fill)).expect("sorted keys");
    file
}
