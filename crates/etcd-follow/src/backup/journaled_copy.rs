//! A copy of the source that keeps a journal, as a member with a backup does.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::Path;

use etcd_backup::now_micros;
use etcd_journal::{Journal, JournalWriter};
use etcd_migration::Bootstrap;
use etcd_mvcc::{ClockJump, ClockJumps, Replica};
use etcd_proto::backuppb::Point;
use etcd_proto::etcdserverpb::WatchResponse;
use etcd_proto::leasepb::Lease;
use etcd_proto::mvccpb::Event;
use etcd_raft::LeaderClock;
use etcd_storage::{Batch, Table};
use prost::Message as _;

use crate::Error;
use crate::auth::AuthState;
use crate::event_converter::EventConverter;

/// Each call that changes it is one entry of its journal, at the time of this machine. All may block.
pub(super) struct JournaledCopy {
    pub(super) journal: Journal,
    writer: JournalWriter,
    pub(super) converter: EventConverter,
    pub(super) auth: AuthState,
    pub(super) leases: BTreeSet<i64>,
    /// The index of the last entry.
    index: u64,
    clock: LeaderClock,
    jumps: ClockJumps,
    /// The events of a revision whose last fragment may be missing.
    pending: Vec<Event>,
}

impl JournaledCopy {
    /// Creates `directory`, and builds the copy in it from a snapshot, which is removed.
    pub(super) fn create(directory: &Path, snapshot: &Path) -> Result<JournaledCopy, Error> {
        let storage = Bootstrap::begin(directory, snapshot)?.storage().clone();
        std::fs::remove_file(snapshot).map_err(Error::io(snapshot))?;
        let mut leases = BTreeSet::new();
        storage.scan(Table::Lease, &[]..&[], |id, _| {
            leases.extend(id.try_into().map(i64::from_be_bytes));
            ControlFlow::Continue(())
        })?;
        let mut writer = JournalWriter::new(storage.clone());
        let mut copy = JournaledCopy {
            journal: writer.enable(),
            writer,
            converter: EventConverter::new(Replica::load(&storage)?),
            auth: AuthState::load(&storage)?,
            leases,
            // Start at the current time, so that the indexes are higher than those of all earlier
            // copies.
            index: now_micros().unsigned_abs(),
            clock: LeaderClock::new(now_micros),
            jumps: ClockJumps::default(),
            pending: Vec::new(),
        };
        copy.entry(|_, _| Ok(()))?;
        Ok(copy)
    }

    /// Adds the whole revisions of a watch response, each as a command.
    pub(super) fn add(&mut self, response: WatchResponse) -> Result<(), Error> {
        let WatchResponse { created, fragment, events, .. } = response;
        if created {
            self.pending.clear();
        }
        self.pending.extend(events);
        let revision = |event: &Event| event.kv.as_ref().map(|kv| kv.mod_revision);
        let open = self.pending.last().map(revision).filter(|_| fragment);
        let count = self.pending.partition_point(|event| Some(revision(event)) != open);
        let whole = Vec::from_iter(self.pending.drain(..count));
        let commands = whole.chunk_by(|one, next| revision(one) == revision(next));
        let commands =
            commands.map(|it| WatchResponse { events: it.to_vec(), ..Default::default() });
        self.entry(|copy, batch| {
            for command in
                [WatchResponse { created, ..Default::default() }].into_iter().chain(commands)
            {
                copy.converter.add(copy.journal.storage(), batch, &command)?;
                copy.writer.end_command(batch, copy.converter.revision(), Default::default);
            }
            Ok(())
        })
    }

    pub(super) fn change_leases(
        &mut self,
        granted: &[Lease],
        revoked: &[i64],
    ) -> Result<(), Error> {
        self.entry(|copy, batch| {
            for lease in granted {
                copy.leases.insert(lease.id);
                batch.put(Table::Lease, &lease.id.to_be_bytes(), &lease.encode_to_vec());
            }
            for id in revoked {
                copy.leases.remove(id);
                batch.delete(Table::Lease, &id.to_be_bytes());
            }
            Ok(())
        })
    }

    /// Records the source's compact revision. Removes nothing yet.
    pub(super) fn compact(&mut self, revision: i64) -> Result<(), Error> {
        let before = self.converter.compact_revision();
        self.entry(|copy, batch| {
            copy.converter.compact(batch, revision);
            Ok(())
        })?;
        self.writer.pin(before + 1..=self.converter.compact_revision());
        Ok(())
    }

    fn entry(
        &mut self,
        change: impl FnOnce(&mut JournaledCopy, &mut Batch) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (mut batch, before) = (Batch::new(), self.point());
        self.writer.begin_batch(&mut batch, || before);
        change(self, &mut batch)?;
        self.index += 1;
        let stamp = self.clock.stamp();
        if let Some(time_micros) = stamp.jumped_from_micros {
            self.jumps.add(ClockJump::measured(Point { time_micros, ..before }, stamp.time_micros));
            self.jumps.save(&mut batch);
        }
        let point = Point { time_micros: stamp.time_micros, ..self.point() };
        self.writer.end_command(&batch, point.revision, Default::default);
        self.writer.end_entry(&mut batch, point);
        self.writer.end_batch(&mut batch);
        Ok(self.journal.storage().commit(batch)?)
    }

    fn point(&self) -> Point {
        let (index, revision, time_micros) = (self.index, self.converter.revision(), now_micros());
        Point { index, term: 0, tag: time_micros.unsigned_abs(), revision, time_micros }
    }
}
