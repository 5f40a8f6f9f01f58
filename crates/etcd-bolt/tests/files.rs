//! Tests that write files and read them back, intact and corrupted.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read as _, Seek as _, Write as _};

use etcd_bolt::{
    BoltReader, BoltWriter, Bucket, Content, Error, GrowingFile, Layout, LeafRun, PAGE_SIZE,
    RunLayout,
};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;
type Buckets = BTreeMap<Vec<u8>, Pairs>;

fn fill(buckets: &Buckets, writer: &mut BoltWriter<'_>) -> Result<(), Error> {
    for (name, pairs) in buckets {
        writer.bucket(name)?;
        for (key, value) in pairs {
            writer.pair(key, value)?;
        }
    }
    Ok(())
}

fn write(buckets: &Buckets) -> Vec<u8> {
    let layout = Layout::measure(|writer| fill(buckets, writer)).expect("they are in order");
    let mut bytes = Vec::new();
    layout
        .write(&mut bytes, |writer| fill(buckets, writer))
        .expect("writing to a vector cannot fail");
    assert_eq!(bytes.len() as u64, layout.byte_size());
    let mut in_one_pass = std::io::Cursor::new(Vec::new());
    let unmeasured = Layout::write_unmeasured(&mut in_one_pass, |writer| fill(buckets, writer));
    assert_eq!(unmeasured.expect("writing to a vector cannot fail"), layout);
    assert!(in_one_pass.into_inner() == bytes);
    bytes
}

fn file(bytes: &[u8]) -> File {
    let mut file = tempfile::tempfile().expect("a temporary file");
    file.write_all(bytes).expect("the write succeeds");
    file.rewind().expect("it can seek");
    file
}

fn pairs(reader: &BoltReader, bucket: &Bucket) -> Result<Pairs, Error> {
    let pair = |entry: Result<etcd_bolt::Entry, Error>| {
        let entry = entry?;
        match entry.content {
            Content::Value(value) => Ok((entry.key.to_vec(), value.to_vec())),
            Content::Bucket(_) => panic!("no bucket was written inside another"),
        }
    };
    reader.entries(bucket).map(pair).collect()
}

fn read(reader: &BoltReader) -> Result<Buckets, Error> {
    let bucket = |entry: Result<etcd_bolt::Entry, Error>| {
        let entry = entry?;
        match entry.content {
            Content::Bucket(bucket) => Ok((entry.key.to_vec(), pairs(reader, &bucket)?)),
            Content::Value(_) => panic!("only buckets were written to the root"),
        }
    };
    reader.entries(&reader.root()).map(bucket).collect()
}

/// Counts all reachable entries, including those of nested buckets.
fn walk(reader: &BoltReader, bucket: &Bucket, depth: usize) -> Result<usize, Error> {
    let mut entries = 0;
    for entry in reader.entries(bucket) {
        entries += 1;
        match entry?.content {
            Content::Bucket(nested) if depth < 3 => entries += walk(reader, &nested, depth + 1)?,
            Content::Bucket(_) | Content::Value(_) => {}
        }
    }
    Ok(entries)
}

/// Values around the sizes at which a page is inline, full, or overflows.
fn value() -> impl Strategy<Value = Vec<u8>> {
    let length = prop_oneof![
        8 => 0..64_usize,
        2 => 900..1100_usize,
        2 => 3900..4200_usize,
        1 => 8000..20_000_usize,
    ];
    (length, any::<u8>()).prop_map(|(length, byte)| vec![byte; length])
}

fn buckets() -> impl Strategy<Value = Buckets> {
    let key = prop_oneof![4 => vec(any::<u8>(), 1..4), 1 => vec(any::<u8>(), 500..3000)];
    let pairs = prop_oneof![
        2 => btree_map(key.clone(), value(), 0..6),
        1 => btree_map(key, value(), 0..200),
    ];
    btree_map(vec(any::<u8>(), 1..6), pairs, 0..14)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]

    #[test]
    fn what_is_written_is_read_back(buckets in buckets()) {
        let bytes = write(&buckets);
        prop_assert_eq!(bytes.len() % PAGE_SIZE, 0);
        let reader = BoltReader::of(file(&bytes)).expect("a valid file");
        prop_assert_eq!(reader.byte_size(), bytes.len() as u64);
        prop_assert_eq!(read(&reader).expect("a valid file"), buckets);
    }

    #[test]
    fn any_bucket_can_be_written_ahead(buckets in buckets(), ahead in any::<prop::sample::Index>()) {
        prop_assume!(!buckets.is_empty());
        let mut others = buckets.clone();
        let (name, pairs) = others.iter_mut().nth(ahead.index(buckets.len())).expect("a bucket");
        let file = file(&[]);
        let mut growing = GrowingFile::new(file.try_clone()?, name)?;
        std::mem::take(pairs).iter().try_for_each(|(key, value)| growing.pair(key, value))?;
        growing.finish(|writer| fill(&others, writer))?;
        let (bytes, reader) = (file.metadata()?.len(), BoltReader::of(file)?);
        prop_assert_eq!(reader.byte_size(), bytes);
        prop_assert_eq!(read(&reader)?, buckets);
    }

    #[test]
    fn reading_a_damaged_file_neither_panics_nor_hangs(
        buckets in buckets(),
        changes in vec((any::<prop::sample::Index>(), any::<u8>()), 1..40),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut bytes = write(&buckets);
        // The meta pages have checksums, so corrupting the other pages exercises more code.
        let start = 2 * PAGE_SIZE;
        for (at, byte) in changes {
            let at = start + at.index(bytes.len() - start);
            bytes[at] = byte;
        }
        if let Ok(reader) = BoltReader::of(file(&bytes)) {
            let _ = walk(&reader, &reader.root(), 0);
        }
        bytes.truncate(cut.index(bytes.len()));
        prop_assert!(BoltReader::of(file(&bytes)).is_err());
    }
}

/// A bucket of many pairs: its tree has three levels.
fn large() -> Buckets {
    let pair = |n: u32| (n.to_be_bytes().to_vec(), vec![b'v'; 300]);
    let pairs = (1..=20_000).map(pair).collect();
    [(b"key".to_vec(), pairs), (b"lease".to_vec(), Pairs::new())].into()
}

#[test]
fn a_tree_of_several_levels_is_read_back() {
    let reader = BoltReader::of(file(&write(&large()))).expect("a valid file");
    assert_eq!(read(&reader).expect("a valid file"), large());
}

#[test]
fn the_last_entry_is_found_in_buckets_of_any_size() {
    let mut buckets = large();
    buckets.insert(b"empty".to_vec(), Pairs::new());
    buckets.insert(b"inline".to_vec(), [(vec![1], vec![2]), (vec![3], vec![4])].into());
    let reader = BoltReader::of(file(&write(&buckets))).expect("a valid file");
    for entry in reader.entries(&reader.root()) {
        let entry = entry.expect("a valid file");
        let Content::Bucket(bucket) = entry.content else { panic!("the root has only buckets") };
        let last = reader.last_entry(&bucket).expect("a valid file").map(|it| it.key.to_vec());
        assert_eq!(last.as_ref(), buckets[&*entry.key].keys().last());
    }
}

#[test]
fn a_value_of_megabytes_overflows_its_page() {
    let pairs: Pairs = [(b"a".to_vec(), vec![1; 3 << 20]), (b"b".to_vec(), vec![2])].into();
    let buckets: Buckets = [(b"key".to_vec(), pairs)].into();
    let reader = BoltReader::of(file(&write(&buckets))).expect("a valid file");
    assert_eq!(read(&reader).expect("a valid file"), buckets);
}

#[test]
fn large_values_share_their_padding() {
    let pairs = (0..1000_u32).map(|number| (number.to_be_bytes().to_vec(), vec![7; 4200]));
    let buckets = Buckets::from([(b"key".to_vec(), pairs.collect())]);
    assert!(write(&buckets).len() < 1000 * 4200 * 5 / 4);
}

#[test]
fn a_file_without_buckets_is_valid() {
    let bytes = write(&Buckets::new());
    assert_eq!(bytes.len(), 3 * PAGE_SIZE);
    let reader = BoltReader::of(file(&bytes)).expect("a valid file");
    assert_eq!(reader.entries(&reader.root()).count(), 0);
}

#[test]
fn small_buckets_take_no_page_of_their_own() {
    let small: Pairs = [(b"k".to_vec(), vec![0; 900])].into();
    let bytes = write(&[(b"a".to_vec(), small.clone()), (b"b".to_vec(), small)].into());
    assert_eq!(bytes.len(), 3 * PAGE_SIZE, "metas and root");
}

#[test]
fn the_other_meta_page_is_used_if_one_is_damaged() {
    let buckets = large();
    for lost in [0, PAGE_SIZE] {
        let mut bytes = write(&buckets);
        bytes[lost + 20] ^= 1;
        let reader = BoltReader::of(file(&bytes)).expect("the other meta page is valid");
        assert_eq!(read(&reader).expect("a valid file"), buckets);
    }
    let mut bytes = write(&buckets);
    bytes[20] ^= 1;
    bytes[PAGE_SIZE + 20] ^= 1;
    assert!(matches!(BoltReader::of(file(&bytes)), Err(Error::Foreign(_))));
}

#[test]
fn a_trailing_digest_is_ignored() {
    let mut bytes = write(&large());
    bytes.extend_from_slice(&[7; 32]);
    let reader = BoltReader::of(file(&bytes)).expect("a valid file");
    assert_eq!(reader.byte_size() + 32, bytes.len() as u64);
}

#[test]
fn other_files_are_rejected() {
    for bytes in [&b""[..], b"short", &[0; 3 * PAGE_SIZE], &[0xff; 3 * PAGE_SIZE]] {
        assert!(matches!(BoltReader::of(file(bytes)), Err(Error::Foreign(_))));
    }
}

/// Writes a number over the file's bytes.
fn patch(bytes: &mut [u8], at: usize, number: u64) {
    bytes[at..at + 8].copy_from_slice(&number.to_le_bytes());
}

#[test]
fn a_cycle_in_a_tree_is_detected() {
    let mut bytes = write(&large());
    let reader = BoltReader::of(file(&bytes)).expect("a valid file");
    let entries = walk(&reader, &reader.root(), 0).expect("a valid file");
    assert_eq!(entries, 20_002);
    // The root page is the last; its first element is the bucket, whose value begins with a page.
    let root = bytes.len() - PAGE_SIZE;
    let value = root + 16 + 2 * 16 + b"key".len();
    let top = u64::from_le_bytes(bytes[value..value + 8].try_into().expect("eight bytes"));
    let first_child = usize::try_from(top).expect("it is small") * PAGE_SIZE + 16 + 8;
    patch(&mut bytes, first_child, top);
    let reader = BoltReader::of(file(&bytes)).expect("the meta pages are valid");
    let outcome = walk(&reader, &reader.root(), 0);
    assert!(matches!(outcome, Err(Error::Damaged { .. })), "{outcome:?}");
}

#[test]
fn unordered_input_is_rejected() {
    let measure = |fill: fn(&mut BoltWriter<'_>) -> Result<(), Error>| Layout::measure(fill);
    let twice = measure(|writer| {
        writer.bucket(b"a")?;
        writer.pair(b"k", b"")?;
        writer.pair(b"k", b"")
    });
    assert!(matches!(twice, Err(Error::Unordered)));
    let back = measure(|writer| {
        writer.bucket(b"b")?;
        writer.bucket(b"a")
    });
    assert!(matches!(back, Err(Error::Unordered)));
    let empty = measure(|writer| {
        writer.bucket(b"a")?;
        writer.pair(b"", b"")
    });
    assert!(matches!(empty, Err(Error::Unordered)));
    assert!(matches!(measure(|writer| writer.pair(b"k", b"")), Err(Error::NoBucket)));
}

#[test]
fn contents_that_differ_from_the_measured_ones_are_noticed() {
    let layout = Layout::measure(|writer| fill(&large(), writer)).expect("they are in order");
    let mut less = large();
    less.get_mut(&b"key"[..]).expect("it exists").retain(|key, _| key[3] != 0);
    let written = layout.write(&mut Vec::new(), |writer| fill(&less, writer));
    assert!(matches!(written, Err(Error::Changed)));
}

#[test]
fn a_sink_that_fails_ends_the_writing() {
    struct Full;
    impl std::io::Write for Full {
        fn write(&mut self, _: &[u8]) -> std::io::Result<usize> {
            Err(std::io::ErrorKind::StorageFull.into())
        }
        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }
    let layout = Layout::measure(|writer| fill(&large(), writer)).expect("they are in order");
    let written = layout.write(&mut Full, |writer| fill(&large(), writer));
    assert!(matches!(written, Err(Error::Io(_))));
}

#[test]
fn a_file_on_disk_is_opened_by_its_path() {
    let mut on_disk = tempfile::NamedTempFile::new().expect("a temporary file");
    on_disk.write_all(&write(&large())).expect("the write succeeds");
    let reader = BoltReader::open(on_disk.path()).expect("a valid file");
    assert_eq!(read(&reader).expect("a valid file"), large());
    let mut bytes = Vec::new();
    on_disk.reopen().expect("it exists").read_to_end(&mut bytes).expect("readable");
    assert_eq!(bytes, write(&large()));
    assert!(matches!(BoltReader::open(&on_disk.path().join("none")), Err(Error::Io(_))));
}

/// Writes groups of values with these lengths, as runs or as single pairs, and reads them back. Returns the size.
fn check_runs(groups: &[(bool, Vec<usize>)]) -> u64 {
    let fill = |writer: &mut BoltWriter<'_>, is_measuring: bool| {
        writer.bucket(b"key")?;
        let mut keys = (0_u32..).map(u32::to_be_bytes);
        for (is_run, lengths) in groups {
            let (mut run, mut layout) = (LeafRun::with_capacity(0), RunLayout::default());
            for (&length, key) in lengths.iter().zip(&mut keys) {
                match (is_run, is_measuring) {
                    (false, _) => writer.pair(&key, &vec![key[3]; length])?,
                    (true, false) => run.pair(&key, &vec![key[3]; length])?,
                    (true, true) => layout.pair(&key, length)?,
                }
            }
            writer.leaves(run)?;
            writer.measure_leaves(&layout)?;
        }
        Ok::<_, Error>(())
    };
    let layout = Layout::measure(|writer| fill(writer, true)).expect("ordered");
    let mut file = tempfile::tempfile().expect("a file");
    layout.write(&mut file, |writer| fill(writer, false)).expect("as measured");
    assert_eq!(file.metadata().expect("a file").len(), layout.byte_size());
    let reader = BoltReader::of(file).expect("valid");
    let bucket = reader.entries(&reader.root()).next().expect("a bucket").expect("valid");
    let Content::Bucket(bucket) = bucket.content else { panic!("no bucket") };
    let mut entries = reader.entries(&bucket);
    for (&length, key) in
        groups.iter().flat_map(|group| &group.1).zip((0_u32..).map(u32::to_be_bytes))
    {
        let entry = entries.next().expect("a pair").expect("valid");
        assert_eq!(entry.key[..], key);
        assert!(matches!(entry.content, Content::Value(value) if value == vec![key[3]; length]));
    }
    assert!(entries.next().is_none());
    layout.byte_size()
}

#[test]
fn runs_of_leaves_mix_with_pairs_and_need_little_padding() {
    check_runs(&[(true, vec![])]);
    check_runs(&[(true, vec![1])]);
    let mixed = vec![0, 4060, 4061, 70_000, 3, 900, 900, 900, 900, 900];
    check_runs(&[(false, vec![1]), (true, mixed.clone()), (true, mixed), (false, vec![2])]);
    let bytes = check_runs(&vec![(true, vec![12_300; 100]); 10]);
    assert!(bytes < 1000 * 12_300 * 11 / 10, "{bytes}");
}

#[test]
fn a_run_must_be_in_order_and_have_its_values() {
    let mut run = RunLayout::default();
    run.pair(b"b", 1).expect("the first");
    assert!(matches!(run.pair(b"b", 1), Err(Error::Unordered)));
    let fill = |writer: &mut BoltWriter<'_>, before: &[u8]| {
        writer.bucket(b"key")?;
        writer.pair(before, b"")?;
        writer.measure_leaves(&run)
    };
    assert!(matches!(Layout::measure(|writer| fill(writer, b"b")), Err(Error::Unordered)));
    let layout = Layout::measure(|writer| fill(writer, b"a")).expect("ordered");
    let written = layout.write(&mut Vec::new(), |writer| fill(writer, b"a"));
    assert!(matches!(written, Err(Error::Changed)));
}
