//! The sorted keys of one tree node, end to end in one allocation.

use std::cmp::Ordering;

use crate::common_prefix::common_prefix_len;

/// A sorted list of byte strings in one allocation.
///
/// The keys of a node mostly share a prefix, and differ soon after it. So a search compares the
/// prefix once, and then the four bytes after it, which are stored side by side as numbers. Few
/// searches have to look at whole keys.
#[derive(Debug, Default)]
pub(super) struct PackedKeys {
    bytes: Vec<u8>,
    slots: Vec<Slot>,
    /// The length of a common prefix. Invariant: all keys start with it.
    prefix_len: u32,
}

#[derive(Debug, Clone, Copy)]
struct Slot {
    /// The four bytes after the common prefix, padded with zeros.
    head: u32,
    /// Where the key ends in `bytes`. It starts where the key before it ends.
    end: u32,
}

impl PackedKeys {
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn get(&self, index: usize) -> &[u8] {
        &self.bytes[self.start(index)..self.slots[index].end as usize]
    }

    /// The index of `key`; as an error, the index at which to insert it.
    pub(super) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let prefix_len = self.prefix_len as usize;
        let head = if key.len() < prefix_len { 0 } else { head(key, prefix_len) };
        let mut low = self.slots.partition_point(|slot| slot.head < head);
        let Some(last) = self.len().checked_sub(1) else { return Err(0) };
        // The heads are meaningless for a key that does not start with the common prefix. Any key
        // of the list provides that prefix. The key at `low` is compared next anyway, so reading it
        // causes no extra cache miss.
        let common = &self.get(low.min(last))[..prefix_len];
        match key[..key.len().min(prefix_len)].cmp(common) {
            Ordering::Less => return Err(0),
            Ordering::Greater => return Err(self.len()),
            Ordering::Equal => {}
        }
        if self.slots.get(low).is_none_or(|slot| slot.head != head) {
            return Err(low);
        }
        // Few keys have the same head, unless they differ only long after the common prefix.
        let same_head = self.slots[low..].iter().take_while(|slot| slot.head == head).count();
        let mut high = low + same_head;
        while low < high {
            let middle = usize::midpoint(low, high);
            match self.get(middle).cmp(key) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    pub(super) fn insert(&mut self, index: usize, key: &[u8]) {
        let start = self.start(index);
        let prefix_len = self.prefix_len_with(key);
        grow(&mut self.bytes, key.len());
        let old_len = self.bytes.len();
        self.bytes.resize(old_len + key.len(), 0);
        self.bytes.copy_within(start..old_len, start + key.len());
        self.bytes[start..start + key.len()].copy_from_slice(key);
        grow(&mut self.slots, 1);
        self.slots.insert(index, Slot { head: head(key, prefix_len), end: offset(start) });
        for slot in &mut self.slots[index..] {
            slot.end += offset(key.len());
        }
        self.set_prefix_len(prefix_len);
    }

    /// Appends the greatest key. The list cannot be searched, but only [taken](PackedKeys::take).
    pub(super) fn push(&mut self, key: &[u8]) {
        self.bytes.extend_from_slice(key);
        self.slots.push(Slot { head: 0, end: offset(self.bytes.len()) });
    }

    /// Moves all keys to a list without spare capacity.
    pub(super) fn take(&mut self) -> PackedKeys {
        let mut keys = PackedKeys::default();
        keys.append(self);
        self.bytes.clear();
        self.slots.clear();
        keys
    }

    pub(super) fn remove(&mut self, index: usize) {
        let (start, end) = (self.start(index), self.slots[index].end);
        self.bytes.drain(start..end as usize);
        self.slots.remove(index);
        for later in &mut self.slots[index..] {
            later.end -= end - offset(start);
        }
    }

    /// Removes the keys from `index` on, and returns them.
    pub(super) fn split_off(&mut self, index: usize) -> PackedKeys {
        let start = self.start(index);
        let bytes = self.bytes.split_off(start);
        let mut slots = self.slots.split_off(index);
        for slot in &mut slots {
            slot.end -= offset(start);
        }
        self.bytes.shrink_to_fit();
        self.slots.shrink_to_fit();
        let mut right = PackedKeys { bytes, slots, prefix_len: self.prefix_len };
        self.extend_prefix();
        right.extend_prefix();
        right
    }

    /// Appends keys, which must all be greater.
    pub(super) fn append(&mut self, greater: &PackedKeys) {
        let shift = offset(self.bytes.len());
        grow(&mut self.bytes, greater.bytes.len());
        self.bytes.extend_from_slice(&greater.bytes);
        grow(&mut self.slots, greater.len());
        let slots = greater.slots.iter().map(|slot| Slot { end: slot.end + shift, ..*slot });
        self.slots.extend(slots);
        // The heads of the appended keys belong to another prefix.
        self.compute_heads(self.longest_prefix_len());
    }

    /// Bytes of memory, without the allocator's overhead.
    pub(super) fn heap_bytes(&self) -> usize {
        self.bytes.capacity() + self.slots.capacity() * size_of::<Slot>()
    }

    fn start(&self, index: usize) -> usize {
        if index == 0 { 0 } else { self.slots[index - 1].end as usize }
    }

    /// The common prefix.
    fn prefix(&self) -> &[u8] {
        &self.bytes[..self.prefix_len as usize]
    }

    /// The length of the common prefix after `key` is inserted.
    fn prefix_len_with(&self, key: &[u8]) -> usize {
        if self.slots.is_empty() { key.len() } else { common_prefix_len(self.prefix(), key) }
    }

    /// The length of the longest common prefix. As the keys are sorted, it is that of the first and
    /// the last one.
    fn longest_prefix_len(&self) -> usize {
        self.len().checked_sub(1).map_or(0, |last| common_prefix_len(self.get(0), self.get(last)))
    }

    /// Sets the common prefix to the longest one.
    fn extend_prefix(&mut self) {
        self.set_prefix_len(self.longest_prefix_len());
    }

    fn set_prefix_len(&mut self, prefix_len: usize) {
        if self.prefix_len as usize != prefix_len {
            self.compute_heads(prefix_len);
        }
    }

    /// Sets the length of the common prefix, and recomputes all heads.
    fn compute_heads(&mut self, prefix_len: usize) {
        self.prefix_len = offset(prefix_len);
        let mut start = 0;
        for slot in &mut self.slots {
            slot.head = head(&self.bytes[start..slot.end as usize], prefix_len);
            start = slot.end as usize;
        }
    }
}

/// The four bytes of a key after its first `prefix_len` ones, as a number that compares as they do.
fn head(key: &[u8], prefix_len: usize) -> u32 {
    let rest = &key[prefix_len..];
    match rest.first_chunk() {
        Some(head) => u32::from_be_bytes(*head),
        None => {
            let mut head = [0; 4];
            head[..rest.len()].copy_from_slice(rest);
            u32::from_be_bytes(head)
        }
    }
}

fn offset(len: usize) -> u32 {
    u32::try_from(len).expect("the keys of one node take less than 4 GiB")
}

/// Reserves capacity for `extra` more elements, rounded up to the allocator's size class. `Vec`
/// would double its capacity, which on average leaves a quarter of the index unused.
pub(super) fn grow<T>(vec: &mut Vec<T>, extra: usize) {
    let wanted = vec.len() + extra;
    if vec.capacity() < wanted {
        let rounded = size_class(wanted * size_of::<T>()) / size_of::<T>();
        vec.reserve_exact(rounded - vec.len());
    }
}

/// The smallest size class of the allocator that holds `bytes`. There are four classes between two
/// powers of two (jemalloc's documentation, "Size classes").
fn size_class(bytes: usize) -> usize {
    const MIN_STEP: usize = 16;
    let step = (bytes.next_power_of_two() / 8).max(MIN_STEP);
    bytes.next_multiple_of(step)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(of: &[&str]) -> PackedKeys {
        let mut keys = PackedKeys::default();
        for key in of {
            let index = keys.search(key.as_bytes()).unwrap_err();
            keys.insert(index, key.as_bytes());
        }
        keys
    }

    /// Searches for every key and for some absent ones, and compares with a binary search.
    fn check_search(sorted: &[Vec<u8>]) {
        let mut packed = PackedKeys::default();
        // Insert from the middle outwards, so that the common prefix shrinks on both sides.
        let mut order: Vec<_> = (0..sorted.len()).collect();
        order.sort_by_key(|index| index.abs_diff(sorted.len() / 2));
        for index in order {
            let key = &sorted[index];
            packed.insert(packed.search(key).expect_err("it is new"), key);
        }
        let beside = |key: &Vec<u8>| [[key, &b"\0"[..]].concat(), key[..key.len() / 2].to_vec()];
        for key in sorted.iter().chain(&sorted.iter().flat_map(beside).collect::<Vec<_>>()) {
            assert_eq!(packed.search(key), sorted.binary_search(key), "{key:?}");
        }
    }

    #[test]
    fn search_finds_keys_with_any_common_prefix() {
        let numbers = (0..70u64).map(|number| (number * 1000).to_be_bytes().to_vec()).collect();
        let far = |number| format!("/registry/pods/default/a-long-name-{number:03}").into_bytes();
        let zeros = (0..9).map(|len| vec![0; len]).collect();
        let lists: [Vec<Vec<u8>>; 4] = [
            numbers,
            (0..70).map(far).collect(),
            zeros,
            vec![b"".to_vec(), b"abcdefgh".to_vec(), b"abcdefgi".to_vec(), b"abcdx".to_vec()],
        ];
        for sorted in &lists {
            check_search(sorted);
        }
        let mut packed = PackedKeys::default();
        for key in &lists[1] {
            packed.insert(packed.len(), key);
        }
        let right = packed.split_off(30);
        for (index, key) in lists[1].iter().enumerate() {
            let (half, at) = if index < 30 { (&packed, index) } else { (&right, index - 30) };
            assert_eq!(half.search(key), Ok(at));
        }
    }

    #[test]
    fn capacities_are_rounded_up_to_size_classes() {
        for (bytes, class) in
            [(1, 16), (40, 48), (128, 128), (129, 160), (1281, 1536), (2560, 2560)]
        {
            assert_eq!(size_class(bytes), class);
        }
    }

    fn listed(keys: &PackedKeys) -> Vec<String> {
        (0..keys.len()).map(|i| String::from_utf8(keys.get(i).to_vec()).unwrap()).collect()
    }

    #[test]
    fn keys_stay_sorted_whatever_the_order_of_inserts() {
        let keys = keys(&["m", "", "zz", "b", "mm", "a"]);
        assert_eq!(listed(&keys), ["", "a", "b", "m", "mm", "zz"]);
        assert_eq!(keys.search(b"mm"), Ok(4));
        assert_eq!(keys.search(b""), Ok(0));
        assert_eq!(keys.search(b"c"), Err(3));
        assert_eq!(keys.search(b"zzz"), Err(6));
    }

    #[test]
    fn appended_keys_are_found_with_any_common_prefixes() {
        let sides: [&[&str]; 6] =
            [&[], &["a"], &["a1", "b1"], &["caa", "cab"], &["cb1", "cb2"], &["d", "e", "f"]];
        for (at, left) in sides.iter().enumerate() {
            for right in &sides[at + 1..] {
                let mut all = keys(left);
                all.append(&keys(right));
                for (index, key) in left.iter().chain(*right).enumerate() {
                    assert_eq!(all.search(key.as_bytes()), Ok(index), "{left:?} and {right:?}");
                }
            }
        }
    }

    #[test]
    fn removing_splitting_and_appending_keep_the_others() {
        let mut left = keys(&["aa", "b", "", "dddd", "c"]);
        left.remove(2);
        assert_eq!(listed(&left), ["", "aa", "c", "dddd"]);
        let right = left.split_off(2);
        assert_eq!(listed(&left), ["", "aa"]);
        assert_eq!(listed(&right), ["c", "dddd"]);
        left.append(&right);
        assert_eq!(listed(&left), ["", "aa", "c", "dddd"]);
    }
}
