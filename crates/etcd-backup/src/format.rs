//! The names and the bytes of objects. `FORMAT.md` specifies them.

pub(crate) mod name;
pub(crate) mod keys;
pub(crate) mod block;
pub(crate) mod object;
pub(crate) mod builder;
pub(crate) mod state;
