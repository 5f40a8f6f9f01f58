//! Keyspaces and their floors outlast restarts, snapshots and restores.
