//! Users, roles or keyspaces by name.

use std::sync::Arc;

/// A longer chunk is split in halves.
const MAX_CHUNK_LEN: usize = 128;

type Chunk<T> = Vec<(String, T)>;

/// A sorted map whose clones share all chunks that they have not changed. Each change of users or roles is made in a
/// clone of the store, so with a plain map the time to add tenants would grow with the square of their number.
#[derive(Clone)]
pub(crate) struct NameMap<T> {
    /// Invariant: none is empty, and the names ascend throughout.
    chunks: Vec<Arc<Chunk<T>>>,
}

impl<T> Default for NameMap<T> {
    fn default() -> NameMap<T> {
        NameMap { chunks: Vec::new() }
    }
}

impl<T: Clone> NameMap<T> {
    pub(crate) fn len(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.len()).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&T> {
        let chunk = self.chunks.get(self.chunk_of(name))?;
        Some(&chunk[position(chunk, name).ok()?].1)
    }

    pub(crate) fn contains_key(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(String, T)> {
        self.chunks.iter().flat_map(|chunk| chunk.iter())
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &String> {
        self.iter().map(|(name, _)| name)
    }

    /// The names that are greater than `name`, in order.
    pub(crate) fn keys_after(&self, name: &str) -> impl Iterator<Item = &String> {
        let chunks = self.chunks[self.chunk_of(name)..].iter();
        chunks.flat_map(move |chunk| {
            let first = chunk.partition_point(|(held, _)| held.as_str() <= name);
            chunk[first..].iter().map(|(held, _)| held)
        })
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn insert(&mut self, name: String, value: T) {
        let index = self.chunk_of(&name);
        let Some(chunk) = self.chunks.get_mut(index).map(Arc::make_mut) else {
            self.chunks.push(Arc::new(vec![(name, value)]));
            return;
        };
        match position(chunk, &name) {
            Ok(at) => chunk[at].1 = value,
            Err(at) => chunk.insert(at, (name, value)),
        }
        if chunk.len() > MAX_CHUNK_LEN {
            let upper_half = chunk.split_off(chunk.len() / 2);
            self.chunks.insert(index + 1, Arc::new(upper_half));
        }
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<T> {
        let index = self.chunk_of(name);
        let at = position(self.chunks.get(index)?, name).ok()?;
        let (_, value) = Arc::make_mut(&mut self.chunks[index]).remove(at);
        if self.chunks[index].is_empty() {
            self.chunks.remove(index);
        }
        Some(value)
    }

    /// The index of the chunk in which a name belongs; zero if there is no chunk.
    fn chunk_of(&self, name: &str) -> usize {
        let later_chunks = self.chunks.get(1..).unwrap_or_default();
        later_chunks.partition_point(|chunk| chunk[0].0.as_str() <= name)
    }
}

fn position<T>(chunk: &[(String, T)], name: &str) -> Result<usize, usize> {
    chunk.binary_search_by(|(held, _)| held.as_str().cmp(name))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_agrees_with_a_plain_map_while_it_grows_and_shrinks() {
        let mut map = NameMap::default();
        let mut model = BTreeMap::new();
        // The factor visits all 1,000 names in a scattered order.
        for step in 0..3000 {
            let name = (step * 337 % 1000).to_string();
            assert_eq!(map.get(&name), model.get(&name));
            if step < 1500 {
                map.insert(name.clone(), step);
                model.insert(name, step);
            } else {
                assert_eq!(map.remove(&name), model.remove(&name));
            }
            assert!(map.keys().eq(model.keys()) && map.values().eq(model.values()));
            assert!(map.keys_after("500").eq(model.keys().filter(|held| held.as_str() > "500")));
        }
        assert_eq!(map.len(), 0);
    }

    #[test]
    fn a_change_of_a_clone_copies_one_chunk() {
        let shared = Arc::new(());
        let mut map = NameMap::default();
        (0..5000).for_each(|number| map.insert(number.to_string(), Arc::clone(&shared)));
        let before = Arc::strong_count(&shared);
        let mut clone = map.clone();
        clone.remove("77");
        assert!(Arc::strong_count(&shared) - before < MAX_CHUNK_LEN);
        assert!(map.contains_key("77") && !clone.contains_key("77"));
    }
}
