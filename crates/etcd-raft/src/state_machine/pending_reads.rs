//! Reads whose read index is confirmed, until this member has applied the log up to it.

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::ReadError;

/// Sends the result to a caller that waits for a read index.
pub(crate) type ReadRequest = oneshot::Sender<Result<(), ReadError>>;

/// Read requests by their read index. The runner completes them itself: a task that waited for the
/// applied index would cost each read another wake-up.
#[derive(Debug, Default)]
pub(crate) struct PendingReads {
    requests: Mutex<Vec<(u64, Vec<ReadRequest>)>>,
}

impl PendingReads {
    /// Keeps the requests until `index` is applied, or returns them if it is already.
    pub(crate) fn insert(
        &self,
        requests: Vec<ReadRequest>,
        index: u64,
        applied: impl FnOnce() -> u64,
    ) -> Vec<ReadRequest> {
        let mut pending = self.requests.lock();
        // Read under the lock: any later apply then sees the reads that are inserted now.
        if applied() >= index {
            return requests;
        }
        pending.push((index, requests));
        Vec::new()
    }

    /// Completes the requests up to `index`, which is applied and visible to readers.
    pub(crate) fn complete(&self, index: u64) {
        let mut pending = self.requests.lock();
        let ready = pending.extract_if(.., |(read_index, _)| *read_index <= index);
        ready.for_each(|(_, requests)| respond(requests, &Ok(())));
    }

    /// Drops all requests: the member stops.
    pub(crate) fn clear(&self) {
        self.requests.lock().clear();
    }
}

/// Sends the result to all callers that still wait.
pub(crate) fn respond(
    requests: impl IntoIterator<Item = ReadRequest>,
    result: &Result<(), ReadError>,
) {
    for request in requests {
        let _ = request.send(result.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_waits_for_its_own_index() {
        let pending = PendingReads::default();
        let (applied, mut results) = (7, Vec::new());
        let mut insert = |index| {
            let (request, result) = oneshot::channel();
            results.push(result);
            pending.insert(vec![request], index, || applied).len()
        };
        assert_eq!([9, 7, 8, 11].map(&mut insert), [0, 1, 0, 0], "only 7 is applied already");
        let mut completed = || -> Vec<_> {
            let results = results.iter_mut().map(|result| result.try_recv());
            results.map(|result| result.is_ok()).collect()
        };
        pending.complete(8);
        assert_eq!(completed(), [false, false, true, false]);
        pending.complete(10);
        assert_eq!(completed(), [true, false, false, false]);
        pending.complete(11);
        assert_eq!(completed(), [false, false, false, true]);
    }
}
