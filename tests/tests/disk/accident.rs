//! The rule of the runs with damaged files and failing calls: at least as many keys are served as etcd
//! serves after the same accident to the same value, and none with a wrong value.

use super::marked_store::overwrite;
use super::workload::{self, KeyValues};
use etcd_tests::client::Consistency;
use etcd_tests::revision_files::{ROWS, files};
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Member, Release, Signal};
use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};

/// The copy of a value that an accident hits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// The revision files, or etcd's database.
    State,
    /// The raft log, or etcd's WAL.
    Log,
}

/// The value of the workload's put with this number.
#[derive(Debug, Clone, Copy)]
pub(super) struct Victim {
    pub(super) place: Place,
    pub(super) number: usize,
}

/// How many keys a member serves with their acknowledged values, and how many with others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Served {
    pub(super) right: usize,
    pub(super) wrong: usize,
}

/// The server that a run is made with.
pub(super) type Program = Option<PathBuf>;

/// Checks the rule for an accident, after which `run` returns what is served of `keys` keys. It is made
/// with etcd only if this server has lost any.
#[track_caller]
pub(super) fn check_rule(
    keys: usize,
    context: &str,
    mut run: impl FnMut(Program) -> Served,
) -> Served {
    let ours = run(None);
    assert_eq!(ours.wrong, 0, "{context}");
    if ours.right < keys {
        let etcd = run(Some(Release::V3_7.server()));
        assert!(ours.right >= etcd.right, "{ours:?}, but etcd has {etcd:?}: {context}");
    }
    ours
}

impl Victim {
    /// The files that have the value, each with an offset within it. etcd may have several copies.
    pub(super) fn locate(self, member: &Member) -> Vec<(PathBuf, u64)> {
        let list = |name: &str| fs::read_dir(member.data_dir.join(name)).into_iter().flatten();
        let paths: Vec<_> = match self.place {
            Place::State => files(member, ROWS)
                .into_values()
                .chain([member.data_dir.join("member/snap/db")])
                .filter(|path| path.is_file())
                .collect(),
            Place::Log => {
                list("member/log").chain(list("member/wal")).flatten().map(|it| it.path()).collect()
            }
        };
        let (mark, mut found) = (workload::mark(self.number), Vec::new());
        for path in paths {
            let bytes = read_start(&path);
            let starts = bytes.windows(mark.len()).zip(0..).filter(|it| it.0 == mark.as_bytes());
            found.extend(starts.map(|(_, start)| (path.clone(), start + 500)));
        }
        found
    }

    /// Overwrites some bytes of each copy.
    #[track_caller]
    pub(super) fn overwrite(self, member: &Member, bytes: &[u8]) {
        let places = self.locate(member);
        assert!(!places.is_empty(), "{self:?} is in no file");
        places.into_iter().for_each(|place| overwrite(place, bytes));
    }
}

/// The workload fills less than this of the preallocated files.
fn read_start(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = fs::File::open(path).and_then(|file| file.take(1 << 20).read_to_end(&mut bytes));
    bytes
}

/// Kills a member once its files have the value of the last put: etcd writes it a moment later.
pub(super) fn kill_after(member: &mut Member, last: usize) {
    if member.program.is_some() {
        // A hash commits the pending writes.
        member.client().hash_kv(0).expect("a hash");
        let victim = Victim { place: Place::State, number: last };
        eventually("the last value in a file", || victim.locate(member).pop());
    }
    member.stop(Signal::KILL);
}

/// Starts a member, gets each key, and kills it. A member that exits serves nothing.
pub(super) fn start_and_count(member: &mut Member, record: &KeyValues) -> Served {
    member.start();
    let served =
        if member.stays_unready(PATIENCE) { Served::default() } else { count(member, record) };
    member.kill();
    served
}

pub(super) fn count(member: &Member, record: &KeyValues) -> Served {
    let (client, mut served) = (member.client(), Served::default());
    for (key, value) in record {
        match client.get(key, Consistency::Linearizable) {
            Ok(Some(found)) if found.value == value => served.right += 1,
            Ok(_) => served.wrong += 1,
            Err(_) if member.process().has_exited() => break,
            Err(_) => {}
        }
    }
    served
}
