//! A B+ tree from keys to their histories that also counts live keys.
//!
//! Leaves hold keys and histories. Branches hold separators, children, and the number of live keys
//! and the newest change below each child. All leaves have the same depth. Nodes split when they outgrow [`FANOUT`] and
//! merge with a neighbour when compaction leaves little in them.

use std::ops::ControlFlow;

use super::key_history::{Change, KeyHistory, KeyState};
use super::packed_keys::{PackedKeys, grow};
use crate::Revision;
use crate::common_prefix::common_prefix_len;
use crate::revision::Kind;

/// The maximum number of keys of a leaf, and of children of a branch. A node has one more right
/// before it is split, which makes its vectors exactly as long as the allocator's size classes.
const FANOUT: usize = 63;
/// A node with fewer entries is merged with a neighbour if the two have at most `MERGED_MAX`
/// together.
const MERGE_BELOW: usize = FANOUT / 4;
const MERGED_MAX: usize = FANOUT * 3 / 4;

/// The state of a key before and after a change.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Changed {
    /// `None` if the key was not live.
    pub(crate) before: Option<KeyState>,
    /// `None` if the key is not live.
    pub(crate) after: Option<KeyState>,
    /// Whether the key was not in the index before.
    pub(crate) is_new: bool,
}

#[derive(Debug)]
pub(super) struct Tree {
    root: Node,
}

#[derive(Debug)]
enum Node {
    Leaf(Leaf),
    Branch(Branch),
}

#[derive(Debug, Default)]
struct Leaf {
    keys: PackedKeys,
    histories: Vec<KeyHistory>,
}

#[derive(Debug)]
struct Branch {
    /// Invariant: there is one separator fewer than there are children. All keys below child `i`
    /// are less than separator `i`, and no key below child `i + 1` is.
    separators: PackedKeys,
    children: Vec<Node>,
    /// The number of live keys below each child.
    live: Vec<u64>,
    /// For each child, a main revision after which no key below it has changed.
    newest: Vec<i64>,
}

/// The upper half of a node that was split.
struct Split {
    separator: Vec<u8>,
    right: Node,
}

/// A callback for each key in order.
pub(super) type Visit<'v> = dyn FnMut(&[u8], &KeyHistory) -> ControlFlow<()> + 'v;

impl Default for Tree {
    fn default() -> Tree {
        Tree { root: Node::Leaf(Leaf::default()) }
    }
}

impl Tree {
    pub(super) fn get(&self, key: &[u8]) -> Option<&KeyHistory> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Branch(branch) => node = &branch.children[branch.child_of(key)],
                Node::Leaf(leaf) => {
                    return leaf.keys.search(key).ok().map(|index| &leaf.histories[index]);
                }
            }
        }
    }

    /// Adds a change to the history of a key, or creates the history.
    pub(super) fn change(&mut self, key: &[u8], revision: Revision, change: Change) -> Changed {
        let (changed, split) = self.root.change(key, revision, change);
        if let Some(Split { separator, right }) = split {
            let left = std::mem::replace(&mut self.root, Node::Leaf(Leaf::default()));
            let mut separators = PackedKeys::default();
            separators.insert(0, &separator);
            self.root = Node::Branch(Branch::new(separators, vec![left, right]));
        }
        changed
    }

    /// The number of live keys that are less than `key`.
    pub(super) fn rank(&self, key: &[u8]) -> u64 {
        let mut before = 0;
        let mut node = &self.root;
        loop {
            match node {
                Node::Branch(branch) => {
                    let at = branch.child_of(key);
                    before += branch.live[..at].iter().sum::<u64>();
                    node = &branch.children[at];
                }
                Node::Leaf(leaf) => {
                    let index = leaf.keys.search(key).unwrap_or_else(|index| index);
                    return before + count_live(&leaf.histories[..index]);
                }
            }
        }
    }

    /// The number of live keys.
    pub(super) fn live(&self) -> u64 {
        self.root.live()
    }

    /// Passes every key from `from` on to `visit`, ascending, until it breaks. It may skip those that
    /// have no change from the main revision `since` on.
    pub(super) fn walk(&self, from: &[u8], since: i64, visit: &mut Visit<'_>) {
        let _ = self.root.walk(from, since, visit);
    }

    /// The memory below one child of the root in bytes, without the allocator's overhead; `None`
    /// after the last child.
    pub(super) fn part_bytes(&self, part: usize) -> Option<usize> {
        match &self.root {
            Node::Branch(branch) => branch.children.get(part).map(heap_bytes),
            leaf => (part == 0).then(|| heap_bytes(leaf)),
        }
    }

    /// Compacts the histories in the leaf to which `from` belongs. Returns the start of the next
    /// leaf, and the number of removed keys.
    pub(super) fn compact_leaf(
        &mut self,
        from: &[u8],
        revision: i64,
        dropped: &mut Vec<(Revision, Kind)>,
    ) -> (Option<Vec<u8>>, usize) {
        let done = self.root.compact_leaf(from, revision, dropped);
        while let Node::Branch(branch) = &mut self.root {
            match branch.children.len() {
                0 => self.root = Node::Leaf(Leaf::default()),
                1 => self.root = branch.children.remove(0),
                _ => break,
            }
        }
        done
    }
}

impl Node {
    fn len(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.histories.len(),
            Node::Branch(branch) => branch.children.len(),
        }
    }

    fn live(&self) -> u64 {
        match self {
            Node::Leaf(leaf) => count_live(&leaf.histories),
            Node::Branch(branch) => branch.live.iter().sum(),
        }
    }

    fn newest(&self) -> i64 {
        let newest = match self {
            Node::Leaf(leaf) => leaf.histories.iter().map(KeyHistory::last_main).max(),
            Node::Branch(branch) => branch.newest.iter().copied().max(),
        };
        newest.unwrap_or(0)
    }

    fn change(
        &mut self,
        key: &[u8],
        revision: Revision,
        change: Change,
    ) -> (Changed, Option<Split>) {
        match self {
            Node::Leaf(leaf) => leaf.change(key, revision, change),
            Node::Branch(branch) => branch.change(key, revision, change),
        }
    }

    fn walk(&self, from: &[u8], since: i64, visit: &mut Visit<'_>) -> ControlFlow<()> {
        match self {
            Node::Leaf(leaf) => {
                // A search would load the keys of each leaf, which few walks look at.
                let first = match from {
                    [] => 0,
                    _ => leaf.keys.search(from).unwrap_or_else(|index| index),
                };
                for index in first..leaf.histories.len() {
                    visit(leaf.keys.get(index), &leaf.histories[index])?;
                }
            }
            Node::Branch(branch) => {
                let first = branch.child_of(from);
                for at in (first..branch.children.len()).filter(|at| branch.newest[*at] >= since) {
                    branch.children[at].walk(if at == first { from } else { b"" }, since, visit)?;
                }
            }
        }
        ControlFlow::Continue(())
    }

    fn compact_leaf(
        &mut self,
        from: &[u8],
        revision: i64,
        dropped: &mut Vec<(Revision, Kind)>,
    ) -> (Option<Vec<u8>>, usize) {
        match self {
            Node::Leaf(leaf) => (None, leaf.compact(revision, dropped)),
            Node::Branch(branch) => {
                let at = branch.child_of(from);
                let (next, removed) = branch.children[at].compact_leaf(from, revision, dropped);
                let next = next.or_else(|| {
                    (at < branch.separators.len()).then(|| branch.separators.get(at).to_vec())
                });
                if removed > 0 {
                    branch.rebalance(at);
                }
                (next, removed)
            }
        }
    }

    /// Merges with the next node of the same height; `separator` is the one between the two.
    fn merge(&mut self, separator: &[u8], right: Node) {
        match (self, right) {
            (Node::Leaf(left), Node::Leaf(mut right)) => {
                left.keys.append(&right.keys);
                grow(&mut left.histories, right.histories.len());
                left.histories.append(&mut right.histories);
            }
            (Node::Branch(left), Node::Branch(mut right)) => {
                left.separators.insert(left.separators.len(), separator);
                left.separators.append(&right.separators);
                left.children.append(&mut right.children);
                left.live.append(&mut right.live);
                left.newest.append(&mut right.newest);
            }
            _ => unreachable!("neighbours have the same height"),
        }
    }
}

impl Leaf {
    fn change(
        &mut self,
        key: &[u8],
        revision: Revision,
        change: Change,
    ) -> (Changed, Option<Split>) {
        match self.keys.search(key) {
            Ok(index) => {
                let history = &mut self.histories[index];
                let before = history.newest();
                history.push(revision, change);
                (Changed { before, after: history.newest(), is_new: false }, None)
            }
            Err(index) => {
                let history = KeyHistory::new(revision, change);
                let changed = Changed { before: None, after: history.newest(), is_new: true };
                self.keys.insert(index, key);
                grow(&mut self.histories, 1);
                self.histories.insert(index, history);
                let split = (self.histories.len() > FANOUT).then(|| self.split(index));
                (changed, split)
            }
        }
    }

    fn split(&mut self, inserted: usize) -> Split {
        let middle = split_index(self.histories.len(), inserted);
        let keys = self.keys.split_off(middle);
        let histories = self.histories.split_off(middle);
        self.histories.shrink_to_fit();
        let separator = separator(self.keys.get(self.keys.len() - 1), keys.get(0));
        Split { separator, right: Node::Leaf(Leaf { keys, histories }) }
    }

    /// Returns the number of removed keys.
    fn compact(&mut self, revision: i64, dropped: &mut Vec<(Revision, Kind)>) -> usize {
        let mut removed = 0;
        for index in (0..self.histories.len()).rev() {
            if self.histories[index].compact(revision, dropped) {
                self.keys.remove(index);
                self.histories.remove(index);
                removed += 1;
            }
        }
        if removed > 0 {
            self.histories.shrink_to_fit();
        }
        removed
    }
}

impl Branch {
    fn new(separators: PackedKeys, children: Vec<Node>) -> Branch {
        let (live, newest) = children.iter().map(|child| (child.live(), child.newest())).unzip();
        Branch { separators, children, live, newest }
    }

    /// The index of the child to which `key` belongs.
    fn child_of(&self, key: &[u8]) -> usize {
        match self.separators.search(key) {
            Ok(index) => index + 1,
            Err(index) => index,
        }
    }

    fn change(
        &mut self,
        key: &[u8],
        revision: Revision,
        change: Change,
    ) -> (Changed, Option<Split>) {
        let at = self.child_of(key);
        let (changed, split) = self.children[at].change(key, revision, change);
        self.newest[at] = self.newest[at].max(revision.main);
        match (changed.before.is_some(), changed.after.is_some()) {
            (false, true) => self.live[at] += 1,
            (true, false) => self.live[at] -= 1,
            _ => {}
        }
        let Some(Split { separator, right }) = split else { return (changed, None) };
        let right_live = right.live();
        self.live[at] -= right_live;
        self.live.insert(at + 1, right_live);
        self.newest.insert(at + 1, self.newest[at]);
        self.separators.insert(at, &separator);
        self.children.insert(at + 1, right);
        (changed, (self.children.len() > FANOUT).then(|| self.split(at + 1)))
    }

    fn split(&mut self, inserted: usize) -> Split {
        let middle = split_index(self.children.len(), inserted);
        let separators = self.separators.split_off(middle);
        let separator = self.separators.get(middle - 1).to_vec();
        self.separators.remove(middle - 1);
        let children = self.children.split_off(middle);
        let (live, newest) = (self.live.split_off(middle), self.newest.split_off(middle));
        Split { separator, right: Node::Branch(Branch { separators, children, live, newest }) }
    }

    /// Removes the child at `at` if it is empty, or merges it with a neighbour if both are small.
    fn rebalance(&mut self, at: usize) {
        let len = self.children[at].len();
        if len == 0 {
            self.children.remove(at);
            self.live.remove(at);
            self.newest.remove(at);
            if self.separators.len() > 0 {
                self.separators.remove(at.saturating_sub(1));
            }
            return;
        }
        let fits = |index: usize| {
            self.children.get(index).is_some_and(|near| near.len() + len <= MERGED_MAX)
        };
        if len >= MERGE_BELOW {
            return;
        }
        if fits(at + 1) {
            self.merge_with_next(at);
        } else if at > 0 && fits(at - 1) {
            self.merge_with_next(at - 1);
        }
    }

    fn merge_with_next(&mut self, at: usize) {
        let right = self.children.remove(at + 1);
        self.live[at] += self.live.remove(at + 1);
        self.newest[at] = self.newest.remove(at + 1).max(self.newest[at]);
        let separator = self.separators.get(at).to_vec();
        self.separators.remove(at);
        self.children[at].merge(&separator, right);
    }
}

/// Builds a tree from sorted changes, from the leaves up. Leaves are full, except the last of each builder.
#[derive(Debug, Default)]
pub(crate) struct TreeBuilder {
    /// The finished leaves, each with the separator after it.
    leaves: Vec<(Node, Vec<u8>)>,
    unfinished: Leaf,
}

impl TreeBuilder {
    /// Adds the next change in the order of key and revision.
    pub(crate) fn push(&mut self, key: &[u8], revision: Revision, change: Change) {
        let Leaf { keys, histories } = &mut self.unfinished;
        if let Some(history) = histories.last_mut() {
            if keys.get(keys.len() - 1) == key {
                return history.push(revision, change);
            }
            if keys.len() == FANOUT {
                self.finish_leaf(key);
            }
        }
        self.unfinished.keys.push(key);
        self.unfinished.histories.push(KeyHistory::new(revision, change));
    }

    /// Adds the keys of another builder, which must all be greater.
    pub(crate) fn append(&mut self, mut greater: TreeBuilder) {
        let first = match greater.leaves.first() {
            Some((Node::Leaf(first), _)) => first,
            _ => &greater.unfinished,
        };
        if first.histories.is_empty() {
            return;
        }
        if !self.unfinished.histories.is_empty() {
            self.finish_leaf(first.keys.get(0));
        }
        self.leaves.append(&mut greater.leaves);
        self.unfinished = greater.unfinished;
    }

    /// Finishes a leaf that is not empty, before the key `next`.
    fn finish_leaf(&mut self, next: &[u8]) {
        let Leaf { keys, histories } = &mut self.unfinished;
        let separator = separator(keys.get(keys.len() - 1), next);
        let histories = std::mem::replace(histories, Vec::with_capacity(FANOUT + 1));
        self.leaves.push((Node::Leaf(Leaf { keys: keys.take(), histories }), separator));
    }

    /// The tree, and the number of its keys.
    pub(super) fn finish(self) -> (Tree, usize) {
        let TreeBuilder { leaves: mut level, unfinished: Leaf { mut keys, histories } } = self;
        let count = level.iter().map(|(leaf, _)| leaf.len()).sum::<usize>() + keys.len();
        level.push((Node::Leaf(Leaf { keys: keys.take(), histories }), Vec::new()));
        while level.len() > 1 {
            let mut nodes = level.into_iter();
            let parents = std::iter::from_fn(|| {
                let (children, mut after): (Vec<_>, Vec<_>) = nodes.by_ref().take(FANOUT).unzip();
                let last = after.pop()?;
                after.iter().for_each(|separator| keys.push(separator));
                Some((Node::Branch(Branch::new(keys.take(), children)), last))
            });
            level = parents.collect();
        }
        (Tree { root: level.remove(0).0 }, count)
    }
}

/// The shortest prefix of `first` that is greater than `last`. It takes less memory than a whole key.
fn separator(last: &[u8], first: &[u8]) -> Vec<u8> {
    let common = common_prefix_len(last, first);
    first[..=common].to_vec()
}

fn count_live(histories: &[KeyHistory]) -> u64 {
    histories.iter().filter(|history| history.is_live()).count() as u64
}

/// The index at which to split a node of `len`. If the `inserted` element is the last one, it alone
/// moves to the new node, so that keys that are inserted in ascending order fill their nodes.
fn split_index(len: usize, inserted: usize) -> usize {
    if inserted + 1 == len { inserted } else { len / 2 }
}

#[cfg(test)]
impl Tree {
    /// The memory that the tree takes in bytes, without the allocator's overhead.
    pub(super) fn heap_bytes(&self) -> usize {
        heap_bytes(&self.root)
    }

    /// Panics unless every invariant of the structure holds; returns the number of keys.
    pub(super) fn check(&self) -> usize {
        check_node(&self.root, None, None).0
    }
}

fn heap_bytes(node: &Node) -> usize {
    match node {
        Node::Leaf(leaf) => {
            leaf.keys.heap_bytes() + leaf.histories.capacity() * size_of::<KeyHistory>()
        }
        Node::Branch(branch) => {
            let children = branch.children.capacity() * size_of::<Node>();
            let below: usize = branch.children.iter().map(heap_bytes).sum();
            let numbers = (branch.live.capacity() + branch.newest.capacity()) * 8;
            branch.separators.heap_bytes() + numbers + children + below
        }
    }
}

#[cfg(test)]
fn check_node(node: &Node, low: Option<&[u8]>, high: Option<&[u8]>) -> (usize, u64, usize) {
    match node {
        Node::Leaf(leaf) => {
            assert!(leaf.histories.len() <= FANOUT && leaf.histories.len() == leaf.keys.len());
            for index in 0..leaf.keys.len() {
                let key = leaf.keys.get(index);
                assert!(low.is_none_or(|low| low <= key) && high.is_none_or(|high| key < high));
                assert!(index == 0 || leaf.keys.get(index - 1) < key, "keys ascend");
            }
            (leaf.histories.len(), count_live(&leaf.histories), 1)
        }
        Node::Branch(branch) => {
            let children = branch.children.len();
            assert!((1..=FANOUT).contains(&children));
            assert!(branch.separators.len() + 1 == children && branch.live.len() == children);
            let (mut keys, mut live, mut heights) = (0, 0, Vec::new());
            for (index, child) in branch.children.iter().enumerate() {
                let low = if index == 0 { low } else { Some(branch.separators.get(index - 1)) };
                let last = index + 1 == children;
                let high = if last { high } else { Some(branch.separators.get(index)) };
                let (below, live_below, height) = check_node(child, low, high);
                assert_eq!(live_below, branch.live[index], "the count of a child is exact");
                assert!(branch.newest.len() == children && branch.newest[index] >= child.newest());
                keys += below;
                live += live_below;
                heights.push(height);
            }
            assert!(
                heights.windows(2).all(|pair| pair[0] == pair[1]),
                "all leaves have the same depth"
            );
            (keys, live, heights[0] + 1)
        }
    }
}
