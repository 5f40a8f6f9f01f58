//! Tests of the public interface, on real files.

mod block_cache;
mod local_damage;
mod log;
mod log_crashes;
mod maintenance;
mod revisions;
mod salvage;
mod sorted_lookup;
mod state;
