//! The bound of the keys that a command holds in memory.

use etcd_cli::Failure;
use etcd_console::Result;
use etcd_proto::mvccpb::KeyValue;

/// The bound for `export`, `import` and `make-mirror`. It takes a million keys of 1.5 kB.
pub(crate) const MAX_BYTES: usize = 2 << 30;
/// What a key takes beside its own bytes and its value's: its place in a map, and its step in a plan.
const OVERHEAD_BYTES: usize = 512;

/// Counts the bytes of the keys that are held.
#[derive(Clone, Copy)]
pub(crate) struct Memory {
    free_bytes: usize,
}

impl Memory {
    pub(crate) const BOUNDED: Memory = Memory { free_bytes: MAX_BYTES };
    /// For `undo`, which must not refuse a recovery that the machine has the memory for.
    pub(crate) const UNBOUNDED: Memory = Memory { free_bytes: usize::MAX };

    /// Counts a key, and fails if that exceeds the bound.
    pub(crate) fn hold(&mut self, kv: &KeyValue) -> Result {
        self.free_bytes = self.free_bytes.checked_sub(held_bytes(kv)).ok_or_else(|| {
            let bound = MAX_BYTES >> 30;
            Failure::error(format!(
                "these keys take over {bound} GiB of memory: export them by longer prefixes"
            ))
        })?;
        Ok(())
    }

    /// Takes back the count of a key that was replaced or removed, if there was one.
    pub(crate) fn release(&mut self, kv: Option<KeyValue>) {
        self.free_bytes += kv.as_ref().map_or(0, held_bytes);
    }
}

/// What a key counts towards the bound.
pub(crate) fn held_bytes(kv: &KeyValue) -> usize {
    OVERHEAD_BYTES + kv.key.len() + kv.value.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bound_takes_a_million_small_keys_but_not_two() {
        let kv = KeyValue { value: vec![0; 1500].into(), ..KeyValue::default() };
        let mut memory = Memory::BOUNDED;
        let held = (0..2_000_000).take_while(|_| memory.hold(&kv).is_ok()).count();
        assert!((1_000_000..1_100_000).contains(&held), "{held}");
        memory.release(Some(kv.clone()));
        assert!(memory.hold(&kv).is_ok());
    }
}
