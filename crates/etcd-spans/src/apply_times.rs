//! The times at which the commands of traced requests are applied.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::Mutex;

/// Passes these times from the applier to the traces. It is cheap to clone. It has one entry for
/// each [`Expected`] that exists.
#[derive(Debug, Clone, Default)]
pub struct ApplyTimes(Arc<Mutex<HashMap<u64, Option<Applied>>>>);

/// The start and the end.
type Applied = (SystemTime, SystemTime);

impl ApplyTimes {
    /// Requests the times of the command with this id.
    pub fn expect(&self, id: u64) -> Expected {
        self.0.lock().insert(id, None);
        Expected { applies: self.clone(), id }
    }

    /// Records that commands with these ids were applied together. Ids that were not requested are
    /// ignored.
    pub fn note(&self, ids: impl Iterator<Item = u64>, started: SystemTime, ended: SystemTime) {
        let mut applies = self.0.lock();
        if applies.is_empty() {
            return;
        }
        for id in ids {
            if let Some(applied) = applies.get_mut(&id) {
                *applied = Some((started, ended));
            }
        }
    }
}

/// The requested times of one command.
#[derive(Debug)]
pub struct Expected {
    applies: ApplyTimes,
    id: u64,
}

impl Expected {
    /// When the command was applied: the start and the end. `None` if it was not applied yet.
    pub fn applied(&self) -> Option<(SystemTime, SystemTime)> {
        self.applies.0.lock().get(&self.id).copied().flatten()
    }
}

impl Drop for Expected {
    fn drop(&mut self) {
        self.applies.0.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_requested_times_are_kept_until_they_are_dropped() {
        let applies = ApplyTimes::default();
        let started = SystemTime::UNIX_EPOCH;
        let ended = started + Duration::from_secs(1);
        let expected = applies.expect(2);
        assert_eq!(expected.applied(), None);
        applies.note([1, 2, 3].into_iter(), started, ended);
        assert_eq!(expected.applied(), Some((started, ended)));
        assert_eq!(applies.0.lock().len(), 1);
        drop(expected);
        assert!(applies.0.lock().is_empty());
    }
}
