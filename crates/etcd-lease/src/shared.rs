//! What the lessor and the writer share.

use parking_lot::Mutex;

use crate::state::State;
use crate::{Clock, Metrics};

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) state: Mutex<State>,
    pub(crate) clock: Clock,
    pub(crate) metrics: Metrics,
}
