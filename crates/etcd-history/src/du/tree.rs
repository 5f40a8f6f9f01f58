//! The prefixes as a tree, in which each has the sum of all keys below it.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_proto::historypb::Sum;

use crate::usage::{Usage, add, order};

pub(super) struct Tree {
    pub(super) total: Sum,
    /// The prefixes one level below each prefix, the heaviest first.
    children: BTreeMap<Bytes, Vec<Sum>>,
}

impl Tree {
    pub(super) fn of(usage: &Usage) -> Tree {
        let mut total = Sum { name: usage.root.clone(), ..Sum::default() };
        let mut children = BTreeMap::<Bytes, Vec<Sum>>::new();
        for sum in usage.prefixes() {
            add(&mut total, sum);
            let mut parent = usage.root.clone();
            for end in usage.levels(&sum.name) {
                let name = sum.name.slice(..end);
                let siblings = children.entry(parent).or_default();
                // In key order, the prefixes below one prefix follow each other.
                match siblings.last_mut() {
                    Some(last) if last.name == name => add(last, sum),
                    _ => siblings.push(Sum { name: name.clone(), ..*sum }),
                }
                parent = name;
            }
        }
        for siblings in children.values_mut() {
            siblings.sort_by(|one, other| order(one).cmp(&order(other)));
        }
        Tree { total, children }
    }

    /// The prefixes one level below a prefix, the heaviest first.
    pub(super) fn below(&self, prefix: &[u8]) -> &[Sum] {
        self.children.get(prefix).map_or(&[], Vec::as_slice)
    }
}
