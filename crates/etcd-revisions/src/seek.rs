//! How the visitor of a scan steers it.

use std::ops::ControlFlow;

/// Where a scan continues after a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Seek {
    /// At the next row.
    Next,
    /// At the row with this key, or the first one after it. The key must be greater than that of
    /// the row just visited.
    To(Vec<u8>),
    /// Nowhere: the scan ends.
    End,
}

impl From<ControlFlow<()>> for Seek {
    #[inline]
    fn from(flow: ControlFlow<()>) -> Seek {
        if flow.is_break() { Seek::End } else { Seek::Next }
    }
}
