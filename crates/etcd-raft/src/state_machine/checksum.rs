//! A running checksum of all that a member has applied.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};
use crc32c::crc32c_append;
use etcd_storage::{Batch, Storage, Table};
use parking_lot::Mutex;

use crate::{Applied, Entry, Error, Payload};

/// The key of the checksum in [`Table::Raft`]. Earlier releases neither read nor update it.
const CHECKSUM: &[u8] = b"checksum";
/// The checksums of so many entries are kept for members that are behind.
const RECENT_ENTRIES: usize = 8192;

/// What a checksum covers beside the entries after its start. The value is the first byte of its encoding. A release
/// that computes checksums in another way must take other values, so that they are never compared with these.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Covers {
    OnlyEntries = 1,
    StateAtStart = 2,
}

/// The checksum after one entry. It is the sum of a hash of each entry, so it does not depend on batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Checksum {
    pub(crate) covers: Covers,
    /// The last entry that has no hash in the sum.
    pub(crate) start: u64,
    pub(crate) index: u64,
    pub(crate) sum: u64,
}

impl Checksum {
    fn empty(index: u64) -> Checksum {
        Checksum { covers: Covers::OnlyEntries, start: index, index, sum: 0 }
    }

    /// Whether equal states have equal sums.
    pub(crate) fn is_comparable(self, other: Checksum) -> bool {
        Checksum { sum: other.sum, ..self } == other
    }

    pub(crate) fn to_bytes(self) -> [u8; 25] {
        let mut bytes = [0; 25];
        let mut rest = &mut bytes[..];
        rest.put_u8(self.covers as u8);
        [self.start, self.index, self.sum].into_iter().for_each(|number| rest.put_u64(number));
        bytes
    }

    pub(crate) fn from_bytes(mut bytes: &[u8]) -> Option<Checksum> {
        let tag = bytes.try_get_u8().ok()?;
        let mut known = [Covers::OnlyEntries, Covers::StateAtStart].into_iter();
        let covers = known.find(|covers| *covers as u8 == tag)?;
        let mut number = || bytes.try_get_u64().ok();
        Some(Checksum { covers, start: number()?, index: number()?, sum: number()? })
    }
}

/// The checksum of the entries that a [`StateMachine`](crate::StateMachine) has applied, and of their outcomes. Members
/// compare it: see [`Raft::compare_checksums`](crate::Raft::compare_checksums). Clones share it.
#[derive(Debug, Clone)]
pub struct RunningChecksum(Arc<Mutex<Recent>>);

#[derive(Debug)]
struct Recent {
    latest: Checksum,
    /// The hashes of the last entries, the latest first.
    hashes: VecDeque<u32>,
}

impl Recent {
    fn new(latest: Checksum) -> Recent {
        Recent { latest, hashes: VecDeque::new() }
    }

    fn load(storage: &Storage) -> Result<Recent, Error> {
        let index = Applied::load(storage)?.position.index;
        let stored = storage.get(Table::Raft, CHECKSUM)?.and_then(|row| Checksum::from_bytes(&row));
        // With another index, an earlier release has applied entries since.
        Ok(Recent::new(stored.filter(|it| it.index == index).unwrap_or(Checksum::empty(index))))
    }

    fn at(&self, index: u64) -> Option<Checksum> {
        let later = usize::try_from(self.latest.index.checked_sub(index)?).ok()?;
        (later <= self.hashes.len() && index >= self.latest.start).then(|| {
            let added: u64 = self.hashes.range(..later).copied().map(u64::from).sum();
            Checksum { index, sum: self.latest.sum.wrapping_sub(added), ..self.latest }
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
        *self.0.lock() = Recent::load(storage)?;
        Ok(())
    }

    /// Lets a checksum that covers nothing yet cover the current state, which members have got independently of each
    /// other. Calls `hash_state` only then.
    ///
    /// # Errors
    /// That of `hash_state`.
    pub fn cover_state<E>(&self, hash_state: impl FnOnce() -> Result<u32, E>) -> Result<(), E> {
        let latest = self.latest();
        if latest == Checksum::empty(latest.index) {
            let sum = hash_state()?.into();
            *self.0.lock() = Recent::new(Checksum { covers: Covers::StateAtStart, sum, ..latest });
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
        if index != recent.latest.index + 1 {
            *recent = Recent::new(Checksum::empty(index));
            return;
        }
        let hash = mix(hash, index);
        let sum = recent.latest.sum.wrapping_add(hash.into());
        recent.latest = Checksum { index, sum, ..recent.latest };
        recent.hashes.truncate(RECENT_ENTRIES - 1);
        recent.hashes.push_front(hash);
    }

    /// Adds the checksum to the batch with the changes of the entries up to it.
    pub fn save(&self, batch: &mut Batch) {
        batch.put(Table::Raft, CHECKSUM, &self.latest().to_bytes());
    }

    pub(crate) fn latest(&self) -> Checksum {
        self.0.lock().latest
    }

    /// The checksum after the entry at `index`, or the latest one if that is earlier. `None` if it is too old.
    pub(crate) fn up_to(&self, index: u64) -> Option<Checksum> {
        let recent = self.0.lock();
        recent.at(index.min(recent.latest.index))
    }

    /// Continues the checksum of another member, unless it is comparable already. Members that were upgraded or
    /// imported have started theirs at different entries.
    pub(crate) fn adopt(&self, other: Checksum) {
        let recent = &mut *self.0.lock();
        if let Some(own) = recent.at(other.index).filter(|own| !own.is_comparable(other)) {
            let sum = other.sum.wrapping_add(recent.latest.sum.wrapping_sub(own.sum));
            recent.latest = Checksum { index: recent.latest.index, sum, ..other };
        }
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
    fn a_member_that_started_later_continues_the_checksum_of_another() {
        let (early, late) = (starting_at(0), starting_at(5));
        add(&early, 1..=9, 7);
        add(&late, 6..=12, 7);
        assert!(!late.up_to(9).expect("recent").is_comparable(early.latest()));
        late.adopt(early.latest());
        add(&early, 10..=12, 7);
        assert_eq!((late.latest(), late.up_to(6)), (early.latest(), early.up_to(6)));

        add(&early, 13..=14, 7);
        add(&late, 13..=13, 8);
        add(&late, 14..=14, 7);
        late.adopt(early.latest());
        assert!(late.latest().is_comparable(early.latest()));
        assert_ne!(late.latest(), early.latest(), "a difference stays");
    }

    #[test]
    fn only_recent_checksums_are_kept() {
        let (checksum, last) = (starting_at(0), RECENT_ENTRIES as u64 + 2);
        add(&checksum, 1..=2, 0);
        let second = checksum.latest();
        add(&checksum, 3..=last, 0);
        assert_eq!((checksum.up_to(1), checksum.up_to(2)), (None, Some(second)));
        assert_eq!(checksum.up_to(last + 1), Some(checksum.latest()));
        assert_eq!(Checksum::from_bytes(&second.to_bytes()), Some(second));
        assert_eq!(Checksum::from_bytes(&[3; 25]), None, "that of a later release");
    }
}
