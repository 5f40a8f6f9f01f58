//! The keys of one lease.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;

/// A sorted set of keys. It is small for most leases, which have one key or none, but there may
/// also be a million.
#[derive(Debug, Default)]
pub(crate) enum Keys {
    #[default]
    None,
    One(Box<[u8]>),
    Many(Box<ManyKeys>),
}

#[derive(Debug)]
pub(crate) struct ManyKeys {
    set: BTreeSet<Box<[u8]>>,
    bytes: usize,
}

impl Keys {
    pub(crate) fn insert(&mut self, key: &[u8]) {
        match self {
            Keys::None => *self = Keys::One(key.into()),
            Keys::One(one) if **one == *key => {}
            Keys::One(one) => {
                let bytes = one.len() + key.len();
                let set = [std::mem::take(one), key.into()].into();
                *self = Keys::Many(Box::new(ManyKeys { set, bytes }));
            }
            Keys::Many(many) => {
                if many.set.insert(key.into()) {
                    many.bytes += key.len();
                }
            }
        }
    }

    pub(crate) fn remove(&mut self, key: &[u8]) {
        match self {
            Keys::One(one) if **one == *key => *self = Keys::None,
            Keys::None | Keys::One(_) => {}
            Keys::Many(many) => {
                if many.set.remove(key) {
                    many.bytes -= key.len();
                }
                if many.set.is_empty() {
                    *self = Keys::None;
                }
            }
        }
    }

    /// The memory of a copy of all keys.
    pub(crate) fn copy_bytes(&self) -> usize {
        let (count, bytes) = match self {
            Keys::None => (0, 0),
            Keys::One(one) => (1, one.len()),
            Keys::Many(many) => (many.set.len(), many.bytes),
        };
        count * size_of::<Bytes>() + bytes
    }

    /// Up to `limit` keys after `after`, or from the start if it is `None`.
    pub(crate) fn page(&self, after: Option<&[u8]>, limit: usize) -> Vec<Bytes> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        match self {
            Keys::None => Vec::new(),
            Keys::One(one) if after.is_none_or(|after| **one > *after) => {
                vec![Bytes::copy_from_slice(one)]
            }
            Keys::One(_) => Vec::new(),
            Keys::Many(many) => many
                .set
                .range::<[u8], _>((from, Bound::Unbounded))
                .take(limit)
                .map(|key| Bytes::copy_from_slice(key))
                .collect(),
        }
    }

    /// The first key that is not less than `from`.
    pub(crate) fn first_from(&self, from: &[u8]) -> Option<&[u8]> {
        let first = match self {
            Keys::None => None,
            Keys::One(one) => Some(one).filter(|one| ***one >= *from),
            Keys::Many(many) => {
                many.set.range::<[u8], _>((Bound::Included(from), Bound::Unbounded)).next()
            }
        };
        first.map(|key| &**key)
    }

    /// All keys, in order.
    pub(crate) fn into_vec(self) -> Vec<Bytes> {
        match self {
            Keys::None => Vec::new(),
            Keys::One(one) => vec![one.into()],
            Keys::Many(many) => many.set.into_iter().map(Bytes::from).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn keys_are_a_sorted_set(changes in prop::collection::vec((any::<bool>(), 0u8..6), 0..40)) {
            let mut keys = Keys::default();
            let mut model = BTreeSet::new();
            for (is_insert, key) in changes {
                let key = vec![b'k', key];
                if is_insert {
                    keys.insert(&key);
                    model.insert(key);
                } else {
                    keys.remove(&key);
                    model.remove(&key);
                }
                for from in (0..7).map(|last| vec![b'k', last]) {
                    let first = model.range(from.clone()..).next().map(Vec::as_slice);
                    prop_assert_eq!(keys.first_from(&from), first);
                }
                prop_assert_eq!(keys.copy_bytes(), model.len() * (size_of::<Bytes>() + 2));
                let mut paged = Vec::new();
                loop {
                    let page = keys.page(paged.last().map(|key: &Bytes| &key[..]), 2);
                    if page.is_empty() {
                        break;
                    }
                    prop_assert!(page.len() <= 2);
                    paged.extend(page);
                }
                prop_assert_eq!(&paged, &model.iter().cloned().collect::<Vec<_>>());
            }
            prop_assert_eq!(keys.into_vec(), model.into_iter().collect::<Vec<_>>());
        }
    }
}
