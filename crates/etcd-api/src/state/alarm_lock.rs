//! Lets a member raise one alarm at a time.

use std::sync::Arc;

use tokio::sync::{Mutex, MutexGuard};

/// Held while an alarm is proposed, so that a member does not propose it twice. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct AlarmLock {
    mutex: Arc<Mutex<()>>,
}

impl AlarmLock {
    pub(crate) async fn lock(&self) -> MutexGuard<'_, ()> {
        self.mutex.lock().await
    }
}
