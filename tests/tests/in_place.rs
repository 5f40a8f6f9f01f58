//! `etcdutl member` restores, forces and empties a stopped member where it is.

mod steps;
mod commands;
mod kills;
