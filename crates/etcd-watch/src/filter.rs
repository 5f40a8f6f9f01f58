//! The filter of a watcher.

use etcd_mvcc::Kind;

/// Kinds of events that a watcher does not get.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Filter {
    /// Leaves out puts.
    pub no_puts: bool,
    /// Leaves out deletes.
    pub no_deletes: bool,
}

impl Filter {
    pub(crate) fn accepts(self, kind: Kind) -> bool {
        match kind {
            Kind::Put => !self.no_puts,
            Kind::Tombstone => !self.no_deletes,
        }
    }
}
