//! Each finding of `etcdctl doctor` is caused, and its advice is followed to a healthy cluster.

mod visit;
mod availability;
mod upkeep;
mod refused_writes;
mod signals;
mod sources;
