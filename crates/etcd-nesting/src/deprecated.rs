//! Earlier names of public items.

/// The earlier name of [`MAX_DEPTH`](crate::MAX_DEPTH).
#[deprecated(note = "renamed to `MAX_DEPTH`")]
pub const LIMIT: usize = crate::MAX_DEPTH;

/// The earlier name of [`with_stack`](crate::with_stack).
#[deprecated(note = "renamed to `with_stack`")]
pub fn with_room<T>(levels: usize, work: impl FnOnce() -> T) -> T {
    crate::with_stack(levels, work)
}
