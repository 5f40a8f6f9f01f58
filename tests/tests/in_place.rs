//! `etcdutl member` restores, forces and empties a stopped member where it is.

pub(crate) mod steps;
pub(crate) mod terminal;
mod advice;
mod commands;
mod future_watchers;
mod kills;
mod later_states;
mod promises;
mod restores;
mod sources;
mod units;
