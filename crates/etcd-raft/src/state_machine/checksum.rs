//! A running checksum of all that a member has applied.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};
use crc32c::crc32c_append;
use etcd_membership::MemberId;
use etcd_storage::{Batch, Storage, Table, crc_summand};
use parking_lot::Mutex;

use crate::{Applied, Entry, Error, Payload};

/// The key in [`Table::Raft`] whose value is the checksum and then the id of the state's owner.
const CHECKSUM: &[u8] = b"checksum";
/// The length of an encoded checksum.
const CHECKSUM_BYTES: usize = 33;
/// The data of an entry without commands, at which all members start their checksums again. It is a batch whose time is
/// zero, which changes nothing in any release.
pub(crate) const RESTART_ENTRY: &[u8] = &[0x10, 0];
/// The owner of a state whose snapshot has named none. No member has this id.
const NOBODY: MemberId = MemberId(0);
/// The checksums of this many entries are kept for members that are behind.
const RECENT_ENTRIES: usize = 8192;

/// What a checksum covers beside the entries after its start. The value is the first byte of its encoding. A release
/// that computes checksums in another way must take other values, so that they are never compared with these.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Covers {
    /// It says nothing of the state, and is not compared.
    OnlyEntries = 1,
    /// The state at its start, which this member has hashed itself. Stored states and archives have the values 2 to 5,
    /// for checksums of other kinds.
    State = 6,
}

/// The checksum after one entry. It is the sum of a hash of each entry, so it does not depend on batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Checksum {
    pub(crate) covers: Covers,
    /// The last entry that has no hash in the sum.
    pub(crate) start: u64,
    /// The sum at `start`. With it, members compare their states however far one of them is behind.
    pub(crate) first_sum: u64,
    pub(crate) index: u64,
    pub(crate) sum: u64,
}

impl Checksum {
    fn empty(index: u64) -> Checksum {
        let covers = if index == 0 { Covers::State } else { Covers::OnlyEntries };
        Checksum { covers, start: index, first_sum: 0, index, sum: 0 }
    }

    /// The checksum as it was at its start.
    pub(crate) fn at_start(self) -> Checksum {
        Checksum { index: self.start, sum: self.first_sum, ..self }
    }

    /// Whether the two states were different at one entry: at the start of both checksums, or at the index of both.
    pub(crate) fn differs_from(self, other: Checksum) -> bool {
        (self.covers, self.start) == (other.covers, other.start)
            && (self.first_sum != other.first_sum
                || self.index == other.index && self.sum != other.sum)
    }

    pub(crate) fn to_bytes(self) -> [u8; CHECKSUM_BYTES] {
        let mut bytes = [0; CHECKSUM_BYTES];
        let mut rest = &mut bytes[..];
        rest.put_u8(self.covers as u8);
        for number in [self.start, self.first_sum, self.index, self.sum] {
            rest.put_u64(number);
        }
        bytes
    }

    /// `None` unless the checksum covers the state.
    pub(crate) fn from_bytes(mut bytes: &[u8]) -> Option<Checksum> {
        let tag = bytes.try_get_u8().ok()?;
        let covers = Some(Covers::State).filter(|covers| *covers as u8 == tag)?;
        let mut number = || bytes.try_get_u64().ok();
        Some(Checksum {
            covers,
            start: number()?,
            first_sum: number()?,
            index: number()?,
            sum: number()?,
        })
    }
}

/// The checksum of the entries that a [`StateMachine`](crate::StateMachine) has applied, and of their outcomes. Members
/// compare it: see [`RaftInternals::compare_checksums`](crate::RaftInternals::compare_checksums). Clones share it.
#[derive(Debug, Clone)]
pub struct RunningChecksum(Arc<Mutex<Recent>>);

#[derive(Debug)]
struct Recent {
    latest: Checksum,
    /// The hashes of the last entries, the latest first.
    hashes: VecDeque<u32>,
    hashing: Hashing,
    /// This member. `None` while no member runs on the state.
    member: Option<MemberId>,
    /// The member that the state belongs to. A snapshot carries its sender's id here, so an
    /// installed state is known to be from a snapshot at once, and after restarts.
    owner: Option<MemberId>,
}

/// The progress of the hash of the state at the checksum's start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Hashing {
    None,
    Running,
    /// It has failed, and is not due again yet.
    Paused,
}

/// Whether the checksums start again at an entry.
pub(crate) fn restarts_checksum(entry: &Entry) -> bool {
    matches!(&entry.payload, Payload::Commands(proposals) if proposals.is_empty())
}

impl Recent {
    fn new(latest: Checksum) -> Recent {
        let hashes = VecDeque::new();
        Recent { latest, hashes, hashing: Hashing::None, member: None, owner: None }
    }

    fn load(storage: &Storage) -> Result<Recent, Error> {
        let index = Applied::load(storage)?.position.index;
        let row = storage.get(Table::Raft, CHECKSUM)?.unwrap_or_default();
        let owner = row.get(CHECKSUM_BYTES..).and_then(|mut rest| rest.try_get_u64().ok());
        // A checksum at another index is stale: entries were applied without updating it.
        let stored = Checksum::from_bytes(&row).filter(|it| it.index == index);
        let latest = stored.unwrap_or(Checksum::empty(index));
        Ok(Recent { owner: owner.map(MemberId), ..Recent::new(latest) })
    }

    fn reset(&mut self, latest: Checksum) {
        *self = Recent { member: self.member, owner: self.owner, ..Recent::new(latest) };
    }

    /// Moves the progress of the hash from `from` to `to`, unless the checksum has restarted since
    /// `start`. Returns whether it was moved.
    fn advance_hashing(&mut self, start: u64, from: Hashing, to: Hashing) -> bool {
        let is_current = (self.latest.start, self.hashing) == (start, from);
        if is_current {
            self.hashing = to;
        }
        is_current
    }

    fn at(&self, index: u64) -> Option<Checksum> {
        let later = usize::try_from(self.latest.index.checked_sub(index)?).ok()?;
        (later <= self.hashes.len() && index >= self.latest.start).then(|| {
            let summands = self.hashes.range(..later).copied().map(crc_summand);
            let sum = summands.fold(self.latest.sum, u64::wrapping_sub);
            Checksum { index, sum, ..self.latest }
        })
    }
}

impl RunningChecksum {
    /// Reads the checksum of a state. If the state has none, it starts at the applied position.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn load(storage: &Storage) -> Result<RunningChecksum, Error> {
        Ok(RunningChecksum(Arc::new(Mutex::new(Recent::load(storage)?))))
    }

    /// Reads it again, after a snapshot has replaced the state.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn reload(&self, storage: &Storage) -> Result<(), Error> {
        let (loaded, recent) = (Recent::load(storage)?, &mut *self.0.lock());
        let owner = loaded.owner.or(Some(NOBODY));
        *recent = Recent { member: recent.member, owner, ..loaded };
        Ok(())
    }

    /// If the checksum covers nothing yet, starts it with the result of `hash_state`. For a state
    /// that each member has got independently, as by a restore.
    ///
    /// # Errors
    /// The result of `hash_state`.
    pub fn cover_state<E>(&self, hash_state: impl FnOnce() -> Result<u32, E>) -> Result<(), E> {
        let latest = self.latest();
        if latest == Checksum::empty(latest.index) {
            let sum = hash_state()?.into();
            self.0.lock().reset(Checksum { covers: Covers::State, first_sum: sum, sum, ..latest });
        }
        Ok(())
    }

    /// Adds the next entry. `outcome` is a hash of its changes, which must be the same on every member and in every
    /// release.
    pub fn add(&self, entry: &Entry, outcome: u32) {
        let mix = |crc, number: u64| crc32c_append(crc, &number.to_be_bytes());
        let (index, hash) = (entry.position.index, mix(outcome, entry.position.term));
        // The ids of proposals are unique, so they stand for the commands.
        let hash = match &entry.payload {
            Payload::Blank => hash,
            Payload::Commands(proposals) => proposals.iter().map(|it| it.id).fold(hash, mix),
            Payload::Membership(it) => it.members.keys().map(|id| id.0).fold(hash, mix),
        };
        let recent = &mut *self.0.lock();
        if restarts_checksum(entry) {
            recent.reset(Checksum::empty(index));
            recent.hashing = Hashing::Running;
            return;
        } else if index != recent.latest.index + 1 {
            recent.reset(Checksum::empty(index));
            return;
        }
        let hash = mix(hash, index);
        let sum = recent.latest.sum.wrapping_add(crc_summand(hash));
        recent.latest = Checksum { index, sum, ..recent.latest };
        recent.hashes.truncate(RECENT_ENTRIES - 1);
        recent.hashes.push_front(hash);
    }

    /// Adds the checksum to the batch with the changes of the entries up to it.
    pub fn save(&self, batch: &mut Batch) {
        let recent = self.0.lock();
        let mut row = [0; CHECKSUM_BYTES + 8];
        row[..CHECKSUM_BYTES].copy_from_slice(&recent.latest.to_bytes());
        let length = recent.owner.map_or(CHECKSUM_BYTES, |owner| {
            row[CHECKSUM_BYTES..].copy_from_slice(&owner.0.to_be_bytes());
            row.len()
        });
        batch.put(Table::Raft, CHECKSUM, &row[..length]);
    }

    /// A short form of the checksum, to be stored for [`RunningChecksum::digests_differ`]. Zero if it does not cover the
    /// state. The upper half tells which digests can be compared.
    pub fn digest(&self) -> u64 {
        let Checksum { covers, start, sum, .. } = self.latest();
        if covers != Covers::State {
            return 0;
        }
        u64::from(crc32c_append(covers as u32, &start.to_be_bytes()) | 1) << 32
            | u64::from(sum as u32)
    }

    /// Whether the digests of two members after the same entry prove that they had different states.
    pub fn digests_differ(one: u64, other: u64) -> bool {
        one != other && one >> 32 == other >> 32
    }

    pub(crate) fn latest(&self) -> Checksum {
        self.0.lock().latest
    }

    /// The checksum after the entry at `index`, or else the latest one. `None` if it does not cover the state.
    pub(crate) fn up_to(&self, index: u64) -> Option<Checksum> {
        let recent = self.0.lock();
        Some(recent.at(index).unwrap_or(recent.latest)).filter(|it| it.covers == Covers::State)
    }

    /// Sets the member that runs on the state, and makes it the owner of a state that has none. The
    /// exception is a state that has reached the snapshot index `copied_at`: it came from a sender
    /// that had saved no checksum, and so no owner.
    pub(crate) fn set_member(&self, member: MemberId, copied_at: Option<u64>) {
        let recent = &mut *self.0.lock();
        recent.member = Some(member);
        let is_from_snapshot = copied_at.is_some_and(|index| index <= recent.latest.index);
        recent.owner.get_or_insert(if is_from_snapshot { NOBODY } else { member });
    }

    /// Whether the state came with a snapshot, and has not been confirmed since.
    pub(crate) fn is_from_snapshot(&self) -> bool {
        let recent = self.0.lock();
        recent.owner != recent.member
    }

    /// Makes a state from a snapshot this member's own, since the voters have confirmed `own`. A
    /// checksum that came with the snapshot does not count: this member has not computed any of it.
    pub(crate) fn confirm(&self, own: Checksum) {
        let recent = &mut *self.0.lock();
        let is_computed = own.index == own.start || recent.at(own.index - 1).is_some();
        if is_computed && recent.at(own.index) == Some(own) {
            recent.owner = recent.member;
        }
    }

    /// Whether the checksum does not cover the state, and no hash of the state is running or
    /// paused.
    pub(crate) fn needs_restart(&self) -> bool {
        let recent = self.0.lock();
        (recent.latest.covers, recent.hashing) == (Covers::OnlyEntries, Hashing::None)
    }

    pub(crate) fn is_hashing_since(&self, start: u64) -> bool {
        let recent = self.0.lock();
        (recent.latest.start, recent.hashing) == (start, Hashing::Running)
    }

    /// Adds the hash of the state after the entry at `start`.
    pub(crate) fn add_state(&self, start: u64, hash: u32) {
        let recent = &mut *self.0.lock();
        if recent.advance_hashing(start, Hashing::Running, Hashing::None) {
            let first_sum = hash.into();
            let sum = recent.latest.sum.wrapping_add(first_sum);
            recent.latest = Checksum { covers: Covers::State, first_sum, sum, ..recent.latest };
        }
    }

    pub(crate) fn pause_hashing(&self, start: u64) {
        self.0.lock().advance_hashing(start, Hashing::Running, Hashing::Paused);
    }

    pub(crate) fn end_pause(&self, start: u64) {
        self.0.lock().advance_hashing(start, Hashing::Paused, Hashing::None);
    }
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;

    use super::*;
    use crate::Position;

    fn starting_at(index: u64) -> RunningChecksum {
        RunningChecksum(Arc::new(Mutex::new(Recent::new(Checksum::empty(index)))))
    }

    fn add(checksum: &RunningChecksum, indexes: RangeInclusive<u64>, outcome: u32) {
        for index in indexes {
            let entry = Entry { position: Position { term: 2, index }, payload: Payload::Blank };
            checksum.add(&entry, outcome);
        }
    }

    #[test]
    fn members_that_started_at_different_entries_compare_their_states_after_a_restart() {
        let payload = Payload::Commands(Vec::new());
        let restart = Entry { position: Position { term: 2, index: 9 }, payload };
        let [early, late, odd] = [(0, 1), (5, 1), (8, 2)].map(|(start, state)| {
            let checksum = starting_at(start);
            add(&checksum, start + 1..=8, 7);
            assert_eq!(checksum.needs_restart(), start > 0);
            checksum.add(&restart, 0);
            add(&checksum, 10..=12, 7);
            assert_eq!((checksum.up_to(10), checksum.needs_restart()), (None, false));
            checksum.add_state(9, state);
            checksum.up_to(10).expect("it covers the state")
        });
        assert_eq!(early, late);
        assert!(odd.differs_from(early) && odd.differs_from(early.at_start()));
        assert!(!late.differs_from(early.at_start()));
    }

    #[test]
    fn the_same_difference_in_several_entries_changes_the_sum() {
        for outcome in 1..=100 {
            let [one, other] = [(); 2].map(|()| starting_at(0));
            for index in 1..=16 {
                add(&one, index..=index, 0);
                add(&other, index..=index, outcome);
                assert!(one.latest().differs_from(other.latest()), "{outcome} in {index} entries");
            }
        }
    }

    #[test]
    fn only_digests_with_the_same_start_can_differ() {
        let digest = |start, outcome| {
            let checksum = starting_at(start);
            checksum.cover_state(|| Ok::<_, Error>(1)).expect("a hash");
            add(&checksum, start + 1..=8, outcome);
            checksum.digest()
        };
        let others = [digest(2, 7), digest(2, 8), digest(3, 8), starting_at(8).digest()];
        let differ = others.map(|other| RunningChecksum::digests_differ(digest(2, 7), other));
        assert_eq!(differ, [false, true, false, false]);
    }

    #[test]
    fn only_recent_checksums_are_kept() {
        let (checksum, last) = (starting_at(0), RECENT_ENTRIES as u64 + 2);
        add(&checksum, 1..=2, 0);
        let second = checksum.latest();
        add(&checksum, 3..=last, 0);
        assert_eq!(checksum.up_to(2), Some(second));
        assert_eq!([1, last + 1].map(|index| checksum.up_to(index)), [Some(checksum.latest()); 2]);
        assert_eq!(Checksum::from_bytes(&second.to_bytes()), Some(second));
        for tag in [1, 2, 3, 4, 5, 7] {
            assert_eq!(
                Checksum::from_bytes(&[tag; CHECKSUM_BYTES]),
                None,
                "that of another release"
            );
        }
    }
}
