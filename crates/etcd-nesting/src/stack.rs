//! Grows the stack for deep recursion.

/// The stack size reserved for each level. The largest user, executing a txn in an unoptimized
/// build, needs about a quarter of it.
pub(crate) const LEVEL_BYTES: usize = 16 << 10;

/// Runs `work` with enough stack for `levels` levels of recursion. If the current stack is too
/// small, it uses a temporary one, whose pages cost nothing until they are touched.
pub fn with_stack<T>(levels: usize, work: impl FnOnce() -> T) -> T {
    // Every caller's stack is large enough for one level.
    if levels <= 1 {
        return work();
    }
    let bytes = levels.saturating_add(1).saturating_mul(LEVEL_BYTES);
    stacker::maybe_grow(bytes, bytes, work)
}
