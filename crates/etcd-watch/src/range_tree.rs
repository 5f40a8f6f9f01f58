//! An interval tree that finds the key ranges that contain a key.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::Bytes;
use indexmap::IndexMap;

/// The exclusive end of a range; `None` means no end.
type End = Option<Bytes>;
/// The values of one key or range, by id. There may be very many, so a removal must not search them.
pub(crate) type Values<T> = IndexMap<usize, T>;
type Link<T> = Option<Box<Node<T>>>;

/// Maps key ranges to values. Ranges may overlap or be equal.
///
/// It is a treap: a search tree by range, and a max-heap by pseudo-random priority, which keeps it
/// balanced.
#[derive(Debug)]
pub(crate) struct RangeTree<T> {
    root: Link<T>,
    /// The number of nodes created so far. Priorities are derived from it.
    created: u64,
}

#[derive(Debug)]
struct Node<T> {
    start: Bytes,
    end: End,
    /// Invariant: the greatest end in this node's subtree.
    max_end: End,
    priority: u64,
    /// Never empty.
    values: Values<T>,
    left: Link<T>,
    right: Link<T>,
}

impl<T> Default for RangeTree<T> {
    fn default() -> RangeTree<T> {
        RangeTree { root: None, created: 0 }
    }
}

impl<T> RangeTree<T> {
    /// Adds a value for the range `[start, end)`.
    pub(crate) fn insert(&mut self, start: &Bytes, end: &End, id: usize, value: T) {
        if let Some(node) = find(self.root.as_deref_mut(), start, end) {
            node.values.insert(id, value);
            return;
        }
        self.created += 1;
        let node = Box::new(Node {
            start: start.clone(),
            end: end.clone(),
            max_end: end.clone(),
            priority: mix(self.created),
            values: Values::from([(id, value)]),
            left: None,
            right: None,
        });
        self.root = Some(insert(self.root.take(), node));
    }

    /// Removes the value that was inserted with this range and id.
    pub(crate) fn remove(&mut self, start: &Bytes, end: &End, id: usize) -> Option<T> {
        let node = find(self.root.as_deref_mut(), start, end)?;
        let value = node.values.swap_remove(&id)?;
        if node.values.is_empty() {
            self.root = without(self.root.take(), start, end);
        }
        Some(value)
    }

    /// Calls `visitor` once for each range that contains some of the ascending `keys`, with its values and their span.
    pub(crate) fn for_each_match<'t>(
        &'t self,
        keys: &[&[u8]],
        mut visitor: impl FnMut(&'t Values<T>, Range<usize>),
    ) {
        visit(self.root.as_deref(), keys, 0..keys.len(), &mut visitor);
    }

    /// Whether any range contains `key`. It follows one path, however many do.
    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        let mut next = self.root.as_deref();
        while let Some(node) = next {
            if key < &node.start[..] {
                next = node.left.as_deref();
                continue;
            }
            // This range and all to its left start early enough.
            let left = node.left.as_ref().map(|left| &left.max_end);
            if [&node.end].into_iter().chain(left).any(|end| ends_after(end, key)) {
                return true;
            }
            next = node.right.as_deref();
        }
        false
    }

    /// Moves all values into `values`.
    pub(crate) fn drain(&mut self, values: &mut Vec<T>) {
        let mut left: Vec<Box<Node<T>>> = self.root.take().into_iter().collect();
        while let Some(mut node) = left.pop() {
            values.extend(std::mem::take(&mut node.values).into_values());
            left.extend(node.left.take());
            left.extend(node.right.take());
        }
    }
}

impl<T> Node<T> {
    fn compare(&self, start: &Bytes, end: &End) -> Ordering {
        start.cmp(&self.start).then_with(|| compare_ends(end, &self.end))
    }

    /// Must be called after a child has changed.
    fn update_max_end(&mut self) {
        let below = [&self.left, &self.right].into_iter().flatten().map(|node| &node.max_end);
        let max_end =
            below.fold(
                &self.end,
                |max_end, end| {
                    if compare_ends(end, max_end).is_gt() { end } else { max_end }
                },
            );
        self.max_end = max_end.clone();
    }
}

fn compare_ends(left: &End, right: &End) -> Ordering {
    match (left, right) {
        (None, None) => Ordering::Equal,
        (None, Some(_)) => Ordering::Greater,
        (Some(_), None) => Ordering::Less,
        (Some(left), Some(right)) => left.cmp(right),
    }
}

fn find<'t, T>(
    mut node: Option<&'t mut Node<T>>,
    start: &Bytes,
    end: &End,
) -> Option<&'t mut Node<T>> {
    while let Some(here) = node {
        match here.compare(start, end) {
            Ordering::Equal => return Some(here),
            Ordering::Less => node = here.left.as_deref_mut(),
            Ordering::Greater => node = here.right.as_deref_mut(),
        }
    }
    None
}

/// Recurses as deep as the tree is, which is some tens of levels.
fn visit<'t, T>(
    node: Option<&'t Node<T>>,
    keys: &[&[u8]],
    Range { start, end }: Range<usize>,
    visitor: &mut impl FnMut(&'t Values<T>, Range<usize>),
) {
    let Some(node) = node else { return };
    let end = start + keys[start..end].partition_point(|key| ends_after(&node.max_end, key));
    if start == end {
        return;
    }
    visit(node.left.as_deref(), keys, start..end, visitor);
    let start = start + keys[start..end].partition_point(|key| *key < &node.start[..]);
    let own = keys[start..end].partition_point(|key| ends_after(&node.end, key));
    if own > 0 {
        visitor(&node.values, start..start + own);
    }
    if start < end {
        visit(node.right.as_deref(), keys, start..end, visitor);
    }
}

fn ends_after(end: &End, key: &[u8]) -> bool {
    end.as_ref().is_none_or(|end| key < &end[..])
}

/// Adds a node whose range the tree does not have.
fn insert<T>(tree: Link<T>, mut node: Box<Node<T>>) -> Box<Node<T>> {
    let Some(mut root) = tree else { return node };
    if node.priority > root.priority {
        (node.left, node.right) = split(Some(root), &node);
        node.update_max_end();
        return node;
    }
    if root.compare(&node.start, &node.end).is_lt() {
        root.left = Some(insert(root.left.take(), node));
    } else {
        root.right = Some(insert(root.right.take(), node));
    }
    root.update_max_end();
    root
}

/// Splits a tree into the nodes before and after a range that it does not contain.
fn split<T>(tree: Link<T>, at: &Node<T>) -> (Link<T>, Link<T>) {
    let Some(mut root) = tree else { return (None, None) };
    if root.compare(&at.start, &at.end).is_lt() {
        let (before, after) = split(root.left.take(), at);
        root.left = after;
        root.update_max_end();
        (before, Some(root))
    } else {
        let (before, after) = split(root.right.take(), at);
        root.right = before;
        root.update_max_end();
        (Some(root), after)
    }
}

/// The tree without the node of a range.
fn without<T>(tree: Link<T>, start: &Bytes, end: &End) -> Link<T> {
    let mut root = tree?;
    match root.compare(start, end) {
        Ordering::Equal => return merge(root.left.take(), root.right.take()),
        Ordering::Less => root.left = without(root.left.take(), start, end),
        Ordering::Greater => root.right = without(root.right.take(), start, end),
    }
    root.update_max_end();
    Some(root)
}

/// Joins two trees. All ranges of `before` must sort before those of `after`.
fn merge<T>(before: Link<T>, after: Link<T>) -> Link<T> {
    let (mut before, mut after) = match (before, after) {
        (Some(before), Some(after)) => (before, after),
        (before, after) => return before.or(after),
    };
    if before.priority > after.priority {
        before.right = merge(before.right.take(), Some(after));
        before.update_max_end();
        Some(before)
    } else {
        after.left = merge(Some(before), after.left.take());
        after.update_max_end();
        Some(after)
    }
}

/// Hashes a counter to a pseudo-random number (the last step of SplitMix64).
fn mix(number: u64) -> u64 {
    let mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn depth<T>(node: &Link<T>) -> usize {
        node.as_ref().map_or(0, |node| 1 + depth(&node.left).max(depth(&node.right)))
    }

    fn found(tree: &RangeTree<u32>, key: &[u8]) -> Vec<u32> {
        let mut found = Vec::new();
        tree.for_each_match(&[key], |values, _| found.extend(values.values().copied()));
        assert_eq!(tree.contains(key), !found.is_empty());
        found.sort_unstable();
        found
    }

    fn key() -> impl Strategy<Value = Bytes> {
        proptest::collection::vec(0u8..4, 0..3).prop_map(Bytes::from)
    }

    proptest! {
        #[test]
        fn the_tree_matches_a_linear_search(
            steps in proptest::collection::vec(
                (any::<bool>(), key(), proptest::option::of(key())), 1..80),
            probes in proptest::collection::vec(key(), 20),
        ) {
            let mut tree = RangeTree::default();
            let mut list: Vec<(Bytes, End, u32)> = Vec::new();
            for (value, (removes, start, end)) in (0u32..).zip(steps) {
                if removes && !list.is_empty() {
                    let (start, end, value) = list.swap_remove(value as usize % list.len());
                    let removed = tree.remove(&start, &end, value as usize);
                    prop_assert_eq!(removed, Some(value));
                    prop_assert_eq!(tree.remove(&start, &end, value as usize), None);
                } else {
                    tree.insert(&start, &end, value as usize, value);
                    list.push((start, end, value));
                }
                for probe in &probes {
                    let holds = |(start, end, _): &&(Bytes, End, u32)| {
                        probe >= start && end.as_ref().is_none_or(|end| probe < end)
                    };
                    let mut expected: Vec<_> =
                        list.iter().filter(holds).map(|(_, _, value)| *value).collect();
                    expected.sort_unstable();
                    prop_assert_eq!(found(&tree, probe), expected);
                }
            }
            let mut drained = Vec::new();
            tree.drain(&mut drained);
            prop_assert_eq!(drained.len(), list.len());
            prop_assert!(tree.root.is_none());
        }
    }

    #[test]
    fn the_tree_stays_balanced_with_sorted_insertions() {
        let mut tree = RangeTree::default();
        for number in 0u32..10_000 {
            let start = Bytes::from(number.to_be_bytes().to_vec());
            tree.insert(&start, &None, number as usize, number);
        }
        assert!(depth(&tree.root) < 60, "{}", depth(&tree.root));
    }
}
