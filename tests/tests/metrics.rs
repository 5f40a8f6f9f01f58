//! `/metrics` reports what the server did, under etcd's metric names.

mod workload;
mod counts;
mod cluster;
mod memory;
mod names;
mod streams;
