//! An interval tree that reproduces etcd's result for ranges that end before their start.
//!
//! Such a range has no keys, so it does not matter whether it is permitted, but clients see the result.
//! etcd searches a red-black tree of a user's intervals and skips subtrees that cannot contain a valid
//! range. Which ones it skips depends on the shape of the tree. So this tree is built by the same
//! algorithm and in the same order (Cormen et al., "Introduction to Algorithms", chapter 13.3). Valid
//! ranges do not need it.

use bytes::Bytes;

use crate::intervals::Interval;

/// The index of a missing node.
const NONE: usize = usize::MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Color {
    Red,
    Black,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Side {
    Left,
    Right,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Node {
    interval: Interval,
    /// The greatest end in the subtree; `None` means no end.
    max_end: Option<Bytes>,
    left: usize,
    right: usize,
    parent: usize,
    color: Color,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IntervalTree {
    nodes: Vec<Node>,
    root: usize,
}

impl IntervalTree {
    /// Inserts `intervals` in their order.
    pub(crate) fn of(intervals: &[Interval]) -> IntervalTree {
        let mut tree = IntervalTree { nodes: Vec::with_capacity(intervals.len()), root: NONE };
        intervals.iter().for_each(|interval| tree.insert(interval.clone()));
        tree.compute_max_ends();
        tree
    }

    /// Whether etcd's search for a range that ends before its start finds an interval with its first key.
    pub(crate) fn finds(&self, key: &[u8], range_end: &[u8]) -> bool {
        let mut pending = vec![self.root];
        while let Some(at) = pending.pop() {
            let Some(node) = self.nodes.get(at) else { continue };
            if key < &node.interval.from[..] {
                pending.push(node.left);
            } else if node.interval.contains(key) {
                return true;
            } else {
                let may_contain_key =
                    node.max_end.as_ref().is_none_or(|max_end| key < &max_end[..]);
                // etcd skips subtrees whose root starts at or after the end of the range.
                if may_contain_key && &node.interval.from[..] < range_end {
                    pending.extend([node.left, node.right]);
                }
            }
        }
        false
    }

    fn insert(&mut self, interval: Interval) {
        let (mut parent, mut at) = (NONE, self.root);
        let mut side = Side::Left;
        while let Some(node) = self.nodes.get(at) {
            parent = at;
            side = if interval.is_before(&node.interval) { Side::Left } else { Side::Right };
            at = self.child(at, side);
        }
        let new = self.nodes.len();
        let max_end = interval.to.clone();
        let (left, right, color) = (NONE, NONE, Color::Red);
        self.nodes.push(Node { interval, max_end, left, right, parent, color });
        match parent {
            NONE => self.root = new,
            _ => self.set_child(parent, side, new),
        }
        self.balance(new);
    }

    /// Restores the red-black properties after the insertion of a red node.
    fn balance(&mut self, mut at: usize) {
        while self.is_red(self.parent(at)) {
            let parent = self.parent(at);
            // The root is black, so a red node has a parent.
            let grandparent = self.parent(parent);
            let side =
                if self.nodes[grandparent].left == parent { Side::Left } else { Side::Right };
            let uncle = self.child(grandparent, side.other());
            if self.is_red(uncle) {
                self.nodes[uncle].color = Color::Black;
                self.nodes[parent].color = Color::Black;
                self.nodes[grandparent].color = Color::Red;
                at = grandparent;
                continue;
            }
            if at == self.child(parent, side.other()) {
                at = parent;
                self.rotate(at, side);
            }
            let parent = self.parent(at);
            self.nodes[parent].color = Color::Black;
            self.nodes[grandparent].color = Color::Red;
            self.rotate(grandparent, side.other());
        }
        let root = self.root;
        self.nodes[root].color = Color::Black;
    }

    /// Rotates a node to one side: its child of the other side takes its place.
    fn rotate(&mut self, at: usize, side: Side) {
        let up = self.child(at, side.other());
        let between = self.child(up, side);
        self.set_child(at, side.other(), between);
        if let Some(node) = self.nodes.get_mut(between) {
            node.parent = at;
        }
        let parent = self.parent(at);
        match parent {
            NONE => self.root = up,
            _ if self.nodes[parent].left == at => self.nodes[parent].left = up,
            _ => self.nodes[parent].right = up,
        }
        self.nodes[up].parent = parent;
        self.set_child(up, side, at);
        self.nodes[at].parent = up;
    }

    /// Computes the greatest end of each subtree.
    fn compute_max_ends(&mut self) {
        let mut order = Vec::with_capacity(self.nodes.len());
        let mut pending = vec![self.root];
        while let Some(at) = pending.pop() {
            let Some(node) = self.nodes.get(at) else { continue };
            pending.extend([node.left, node.right]);
            order.push(at);
        }
        // Children come before their parents.
        for at in order.into_iter().rev() {
            let Some(parent) = self.nodes.get(self.nodes[at].parent) else { continue };
            let max_end = match (&self.nodes[at].max_end, &parent.max_end) {
                (None, _) | (_, None) => None,
                (Some(own), Some(other)) => Some(own.max(other).clone()),
            };
            let parent = self.nodes[at].parent;
            self.nodes[parent].max_end = max_end;
        }
    }

    fn child(&self, at: usize, side: Side) -> usize {
        match side {
            Side::Left => self.nodes[at].left,
            Side::Right => self.nodes[at].right,
        }
    }

    fn set_child(&mut self, at: usize, side: Side, child: usize) {
        match side {
            Side::Left => self.nodes[at].left = child,
            Side::Right => self.nodes[at].right = child,
        }
    }

    fn parent(&self, at: usize) -> usize {
        self.nodes[at].parent
    }

    fn is_red(&self, at: usize) -> bool {
        self.nodes.get(at).is_some_and(|node| node.color == Color::Red)
    }
}

impl Default for IntervalTree {
    fn default() -> IntervalTree {
        IntervalTree { nodes: Vec::new(), root: NONE }
    }
}

impl Side {
    fn other(self) -> Side {
        match self {
            Side::Left => Side::Right,
            Side::Right => Side::Left,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finds(parts: &[(&'static str, &'static str)], key: &str, range_end: &str) -> bool {
        let interval = |(key, end): &(&'static str, &'static str)| {
            Interval::of(&(*key).into(), &(*end).into())
        };
        let intervals: Vec<_> = parts.iter().filter_map(interval).collect();
        IntervalTree::of(&intervals).finds(key.as_bytes(), range_end.as_bytes())
    }

    #[test]
    fn an_interval_at_the_root_is_found() {
        assert!(finds(&[("\0", "\0")], "c", "a"));
        assert!(finds(&[("\0", "\0"), ("k", "l")], "x", "a"));
        assert!(!finds(&[("b", "d")], "d", "a"));
        assert!(!finds(&[], "d", "a"));
    }

    #[test]
    fn a_subtree_whose_root_starts_after_the_end_is_skipped() {
        // Inserting the third interval makes the second one the root.
        let parts = [("\0", "\0"), ("b", "c"), ("k", "l")];
        assert!(!finds(&parts, "x", "a"));
        assert!(finds(&parts, "x", "ba"));
        assert!(finds(&parts, "bb", "a"));
        assert!(finds(&parts, "a", "\0\0"));
    }

    #[test]
    fn insertions_keep_the_red_black_properties() {
        let of = |key: &'static str| (key, "");
        let inner = [of("d"), of("b"), of("c"), of("a"), of("e"), of("f"), of("g")];
        let intervals: Vec<_> = inner
            .iter()
            .filter_map(|(key, end)| Interval::of(&(*key).into(), &(*end).into()))
            .collect();
        let tree = IntervalTree::of(&intervals);
        let mut levels = Vec::new();
        let mut pending = vec![(tree.root, 0)];
        while let Some((at, depth)) = pending.pop() {
            let Some(node) = tree.nodes.get(at) else { continue };
            levels.push((depth, node.interval.from.clone(), node.color));
            pending.extend([(node.left, depth + 1), (node.right, depth + 1)]);
        }
        levels.sort_by(|a, b| (a.0, &a.1).cmp(&(b.0, &b.1)));
        let shown: Vec<String> =
            levels.iter().map(|(depth, key, color)| format!("{depth}{key:?}{color:?}")).collect();
        let expected = [
            "0b\"c\"Black",
            "1b\"b\"Black",
            "1b\"e\"Red",
            "2b\"a\"Red",
            "2b\"d\"Black",
            "2b\"f\"Black",
            "3b\"g\"Red",
        ];
        assert_eq!(shown, expected);
    }
}
