//! Finds the prefixes of a key among many, with one binary search.

use std::collections::BTreeMap;

/// Values by key prefix. Prefixes may contain each other.
#[derive(Debug)]
pub struct PrefixMap<T> {
    /// Sorted by prefix, so each is followed by those inside it.
    entries: Vec<Entry<T>>,
}

#[derive(Debug)]
struct Entry<T> {
    prefix: Vec<u8>,
    /// The index of the longest other prefix that this one has.
    parent: Option<usize>,
    value: T,
}

impl<T> Default for PrefixMap<T> {
    fn default() -> PrefixMap<T> {
        PrefixMap { entries: Vec::new() }
    }
}

impl<T> FromIterator<(Vec<u8>, T)> for PrefixMap<T> {
    fn from_iter<I: IntoIterator<Item = (Vec<u8>, T)>>(pairs: I) -> PrefixMap<T> {
        let mut map = PrefixMap::default();
        for (prefix, value) in BTreeMap::from_iter(pairs) {
            let parent = map.indexes(&prefix).next();
            map.entries.push(Entry { prefix, parent, value });
        }
        map
    }
}

impl<T> PrefixMap<T> {
    /// Whether it has no prefix.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// All values, in the order of their prefixes.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.entries.iter().map(|entry| &entry.value)
    }

    /// The value of exactly this prefix.
    pub fn get(&self, prefix: &[u8]) -> Option<&T> {
        let index = self.entries.binary_search_by(|entry| entry.prefix[..].cmp(prefix)).ok()?;
        Some(&self.entries[index].value)
    }

    /// The values of the prefixes that `key` has, the longest first.
    pub fn matching<'m>(&'m self, key: &[u8]) -> impl Iterator<Item = &'m T> + use<'m, T> {
        self.indexes(key).map(|index| &self.entries[index].value)
    }

    /// The values of the prefixes that a key from `start` on may have. `end` is the first key that is left out.
    pub fn overlapping(&self, start: &[u8], end: Option<&[u8]>) -> impl Iterator<Item = &T> {
        let later = self.entries[self.count_up_to(start)..].iter();
        let later = later.take_while(move |entry| end.is_none_or(|end| &entry.prefix[..] < end));
        self.matching(start).chain(later.map(|entry| &entry.value))
    }

    /// The values of the prefixes that lie inside `prefix`, with no other one between.
    pub fn children(&self, prefix: &[u8]) -> impl Iterator<Item = &T> {
        let parent = self.indexes(prefix).next();
        let later = self.entries[self.count_up_to(prefix)..].iter();
        let inside = later.take_while(move |entry| entry.prefix.starts_with(prefix));
        inside.filter(move |entry| entry.parent == parent).map(|entry| &entry.value)
    }

    fn count_up_to(&self, key: &[u8]) -> usize {
        self.entries.partition_point(|entry| &entry.prefix[..] <= key)
    }

    /// Each prefix of a key is also one of the last entry that is not after the key.
    fn indexes<'m>(&'m self, key: &[u8]) -> impl Iterator<Item = usize> + use<'m, T> {
        let chain =
            |first| std::iter::successors(first, |index: &usize| self.entries[*index].parent);
        let last = self.count_up_to(key).checked_sub(1);
        chain(chain(last).find(|index| key.starts_with(&self.entries[*index].prefix)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_lookup_agrees_with_a_scan_for_all_sets_of_short_prefixes() {
        let words = ["", "a", "aa", "aab", "ab", "b", "ba", "bb"];
        for set in 0..1 << words.len() {
            let chosen = words.iter().enumerate().filter(|(bit, _)| set >> bit & 1 == 1);
            let chosen: Vec<&str> = chosen.map(|(_, word)| *word).collect();
            let map = PrefixMap::from_iter(chosen.iter().map(|it| (it.as_bytes().to_vec(), *it)));
            let scan = |keep: &dyn Fn(&str) -> bool| {
                Vec::from_iter(chosen.iter().copied().filter(|it| keep(it)))
            };
            for key in words.into_iter().chain(["aaa", "ac", "c"]) {
                let mut matching = Vec::from_iter(map.matching(key.as_bytes()).copied());
                matching.reverse();
                assert_eq!(matching, scan(&|it| key.starts_with(it)));
                let inside = |outer: &str, it: &str| it != outer && it.starts_with(outer);
                assert_eq!(
                    Vec::from_iter(map.children(key.as_bytes()).copied()),
                    scan(&|it| inside(key, it)
                        && !chosen.iter().any(|mid| inside(key, mid) && inside(mid, it)))
                );
                let mut found =
                    Vec::from_iter(map.overlapping(key.as_bytes(), Some(b"ba")).copied());
                found.sort_unstable();
                assert_eq!(found, scan(&|it| key.starts_with(it) || key < it && it < "ba"));
            }
        }
    }
}
