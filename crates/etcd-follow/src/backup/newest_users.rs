//! Reads the newest users and roles of a timeline, so that a restore lets in nobody who was locked out since.

use std::slice;

use etcd_backup::{Archive, Error, Sink, Target, Timeline, replay};
use etcd_migration::AuthTables;
use etcd_proto::backuppb::Record;

use crate::progress::Progress;

/// Looks for users that are later than those of a restored state.
pub(super) struct NewestUsers<'s> {
    pub(super) archive: &'s Archive,
    pub(super) timeline: &'s Timeline,
    /// The first entry that may have changes which the restored state lacks.
    pub(super) first_index: u64,
    pub(super) progress: &'s Progress,
}

/// The result of reading up to one entry.
enum Reading {
    Done(AuthTables),
    /// No entry after this earlier one can be reached.
    Damaged(u64),
}

impl NewestUsers<'_> {
    /// The last entry that can be read, with its users. `None` if the restored state has them already. Damage is passed
    /// over, since it is a common reason to restore an earlier state.
    pub(super) async fn find(&self) -> Result<Option<(u64, AuthTables)>, Error> {
        let mut most = u64::MAX;
        while let Some(index) = self.last_index_up_to(most) {
            match self.read(index).await? {
                Reading::Done(users) => return Ok(Some((index, users))),
                Reading::Damaged(earlier) => most = earlier,
            }
        }
        Ok(None)
    }

    /// What [`NewestUsers::find`] has returned on another host, if that named this entry.
    pub(super) async fn at(&self, index: u64) -> Result<Option<(u64, AuthTables)>, Error> {
        if index < self.first_index {
            return Ok(None);
        }
        match self.read(index).await? {
            Reading::Done(users) => Ok(Some((index, users))),
            Reading::Damaged(_) => {
                Err(Error::NotRestorable(format!("the archive is damaged before entry {index}")))
            }
        }
    }

    fn last_index_up_to(&self, most: u64) -> Option<u64> {
        let begun = self.timeline.ranges.iter().filter(|(start, _)| start.index <= most);
        let last = begun.map(|(_, end)| end.index.min(most)).max();
        last.filter(|index| *index >= self.first_index.max(1))
    }

    async fn read(&self, index: u64) -> Result<Reading, Error> {
        let timeline = slice::from_ref(self.timeline);
        let mut earlier = index.saturating_sub(1);
        for plan in etcd_backup::plans(self.archive, timeline, Target::Index(index)).await? {
            self.progress.show(format!("reading the users from the base at {}", plan.base()));
            let mut sink = UserSink { users: AuthTables::default(), last_index: plan.base().index };
            let error = match replay(self.archive, plan, &mut sink).await {
                Ok(_) => return Ok(Reading::Done(sink.users)),
                Err(error) => error,
            };
            match error {
                Error::NotRestorable(_) => {
                    let last = sink.last_index.min(index.saturating_sub(1));
                    self.progress.print(&format!(
                        "the changes after entry {last} are damaged: check whether they had users or roles"
                    ));
                    return Ok(Reading::Damaged(last));
                }
                error if error.is_damage() => self.progress.print(&error.to_string()),
                error => return Err(error),
            }
            earlier = earlier.min(plan.base().index.saturating_sub(1));
        }
        Ok(Reading::Damaged(earlier))
    }
}

struct UserSink {
    users: AuthTables,
    /// The last entry of which a record was read.
    last_index: u64,
}

impl Sink for UserSink {
    fn record(&mut self, record: &Record, value: &[u8]) -> Result<(), Error> {
        add_record(&mut self.users, record, value);
        self.last_index = self.last_index.max(record.index);
        Ok(())
    }
}

pub(super) fn add_record(users: &mut AuthTables, record: &Record, value: &[u8]) {
    users.set(record.table, &record.key, (!record.is_delete).then_some(value));
}
