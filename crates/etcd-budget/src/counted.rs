//! Data that carry their memory with them.

/// An owner for `Bytes::from_owner`: the data count until their last copy is dropped.
#[derive(Debug, Default)]
pub struct Counted<D, M> {
    /// The bytes.
    pub data: D,
    /// Their charge or reservation.
    pub memory: M,
}

impl<D: AsRef<[u8]>, M> AsRef<[u8]> for Counted<D, M> {
    fn as_ref(&self) -> &[u8] {
        self.data.as_ref()
    }
}
