//! A wrapper that makes deeply nested messages safe to drop, clone, compare and print.

use std::fmt;
use std::ops::{Deref, DerefMut};

use crate::Nested;
use crate::nested::{drop_nested, levels};
use crate::stack::with_stack;

/// A message that may be deeply nested. It is dropped without recursion. Use [`Deep::visit`] for
/// recursive code, which includes encoding, comparing and printing the inner message.
#[derive(Default)]
pub struct Deep<T: Nested>(T);

impl<T: Nested> Deep<T> {
    /// Wraps a message.
    pub fn new(message: T) -> Deep<T> {
        Deep(message)
    }

    /// The nesting depth; 1 if the message contains no txn.
    pub fn levels(&self) -> usize {
        levels(&self.0)
    }

    /// Calls `visitor` on a stack with room for recursion into every level.
    pub fn visit<R>(&self, visitor: impl FnOnce(&T) -> R) -> R {
        with_stack(self.levels(), || visitor(&self.0))
    }
}

impl<T: Nested + Default> Deep<T> {
    /// Unwraps the message. The caller must know that it is shallow, or drop it safely.
    pub fn into_inner(mut self) -> T {
        std::mem::take(&mut self.0)
    }
}

impl<T: Nested> Drop for Deep<T> {
    fn drop(&mut self) {
        drop_nested(&mut self.0);
    }
}

impl<T: Nested> Deref for Deep<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Nested> DerefMut for Deep<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<T: Nested> From<T> for Deep<T> {
    fn from(message: T) -> Deep<T> {
        Deep::new(message)
    }
}

impl<T: Nested + Clone> Clone for Deep<T> {
    fn clone(&self) -> Deep<T> {
        self.visit(|message| Deep(message.clone()))
    }
}

impl<T: Nested + PartialEq> PartialEq for Deep<T> {
    fn eq(&self, other: &Deep<T>) -> bool {
        self.visit(|message| *message == other.0)
    }
}

impl<T: Nested + fmt::Debug> fmt::Debug for Deep<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.visit(|message| message.fmt(formatter))
    }
}

#[cfg(test)]
#[path = "deep_tests.rs"]
mod tests;
