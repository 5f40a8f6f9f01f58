//! The replicated state: a hash of all applied entries, which any loss or reordering changes.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use bytes::Bytes;
use etcd_membership::{Member, Members};
use etcd_raft::{
    Applied, Entry, Payload, RunningChecksum, StateHasher, StateMachine, StateMachineError,
};
use etcd_storage::{Batch, Storage, Table};
use parking_lot::Mutex;

use crate::checker::{Checker, command_id};

const HASH: &[u8] = b"hash";
/// The key of a row in [`Table::Meta`] that a command writes if its payload is one of the next two.
pub(crate) const PRECIOUS: &[u8] = b"precious";
/// The outcome of each later entry depends on the row, as revisions depend on all earlier writes.
pub(crate) const VISIBLE_WRITE: &[u8] = b"precious and visible";
/// Only a hash of the state shows the row.
pub(crate) const HIDDEN_WRITE: &[u8] = b"precious and hidden";

pub(crate) struct HashChain {
    pub(crate) member: u64,
    pub(crate) storage: Storage,
    pub(crate) checker: Arc<Mutex<Checker>>,
    /// `None` for a member that keeps no checksum.
    pub(crate) checksum: Option<RunningChecksum>,
    /// Unless it is zero, it changes the outcomes that the checksum sees.
    pub(crate) defect: Arc<AtomicU32>,
}

/// The hash in a member's state.
pub(crate) fn read(storage: &Storage) -> u64 {
    let hash = storage.get(Table::Meta, HASH).expect("a readable state");
    hash.map_or(0, |bytes| u64::from_be_bytes(*bytes.first_chunk().expect("eight bytes")))
}

/// The value of the row [`PRECIOUS`].
pub(crate) fn precious(storage: &Storage) -> Option<Bytes> {
    storage.get(Table::Meta, PRECIOUS).expect("a readable state")
}

/// Writes the state of a restored snapshot.
pub(crate) fn restore(storage: &Storage, applied: &Applied, hash: u64) {
    let mut batch = Batch::new();
    batch.put(Table::Meta, HASH, &hash.to_be_bytes());
    for id in applied.membership.members.keys() {
        batch.put(Table::Members, id.to_string().as_bytes(), b"");
    }
    applied.save(&mut batch);
    storage.commit(batch).and_then(|_| storage.flush()).expect("a writable state");
}

/// The id of the member that a command publishes, as a server does with its client URLs.
fn published(command: &[u8]) -> Option<&[u8]> {
    (command.len() == 16).then(|| &command[8..])
}

impl StateMachine for HashChain {
    type Reply = u64;

    fn storage(&self) -> &Storage {
        &self.storage
    }

    fn apply(
        &mut self,
        entries: &[Entry],
        applied: &Applied,
    ) -> Result<Vec<u64>, StateMachineError> {
        let (mut batch, mut replies, mut hash) = (Batch::new(), Vec::new(), read(&self.storage));
        let mut is_visible = precious(&self.storage).is_some_and(|it| it == VISIBLE_WRITE);
        for entry in entries {
            let mut hasher = DefaultHasher::new();
            (hash, entry.position).hash(&mut hasher);
            match &entry.payload {
                Payload::Blank => {}
                Payload::Membership(membership) => {
                    for (id, member) in &membership.members {
                        (id.0, member.votes()).hash(&mut hasher);
                        batch.put(Table::Members, id.to_string().as_bytes(), b"");
                    }
                }
                Payload::Commands(proposals) => {
                    for proposal in proposals {
                        proposal.command.hash(&mut hasher);
                        if let Some(id) = published(&proposal.command) {
                            batch.put(Table::Cluster, id, b"");
                        }
                        let payload = &proposal.command[8..];
                        if [VISIBLE_WRITE, HIDDEN_WRITE].contains(&payload) {
                            batch.put(Table::Meta, PRECIOUS, payload);
                            is_visible = payload == VISIBLE_WRITE;
                        }
                        replies.push(command_id(&proposal.command));
                    }
                }
            }
            hash = hasher.finish();
            self.checker.lock().applied(self.member, entry, hash);
            let outcome = hash as u32 ^ self.defect.load(Relaxed) ^ (u32::from(is_visible) << 31);
            self.checksum.iter().for_each(|checksum| checksum.add(entry, outcome));
        }
        self.checksum.iter().for_each(|checksum| checksum.save(&mut batch));
        batch.put(Table::Meta, HASH, &hash.to_be_bytes());
        applied.save(&mut batch);
        self.storage.commit(batch)?;
        Ok(replies)
    }

    fn checksum(&self) -> Option<RunningChecksum> {
        self.checksum.clone()
    }

    fn hash_state(&self) -> Result<StateHasher, StateMachineError> {
        let hash = read(&self.storage) as u32 ^ u32::from(precious(&self.storage).is_some());
        let mut steps = [None, None, Some(hash)].into_iter();
        Ok(Box::new(move || Ok(steps.next().flatten())))
    }

    fn is_brief(&self, command: &[u8]) -> bool {
        !command_id(command).is_multiple_of(8) && published(command).is_none()
    }

    /// The table has all members that there ever were.
    fn members(&self) -> Members {
        let current = Applied::load(&self.storage).expect("a readable state").membership.members;
        let mut removed = Vec::new();
        let scanned = self.storage.scan(Table::Members, b""..b"", |key, _| {
            if current.keys().all(|id| id.to_string().as_bytes() != key) {
                removed.push(key.to_vec());
            }
            ControlFlow::Continue(())
        });
        scanned.expect("a readable state");
        let records = current.into_iter().map(|(id, member)| {
            let published = self.storage.get(Table::Cluster, &id.0.to_be_bytes()).expect("a state");
            let client_urls = published.map(|_| member.peer_urls.clone()).unwrap_or_default();
            Member {
                client_urls,
                is_learner: member.is_learner,
                ..Member::unstarted(id, member.peer_urls)
            }
            .encode()
        });
        Members::from_records(records, removed).expect("ids differ")
    }

    fn tracks_members(&self) -> bool {
        true
    }

    fn reload(&mut self) -> Result<(), StateMachineError> {
        tracing::info!(member = self.member, "installed a snapshot");
        self.checker.lock().snapshot_receivers.insert(self.member);
        Ok(self.checksum.iter().try_for_each(|checksum| checksum.reload(&self.storage))?)
    }
}

/// A hash chain that overrides no default of [`StateMachine`], as the first program of a new user.
pub(crate) struct Plain(pub(crate) HashChain);

impl StateMachine for Plain {
    type Reply = u64;

    fn storage(&self) -> &Storage {
        self.0.storage()
    }

    fn apply(
        &mut self,
        entries: &[Entry],
        applied: &Applied,
    ) -> Result<Vec<u64>, StateMachineError> {
        self.0.apply(entries, applied)
    }

    fn reload(&mut self) -> Result<(), StateMachineError> {
        self.0.reload()
    }
}
