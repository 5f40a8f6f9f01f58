//! Tests of transfers between directories, without a network.

use std::collections::BTreeMap;

use tempfile::TempDir;

use super::super::offer;
use super::*;

/// The bytes of a message.
const CHUNK: usize = 256 << 10;
const ALL: usize = usize::MAX;

/// The files of a member, and a checkpoint with links to them.
struct Member {
    state: TempDir,
    checkpoint: TempDir,
}

/// Each file has a name, a first byte and a size.
fn member(files: &[(&str, u8, usize)]) -> Member {
    let (state, checkpoint) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    for &(name, first, size) in files {
        let bytes: Vec<u8> = (first..=250).cycle().take(size).collect();
        fs::write(state.path().join(name), bytes).unwrap();
        fs::hard_link(state.path().join(name), checkpoint.path().join(name)).unwrap();
    }
    Member { state, checkpoint }
}

fn staging() -> (TempDir, Staging) {
    let root = TempDir::new().unwrap();
    let staging = Staging::create(root.path().join("receiving")).unwrap();
    (root, staging)
}

fn contents(directory: &Path) -> BTreeMap<String, Vec<u8>> {
    let names = offer::list(directory, "").unwrap().into_iter().map(|file| file.name);
    names.map(|name| (name.clone(), fs::read(directory.join(name)).unwrap())).collect()
}

/// Transfers up to this many messages, and compares a complete result. Returns the bytes that were missing, and the
/// number of files that needed a digest.
#[track_caller]
fn check(from: &Member, to: &mut Staging, own: Option<&Member>, messages: usize) -> (usize, usize) {
    let (source, cancel) = (from.checkpoint.path(), CancellationToken::new());
    let files = offer::list(source, "leader").unwrap();
    let held = to.accept(files.clone(), own.map(|own| own.checkpoint.path())).unwrap();
    let digests = digests::compute(source, &files, &held, &cancel).unwrap();
    let offsets = digests::offsets(&held, &digests, &to.digests(&cancel).unwrap());
    let bytes = to.resume_at(&offsets).unwrap() as usize;
    let mut missing = Missing::new(source, &files, &offsets);
    for _ in 0..messages.min(bytes.div_ceil(CHUNK)) {
        let left = to.write(&missing.read().unwrap(), &Metrics::default()).unwrap();
        assert_eq!(left, missing.bytes());
    }
    assert!(messages != ALL || contents(source) == contents(to.directory.path()));
    (bytes, digests.iter().filter(|digest| !digest.is_empty()).count())
}

#[test]
fn a_transfer_resumes_within_a_file_and_reads_nothing_twice() {
    let leader = member(&[("a", 1, 100), ("b", 2, 3 * CHUNK), ("empty", 0, 0)]);
    let (_root, mut staging) = staging();
    assert_eq!(check(&leader, &mut staging, None, 1), (3 * CHUNK + 100, 0));
    assert_eq!(check(&leader, &mut staging, None, 1), (2 * CHUNK + 100, 0));
    assert_eq!(check(&leader, &mut staging, None, ALL), (CHUNK + 100, 0));
}

#[test]
fn another_leader_resumes_only_files_with_the_same_bytes() {
    let first = member(&[("differs", 1, CHUNK), ("gone", 2, CHUNK), ("same", 3, CHUNK + 7)]);
    let second = member(&[("differs", 9, CHUNK), ("same", 3, CHUNK + 7)]);
    let (_root, mut staging) = staging();
    check(&first, &mut staging, None, 3);
    // This attempt ends before the digests are compared, so its tags prove nothing.
    staging.accept(offer::list(second.checkpoint.path(), "leader").unwrap(), None).unwrap();
    assert_eq!(check(&second, &mut staging, None, ALL), (CHUNK + 7, 2));
}

#[test]
fn files_of_the_state_are_reused_and_never_changed() {
    let own = member(&[("differs", 1, 10), ("same", 2, 200), ("shorter", 3, 5)]);
    let before = contents(own.state.path());
    let leader = member(&[("differs", 9, 10), ("same", 2, 200), ("shorter", 3, 6)]);
    let (_root, mut staging) = staging();
    assert_eq!(check(&leader, &mut staging, Some(&own), ALL), (16, 2));
    assert_eq!(check(&member(&[("same", 2, 300)]), &mut staging, None, ALL), (300, 0));
    assert_eq!(contents(own.state.path()), before);
}

#[test]
fn invalid_steps_are_refused() {
    let error = |names: &[&str], size, offsets: &[u64], crc32c| {
        let (_root, mut staging) = staging();
        let file = |name: &&str| OfferedFile { name: (*name).into(), size, tag: String::new() };
        let chunk = FileData { data: "abc".into(), crc32c };
        let accepted = staging.accept(names.iter().map(file).collect(), None);
        let resumed = accepted.and_then(|_| staging.resume_at(offsets));
        resumed.and_then(|_| staging.write(&chunk, &Metrics::default())).unwrap_err().to_string()
    };
    let crc = crc32c::crc32c(b"abc");
    for (error, reason) in [
        (error(&["../a"], 3, &[0], crc), "a file name with a path"),
        (error(&["a", "a"], 3, &[0, 0], crc), "file names out of order"),
        (error(&["a", "b"], u64::MAX, &[0, 0], crc), "an impossible size"),
        (error(&["a"], 3, &[], crc), "a wrong number of offsets"),
        (error(&["a"], 4, &[1], crc), "a wrong offset"),
        (error(&["a"], 3, &[0], !crc), "a wrong checksum"),
        (error(&["a"], 2, &[0], crc), "more data than announced"),
    ] {
        assert_eq!(error, format!("the snapshot has {reason}"));
    }
}
