//! A file of a stopped member is removed, truncated, corrupted or replaced.

use super::accident::{self, Place, Program, Served, Victim, check_rule};
use super::case_selection::select;
use super::workload::{self, KEYS, KeyValues, PUTS};
use etcd_tests::operator::{command, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::revision_files::ROWS;
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Fixture, Member, Signal, data_directory};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const DEFAULT_CASES: usize = 12;

/// The path of the state within a data directory.
const STATE_DIR: &str = "member/state";

/// The contents of a member's files, by relative path.
type Files = BTreeMap<PathBuf, Vec<u8>>;

#[derive(Debug, Clone, Copy)]
enum Damage {
    Remove,
    Truncate,
    ChangeByte,
    /// Replaces the contents with those of the next file.
    Swap,
    /// Restores an earlier version of the file.
    Revert,
}

const DAMAGES: [Damage; 7] = [
    Damage::Remove,
    Damage::Truncate,
    Damage::Truncate,
    Damage::ChangeByte,
    Damage::ChangeByte,
    Damage::Swap,
    Damage::Revert,
];

/// What overwrites the `x` of a value: one flipped bit, two, and a run of zeros.
const VALUE_DAMAGES: [&[u8]; 3] = [b"y", b"yy", &[0; 100]];

/// A killed member after two runs of the workload, and copies of its directory after each.
struct Subject {
    member: Member,
    record: KeyValues,
    earlier: PathBuf,
    intact: PathBuf,
}

impl Subject {
    fn new(fixture: &Fixture, program: Program) -> Subject {
        let home = fixture.home().join(if program.is_some() { "etcd" } else { "ours" });
        let mut member = workload::member(fixture, &home);
        member.program = program;
        let [earlier, intact] = ["earlier", "intact"].map(|name| home.join(name));
        let client = member.start_serving();
        workload::run(&client);
        member.process().pause();
        copy(&member.data_dir, &earlier);
        member.process().signal(Signal::CONT);
        let record = workload::run_from(&client, PUTS);
        assert_eq!(record.len(), KEYS);
        accident::kill_after(&mut member, 2 * PUTS - 1);
        copy(&member.data_dir, &intact);
        Subject { member, record, earlier, intact }
    }

    fn served_after(&mut self, victim: Victim, damage: &[u8]) -> Served {
        copy(&self.intact, &self.member.data_dir);
        // The newest values of a killed member may be only in its log.
        if !victim.locate(&self.member).is_empty() {
            victim.overwrite(&self.member, damage);
        }
        accident::start_and_count(&mut self.member, &self.record)
    }
}

#[test]
fn a_lone_member_with_a_damaged_value_serves_as_many_keys_as_etcd() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let (mut subjects, mut losses) = (BTreeMap::new(), 0);
    // A third of the values are overwritten.
    let cases = |place| {
        let victims = (PUTS..2 * PUTS).map(move |number| Victim { place, number });
        victims.flat_map(|victim| VALUE_DAMAGES.map(|damage| (victim, damage)))
    };
    let certain_loss = (Victim { place: Place::State, number: PUTS + 20 }, VALUE_DAMAGES[2]);
    let selected = [select(cases(Place::State), 5), select(cases(Place::Log), 1)];
    for (victim, damage) in selected.into_iter().flatten().chain([certain_loss]) {
        let served = check_rule(KEYS, &format!("{victim:?} after {damage:?}"), |program| {
            let subject = subjects.entry(program.clone());
            subject.or_insert_with(|| Subject::new(&fixture, program)).served_after(victim, damage)
        });
        losses += usize::from(victim.place == Place::State && served.right < KEYS);
    }
    assert!(losses > 0, "no accident has hit a current value");
}

/// etcd has no counterpart of most of these files. The member either serves all that is not in the
/// file, or reports the damage and leaves its state unchanged.
#[test]
fn a_member_with_a_damaged_file_serves_what_it_had_or_refuses_to_start() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let Subject { mut member, record, earlier, intact } = Subject::new(&fixture, None);
    let (files, old) = (files(&intact), files(&earlier));
    let seeds = (0..).map(StdRng::seed_from_u64);
    let cases = files.keys().flat_map(|file| DAMAGES.map(|damage| (file, damage))).zip(seeds);
    for ((file, damage), mut random) in select(cases, DEFAULT_CASES) {
        let Some(bytes) = damaged_contents(&files, &old, file, damage, &mut random) else {
            continue;
        };
        copy(&intact, &member.data_dir);
        let path = member.data_dir.join(file);
        fs::remove_file(&path).expect("it was copied");
        if let Some(bytes) = bytes {
            fs::write(&path, bytes).expect("a new file");
        }
        let context = format!("{} after {damage:?}", file.display());
        let has_values = file.to_string_lossy().contains(ROWS);
        let mut spared = record.clone();
        if has_values && matches!(damage, Damage::Swap) {
            let contents = String::from_utf8_lossy(&files[file]);
            spared.retain(|_, value| !contents.contains(&**value));
        }
        if check(&mut member, &record, spared.len(), &context) {
            continue;
        }
        assert!(!has_values || !matches!(damage, Damage::ChangeByte), "no start: {context}");
        if matches!(damage, Damage::ChangeByte) {
            check_rescue(&mut member, &record, &context);
        }
        // The failed start must not have changed anything that the next start needs.
        fs::write(&path, &files[file]).expect("the file is restored");
        assert!(
            check(&mut member, &record, KEYS, &context),
            "no start after the repair: {context}"
        );
    }
}

/// One flipped bit in any file costs no key: a salvage has them all.
#[track_caller]
fn check_rescue(member: &mut Member, record: &KeyValues, context: &str) {
    let (damaged, snapshot) = (member.data_dir.clone(), member.data_dir.with_extension("db"));
    let report = succeed(command("salvage --to").args([&snapshot, &damaged]));
    member.set_data_dir(damaged.with_extension("rescued"));
    data_directory::restore(member, &snapshot);
    let served = accident::start_and_count(member, record);
    assert_eq!(served, Served { right: KEYS, wrong: 0 }, "{context}: {report}");
    fs::remove_file(snapshot).expect("the snapshot");
    member.set_data_dir(damaged);
}

/// Starts the member twice and returns whether it serves. Either both starts serve `spared` keys and
/// no wrong one, or both fail and leave the state unchanged.
#[track_caller]
fn check(member: &mut Member, record: &KeyValues, spared: usize, context: &str) -> bool {
    let serves = [(); 2].map(|()| {
        let before = files(&member.data_dir.join(STATE_DIR));
        member.start();
        if !member.stays_unready(PATIENCE) {
            let served = accident::count(member, record);
            assert!(served.right >= spared && served.wrong == 0, "{served:?}: {context}");
            member.stop(Signal::KILL);
            return true;
        }
        let mut process = member.take_process();
        assert_eq!(process.wait_for_exit().code(), Some(1), "{context}");
        let lines = process.lines();
        let last = lines.last().expect("a message");
        let directory = member.data_dir.display().to_string();
        let names_directory = last.contains("\"level\":\"fatal\"") && last.contains(&directory);
        assert!(names_directory, "the error must name the directory: {context}: {last}");
        assert!(
            files(&member.data_dir.join(STATE_DIR)) == before,
            "the failed start changed the state: {context}"
        );
        false
    });
    assert_eq!(serves[0], serves[1], "the two starts differ: {context}");
    serves[0]
}

/// Returns the file's contents after the damage: `None` if the damage does not apply to this file,
/// `Some(None)` if the file is removed.
fn damaged_contents(
    files: &Files,
    old: &Files,
    file: &Path,
    damage: Damage,
    random: &mut StdRng,
) -> Option<Option<Vec<u8>>> {
    let bytes = &files[file];
    // Skip the preallocated space at the end, whose contents do not matter.
    let used = bytes.iter().rposition(|byte| *byte != 0)? + 1;
    let offset = random.random_range(0..used);
    let damaged = match damage {
        Damage::Remove => return Some(None),
        Damage::Truncate => bytes[..offset].to_vec(),
        Damage::ChangeByte => {
            let mut bytes = bytes.clone();
            bytes[offset] ^= 1 << random.random_range(0..8);
            bytes
        }
        Damage::Swap => {
            let next = files.iter().skip_while(|(other, _)| other.as_path() != file).nth(1)?;
            next.1.clone()
        }
        Damage::Revert => old.get(file)?.clone(),
    };
    (damaged != *bytes).then_some(Some(damaged))
}

/// Replaces `to` with a copy of `from`. Sparse files stay sparse.
fn copy(from: &Path, to: &Path) {
    // The target may not exist yet.
    let _ = fs::remove_dir_all(to);
    let status =
        Command::new("cp").args(["--archive", "--sparse=always"]).args([from, to]).status();
    assert!(status.expect("cp is installed").success());
}

pub(super) fn files(directory: &Path) -> Files {
    let mut found = Files::new();
    let mut pending = vec![directory.to_owned()];
    while let Some(next) = pending.pop() {
        for entry in fs::read_dir(next).expect("a directory") {
            let path = entry.expect("an entry").path();
            if path.is_symlink() {
                continue;
            }
            if path.is_dir() {
                pending.push(path);
                continue;
            }
            let relative =
                path.strip_prefix(directory).expect("a path in the directory").to_owned();
            found.insert(relative, fs::read(&path).expect("a file"));
        }
    }
    found
}
